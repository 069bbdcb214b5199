/**
 * The one form in which a worker knows what it executes. A task has this form already. `codeOf` converts a plain function or
 * a processor object to it.
 */
import { invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { checkBoolean, checkInteger } from '../../base/option-values.js';
import { checkOptions, isGeneratorFunction, type OptionNames, shown } from '../../base/options.js';
import { type BatchSettings, checkBatch } from '../../model/batches.js';
import { type DeclaredTask, type Fields, isTask, partsOf } from '../../model/declared-task.js';
import { checkRetry } from '../../model/job-definition.js';
import { checkRemoved } from '../../model/removed.js';
import { isStandardSchema } from '../../model/schema-check.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import { checkSignalSchemas, type SignalSchemas } from '../../model/task-signals.js';
import type { FileProcessor, JsonProcessor, ManagedProcessor, StepDefaults } from './processor.js';

/** How a worker executes a task. */
export interface TaskRunOptions extends StepDefaults {
  /**
   * Maximum number of the task's runs that one worker executes at the same time. Default: only the worker's `slots` limit
   * them; with `runIn`, one for each CPU core. For a limit on all workers together, use `concurrency`.
   */
  readonly slots?: number;
  /** With `file`: runs the task in a separate thread or process, as for a `FileProcessor`. Default: 'inline'. */
  readonly runIn?: 'inline' | 'thread' | 'process';
  /** For `runIn`: the module that exports this task with its `run`, usually `import.meta.url`. */
  readonly file?: string | URL;
  /** True: `run` gets the arguments as the bytes that were stored, as in a `BytesProcessor`. */
  readonly bytes?: boolean;
  /** Called when the worker starts, before any run, as in a `ManagedProcessor`. */
  readonly start?: () => unknown;
  /** Called once when the worker stops. */
  readonly close?: () => unknown;
}

/** The part of a task that a worker executes. @internal */
export interface TaskCode extends TaskRunOptions {
  /** With `batch`, it gets lists. Absent only for a `FileProcessor`, whose file has it. */
  // biome-ignore lint/suspicious/noExplicitAny: its parameters depend on `batch` and `bytes`
  readonly run?: JsonProcessor<any, unknown, any>;
  readonly schema?: StandardSchema;
  readonly signals?: SignalSchemas;
  readonly batch?: BatchSettings;
  /** Absent for a processor that is no task. */
  readonly task?: DeclaredTask;
}

const fileOptions: OptionNames<FileProcessor> = {
  file: true,
  runIn: true,
  slots: true,
  stepRetry: true,
  catchUp: true,
  removed: true,
};
const functionNames = ['run', 'process', 'start', 'close'];
/** The options that can't be combined with each key. */
const conflicts = {
  batch: ['slots', 'file', 'stepRetry', 'catchUp', 'removed', 'signals'],
  bytes: ['schema'],
  file: ['start', 'close'],
};
const slotsMax = 4_096;

/** Takes a task, or any form in `ProcessorOf`. Throws INVALID if a worker can't execute it. @internal */
export function codeOf(name: string, given: unknown): TaskCode {
  if (isTask(given)) {
    const { processor } = partsOf(given);
    if (processor['run'] !== undefined) return { ...processor, task: given };
    throw invalid(`task "${given.name}" has no run: pass task.withRun((args, context) => result) instead`);
  }
  const what = `processor "${name}"`;
  if (typeof given === 'object' && given !== null) return codeOfObject(what, given as Fields);
  const problem = functionProblem(given, '(args, context) => result');
  if (problem !== '') throw invalid(`${what} ${problem}`);
  return { run: given as JsonProcessor };
}

function codeOfObject(what: string, given: Fields): TaskCode {
  const isFile = 'file' in given && !isManaged(given);
  if (isFile) checkOptions(given, what, fileOptions);
  const names = isFile ? Object.keys(fileOptions) : [...optionsOfForm(given), 'stepRetry', 'catchUp', 'removed'];
  const options = Object.fromEntries(
    names.filter((name) => given[name] !== undefined).map((name) => [name, given[name]]),
  );
  checkCode(what, options);
  // These are methods, so they need their object.
  for (const name of functionNames) if (name in options) options[name] = (options[name] as () => unknown).bind(given);
  const { process: run = options['run'], ...others } = options;
  if (isFile) return { ...others, file: given['file'] as URL };
  if (run === undefined) throw invalid(`${what} has no run: give a function, or an object with run, process or file`);
  return { ...others, run: run as JsonProcessor };
}

/** A processor object may have any other field for its own use. */
function optionsOfForm(given: Fields): string[] {
  if (isManaged(given)) return ['process', 'start', 'close'];
  return given['bytes'] === true ? ['run', 'batch', 'bytes'] : ['run', 'batch', 'schema'];
}

/** @internal */
export function isManaged(given: unknown): given is ManagedProcessor {
  if (typeof given !== 'object' || given === null) return false;
  const { process: handle, bytes } = given as Fields;
  return typeof handle === 'function' && bytes !== true;
}

/** Throws INVALID if one of these options is wrong. `what` names their task or processor. @internal */
export function checkCode(what: string, options: Fields): void {
  if (options['batch'] !== undefined) checkBatch(options['batch'], what);
  naming(what, () => checkValues(options));
}

function checkValues(options: Fields): void {
  const { schema, signals, slots, runIn = 'inline', file, bytes, stepRetry, catchUp, removed } = options as TaskCode;
  for (const name of functionNames) {
    const problem = options[name] === undefined ? '' : functionProblem(options[name], 'a function');
    if (problem !== '') throw invalid(`${name} ${problem}`);
  }
  if (schema !== undefined && !isStandardSchema(schema)) {
    throw invalid(
      'schema is not a Standard Schema: give one such as z.object({ … }), from zod 3.24, valibot 1 or later',
    );
  }
  if (signals !== undefined) checkSignalSchemas(signals);
  checkInteger(slots, 'slots', 1, slotsMax);
  checkBoolean(bytes, 'bytes');
  checkRetry(stepRetry, 'stepRetry');
  checkBoolean(catchUp, 'catchUp');
  checkRemoved(removed);
  if (!['inline', 'thread', 'process'].includes(runIn)) {
    throw invalid(`runIn is ${shown(runIn)}: choose "inline", "thread" or "process"`);
  }
  if (runIn !== 'inline' && file === undefined) {
    throw invalid(`runIn needs file: export the task from its module, and add file: import.meta.url`);
  }
  for (const [name, others] of Object.entries(conflicts)) {
    const other = options[name] ? others.find((each) => options[each] !== undefined) : undefined;
    if (other !== undefined) throw invalid(`${name} can't be combined with ${other}: leave one of them out`);
  }
}

/** Says why `given` can't be called for its result. Empty if it can. `wanted` says what to give instead of a value. @internal */
export function functionProblem(given: unknown, wanted: string): string {
  if (typeof given !== 'function') return `is ${shown(given)}: give ${wanted}`;
  if (isGeneratorFunction(given)) return 'is a generator, whose body would never run: remove the *';
  const isClass = /^class\b/.test(Function.prototype.toString.call(given));
  return isClass ? 'is a class: give a function that creates an instance and calls it' : '';
}

/** Puts `what` before the message of a refusal. @internal */
export function naming<R>(what: string, check: () => R): R {
  try {
    return check();
  } catch (error) {
    throw isTaskdError(error) ? new TaskdError(error.code, `${what}: ${error.message}`) : error;
  }
}
