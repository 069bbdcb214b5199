import type { DeclaredTask } from '../../model/declared-task.js';
import type { PayloadFormat } from '../../model/payload.js';
import type { Classes } from '../../model/values/classes.js';
import type { HandlerScope } from '../../runtime/node/scope.js';
import type { Span } from '../../runtime/node/tracing.js';
import type { EarlyThrottle, Report } from '../attempts/report.js';
import type { Emitter } from '../output/emitter.js';
import type { StepDefaults, StepFunction } from '../processors/processor.js';
import type { Acceptance } from './acceptance.js';
import type { ExecutionCore } from './core/execution-core.js';
import type { Slot, SlotKind } from './core/slot.js';
import type { ErrorClasses } from './error-classes.js';
import type { JournalLink, JournalStart, LeftOff, SignalsRead, Step, StepHost, Uses } from './journal-link.js';
import type { StepTry } from './output-origin.js';
import type { ParsingAttempt } from './reparse.js';
import { type Reading, StepPromise } from './step-promise.js';
import type { Undo } from './step-requests.js';
import type { StepSpans, TracedRun } from './step-spans.js';

/** A *note* is a status or a reply: a step whose value is known at once. */
export type NoteKind = 'setStatus' | 'reply' | 'reject';

/** The functions that a processor can call to use its journal. */
export type RequestKind = StepFunction | NoteKind | 'restart' | 'cancel' | 'now';

export interface AskOwner {
  awaitedChanged(ask: Ask, isAwaited: boolean): void;
  cancelCalled(ask: Ask): Promise<unknown>;
}

const ignore = (): void => {};
const fulfilled = StepPromise.create((resolve) => resolve(undefined));

/** One call of `step`, `sleep`, `waitFor` or `call`, or one note. */
export class Ask {
  /** The name in the journal. That of a wait or a status is provisional until the journal was read. */
  name: string;
  /** For these: returns that name. */
  declare find?: (() => string) | undefined;
  readonly kind: SlotKind;
  /** After `fulfil`, this is another promise, without the value. */
  promise: StepPromise;
  /** How many outcomes had been handed out before it. */
  readonly handsBefore: number;
  declare reject: (error: unknown) => void;
  /** Begins a try of the step, or returns the entry that opens the wait. Undefined once the outcome is handed out. */
  begin: (() => Step | undefined) | undefined;
  /** Undefined until the journal was read. */
  slot: Slot<Ask> | undefined;
  isAwaited = false;
  /** Whether its `cancel` is awaited, and whether `restart` awaits it. */
  declare isCancelAwaited?: boolean;
  declare holdsRestart?: true;
  /** The result of its `cancel`. */
  declare cancelling?: StepPromise;
  /** Set once the try that executes was cancelled. */
  declare cancelReason?: Error;
  /** The try that executes. */
  tried: StepTry | undefined;
  isCancellable = true;
  controller: AbortController | undefined;
  /** The error of an unstored failure. */
  thrown: unknown;
  /** Only for a step that pays. With `declare`, other asks lack these fields. */
  declare uses?: Uses;
  /** Only for a `waitFor`: its name or its list. */
  declare signals?: string | readonly string[];
  declare isNote?: true;
  declare isTime?: true;
  /** It stands for a call of `restart` after a cancel. */
  declare isRestart?: true;
  /** It has `catchUp`, or is a note. See model/past-check.ts. */
  declare isCatchUp?: true;
  /** Only for a call of a task: the classes that the task lists. */
  declare classes?: Classes | undefined;
  /** Only for a step or a call that declares an undo. */
  declare undo?: Undo | undefined;
  /** Only for an undo: the id of its mark. */
  declare undoes?: number;

  /** Only for a `waitFor` that has got its signal. */
  declare private reading?: Reading;

  readonly #owner: AskOwner;
  #resolve: (value: unknown) => void = ignore;

  constructor(kind: SlotKind, name: string, handsBefore: number, owner: AskOwner) {
    this.#owner = owner;
    this.kind = kind;
    this.name = name;
    this.handsBefore = handsBefore;
    this.promise = StepPromise.create((resolve, reject) => {
      this.#resolve = resolve;
      this.reject = reject;
    }, this);
  }

  /** See `StepPromise.wasRead`. Only for a `waitFor`. */
  get wasRead(): boolean {
    return this.reading?.wasRead ?? StepPromise.wasRead(this.promise);
  }

  /** The execution keeps each request until it ends. So this drops all that can lead to a result, also the code's closures. */
  fulfil(value: unknown): void {
    if (this.kind === 'waitFor') this.reading = StepPromise.readingOf(this.promise);
    this.#resolve(value);
    this.promise = fulfilled;
    this.#resolve = this.reject = ignore;
    if (this.undo !== undefined) this.undo = undefined;
    if (this.find !== undefined) this.find = undefined;
  }

  awaitedChanged(isAwaited: boolean): void {
    this.#owner.awaitedChanged(this, isAwaited);
  }

  cancel(): Promise<unknown> {
    return this.#owner.cancelCalled(this);
  }
}

/** What an execution uses of its `Attempt`. */
export interface ExecutingAttempt extends TracedRun, ParsingAttempt {
  readonly span?: Span;
  readonly task?: DeclaredTask;
  readonly classes: Classes;
  readonly format: PayloadFormat;
  readonly attempt: number;
  readonly attemptsMax: number;
  readonly deadline: number | undefined;
  readonly isInterrupted: boolean;
  readonly hasEnded: boolean;
  readonly scope: HandlerScope;
  readonly stepHost: StepHost<ExecutingAttempt> | undefined;
  readonly output: Emitter | undefined;
  readonly flow: {
    readonly start: JournalStart;
    readonly link: JournalLink;
    readonly acceptance: Acceptance;
    readonly defaults: StepDefaults;
    throttle: Report | undefined;
    repeatedLines: unknown[] | undefined;
    signalsRead: SignalsRead | undefined;
    leftOff: LeftOff | undefined;
    ask(kind: RequestKind, name: string, second?: unknown, third?: unknown): Promise<unknown>;
    beginThrottle(thrown: unknown): EarlyThrottle | undefined;
    warnOnce(subject: string, text: string): void;
    noteRefusal(kind: string, name: string, isRepeated?: boolean): void;
    endWith(error: Error): void;
  };
  emit(value: unknown, from: StepTry): Promise<void>;
  used(costs: unknown, from: StepTry): Promise<void>;
  defer(fn: () => void): void;
  cleanUp(): Promise<void> | undefined;
  wentOn(busyMs: number, warning?: string): void;
}

/** What the parts of one execution share. */
export interface Shared extends Pick<StepHost<ExecutingAttempt>, 'clock'> {
  readonly attempt: ExecutingAttempt;
  readonly core: ExecutionCore<Ask>;
  readonly link: JournalLink;
  /** Undefined if the run isn't traced. */
  readonly spans: StepSpans | undefined;
  readonly unsettled: Set<Ask>;
  readonly errorClasses: ErrorClasses<Ask>;
  /** Why the execution can't go on. The attempt fails with it. */
  broken: Error | undefined;
  /** A branch has failed with this error, and no code awaits that branch. */
  readonly fail: (error: Error) => void;
  /** Asks for a turn. */
  readonly plan: () => void;
}
