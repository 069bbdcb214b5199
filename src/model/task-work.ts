/** Turns a map or a job whose `processor` is a task into the form with a name, which has the task's settings. */

import { invalid, isTaskdError, TaskdError } from '../base/errors.js';
import { fieldsWhere } from '../base/objects.js';
import { copyOptions } from '../base/options.js';
import {
  checkApp,
  type DeclaredTask,
  encodeArguments,
  type Fields,
  isTask,
  partsOf,
  withSettings,
  withTaskNames,
  workWith,
} from './declared-task.js';
import { type JobDefinition, jobNames, type Submission } from './job-definition.js';
import type { PayloadFormat } from './payload.js';
import { mapRefusal, switchable } from './setting-origins.js';

/** These need a key, so they wait with it until a worker has computed it. */
const needingKey = ['concurrency', 'rate', 'share', 'ordered', 'overlap', 'strategy'];
/** A map is one submission of many runs, so it can't apply these to each. */
const ofSingleRuns = [...switchable, 'idempotencyMs', 'summary', 'allowFailures'];
const notInMaps = ['parts', 'broadcast'];

const noSettings: Fields = {};

/** The settings that are known without a run's arguments. The server adds the others from the task's declaration. */
function constants(settings: Fields, options: Fields): Fields {
  const lacksKey = typeof settings['key'] === 'function' && options['key'] === undefined;
  // A budget with `per` refuses a run that lacks its label.
  const waiting = [...(lacksKey ? needingKey : []), ...(typeof settings['labels'] === 'function' ? ['uses'] : [])];
  return fieldsWhere(settings, (name, value) => typeof value !== 'function' && !waiting.includes(name));
}

/** Returns the bytes to store for these arguments. Fails with INVALID if they don't match the task's schema. */
function completed(task: DeclaredTask, bytes: Uint8Array, base: PayloadFormat): unknown {
  if (partsOf(task).processor['schema'] === undefined) return bytes;
  const work = workWith(task, 'run', noSettings, bytes, undefined, base);
  return work instanceof Promise ? work.then((checked) => checked['arguments']) : work['arguments'];
}

/** A map, with its items apart. @internal */
export interface NamedMap {
  readonly submission: Submission;
  readonly items: readonly unknown[];
  /** The items' bytes without the fields that their schema has added, which may differ in each call. Empty for a map by name. */
  readonly given: readonly Uint8Array[];
}

/** Rejects with INVALID if an item, or the arguments of the summary, don't match their schema. @internal */
export async function namedMap(
  app: string,
  { processor, arguments: args, ...given }: Fields,
  items: readonly unknown[],
  base: PayloadFormat,
): Promise<NamedMap> {
  const { summary } = given;
  const options = copyOptions(withTaskNames(app, given));
  let submission: Fields = { ...options, processor };
  let checkedItems: Promise<readonly unknown[]> | readonly unknown[] = items;
  const givenItems: Uint8Array[] = [];
  if (isTask(processor)) {
    checkApp(processor, app, 'the map');
    const all = partsOf(processor).submission;
    const conflict = notInMaps.find((name) => all[name]);
    if (conflict !== undefined) {
      throw invalid(
        `task "${processor.name}" has ${conflict}, which a part of a map can't have: use client.submitMany`,
      );
    }
    // The server checks this too, but it may not know the task yet.
    const refusal = mapRefusal(processor.name, (name) => Boolean(all[name]) && options[name] === undefined);
    if (refusal !== '') throw invalid(refusal);
    // The parent can't be ordered. The server gives each part its place.
    const settings = fieldsWhere(constants(all, options), (name) => !ofSingleRuns.includes(name) && name !== 'ordered');
    submission = withSettings(settings, options);
    checkedItems = Promise.all(
      Array.from(items, async (item, index) => {
        try {
          givenItems[index] = encodeArguments(processor, item, base);
          const made = completed(processor, givenItems[index], base);
          return made instanceof Promise ? await made : made;
        } catch (error) {
          throw isTaskdError(error) ? new TaskdError(error.code, `item ${index}: ${error.message}`) : error;
        }
      }),
    );
  }
  const ofSummary = async (): Promise<unknown> =>
    isTask(summary) && given['argumentsArtifact'] === undefined
      ? completed(summary, encodeArguments(summary, args, base), base)
      : args;
  const [ready, summaryArguments] = await Promise.all([checkedItems, ofSummary()]);
  submission['arguments'] = summaryArguments;
  return { submission: submission as unknown as Submission, items: ready, given: givenItems };
}

/**
 * The job that runs `task` with these `options`. It has the settings of the task's runs, but not the task's schedule or its
 * arguments. Rejects with INVALID if the arguments don't match the schema.
 * @internal
 */
export async function jobWithTask(
  app: string,
  task: DeclaredTask,
  { processor: _task, arguments: args, ...given }: Fields,
  base: PayloadFormat,
): Promise<JobDefinition> {
  checkApp(task, app, 'the job');
  const settings = fieldsWhere(partsOf(task).submission, (name) => name in jobNames);
  const options = copyOptions(given);
  const isStored = options['argumentsArtifact'] !== undefined;
  const job = isStored
    ? withSettings(constants(settings, options), { ...options, arguments: args })
    : await workWith(task, 'job', settings, encodeArguments(task, args, base), options, base);
  return job as unknown as JobDefinition;
}
