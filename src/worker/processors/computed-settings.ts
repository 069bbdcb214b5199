/** Calls the functions with which a task computes the keys, the labels and the budgets of a run that lacks them. */

import type { Logger } from '../../base/logger.js';
import { changesBetween, type Path, snapshotOf } from '../../base/value-changes.js';
import { isAddition, type Sending } from '../../model/completed-payload.js';
import { type DeclaredTask, type Fields, formatOfArguments, partsOf } from '../../model/declared-task.js';
import { computables, failureWarning } from '../../model/lack-labels.js';
import { argumentBytes, decodePayload, type PayloadFormat } from '../../model/payload.js';
import { arrivalOf, withParsed } from '../../model/schema-check.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import type { Clock } from '../../runtime/clock.js';
import { failureReport } from '../attempts/report.js';
import { NonRetryable } from '../attempts/run-error.js';
import { type Asked, type Prepare, type Prepared, preparedValue } from '../preparer.js';
import { CompletedArguments } from './completed-arguments.js';

/** The time limit for an asynchronous schema. */
const schemaMsMax = 30_000;

/** The functions are called in this thread, also for a task that runs in others, as they are in a client. */
export function preparingWith(
  clock: Clock,
  logger: Logger,
  tasks: readonly DeclaredTask[],
  format: PayloadFormat,
): Prepare {
  const byName = new Map(tasks.map((task) => [task.name, task]));
  return ({ processor: name, arguments: bytes, defaults, settings }, signal) => {
    const task = byName.get(name);
    if (task === undefined) return { refusal: `the worker has no task "${name}"` };
    const compute = (args: unknown): Prepared => computedBy(task, args, settings, logger);
    try {
      const { schema, bytes: takesBytes } = partsOf(task).processor;
      if (takesBytes === true) return compute(argumentBytes(bytes, format));
      const given = { bytes, what: 'the arguments', format: formatOfArguments(task, format) };
      if (schema === undefined) return compute(decodePayload(bytes, given.what, given.format));
      const prepared = withDefaults({ ...given, schema: schema as StandardSchema }, defaults, compute);
      return 'then' in prepared ? inTime(clock, prepared, signal) : prepared;
    } catch (error) {
      return refusalFor(error);
    }
  };
}

/** Adds the defaults that the schema generates to the answer, so that the run's attempts get the same values. */
function withDefaults(
  given: Sending,
  stored: Asked['defaults'],
  compute: (args: unknown) => Prepared,
): Prepared | Promise<Prepared> {
  const completed = new CompletedArguments(given, stored);
  const arrival = arrivalOf(completed.bytes, given.what, given.format);
  const restored = snapshotOf(arrival.value);
  const answer = (parsed: unknown, places?: readonly Path[]): Prepared | Promise<Prepared> => {
    const input = places === undefined ? restored : arrival.plain()!(places);
    const found = completed.newDefaults(parsed, changesBetween(input, parsed).filter(isAddition));
    const computed = (defaults?: Uint8Array): Prepared => ({ ...compute(parsed), ...(defaults && { defaults }) });
    return found instanceof Promise ? found.then(computed) : computed(found);
  };
  return withParsed(given.schema, arrival, answer, mismatch) as Prepared | Promise<Prepared>;
}

const mismatch = (problem: string): Error => new NonRetryable(problem);
const textOf = (error: unknown): string => failureReport(error).error || 'an error without a message';
const refusalFor = (error: unknown): Prepared => ({ refusal: textOf(error) });

function computedBy(task: DeclaredTask, args: unknown, settings: readonly string[], logger: Logger): Prepared {
  const { submission } = partsOf(task);
  const prepared: Prepared = {};
  for (const setting of computables) {
    const compute = setting === 'debounce' ? (submission[setting] as Fields | undefined)?.['key'] : submission[setting];
    if (typeof compute !== 'function' || !settings.includes(setting)) continue;
    try {
      const value: unknown = compute(args);
      // The check below refuses the promise. Its rejection must not end the process.
      if (value instanceof Promise) value.catch(() => {});
      Object.assign(prepared, preparedValue(setting, value));
    } catch (cause) {
      const error = textOf(cause);
      (prepared.failures ??= []).push({ setting, error });
      logger.warn({ processor: task.name }, failureWarning(task.name, setting, error));
    }
  }
  return prepared;
}

function inTime(clock: Clock, prepared: PromiseLike<Prepared>, signal: AbortSignal): Promise<Prepared> {
  return new Promise((resolve) => {
    const end = (answer: Prepared): void => {
      timer.cancel();
      signal.removeEventListener('abort', giveBack);
      resolve(answer);
    };
    const giveBack = (): void => end({ isReturned: true });
    const refusal = `the schema has not checked the arguments within ${schemaMsMax / 1_000} s: let it do no slow work`;
    const timer = clock.timer(schemaMsMax, () => end({ refusal }));
    signal.addEventListener('abort', giveBack);
    prepared.then(end, (error: unknown) => end(refusalFor(error)));
  });
}
