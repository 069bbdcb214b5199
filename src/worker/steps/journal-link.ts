/**
 * The interface between an execution and its run's journal. Only plain data crosses it, so that it can lead to another
 * thread or process, or to a journal in memory. See steps.proto.
 */
import type { ErrorCode } from '../../base/errors.js';
import type { JournalEntry, Step, ValuePlace } from '../../model/journal/entry.js';
import type { CheckedPast } from '../../model/past-check.js';
import type { PayloadFormat } from '../../model/payload.js';
import type { RunOrigin } from '../../model/step-keys.js';
import type { ThrownClasses } from '../../model/thrown-classes.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';

export type { JournalEntry, Step, ValuePlace };

export type LeftOff = taskd.LeftOff.$Properties;

export type SignalsRead = taskd.SignalsRead.$Properties;

export function placeOfValue({ id, step }: Pick<JournalEntry, 'id' | 'step'>, index: number): ValuePlace {
  return { index, id: id || step.closes! };
}

/** Smaller values take less memory than the rest of their entries. */
const smallBytesMax = 256;

/** True if the entry's value may be left out. That of a status may not, because it tells which status the code means. */
export function isLoadable({ value, valueArtifact, isStatus }: Step): boolean {
  return !isStatus && (!!valueArtifact || (value?.length ?? 0) > smallBytesMax);
}

export type LoadedValue = { readonly value: Uint8Array; readonly refusal?: never } | { readonly refusal: Refusal };

/** What a dispatch says about the journal. As `JournalHead`, but also for a run that has no journal yet. */
export interface JournalStart extends CheckedPast, RunOrigin {
  readonly length: number;
  readonly isCancelled: boolean;
  readonly isUndoing?: boolean;
  readonly beginsStepsAfterCancel?: boolean;
  readonly mayWiden?: boolean;
  readonly error?: string;
  readonly errorCopy?: string;
  readonly seenEntries?: number;
  readonly answeredEntries?: number;
  readonly busyMs?: number;
  readonly lateFailures?: number;
  readonly isNewAttempt?: boolean;
  readonly hasAcceptedArguments?: boolean;
  readonly defaults?: Uint8Array | undefined;
  /** A run that waits to pay for its first step is suspended without an entry. */
  readonly wasSuspended?: boolean;
}

/** A failure that repeating the call would not mend. */
export interface Refusal {
  readonly code: ErrorCode;
  readonly message: string;
}

/** As `StoredSteps`. */
export interface StoreAnswer {
  /** For each stored step, in order. Without `refusal`, the steps that have no index must be stored again. */
  readonly indexes: readonly number[];
  readonly ids: readonly number[];
  readonly length: number;
  /** Why the first step without an index was refused. */
  readonly refusal?: Refusal;
  /** The worker is draining or the run is paused, so the execution must suspend instead of beginning another step. */
  readonly isDraining?: boolean;
  /** The scheduler has no memory for more waits. The execution stores its other steps, and leaves the waits to the next. */
  readonly defersWaits?: boolean;
}

export interface JournalPage {
  readonly entries: readonly JournalEntry[];
  readonly length: number;
  readonly refusal?: Refusal;
}

/** A cost for each budget, sorted by name. See `checkedUses` and `checkedUsed`. */
export type Uses = readonly taskd.Use.$Properties[];

/** A step, and what each of its tries costs. */
export interface PayingStep {
  readonly name: string;
  readonly uses: Uses;
}

/** Without a field: the try is paid, and that is on disk. */
export interface PayAnswer {
  /** The budgets have no room now. `PaymentLink.paid` gives the final answer. */
  readonly isWaiting?: boolean;
  /** Nothing is paid. CONFLICT: the lease has ended. */
  readonly refusal?: Refusal;
}

/**
 * The payments of one attempt, identified by the names of their steps. See payments.proto. A try goes through `pay`,
 * `begin` and `end`, or through `pay` and `withdraw`. When the attempt ends, so do its payments.
 *
 * `begin`, `end`, `withdraw` and `correct` also work for a payment that an earlier process has made for this lease. The
 * promises never reject. Those of `pay` and `paid` need not settle once the payment or the attempt has ended.
 */
export interface PaymentLink {
  /**
   * Pays for a try. `enclosing` has the budgets of the steps in whose functions this step was called. It may directly
   * follow the `end` of the previous try. Repeating it before `end` or `withdraw` pays nothing more.
   */
  pay(step: PayingStep, enclosing?: readonly string[]): Promise<PayAnswer>;
  /** Call this after `pay`, any number of times. Resolves when the try is paid, or with the reason why it isn't. */
  paid(name: string): Promise<Refusal | undefined>;
  /** The step's function is called now. */
  begin(name: string): void;
  /** The step's function has settled. Call this before the `store` of its outcome. */
  end(name: string): void;
  /** The try will not begin. Stops the wait, or gives back what was paid. */
  withdraw(name: string): void;
  /**
   * Sets the totals that a try has really used, before its `end`. With the name '', those of the run's own `uses`. A
   * budget that was not paid there is refused. Resolves when the totals are on disk, or with the reason why they aren't.
   */
  correct(name: string, used: Uses): Promise<Refusal | undefined>;
}

/**
 * An execution has at most one `store`, one `read` and one `load` in progress. The promises never reject, and need not
 * settle once the attempt has ended.
 */
export interface JournalLink {
  /**
   * Asked before steps begin. Returns undefined if the worker would know of a pause or a lost lease by now. Otherwise
   * resolves when it would, and has passed that on.
   */
  permit?(): Promise<void> | undefined;
  /** Asks the scheduler whether a pause or a throttle still holds the run's steps back. Without this method, none does. */
  isHeld?(): Promise<boolean>;
  /** Resolves when the steps are on disk. */
  store(steps: readonly Step[]): Promise<StoreAnswer>;
  /** Resolves when the run's defaults are on disk, or with the reason why they aren't. See `RunStep.defaults`. */
  storeDefaults(defaults: Uint8Array): Promise<Refusal | undefined>;
  /** Returns entries from the index `from` on. If there is none, waits for one; it may give up, and return none. */
  read(from: number): Promise<JournalPage>;
  /** Gives the value of any entry that `isLoadable`. A link without this method leaves no value out. */
  load?(place: ValuePlace): Promise<LoadedValue>;
  /**
   * The execution only waits. Resolves when it should suspend: after `limitMs`, or as soon as its slot is needed. After
   * another `linger`, a `store`, or a `read` that has returned entries, the promise need not settle.
   * `mayBeAtWork`: the processor has just got an outcome, and may be doing work outside steps.
   */
  linger(limitMs: number, mayBeAtWork: boolean): Promise<void>;
  /**
   * Ends the attempt, whose processor will never return. `known`: the number of entries that the execution has seen. If
   * the attempt was stopped, it must be reported as stopped, and otherwise as OUTCOME_SUSPENDED. `isReady`: the run has
   * more to do, and must not wait until a wait ends. `awaited`: a step that waited to pay, and was withdrawn. Without
   * `isReady`, the run then also goes on when those budgets have room, and its next lease has paid for that step.
   */
  suspend(known: number, isReady?: boolean, awaited?: PayingStep): void;
  /** Returns the same object each time. */
  payments(): PaymentLink;
  /**
   * The functions of steps await these open calls, given by their ids, so the run keeps its slot. Resolves if that is a
   * deadlock. Each call replaces the one before.
   */
  awaitsInStep?(callIds: readonly number[]): Promise<void>;
  /**
   * Begins a throttle now, because the attempt's report may be late, or may lack it. `budget` is as `Report.throttle`.
   * Resolves when the throttle is in force, or with the reason why it isn't.
   */
  throttle?(budget: string, delayMs: number): Promise<Refusal | undefined>;
  /** If the worker is elsewhere: a step is about to execute, or all steps that have executed are stored. */
  executes?(isExecuting: boolean): void;
}

/** What executions need from the worker, thread, process or test in which they run. `A` is the attempt. */
export interface StepHost<A> {
  readonly clock: Clock;
  /** That of the worker, without the classes of a task. */
  readonly format: PayloadFormat;
  /** Absent in a test, whose replays must show which classes another worker would lack. */
  readonly thrownClasses?: ThrownClasses | undefined;
  /** Called at most once by an attempt, when its processor first uses a step, or is throttled. */
  linkOf(attempt: A): JournalLink;
  /** Wakes the run: see suspension.ts. `busyMs` is how long a branch has worked, or 0 if it has failed with the error `warning`. */
  wentOn?(attempt: A, busyMs: number, warning?: string): void;
  /** Returns `wentOn` for a suspended attempt, as a function that doesn't keep the attempt in memory. */
  wakerOf?(attempt: A): (busyMs: number, warning?: string) => void;
  /** Writes a warning about the processor's code to the worker's log. */
  warn?(attempt: A, message: string): void;
}

/** The steps of an attempt that executes in another thread, process or program. */
export interface RemoteSteps {
  /** True while a step's function may be running, or its outcome is not stored yet. */
  readonly isExecuting: boolean;
  /** Resolves when no further step can begin. */
  hold(): Promise<void>;
  /** See `AttemptFlow.cancelFinally`. */
  cancelFinally?(): void;
}
