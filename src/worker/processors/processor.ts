/** The types of a task's context, and of the forms that a processor can have. task-code.ts makes them one form. */

import type { Duration, Time } from '../../base/time-options.js';
import type { BatchSettings } from '../../model/batches.js';
import type { Retry } from '../../model/job-definition.js';
import type { Labels } from '../../model/labels.js';
import type { RunLinks } from '../../model/run-links.js';
import type { Costs } from '../../model/setting-catalogue.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import type { AnySends, Sent } from '../../model/task-sends.js';
import type { AnySignals } from '../../model/task-signals.js';
import type { AnyClasses, AnyTasks, Arriving, Emitted, ProcessorName, TaskMap } from '../../model/tasks.js';
import type {
  Call,
  Cancellable,
  SleepOptions,
  StepInfo,
  StepOptions,
  StepValue,
  TaskCall,
  WaitFor,
} from '../steps/step-context.js';

/**
 * The second argument of a task's `run` or of a processor. With a task map `T`, the compiler checks the children of `call`.
 * `V` is the type that it emits, and `A` that of the arguments of `restart`. `S` has the types of the values of signals, by
 * their names. `L` is the type of the instances of the task's `classes`, such as `Order | CardDeclined`. `M` is the
 * type argument of the task's `sends`.
 *
 * `step`, `sleep`, `waitFor`, `call` and `patched` are the functions for steps. A run that uses them may be executed many
 * times, each time from the processor's first line. Finished steps then give their stored outcomes, in the order in which
 * they were stored. Code outside steps is repeated, so put all I/O into steps. Only its calls of `log`, `progress` and
 * `emit` are not repeated.
 *
 * Each `name` has 1 to 256 characters, and may be used once in a run, except by `waitFor` and `patched`. The function of a
 * step can't use the functions for steps. If it awaits a wait or a call that the processor has begun, the run keeps its
 * slot. If the child can't start because of that, the attempt fails.
 */
export interface TaskContext<
  T extends TaskMap<T> = AnyTasks,
  V = AnySends,
  // biome-ignore lint/suspicious/noExplicitAny: a function that takes a plain `TaskContext` must fit each task
  A = any,
  S = AnySignals,
  L = AnyClasses,
  M = AnySends,
> extends RunLinks {
  /**
   * Aborted when the attempt should stop. Its reason is an `AttemptStopped`.
   *
   * If you read `aborted` or `reason` after the abort and then return, the attempt ends as if you had thrown the reason.
   * So it does if you catch the error of `throwIfAborted()`. Reads by middleware, listeners and libraries count too, and so
   * do reads of a signal from `AbortSignal.any`. A `fetch` that was under way doesn't: let its error propagate.
   */
  readonly signal: AbortSignal;
  /** 1 for the first attempt. */
  readonly attempt: number;
  /** How many attempts the run may use. */
  readonly attemptsMax: number;
  /**
   * True if the run becomes a dead letter when this attempt fails. `NonRetryable`, a retry rule and `startWithinMs` can
   * end a run earlier.
   */
  readonly isLastAttempt: boolean;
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
   * unless the run's steps were undone. It changes with `restart`.
   */
  readonly stableId: string;
  /**
   * When this attempt was due, in milliseconds on the wall clock. See `fireMs` for the time in the job's schedule.
   */
  readonly dueMs: number;
  /** When the run was created, in milliseconds on the broker's clock. Unlike `dueMs`, it is the same in each attempt. */
  readonly createdMs: number;
  /** The name under which this processor was called. */
  readonly processor: string;
  /** The name of the run's app. */
  readonly app: string;
  /** The run's labels. Empty if it has none. */
  readonly labels: Labels;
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
  readonly traceparent: string;
  /**
   * Adds a line to the run's log, which `taskctl runs logs` shows. Never throws and never waits. If there are too many
   * lines, some are dropped and counted.
   */
  readonly log: (text: string, ...more: unknown[]) => void;
  /** Like `log`, but also reports progress. `done` is the completed fraction, from 0 to 1. */
  readonly progress: (done: number, text?: string) => void;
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
   * Rejects with TOO_LARGE for a value above 64 KiB, and with QUOTA when the run has emitted 16 MiB since its last
   * `restart`. Each value counts with 32 bytes more, and with the name of its step. If no code awaits a call that
   * rejects, the step or the attempt fails. So it does if a buffered value is refused.
   */
  readonly emit: (value: V) => Promise<void>;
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
  /** Calls `fn` unless its result is stored. Resolves with the decoded result, once that is on disk. */
  readonly step: <R>(
    name: string,
    fn: (info: StepInfo<Sent<M, 'output'>>) => R,
    options?: StepOptions<StepValue<Awaited<R>, T, L>, Sent<M, 'output'>>,
  ) => Cancellable<StepValue<Awaited<R>, T, L>>;
  /** Waits for a duration or so many milliseconds, or until a time; at most 10 years. The run holds no slot meanwhile. */
  readonly sleep: (name: string, duration: Duration | Time, options?: SleepOptions) => Cancellable<void>;
  /**
   * Takes the oldest signal with this name that was sent to the run, or waits for one. Resolves with undefined after the
   * time limit. The run holds no slot meanwhile.
   *
   * Once a wait has ended, another with the same name takes the next signal. Lists of steps show it as `name #2`. A wait
   * that has lost a race stays open and still gets its signal, until you `cancel()` it.
   *
   * With a list, it takes the oldest signal that has one of these names, and leaves no wait open. Waits with a list are
   * identified by their order in the run, so later code may add names to a list.
   *
   * Rejects with INVALID if the task's `signals` lack a name. A signal that no worker can decode, or that fails the schema of
   * each, is set aside, and the wait goes on.
   */
  readonly waitFor: WaitFor<S, Sent<M, 'replies'>>;
  /**
   * Submits a child run, once: a task with its arguments, or a processor by name. Resolves with its result, or rejects with
   * `StepFailed`. Holds no slot meanwhile.
   */
  readonly call: TaskCall<T> & Call<T>;
  /**
   * Chooses between old and new code. Resolves with false if the run passed this place before the code had this call,
   * and otherwise with true. A run has passed it once it has stored a later step or has waited there. The answer is
   * stored, and is the same for each call with this name in the run.
   */
  readonly patched: (name: string) => Promise<boolean>;
  /**
   * Sets the run's `status`, which clients read without a worker. Resolves when it is on disk. It counts as a step.
   * Rejects with TOO_LARGE above 64 KiB.
   */
  readonly setStatus: (status: Sent<M, 'status'>) => Promise<void>;
  /** The time in milliseconds on the broker's clock, or on a test's. It is stored as a step, so each execution gets the same. */
  readonly now: () => Promise<number>;
  /**
   * Write `return restart(args)`. The run then begins again with these arguments, an empty journal, no attempts used, and
   * new idempotency keys for its steps. It keeps its id, key, labels, status and unread signals.
   *
   * It first waits for the children that the code has not cancelled, and rejects with a failure of one that no code has caught.
   *
   * Rejects with INVALID if the arguments fail the task's schema. If the processor returns anything else after this call,
   * the run becomes a dead letter.
   */
  readonly restart: (...args: undefined extends A ? [args?: A] : [args: A]) => Promise<never>;
}

/** Another name for `TaskContext`. */
// biome-ignore lint/suspicious/noExplicitAny: as in `TaskContext`
export type ProcessorContext<T extends TaskMap<T> = AnyTasks, V = any> = TaskContext<T, V>;

export type StepFunction = 'step' | 'sleep' | 'waitFor' | 'call' | 'patched';

/** The context's fields for the run's key, its labels, its scheduled time, its parent or parts, and its upstream runs. */
export type Related = RunLinks & Pick<TaskContext, 'after'>;

/**
 * Settings that workers and all processors that are objects can have.
 *
 * These rules hold for a flow that undoes its work in a `catch`, and has begun no step with an `undo`:
 * - A cancelled run that has stored a step _compensates_: it is CANCELLING, and what it awaits throws `AttemptStopped`.
 *   So does each later step, call, wait and `restart`. Give each step or call that undoes work `cancellable: false`.
 * - If a step or call is refused after that, the run gets `isUndoIncomplete`, and its `error` names that step.
 * - First, taskd waits up to an hour for the steps that execute, 10 s for code outside steps, and until the cancelled
 *   children have ended. It doesn't wait for an attempt that has timed out or lost its worker.
 * - A step or child that still succeeds gives its result. A step that fails throws `AttemptStopped`, with its own error
 *   as the `cause`. If the flow's last step succeeds, nothing throws, nothing is undone, and the run ends as SUCCEEDED.
 * - The run ends as CANCELLED when the processor returns or rethrows the cancel, and no other branch goes straight on to a
 *   step with `cancellable: false`. Any other error is retried.
 * - After an hour, the run becomes a dead letter, whose replay goes on compensating. A pause doesn't use up that time.
 *   A replay doesn't undo the steps that its `fromStep` drops.
 * - Only a cancel with `force` ends the run sooner, with `isUndoIncomplete`.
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
   * The `catchUp` of each step, call, sleep and wait that has none of its own. Use it for a flow whose steps depend on
   * something outside steps, such as a list that it reads in each execution. Such a flow may also skip any stored step. A
   * processor's value replaces the worker's.
   */
  readonly catchUp?: boolean | undefined;
  /**
   * The names of the steps, calls, sleeps, signals and patches that the code no longer asks for, at most 1,000. A name that
   * ends in `*` stands for all that begin like it. A run that has stored anything else that the code skips is held. A
   * processor's list replaces the worker's.
   */
  readonly removed?: readonly string[] | undefined;
}

/**
 * Handles a run. Its return value is the run's result, of at most 64 MiB. If the processor throws, the attempt fails.
 * Throw `NonRetryable` to prevent retries, `RetryAfter` to set the delay until the next attempt, or `Throttled` to wait
 * without using one.
 *
 * A processor may be called more than once for the same run, on different workers. At any time, at most one of these
 * calls has a valid lease.
 *
 * `C` is its `TaskContext`, for example with a task map.
 */
// biome-ignore lint/suspicious/noExplicitAny: arguments are what the submitter sent; the processor says what it expects
export type JsonProcessor<A = any, R = unknown, C = TaskContext> = (args: A, context: C) => R | Promise<R>;

/** A processor that gets the stored bytes of its arguments, such as their JSON. Bytes that were submitted arrive as sent. */
export interface BytesProcessor<R = unknown, C = TaskContext> extends StepDefaults {
  /** Tells the worker not to decode the arguments. */
  readonly bytes: true;
  /** Handles a run like a `JsonProcessor`, but gets the arguments as the bytes that were stored. */
  readonly run: (args: Uint8Array, context: C) => R | Promise<R>;
  readonly batch?: undefined;
}

/**
 * A processor whose arguments are checked. `I` is the schema's input, which clients submit, and `O` is its output, which
 * `run` gets.
 */
export interface SchemaProcessor<I = unknown, O = I, R = unknown, C = TaskContext> extends StepDefaults {
  /**
   * If the arguments don't match, the run goes to another worker, without using an attempt. If all refuse it, it becomes a
   * dead letter, and its error names up to 10 wrong fields. If the schema throws, the attempt fails as if `run` had. The
   * check may be asynchronous. It is repeated for each attempt, and each time a run with steps resumes, so a changed schema
   * must still accept the runs that are in flight.
   */
  readonly schema: StandardSchema<I, O>;
  /** Handles a run whose arguments have passed the check. It gets the schema's output. */
  readonly run: (args: O, context: C) => R | Promise<R>;
  readonly bytes?: undefined;
  readonly batch?: undefined;
}

/** A function with `stepRetry`, `catchUp` or `removed`: see `StepDefaults`. */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export type FlowProcessor<A = any, R = unknown, C = TaskContext> = StepDefaults & {
  readonly run: JsonProcessor<A, R, C>;
  readonly bytes?: undefined;
  readonly schema?: undefined;
  readonly batch?: undefined;
} & ({ readonly stepRetry: Retry } | { readonly catchUp: boolean } | { readonly removed: readonly string[] });

/**
 * A processor that gets several runs in one call, which takes one slot. Clients submit single items, and each run keeps
 * its own id, attempts, timeout, log and result. Middleware is called for each run. `A` is the type of an item, and `R`
 * that of its result. A batch processor runs in the worker's own thread and can't use steps, but a flow can `call` it.
 */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export interface BatchProcessor<A = any, R = unknown, C = TaskContext> {
  /** How many runs one call gets at most, and how long the worker waits for them. */
  readonly batch: BatchSettings;
  readonly bytes?: undefined;
  readonly stepRetry?: undefined;
  readonly catchUp?: undefined;
  readonly removed?: undefined;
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
   * `contexts[i]` belongs to `items[i]`. Its `signal` concerns that run alone, so don't abort the whole call with it. Its
   * functions for steps can't be called.
   */
  readonly run: (items: A[], contexts: WithoutSteps<C>[]) => BatchResults<R> | Promise<BatchResults<R>>;
}

/** The context of a run in a batch, whose functions for steps can't be called. */
export type WithoutSteps<C> = C & { readonly [F in StepFunction | 'setStatus' | 'restart']: never };

export type BatchResults<R> = readonly (R | Error | Promise<R | Error>)[];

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
   * Threads can't start in a deleted working folder.
   */
  readonly runIn?: 'inline' | 'thread' | 'process';
  /** Maximum number of its runs at the same time, as for a task. Default with a thread or process: one per CPU core. */
  readonly slots?: number;
}

/** A plain function that handles runs, or a `BytesProcessor`. `ProcessorOf` lists all forms of a processor. */
export type Processor = JsonProcessor | BytesProcessor;

/** A processor that keeps a resource, such as a connection, between runs. It runs in the worker's own thread. */
// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
export interface ManagedProcessor<A = any, R = unknown, C = TaskContext> extends StepDefaults {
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
export type ProcessorType<S, A = any, R = unknown, C = TaskContext> = (settings: S) => ManagedProcessor<A, R, C>;

/**
 * Several forms have a `run`. The compiler tells them apart by the properties that an object lacks, and so infers the
 * parameters of `run`, only if each member of the union declares these properties.
 */
export type Declaring<P, K extends string = 'bytes' | 'batch' | 'schema' | keyof StepDefaults> = P & {
  readonly [_ in K]?: unknown;
};

/**
 * A `BatchProcessor` whose `run` the compiler checks, but doesn't take the types of parameters from, because it has two
 * signatures that can't be merged. Otherwise it would infer none for any `{ schema, run }` in a task map.
 */
interface UninferredBatch<A, R, C> extends BatchProcessor<A, R, C> {
  readonly run: BatchProcessor<A, R, C>['run'] & (<_>(items: A[], contexts: WithoutSteps<C>[]) => unknown);
}

type Decoding<A, R, C> =
  | Declaring<JsonProcessor<A, R, C> | ManagedProcessor<A, R, C>>
  // biome-ignore lint/suspicious/noExplicitAny: the map declares what clients submit, and a schema may accept more
  | SchemaProcessor<any, A, R, C>
  | FlowProcessor<A, R, C>
  | (BatchProcessor<A, R, C> & { readonly schema?: undefined })
  | UninferredBatch<A, R, C>;

type Parsing<I, O, R, C> = (SchemaProcessor<I, O, R, C> | UninferredBatch<O, R, C>) & {
  readonly schema: StandardSchema<I, O>;
};

/**
 * The type of the processor named `P`. The task map `T` declares the argument and result types of each processor.
 * The processor gets the `Json` of the arguments. An entry made with `TaskOf` needs a processor with a schema.
 */
export type ProcessorOf<T extends TaskMap<T>, P extends ProcessorName<T>> =
  | (T[P] extends { readonly parsed: infer O }
      ? Parsing<T[P]['args'], O, T[P]['result'], ContextOf<T, P>>
      : Decoding<Arriving<T[P]['args'], T[P]>, T[P]['result'], ContextOf<T, P>>)
  // Among optional properties, the compiler tells the two kinds of `run` apart only by `schema`.
  | (Declaring<BytesProcessor<T[P]['result'], ContextOf<T, P>>> & { readonly schema?: undefined })
  | Declaring<FileProcessor>;

type ContextOf<T extends TaskMap<T>, P extends ProcessorName<T>> = TaskContext<T, Emitted<T[P]>, T[P]['args']>;

/** A processor without a task map. `O` is the output of its schema, if it has one. */
type Untyped<O> =
  | Declaring<JsonProcessor | ManagedProcessor | FileProcessor | BytesProcessor>
  | FlowProcessor<O>
  | BatchProcessor
  | SchemaProcessor<unknown, O>;

/** The processors of a worker without a task map. The compiler infers `O`, the outputs of their schemas. */
export type InferredProcessors<O> =
  | { readonly [P in keyof O]: Untyped<O[P]> }
  // For a choice between objects with different names.
  | Readonly<Record<string, Exclude<Untyped<never>, SchemaProcessor<unknown, never> | FlowProcessor<never>>>>;

/** The processors of a worker, by name. A worker doesn't have to implement every processor that `T` declares. */
export type Processors<T extends TaskMap<T> = AnyTasks> = string extends keyof T
  ? // biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
    Readonly<Record<string, Untyped<any>>>
  : { readonly [P in ProcessorName<T>]?: ProcessorOf<T, P> };
