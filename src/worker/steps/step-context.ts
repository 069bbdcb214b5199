/** The parameters and results of the functions for steps in a `TaskContext`. */

import type { Duration, Time } from '../../base/time-options.js';
import type { DeclaredTask, TaskArguments, TaskReferences, TaskValue } from '../../model/declared-task.js';
import type { Retry, Submission, WorkFor } from '../../model/job-definition.js';
import type { Costs } from '../../model/setting-catalogue.js';
import type { AnySends, Sent } from '../../model/task-sends.js';
import type { AnyTasks, Arriving, ProcessorName, TaskMap, ValueOf } from '../../model/tasks.js';

/** The promise of a step, call, sleep or wait. */
export interface Cancellable<V> extends Promise<V> {
  /**
   * Stops this part of the flow. Resolves with true once it has stopped, and the part then rejects with `StepCancelled`. Resolves
   * with false if it has ended by itself: await the part for its outcome. The answer is stored.
   *
   * A step's signal is aborted, and it gets no further try. A function that returns without having noticed that has ended by
   * itself. One that hangs is given up after 10 s. What the step has emitted stays. A child is cancelled, and undoes its steps.
   * A wait takes no signal.
   */
  cancel(): Promise<boolean>;
}

/** The argument of a step's function. `E` is the type that it emits. */
export interface StepInfo<E = AnySends> {
  /**
   * A UUID that is the same each time this step of this run is tried, also after a replay of the dead letter. Pass it
   * to the system that the step changes, because a step is repeated if its worker dies before the result is stored.
   */
  readonly idempotencyKey: string;
  /**
   * Aborted when the attempt should stop, after the step's `timeoutMs` or `cancel()`, or when the processor has returned without waiting
   * for this step. If the function reads `aborted` or `reason` after that, and then returns, it ends as if it had thrown
   * the reason.
   */
  readonly signal: AbortSignal;
  /**
   * Adds a value to the output of this try of the step. Use it instead of the context's `emit` in the callbacks of a
   * connection or a queue that several steps share. It rejects once the try has ended.
   */
  readonly emit: (value: E) => Promise<void>;
  /**
   * Sets the totals that this try has really used of the rates in the step's `uses`, higher or lower. For any other
   * budget, it is the context's `used`. It rejects once the try has ended.
   */
  readonly used: (costs: Costs) => Promise<void>;
}

/** An option of each step, call, sleep and wait. */
export interface CatchUpOption {
  /**
   * True: it may also begin in a run that has already passed this place in the code, as after a deploy that has added it.
   * Later code may then rename or remove it unnoticed. Default: the task's `catchUp`, or else false, so such a run waits for
   * code that fits its stored steps.
   */
  readonly catchUp?: boolean | undefined;
}

/** How a step or a call is undone. `V` is the type of its result, and `E` is as in `StepInfo`. */
// biome-ignore lint/suspicious/noExplicitAny: options without `V` must fit each step
export interface UndoOptions<V = any, E = AnySends> {
  /**
   * Undoes the work, if it has succeeded and the run is then cancelled, replaced, past its `finishWithinMs`, or fails for
   * good. It gets the stored result. The undos of a run are called one at a time, the latest result first, after the
   * processor has ended and before its `defer` functions. A success and `restart` keep the work.
   *
   * An undo is itself a stored step, with its own idempotency key and signal, so it can't use steps. If it fails for
   * good, the others still run, and the run becomes a dead letter whose replay tries it again.
   *
   * Work without a result, as after a timeout or the loss of a worker, is not undone. The run then has
   * `isUndoIncomplete`, and its `error` names the step.
   */
  readonly undo?: ((result: V, info: StepInfo<E>) => unknown) | undefined;
  /** The retries of `undo`. Default: the step's `retry`, or else `stepRetry`, or else those that a run has by default. */
  readonly undoRetry?: Retry | undefined;
}

/** The third argument of `context.step`. `V` is the type of the step's result, and `E` is as in `StepInfo`. */
// biome-ignore lint/suspicious/noExplicitAny: as in `UndoOptions`
export interface StepOptions<V = any, E = AnySends> extends UndoOptions<V, E>, CatchUpOption {
  /**
   * Retries of this step alone, with the same defaults as a run's. They use none of the run's attempts, and the run
   * holds no slot between them. The step's function can throw `NonRetryable`, `RetryAfter` and `Throttled`. After the
   * last try, the failure is stored, and thrown as `StepFailed`.
   *
   * Default: the `stepRetry` of the processor or the worker. Give `{ attemptsMax: 1 }` for a single try.
   *
   * Without any of these, the step rejects with a copy of what its function threw, which is the same in each execution: see
   * the `cause` of `StepFailed`. `instanceof` works for built-in errors and the task's `classes`. An error that sets no name
   * gets the name of its class. If the copy leaves the processor, the attempt fails with the original.
   * If it is caught and the processor goes on to another step, the failure is stored.
   */
  readonly retry?: Retry;
  /**
   * Limits each try of the step, and of its undo; at most 7 days. The try's signal is then aborted, and it fails with an
   * error named `TimeoutError` at once. What the function returns later is ignored, so its work may exist without a result.
   *
   * The step's next try and the run's end wait for that function for up to 10 s. If the step has an `undo`, the run's
   * undoing waits for up to an hour. If the function is given up, the step's outcome stays unknown, even if a later try
   * succeeds. Default: no limit.
   */
  readonly timeoutMs?: Duration | undefined;
  /**
   * Set this to false for a step that undoes work in a `catch`, such as a refund. Default: true.
   *
   * Only such steps begin after a cancel. A cancel doesn't interrupt them either: their signal isn't aborted, and their
   * retries go on. Your code gets the cancel after all such steps have ended, or after 10 s of one try, in the other steps and waits that are open
   * then, or else in the next one. A cancel with `force` ends
   * the run all the same. A step with `undo` never begins a try after a cancel.
   */
  readonly cancellable?: boolean;
  /**
   * What each try costs, by the name of the budget, such as `{ openai: 1 }`. The try pays before its function is called,
   * and holds its share of a concurrency until the function has settled. A stored result costs nothing. If the budgets
   * have no room for more than about a second, the run gives up its slot, and uses no attempt.
   *
   * The step rejects with INVALID, without a try or a retry, if a budget doesn't exist, the run lacks the label of its
   * `per`, the cost is above its limit, or the run itself holds its concurrency. Mend that, and replay the dead letter.
   */
  readonly uses?: Costs | undefined;
}

/** The third argument of `context.sleep`. */
export interface SleepOptions extends CatchUpOption {
  /**
   * Set this to false for a sleep or a wait that is part of undoing work in a `catch`, such as the pause before a refund. It
   * then begins and goes on after a cancel. The run ends only once it is over, or the code no longer awaits it. Default: true.
   */
  readonly cancellable?: boolean;
}

/** The second argument of `context.waitFor`. */
export interface WaitOptions extends SleepOptions {
  /**
   * Takes only signals that were sent with the same `about`, such as the id of what is to be approved. It has the limits of a
   * label's value. Default: takes only signals without one.
   */
  readonly about?: string | undefined;
  /** How long to wait, counted from when the wait is first stored; at most 10 years. Default: no limit. */
  readonly timeoutMs?: Duration;
  /**
   * When the wait ends, instead of `timeoutMs`: a `Date`, or milliseconds since 1970. The wait still gets a signal that
   * arrived before then, even if that time has passed.
   */
  readonly until?: Time | undefined;
}

interface NoTimeLimit extends Pick<WaitOptions, 'about' | 'cancellable' | 'catchUp'> {
  readonly timeoutMs?: undefined;
  readonly until?: undefined;
}

/** A signal, as `waitFor` gives it. After a wait for one name, only `value` is enumerable. `P` is the type of its reply. */
// biome-ignore lint/suspicious/noExplicitAny: the value is what the sender sent; the processor says what it expects
export interface SignalMessage<V = any, N extends string = string, P = AnySends> {
  /** The signal's name. */
  readonly name: N;
  /** What was sent. If the task has `signals`, it is the output of the signal's schema. */
  readonly value: V;
  /** When the signal arrived, in milliseconds on the broker's clock. It is the same in each execution. */
  readonly sentMs: number;
  /**
   * Gives `client.ask` its answer, and resolves when that is on disk. It counts as a step. It does no harm if the sender
   * awaits no reply. A second reply to a message rejects with INVALID.
   */
  readonly reply: (...value: undefined extends P ? [value?: P] : [value: P]) => Promise<void>;
  /** Instead of `reply`: makes `client.ask` fail with a copy of this error. The flow goes on. */
  readonly reject: (error: unknown) => Promise<void>;
}

/** The type of `waitFor`. `S` has the types of the values of signals, by their names, and `P` those of the replies. */
export type WaitFor<S, P = AnySends> = string extends keyof S ? WaitForAny : WaitForDeclared<S, P>;

interface WaitForAny {
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(names: string | readonly string[], options?: NoTimeLimit): Cancellable<SignalMessage<V>>;
  // biome-ignore lint/suspicious/noExplicitAny: as in `SignalMessage`
  <V = any>(names: string | readonly string[], options?: WaitOptions): Cancellable<SignalMessage<V> | undefined>;
}

type MessageOf<S, N, P> = N extends keyof S & string ? SignalMessage<S[N], N, Sent<P, N>> : never;

interface WaitForDeclared<S, P> {
  <N extends keyof S & string>(names: N | readonly N[], options?: NoTimeLimit): Cancellable<MessageOf<S, N, P>>;
  <N extends keyof S & string>(
    names: N | readonly N[],
    options?: WaitOptions,
  ): Cancellable<MessageOf<S, N, P> | undefined>;
}

/** The child that `call` submits: the settings of `runs.submit`, except its idempotency key and `debounce`. */
export interface ChildRun
  extends Omit<Submission, 'idempotencyKey' | 'idempotencyMs' | 'debounce' | 'overlap'>,
    UndoOptions,
    CatchUpOption {
  /** As in `runs.submit`. A call needs a child of its own, so it can't be skipped. */
  readonly overlap?: 'cancel-previous';
  /** The child's app. The worker's token needs the right to submit to it. Default: the parent's app. */
  readonly app?: string;
  /** As for a step: with false, a cancel of the caller lets this child begin and finish. Default: true. */
  readonly cancellable?: boolean;
  /**
   * Set this to true if the child's work should stay when the caller is undone. If a child that has succeeded had steps
   * with an `undo`, its call needs `keep` or an `undo` of its own. Otherwise a caller that is undone gets
   * `isUndoIncomplete`, and its `error` names the call. Default: false.
   */
  readonly keep?: boolean | undefined;
}

/** What a step gives if its function returns `R`. `T` and `L` are as in `TaskContext`. */
export type StepValue<R, T = AnyTasks, L = never> = Arriving<R, string extends keyof T ? unknown : T[keyof T], L>;

/** The type of `call`. The task map `T` describes the worker's own app, so children in other apps are not checked. */
export interface Call<T extends TaskMap<T> = AnyTasks> {
  (name: string, run: ChildRun & { readonly app: string }): Cancellable<unknown>;
  <P extends ProcessorName<T>>(
    name: string,
    run: WorkFor<Omit<ChildRun, 'undo'>, T, P> & UndoOptions<ValueOf<T, P>>,
  ): Cancellable<ValueOf<T, P>>;
}

/** The options of a `call` of a task. They replace the task's own settings, as in `client.submit`. */
export type TaskCallOptions = Omit<ChildRun, 'app' | 'processor' | 'arguments' | 'argumentsArtifact'>;

/** `TaskCallOptions`, in which `summary` may be a task, and null switches a setting of the task off. */
type CallOptions = Omit<TaskCallOptions, 'undo' | 'overlap' | 'summary'> &
  Pick<TaskReferences, 'summary'> & {
    readonly idempotencyKey?: null;
    readonly debounce?: null;
    readonly overlap?: 'cancel-previous' | null;
  };

/**
 * The form of `call` that takes a task, which may belong to another app. The arguments are checked when the child is
 * submitted, and not again when the run resumes. Each call needs a child of its own. So if the task has an
 * `idempotencyKey`, a `debounce` or the overlap 'skip', give null for that option. Otherwise the call is refused.
 */
export type TaskCall<T = AnyTasks> = <A, R, L = never>(
  name: string,
  task: DeclaredTask<A, R, unknown, L>,
  ...rest: TaskArguments<A, CallOptions & UndoOptions<TaskValue<R, T, L>>>
) => Cancellable<TaskValue<R, T, L>>;
