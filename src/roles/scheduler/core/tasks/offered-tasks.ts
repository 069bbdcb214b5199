/** Checks the declarations in a worker's attach, and names each by a hash. */

import { digestOf } from '../../../../base/digest.js';
import { ErrorCode, invalid, TaskdError } from '../../../../base/errors.js';
import { priorityMax } from '../../../../model/job-definition.js';
import { runPolicyProblem } from '../../../../model/policy-rules.js';
import { computableNames, declarationBytesMax } from '../../../../model/task-declaration.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { runSpec } from '../runs/retry-policy.js';
import type { Offered } from './ranks.js';
import type { TaskTable } from './task-table.js';

/** Limits on the current declarations of one app. */
export const appTasksMax = 5_000;
const appBytesMax = 32 * 1024 * 1024;

type Offers = Map<string, Offered<taskd.TaskDeclaration>>;

/** Undefined if the worker has no tasks. Throws INVALID or QUOTA, with the task's name. */
export function offeredTasks({ appId, tasks, processors }: taskd.AttachRequest, table: TaskTable): Offers | undefined {
  if (tasks.length === 0) return undefined;
  const offers: Offers = new Map();
  const unclaimed = new Set(processors);
  for (const declaration of tasks as taskd.TaskDeclaration[]) {
    const { name } = declaration;
    if (!unclaimed.delete(name)) throw invalid('each declared task needs a listed processor of its own');
    const problem = declarationProblem(declaration);
    if (problem !== '') throw invalid(`task "${name}": ${problem}`);
    const hash = hashOf(declaration);
    const known = table.find(appId, name);
    // Thousands of workers then share one object.
    offers.set(name, { hash, declaration: (known?.newest === hash && known.current) || declaration });
  }
  checkRoom(table, appId, offers);
  return offers;
}

const sizeOf = (declaration: taskd.TaskDeclaration): number => taskd.TaskDeclaration.encode(declaration).len;

function declarationProblem(declaration: taskd.TaskDeclaration): string {
  const { retry, timeoutMs, priority, policy, computed, schema, signals } = declaration;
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

/** For a hash. The order of tags means nothing, and differs in each Python process if they come from a set. */
export function withSortedTags<T extends { readonly policy?: taskd.RunPolicy.$Properties | null }>(work: T): T {
  const { policy } = work;
  return policy?.tags?.length ? { ...work, policy: { ...policy, tags: [...policy.tags].sort() } } : work;
}

function hashOf(declaration: taskd.TaskDeclaration): string {
  const stable = withSortedTags({ ...declaration, schema: withoutVarying(declaration.schema)! });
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
