/** Checks the declarations in a worker's attach, and names each by a hash. */

import { digestOf } from '../../../../../base/digest.js';
import { ErrorCode, invalid, TaskdError } from '../../../../../base/errors.js';
import { priorityMax } from '../../../../../model/job-definition.js';
import { checkSchedules } from '../../../../../model/job-set.js';
import { runPolicyProblem } from '../../../../../model/policy-rules.js';
import { computableNames, declarationBytesMax } from '../../../../../model/task-declaration.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { runSpec } from '../../tables/runs/retry-policy.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { TaskTable } from '../../tables/tasks/task-table.js';
import { definitionOf, withSortedTags } from './offered-set.js';

/** Limits on the current declarations of one app. */
export const appTasksMax = 5_000;
const appBytesMax = 32 * 1024 * 1024;

type Offers = Map<string, Offered<taskd.TaskDeclaration>>;

/** Undefined if the worker has no tasks. Throws INVALID, TOO_LARGE or QUOTA, with the task's name. */
export function offeredTasks({ appId, tasks, processors }: taskd.AttachRequest, table: TaskTable): Offers | undefined {
  if (tasks.length === 0) return undefined;
  const offers: Offers = new Map();
  const undeclared = new Set(processors);
  checkSchedules(tasks.flatMap(({ job }) => job ?? []));
  for (const given of tasks as taskd.TaskDeclaration[]) {
    const declaration = given.job == null ? given : withDefinition(given);
    const { name } = declaration;
    if (!undeclared.delete(name)) throw invalid('each declared task needs a listed processor of its own');
    const problem = declarationProblem(declaration);
    if (problem !== '') throw invalid(`task "${name}": ${problem}`);
    const hash = hashOf(declaration);
    const known = table.find(appId, name);
    // The workers then share it with the state. But the stored declaration lacks the arguments of its job.
    const isShared = known?.newest === hash && !declaration.job?.arguments?.length;
    offers.set(name, { hash, declaration: (isShared && known.current) || declaration });
  }
  checkRoom(table, appId, offers);
  return offers;
}

/** The copy has a buffer of its own. Decoded arguments are a view, which would keep the whole request in memory. */
function withDefinition(declaration: taskd.TaskDeclaration): taskd.TaskDeclaration {
  const bytes = taskd.TaskDeclaration.encode({ ...declaration, job: definitionOf(declaration.job!, '') }).finish();
  return taskd.TaskDeclaration.decode(new Uint8Array(bytes));
}

/** What the log keeps of a declaration. Only the job has the arguments, so that they go when it is erased. */
export function storedPart(declaration: taskd.TaskDeclaration): taskd.TaskDeclaration.$Properties {
  const { job } = declaration;
  return job == null ? declaration : { ...declaration, job: { ...job, arguments: null }, argumentsDigest: null };
}

const sizeOf = (declaration: taskd.TaskDeclaration): number =>
  taskd.TaskDeclaration.encode(storedPart(declaration)).len;

function declarationProblem(declaration: taskd.TaskDeclaration): string {
  const { name, retry, timeoutMs, priority, policy, computed, schema, signalSchemas, signals, job } = declaration;
  if (job != null && (job.name !== name || job.processor !== name))
    return "its job must have the task's name, and the task as its processor";
  const bytes = sizeOf(declaration);
  if (bytes > declarationBytesMax)
    return `its declaration has ${bytes} bytes; at most ${declarationBytesMax} are allowed: leave its schema out`;
  if (computed.some((name, i) => !computableNames.includes(name) || name <= (computed[i - 1] ?? '')))
    return `only ${computableNames.join(', ')} can be computed: list them in this order`;
  if (signals?.isAny || signals?.names?.some((name, i, names) => name <= (names[i - 1] ?? '')))
    return 'its signals must be a list of different names: sort them';
  if (priority > priorityMax) return `the priority is ${priority}; at most ${priorityMax} is allowed`;
  if (policy?.map) return "a task can't be a map: call runs.map with it";
  if (withoutVarying(schema) === undefined) return 'its schema is not JSON: send a JSON Schema, or none';
  if (withoutVarying(signalSchemas) === undefined) return 'the schemas of its signals are not JSON: send JSON, or none';
  // A computed key satisfies the settings that need a key.
  const key = computed.includes('key') ? 'key' : (policy?.key ?? '');
  const { problem } = runSpec(taskd.RetryPolicy.encode(retry ?? {}).finish(), timeoutMs);
  return problem || runPolicyProblem(new taskd.RunPolicy({ ...policy, key }), false);
}

/** These may be a time or a random id. That would differ in each process, so that an old one would look new. */
const varyingKeywords = ['default', 'example', 'examples'];

function withoutVarying(schema: string): string | undefined {
  try {
    return (
      schema &&
      JSON.stringify(JSON.parse(schema), (name, value) => (varyingKeywords.includes(name) ? undefined : value))
    );
  } catch {
    return undefined;
  }
}

function hashOf(declaration: taskd.TaskDeclaration): string {
  const { schema, job, argumentsDigest } = declaration;
  const stableJob = job && withSortedTags(argumentsDigest.length > 0 ? { ...job, arguments: null } : job);
  const schemas = { schema: withoutVarying(schema)!, signalSchemas: withoutVarying(declaration.signalSchemas) || null };
  const stable = withSortedTags({ ...declaration, ...schemas, job: stableJob ?? null });
  const bytes = taskd.TaskDeclaration.encode(stable).finish();
  return Buffer.from(digestOf(bytes)).toString('hex', 0, 8);
}

/** Counts only new names, so a worker whose tasks are stored can always come back. */
function checkRoom(table: TaskTable, appId: number, offers: Offers): void {
  const added = [...offers].flatMap(([name, { declaration }]) => (table.find(appId, name)?.current ? [] : declaration));
  if (added.length === 0) return;
  const all = [...table.declaredIn(appId), ...added];
  if (all.length <= appTasksMax && all.reduce((sum, each) => sum + sizeOf(each), 0) <= appBytesMax) return;
  const limit = `an app can have ${appTasksMax} tasks, with ${appBytesMax / 2 ** 20} MiB of declarations`;
  throw new TaskdError(ErrorCode.QUOTA, `task "${added[0]!.name}" doesn't fit: ${limit}: use another app`);
}
