import { invalid } from '../../base/errors.js';
import { isGeneratorFunction, shown } from '../../base/options.js';
import type { BatchSettings } from '../../model/batches.js';
import type { Retry } from '../../model/job-definition.js';
import type { Labels } from '../../model/labels.js';
import { decodePayload, type PayloadCodec } from '../../model/payload.js';
import type { RunLinks } from '../../model/run-links.js';
import { isStandardSchema } from '../../model/schema-check.js';
import type { Costs } from '../../model/setting-catalogue.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import type { AnySignals } from '../../model/task-signals.js';
import type { AnyTasks, Arriving, Emitted, ProcessorName, TaskMap } from '../../model/tasks.js';
import type { Mailbox } from '../steps/flow-context.js';
import type { Call, PayingStepInfo, StepOptions, Steps, StepValue, TaskCall } from '../steps/step-context.js';
import { withParsedArguments } from './parsed-arguments.js';

/** Information about the current attempt, and functions for logging. See `ProcessorContext` for steps. */
export interface RunContext extends RunLinks {
  /** Aborted when the attempt should stop. Its reason is an `AttemptStopped`. */
  readonly signal: AbortSignal;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** When the attempt times out, in milliseconds on the wall clock. Undefined if it has no timeout. */
  readonly deadline: number | undefined;
  /** Grows with each attempt of a run. Use it as a fencing token for writes to other systems. */
  readonly leaseToken: number;
  /** The job's name; empty if the run belongs to no job. */
  readonly job: string;
  /** The run's id, in the form `shard:offset`. It is the same in each attempt. */
  readonly runId: string;
  /**
   * A UUID for the run's work, to use as an idempotency key. Unlike `runId`, it is the same in a replay of the dead letter,
   * unless the run's steps were undone. It changes with `restart`. A worker always sets it.
   */
  readonly stableId?: string;
  /**
   * When this attempt was due, in milliseconds on the wall clock. See `fireMs` for the time in the job's schedule.
   */
  readonly dueMs: number;
  /** When the run was created, in milliseconds on the broker's clock. Unlike `dueMs`, it is the same in each attempt. */
  readonly createdMs?: number;
  /** The name under which this processor was called. */
  readonly processor?: string;
  /** The name of the run's app. */
  readonly app?: string;
  /**
   * For a job that runs after other jobs: the run of each upstream job, keyed by job name or `app/job`. `value` is the
   * run's result, or undefined if the result exceeds 64 KiB. Load such a result with `client.runs.result(runId)`.
   *
   * `fireMs` is the planned time of the fire that the upstream run was for, such as the day of a backfill. If that job
   * has `after` too, it passes on the newest fire that it followed. Absent if the chain began with a run by hand.
   */
  readonly after?:
    | Readonly<
        Record<string, { readonly runId: string; readonly value: unknown; readonly fireMs?: number | undefined }>
      >
    | undefined;
  /**
   * The tracing span that submitted the run, in the format of the W3C Trace Context header `traceparent`. A run that
   * has none gets the span of its first traced execution. Until then, this is empty.
   */
  readonly traceparent?: string;
  /**
   * Adds a line to the run's log, which `taskctl runs logs` shows. Never throws and never waits. If there are too many
   * lines, some are dropped and counted.
   */
  readonly log: (text: string, ...more: unknown[]) => void;
  /** Like `log`, but also reports progress. `done` is the completed fraction, from 0 to 1. */
  readonly progress: (done: number, text?: string) => void;
}

/**
 * The second argument of a processor. With a task map `T`, the compiler checks the children of `call`. `V` is what it
 * emits. `TaskContext` adds `used`, `attemptsMax` and calls of tasks.
 */
// biome-ignore lint/suspicious/noExplicitAny: a context without `V` must fit each entry of a task map
export interface ProcessorContext<T extends TaskMap<T> = AnyTasks, V = any> extends RunContext, Steps<T> {
  // Optional in `RunContext` only so that tests can build one without them.
  readonly createdMs: number;
  readonly processor: string;
  readonly app: string;
  /** The run's labels. Empty if it has none. */
  readonly labels: Labels;
  /**
   * Calls `fn` when this execution ends: when the processor has returned or thrown, when the worker stops waiting for
   * it, and when a run with steps is suspended, where `finally` doesn't run. Use it to release connections and timers.
   *
   * The functions are called one after another, the latest first, and each is awaited for up to 10 s. Their errors are
   * logged, and don't change the run's outcome. They can't use steps.
   */
  readonly defer: (fn: () => unknown) => void;
  /**
   * Adds a value to the run's output, which `runs.watch` yields. It is encoded like a result. The call resolves when
   * the value is buffered, and waits while the buffer is full. All values are stored before the step or the run ends.
   *
   * Rejects with TOO_LARGE for a value above 64 KiB, and with QUOTA when the run has emitted 16 MiB in all its
   * attempts. Each value counts with 32 bytes more, and with the name of its step. If no code awaits a call that
   * rejects, the step or the attempt fails. So it does if a buffered value is refused.
   */
  readonly emit: (value: V) => Promise<void>;
}

/** A `ProcessorContext` with further members. `FlowContext` adds those for a flow's mailbox. */
// biome-ignore lint/suspicious/noExplicitAny: as in `ProcessorContext`
export interface TaskContext<T extends TaskMap<T> = AnyTasks, V = any> extends ProcessorContext<T, V> {
  /** How many attempts the run may use. */
  readonly attemptsMax: number;
  /**
   * True if the run becomes a dead letter when this attempt fails. `NonRetryable`, a retry rule and `startWithinMs` can
   * end a run earlier.
   */
  readonly isLastAttempt: boolean;
  /** As in `Steps`. It also takes a task with its arguments. */
  readonly call: TaskCall<T> & Call<T>;
  /** As in `Steps`. */
  readonly step: <R>(
    name: string,
    fn: (info: PayingStepInfo) => R,
    options?: StepOptions<StepValue<Awaited<R>, T>>,
  ) => Promise<StepValue<Awaited<R>, T>>;
  /**
   * Sets the totals that this attempt has really used of the rates in the run's `uses`, such as `{ tokens: 400 }`. They
   * may be higher or lower than what was paid, or 0. Repeating a call changes nothing. In a step's function, it corrects
   * that try for the budgets in the step's `uses`. In a batch, it sets the totals of the whole call for those in
   * `batch.uses`.
   *
   * Resolves when the totals are on disk. The attempt doesn't end before that, even if no code awaits it. Rejects with
   * INVALID for a budget that was not paid. A rejection is also written to the run's log.
   */
  readonly used: (costs: Costs) => Promise<void>;
}

/**
 * What a task or a processor gets from a worker: a `TaskContext` with `setStatus`, `restart`, and more forms of `waitFor`.
 * `A` is the type of the arguments of `restart`. `S` has the types of the values of signals, by their names.
 */
// biome-ignore lint/suspicious/noExplicitAny: as in `ProcessorContext`
export interface FlowContext<A = any, S = AnySignals, T extends TaskMap<T> = AnyTasks, V = any>
  extends Omit<TaskContext<T, V>, 'waitFor'>,
    Mailbox<A, S> {
  /** See `RunContext`. */
  readonly stableId: string;
}

/**
 * What the compiler infers for a processor that is no task. It fits a `FlowContext`, but `waitFor` with a single name keeps
 * the type that it has in `Steps`.
 */
// biome-ignore lint/suspicious/noExplicitAny: as in `ProcessorContext`
export type NamedContext<A = any, T extends TaskMap<T> = AnyTasks, V = any> = TaskContext<T, V> &
  Mailbox<A> & { readonly stableId: string };

/**
 * Settings that workers and all processors that are objects can have.
 *
 * These rules hold for a flow that undoes its work in a `catch`, and has begun no step with an `undo`:
 * - A cancelled run that has stored a step _compensates_: it is CANCELLING, and what it awaits throws `AttemptStopped`.
 *   So does each later `sleep` and `waitFor`. Give each step or call that undoes work `cancellable: false`.
 * - First, taskd waits up to an hour for the steps that execute, 10 s for code outside steps, and until the attempts of
 *   the cancelled children have stopped. It doesn't wait for an attempt that has timed out or lost its worker.
 * - A step or child that still succeeds gives its result. A step that fails throws `AttemptStopped`, with its own error
 *   as the `cause`. If the flow's last step succeeds, nothing throws, and the run ends as SUCCEEDED. Before a `restart`,
 *   it ends as CANCELLED. In both cases nothing is undone.
 * - The run ends as CANCELLED when the processor returns or rethrows the cancel, and no other branch goes straight on to a
 *   step with `cancellable: false`. Any other error is retried.
 * - After an hour, the run becomes a dead letter, whose replay goes on compensating. A pause doesn't use up that time.
 *   A replay doesn't undo the steps that its `fromStep` drops.
 * - A client's second cancel ends the run at once, with `isUndoIncomplete`, unless it has `force: false`.
 * - If the `catch` has done steps after `finishWithinMs`, the run's replay needs `fromStep`.
 */
export interface StepDefaults {
  /**
   * The `retry` of each step that has none of its own. A step is then tried again before the code sees its error, and
   * throws `StepFailed` after the last try. `{}` gives the retries that a run has by default. A processor's value replaces
   * the worker's. Default: steps have no retries of their own.
   */
  readonly stepRetry?: Retry;
  /**
   * For flows that undo their work in a `catch` instead of declaring an `undo`. After a cancel, only steps and calls with
   * `cancellable: false` begin. Any other throws `AttemptStopped`, and the run's log names the first. A processor's value
   * replaces the worker's. Default: false, so they begin as usual, even if a library such as `p-limit` had queued them.
   */
  readonly strictCancel?: boolean | undefined;
}

/** A function with a default for the retries of its steps. */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export interface FlowProcessor<A = any, R = unknown, C = ProcessorContext> extends StepDefaults {
  /** See `StepDefaults`. */
  readonly stepRetry: Retry;
  /** Handles a run. Its steps are retried as `stepRetry` says, unless they have their own `retry`. */
  readonly run: JsonProcessor<A, R, C>;
  readonly bytes?: undefined;
  readonly schema?: undefined;
  readonly batch?: undefined;
}

/** Like `FlowProcessor`, with only `strictCancel`. */
export interface StrictProcessor<A, R = unknown, C = ProcessorContext>
  extends Omit<FlowProcessor<A, R, C>, 'stepRetry'> {
  /** See `StepDefaults`. */
  readonly strictCancel: boolean;
  readonly stepRetry?: undefined;
}

/** The context's fields for the run's key, its labels, its scheduled time, its parent or parts, and its upstream runs. */
export type Related = Pick<RunContext, keyof RunLinks | 'after'>;

/**
 * Handles a run. Its return value is the run's result, of at most 64 MiB. Binary data, such as a `Uint8Array`, is
 * stored unchanged. Any other value is stored as JSON. If the processor throws, the attempt fails. Throw `NonRetryable`
 * to prevent retries, `RetryAfter` to set the delay until the next attempt, or `Throttled` to wait without using one.
 *
 * A processor may be called more than once for the same run, on different workers. At any time, at most one of these
 * calls has a valid lease.
 *
 * `C` is what the processor needs of its context. Give `ProcessorContext` if it uses steps, and `FlowContext` for all members.
 */
// biome-ignore lint/suspicious/noExplicitAny: arguments are what the submitter sent; the processor says what it expects
export type JsonProcessor<A = any, R = unknown, C = RunContext> = (args: A, context: C) => R | Promise<R>;

/** A processor that gets its arguments as bytes instead of JSON. */
export interface BytesProcessor<R = unknown, C = RunContext> extends StepDefaults {
  /** Tells the worker not to decode the arguments. */
  readonly bytes: true;
  /** Handles a run like a `JsonProcessor`, but gets the arguments as the bytes that were stored. */
  readonly run: (args: Uint8Array, context: C) => R | Promise<R>;
}

/**
 * A processor whose arguments are checked. `I` is the schema's input, which clients submit, and `O` is its output, which
 * `run` gets.
 */
export interface SchemaProcessor<I = unknown, O = I, R = unknown, C = RunContext> extends StepDefaults {
  /**
   * If the arguments don't match, the run becomes a dead letter at once, and its error names up to 10 wrong fields. If
   * the schema throws, the attempt fails as if `run` had. The check may be asynchronous. It is repeated for each attempt,
   * and each time a run with steps resumes, so a changed schema must still accept the runs that are in flight.
   */
  readonly schema: StandardSchema<I, O>;
  /** Handles a run whose arguments have passed the check. It gets the schema's output. */
  readonly run: (args: O, context: C) => R | Promise<R>;
  readonly bytes?: undefined;
  /** With a `size` and a `waitMs` here, this is a `BatchProcessor`. */
  readonly batch?: unknown;
}

/**
 * A processor that gets several runs in one call, which takes one slot. Clients submit single items, and each run keeps
 * its own id, attempts, timeout, log and result. Middleware is called for each run. `A` is the type of an item, and `R`
 * that of its result. A batch processor runs in the worker's own thread and can't use steps, but a flow can `call` it.
 */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export interface BatchProcessor<A = any, R = unknown, C = ProcessorContext> {
  /** How many runs one call gets at most, and how long the worker waits for them. */
  readonly batch: BatchSettings;
  readonly bytes?: undefined;
  readonly stepRetry?: undefined;
  readonly strictCancel?: undefined;
  /**
   * Checks each item, as in a `SchemaProcessor`. An item that doesn't match is left out of the call. With a schema, the
   * compiler can't infer the parameters of `run`, so write their types.
   */
  // biome-ignore lint/suspicious/noExplicitAny: the schema may accept more than it returns
  readonly schema?: StandardSchema<any, A>;
  /**
   * Returns one entry for each item, in the same order: the run's result, or an `Error` that fails only this run, or a
   * promise of either. If `run` throws, all runs of the batch fail with that error. A run that has failed before gets a
   * call of its own for its last attempt, so one bad item doesn't make dead letters of the others.
   *
   * `contexts[i]` belongs to `items[i]`. Its `signal` concerns that run alone, so don't abort the whole call with it.
   */
  readonly run: (items: A[], contexts: BatchContext<C>[]) => BatchResults<R> | Promise<BatchResults<R>>;
}

/** A run's context, without the functions for steps. */
type BatchContext<C> = Omit<C, keyof Steps | keyof Mailbox<unknown>>;

type BatchResults<R> = readonly (R | Error | Promise<R | Error>)[];

/**
 * A processor in a file of its own. Use it for long computations, for code that may crash, and for code that must be
 * killed if it doesn't stop. The file must export the processor under its name, or as its default export.
 * The processor gets the same context wherever it runs.
 */
export interface FileProcessor extends StepDefaults {
  /**
   * `new URL('./resize.js', import.meta.url)`, or an absolute path. If the processor runs inline and a module that it
   * imports throws while it loads, restart the worker: Node.js caches the failure.
   */
  readonly file: string | URL;
  /**
   * `inline` (the default) runs the processor in the worker's own thread, like any other processor. `thread` and
   * `process` run it in a separate thread or process, which handles one run at a time. A run that is cancelled or times
   * out has 5 s to stop. After that, its thread or process is killed. A first cancel also waits for a running step.
   *
   * Threads and processes are reused; one that has ended its output or changed its working folder is replaced. Programs
   * that a process has started are killed with it, and after a timeout or cancel, unless they have left its process
   * group. Programs that a thread has started are not.
   *
   * Threads can't start in a deleted working folder. On Node 20, a thread can't load a TypeScript file through `tsx`:
   * use `process`, or compile the file.
   */
  readonly runIn?: 'inline' | 'thread' | 'process';
  /** Maximum number of threads or processes. Default: one per CPU core. */
  readonly slots?: number;
}

/** A plain function that handles runs, or a `BytesProcessor`. `ProcessorOf` lists all forms of a processor. */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export type Processor = JsonProcessor<any, unknown, ProcessorContext> | BytesProcessor<unknown, ProcessorContext>;

/** A processor that keeps a resource, such as a connection, between runs. It runs in the worker's own thread. */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export interface ManagedProcessor<A = any, R = unknown, C = RunContext> extends StepDefaults {
  /**
   * Called by the worker's `start`, before any run. If it throws, the worker stops, and `close` isn't called.
   *
   * The worker starts its processors in order, and closes them in reverse order. If one can't start, the worker closes
   * those that it has started, and `worker.start()` rejects.
   */
  readonly start?: () => unknown;
  /** Handles a run, like a `JsonProcessor`. Several runs may be in progress at the same time. */
  readonly process: JsonProcessor<A, R, C>;
  /**
   * Called once when the worker stops. The worker waits at most 10 s for this call. After `drain`, no run is in
   * progress. After `stop`, aborted runs may still be in progress.
   */
  readonly close?: () => unknown;
}

/**
 * A factory for one kind of processor, such as "run this SQL statement". The factory must check the settings, but must
 * not open any resources. Open those in the `start` method of the processor that it returns.
 */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export type ProcessorType<S, A = any, R = unknown, C = RunContext> = (settings: S) => ManagedProcessor<A, R, C>;

/**
 * Several kinds of processors have a `run`. The compiler tells them apart by these properties, and so infers the
 * parameters of `run`, only if each member of the union declares them.
 */
type NotBytes<P> = NotBatch<P> & { readonly bytes?: unknown };
export type NotBatch<P> = P & { readonly batch?: unknown };
/** The same for the properties whose absence shows that a `run` is that of a batch processor. */
type BesideBatch<P> = P & { readonly schema?: unknown; readonly stepRetry?: unknown; readonly strictCancel?: unknown };

export type WithoutRun<A, R, C> = NotBytes<JsonProcessor<A, R, C> | ManagedProcessor<A, R, C> | FileProcessor>;

// biome-ignore lint/suspicious/noExplicitAny: the map declares what clients submit, and the schema may accept more
type AnyInput = any;

/**
 * A `BatchProcessor` whose `run` the compiler checks, but doesn't take the types of parameters from, because it has two
 * signatures that can't be merged. Otherwise it would infer none for any `{ schema, run }` in a task map.
 */
interface UninferredBatch<A, R, C> extends BatchProcessor<A, R, C> {
  readonly run: BatchProcessor<A, R, C>['run'] & (<_>(items: A[], contexts: BatchContext<C>[]) => unknown);
}

type Decoding<A, R, C> =
  | BesideBatch<WithoutRun<A, R, C>>
  | SchemaProcessor<AnyInput, A, R, C>
  | FlowProcessor<A, R, C>
  | StrictProcessor<A, R, C>
  | (BatchProcessor<A, R, C> & { readonly schema?: undefined })
  | UninferredBatch<A, R, C>;

/**
 * The type of the processor named `P`. The task map `T` declares the argument and result types of each processor.
 * Arguments are sent as JSON, so a `Date` arrives as a string. If a codec preserves such types, wrap the map in
 * `WithCodec`, so that the arguments keep their declared types. An entry made with `TaskOf` needs a processor with a
 * schema.
 */
export type ProcessorOf<T extends TaskMap<T>, P extends ProcessorName<T>> =
  | (T[P] extends { readonly parsed: infer O }
      ?
          | SchemaProcessor<T[P]['args'], O, T[P]['result'], ContextOf<T, P>>
          | (UninferredBatch<O, T[P]['result'], ContextOf<T, P>> & {
              readonly schema: StandardSchema<T[P]['args'], O>;
            })
      : Uint8Array extends T[P]['args']
        ? unknown extends T[P]['args']
          ? Decoding<T[P]['args'], T[P]['result'], ContextOf<T, P>>
          : never
        : Decoding<Arriving<T[P]['args'], T[P]>, T[P]['result'], ContextOf<T, P>>)
  // Among optional properties, the compiler tells the two kinds of `run` apart only by `schema`.
  | (NotBatch<BytesProcessor<T[P]['result'], ContextOf<T, P>>> & { readonly schema?: undefined })
  | (BesideBatch<NotBytes<FileProcessor>> & { readonly batch?: undefined });

type ContextOf<T extends TaskMap<T>, P extends ProcessorName<T>> = NamedContext<T[P]['args'], T, Emitted<T[P]>>;

/** A processor without a task map. `O` is the output of its schema, if it has one. */
type Untyped<O> =
  // biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
  | BesideBatch<WithoutRun<any, unknown, NamedContext> | NotBatch<BytesProcessor<unknown, NamedContext>>>
  | FlowProcessor<O, unknown, NamedContext>
  | StrictProcessor<O, unknown, NamedContext>
  | BatchProcessor<AnyInput, unknown, NamedContext>
  | SchemaProcessor<unknown, O, unknown, NamedContext>;

/** The processors of a worker without a task map. The compiler infers `O`, the outputs of their schemas. */
export type InferredProcessors<O> =
  | { readonly [P in keyof O]: Untyped<O[P]> }
  // For a choice between objects with different names.
  | Readonly<
      Record<
        string,
        Exclude<
          Untyped<never>,
          | { readonly schema: unknown }
          | FlowProcessor<never, unknown, NamedContext>
          | StrictProcessor<never, unknown, NamedContext>
        >
      >
    >;

/** The processors of a worker, by name. A worker doesn't have to implement every processor that `T` declares. */
export type Processors<T extends TaskMap<T> = AnyTasks> = string extends keyof T
  ? // biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
    Readonly<Record<string, Untyped<any>>>
  : { readonly [P in ProcessorName<T>]?: ProcessorOf<T, P> };

/**
 * Returns `given`, or for `{ schema, run }` a function that checks and runs. Throws INVALID if the value can't be called
 * as a processor. The message says what to give instead.
 */
export function callable(name: string, given: unknown): Processor {
  const problem = problemOf(given);
  if (problem !== '') throw invalid(`processor "${name}" ${problem}`);
  if (isFlow(given)) return (args, context) => given.run(args, context);
  if (!hasSchema(given)) return given as Processor;
  return (args, context) => withParsedArguments(context, given.schema, args, (parsed) => given.run(parsed, context));
}

/** True for an object whose `run` gets decoded arguments. */
export function hasJsonRun(given: unknown): boolean {
  return hasSchema(given) || isFlow(given);
}

function isFlow(given: unknown): given is FlowProcessor {
  if (typeof given !== 'object' || given === null) return false;
  const { schema, run, bytes } = given as Record<string, unknown>;
  const hasDefaults = 'stepRetry' in given || 'strictCancel' in given;
  return bytes !== true && typeof run === 'function' && schema === undefined && hasDefaults;
}

function hasSchema(given: unknown): given is SchemaProcessor {
  if (typeof given !== 'object' || given === null) return false;
  const { schema, run, bytes } = given as Record<string, unknown>;
  return bytes !== true && typeof run === 'function' && isStandardSchema(schema);
}

/** Says why a function can't be called for its result. Empty if it can. */
export function functionProblem(given: object): string {
  if (isGeneratorFunction(given)) return 'is a generator, whose body would never run: remove the *';
  const isClass = /^class\b/.test(Function.prototype.toString.call(given));
  return isClass ? 'is a class: give a function that creates an instance and calls it' : '';
}

function problemOf(given: unknown): string {
  if (typeof given === 'function') return functionProblem(given);
  if (isManaged(given))
    return "is an object with a process() method, which a processor file can't export: export a function, or pass the object in the worker's 'processors' option";
  const { bytes, run, schema } = (given ?? {}) as Record<string, unknown>;
  if (isBatch(given))
    return "is a batch processor, which a processor file can't export: pass the object in the worker's 'processors' option";
  if (schema !== undefined && bytes !== true) {
    if (!isStandardSchema(schema))
      return 'has a schema that is not a Standard Schema: give one such as z.object({ … }), from zod 3.24, valibot 1 or later';
    if (typeof run !== 'function') return `has a schema, but its run is ${shown(run)}: give (args, context) => result`;
    return functionProblem(run);
  }
  if (typeof run !== 'function') return `is ${shown(given)}, not a function: give (args, context) => result`;
  if (bytes === true || isFlow(given)) return problemOf(run);
  return 'is an object with a run() method but without bytes: true; add that property or a schema, or give a function to get arguments as JSON';
}

/** What is a valid processor without `batch` may have such a field for its own use, unless that has both settings. */
export function isBatch(given: unknown): given is BatchProcessor {
  if (typeof given !== 'object' || given === null) return false;
  const { batch, bytes } = given as Record<string, unknown>;
  if (!isManaged(given) && !hasJsonRun(given) && bytes !== true) return batch !== undefined;
  return 'size' in Object(batch) && 'waitMs' in Object(batch);
}

export function isManaged(given: unknown): given is ManagedProcessor {
  if (typeof given !== 'object' || given === null) return false;
  const { process: handle, bytes } = given as Partial<ManagedProcessor & BytesProcessor>;
  return typeof handle === 'function' && bytes !== true;
}

/** Returns the function that handles the processor's runs. Throws INVALID if `start` or `close` is not a function. */
export function checkManaged(name: string, given: ManagedProcessor): JsonProcessor {
  for (const hook of ['start', 'close'] as const) {
    if (given[hook] === undefined || typeof given[hook] === 'function') continue;
    throw invalid(`processor "${name}": ${hook} is ${shown(given[hook])}: give a function, or leave it out`);
  }
  callable(name, given.process);
  return (args, context) => given.process(args, context);
}

/** Makes a processor decode its arguments with `codec`. Without a codec, returns the processor itself. */
export function decodingWith(codec: PayloadCodec | undefined, processor: Processor): Processor {
  if (codec === undefined || typeof processor !== 'function') return processor;
  return { bytes: true, run: (bytes, context) => processor(decodePayload(bytes, 'the arguments', codec), context) };
}
