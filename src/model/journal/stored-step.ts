/**
 * What a journal says about one step, sleep, wait or call.
 *
 * ```
 *            RETRY, SLEEP, WAIT, CALL              RESULT, SIGNAL, DUE, FAILURE
 * (marked) ───────────────────────────▶ open ────────────────────────────────▶ an end
 *     │                                 ▲  │ the DUE of a RETRY                 ▲  ▲
 *     │                           RETRY │  ▼                                    │  │
 *     │                                 try due ───────── RESULT, FAILURE ──────┘  │
 *     └──────────────────────────────────────────────────── RESULT, FAILURE ───────┘
 * ```
 * The first outcome counts. A later one, such as a cancel that has come too late, changes nothing.
 */
import { taskd } from '../../net/wire/generated/messages.js';
import { isMarking } from '../marks.js';
import { isTimeName } from '../step-keys.js';
import { isCatchUp, isMarkEntry, kindOfEntry } from '../step-kinds.js';
import { childCancelled, type RunStep } from '../steps.js';
import type { JournalEntry, Step, ValuePlace } from './entry.js';

const { StepKind } = taskd;

/** 'cancelled': by the cancel of its run. */
export type StepEnd = 'succeeded' | 'timed out' | 'failed' | 'cancelled' | 'cancelled by its code';

/** The signals that a wait takes. */
export interface AwaitedSignals {
  /** Those that newer code has added come last. */
  readonly names: readonly string[];
  /** True if the code gave a list, even of one name. */
  readonly isList: boolean;
  readonly about: string;
}

export function awaitedSignals({ name, signalName, signalNames, about, widening }: Step): AwaitedSignals {
  const isList = !!signalNames?.length;
  const names = isList ? signalNames : [signalName || name!];
  return { names: widening?.names ? [...names, ...widening.names] : names, isList, about: about ?? '' };
}

/** Only `JournalReader` calls `add`. */
export class StoredStep {
  readonly name: string;
  readonly kind: RunStep['kind'];
  /** 'marked': it has only marks. 'try due': the delay before a step's next try is over. */
  state: 'marked' | 'open' | 'try due' | StepEnd = 'marked';

  /** The next three fields describe its first entry, which may be a mark. A time is 0 if it is not known. */
  readonly firstId: number;
  readonly firstIndex: number;
  readonly startedMs: number;
  /** The next three fields describe the entry that has given it its state. */
  lastIndex = -1;
  lastMs = 0;
  /** True if that entry has closed a wait. */
  hasClosed = false;

  /** The next six fields are as in its first entry that is no mark. */
  isChecked = false;
  isCatchUp = false;
  isUncancellable = false;
  isStatus = false;
  repliesTo: number | undefined;
  undoes: number | undefined;
  hasUndo = false;
  /** For a wait, unless the cancel of its run has kept it from beginning. */
  signals: AwaitedSignals | undefined;

  /** The latest entry that has opened a wait. That of a call lacks the child's arguments, which may be large. */
  opening: Step | undefined;
  /** The id of that entry while it is 'open'. Otherwise 0. */
  waitId = 0;
  /** True if the code has cancelled this call. Other waits end at their CANCEL. */
  isCancelAsked = false;
  childRun = '';

  /** The number of stored tries, and of those that were followed by a delay. */
  tries = 0;
  failedTries = 0;
  /** The idempotency key of its first try, if that is stored. */
  key = '';
  /** The latest error. */
  error = '';

  /** The entry that has ended it. */
  outcome: Step | undefined;
  /** Set if that has come without its value. */
  leftOut: ValuePlace | undefined;

  constructor({ id, step, appendMs }: JournalEntry, index: number) {
    this.name = step.name!;
    this.kind = kindOfEntry(step);
    this.firstId = id;
    this.firstIndex = index;
    this.startedMs = appendMs ? appendMs - (step.ranMs ?? 0) : 0;
    this.isCatchUp = isCatchUp(step);
  }

  get hasEnded(): boolean {
    return this.outcome !== undefined;
  }

  get isOpenCall(): boolean {
    return this.kind === 'call' && this.state === 'open';
  }

  /** True for a status, a reply or a time. These are no work of the code's. */
  get isNote(): boolean {
    return this.isStatus || this.repliesTo !== undefined || isTimeName(this.name);
  }

  get hasSignal(): boolean {
    return this.outcome?.kind === StepKind.STEP_KIND_SIGNAL;
  }

  get takenSignal(): string | undefined {
    return this.hasSignal ? this.outcome!.signalName || this.signals!.names[0] : undefined;
  }

  /** Such a child may have undone its steps, so their keys must not be used again. */
  get isChildCancelled(): boolean {
    return this.kind === 'call' && this.outcome?.errorName === childCancelled;
  }

  get place(): number {
    return placeOf(this.outcome?.kind, this.outcome?.afterEntries, this.lastIndex);
  }

  /** Frees the memory of the outcome's value. */
  dropValue(): void {
    if (this.outcome?.value?.length) this.outcome = { ...this.outcome, value: null };
  }

  add({ id, step, childRun, appendMs = 0, leftOut }: JournalEntry, index: number): void {
    this.key ||= step.idempotencyKey ?? '';
    this.childRun = childRun || this.childRun;
    this.hasUndo ||= isMarking(step);
    if (this.hasEnded || isMarkEntry(step)) return;
    if (this.state === 'marked') this.#describe(step);
    this.lastIndex = index;
    this.lastMs = appendMs;
    this.hasClosed = step.closes != null;
    this.error = step.error || this.error;
    if (this.kind === 'step' && isTry(step)) this.tries++;
    if (step.kind === StepKind.STEP_KIND_RETRY) this.failedTries++;
    this.state = stateAfter(step, this.kind);
    this.waitId = this.state === 'open' ? id : 0;
    if (this.state === 'open') {
      this.opening = step.child ? { ...step, child: { processor: step.child.processor ?? '' } } : step;
    } else if (this.state !== 'try due') {
      this.outcome = step;
      this.leftOut = leftOut;
    }
  }

  #describe(step: Step): void {
    this.isChecked = !!step.isChecked;
    this.isCatchUp = isCatchUp(step);
    this.isUncancellable = !!step.isUncancellable;
    this.isStatus = !!step.isStatus;
    this.repliesTo = step.repliesTo ?? undefined;
    this.undoes = step.undoes ?? undefined;
    if (this.kind === 'waitFor' && !step.isCancel) this.signals = awaitedSignals(step);
  }
}

/**
 * The code gets outcomes in the order of their *places*, so the lowest wins a race. A place is usually the `index` of the
 * outcome's entry. A failure that the code got before it was stored keeps the place that it had then. A signal comes just
 * before the timer that it has overtaken.
 */
export function placeOf(kind: Step['kind'], afterEntries: Step['afterEntries'], index: number): number {
  if (afterEntries == null) return index;
  return Math.min(index, afterEntries) - (kind === StepKind.STEP_KIND_SIGNAL ? 0.25 : 0.5);
}

const isTry = ({ closes, isCancel, isOwnCancel, ranMs }: Step): boolean =>
  closes == null && !isCancel && !(isOwnCancel && !ranMs);

function stateAfter(step: Step, kind: RunStep['kind']): StoredStep['state'] {
  switch (step.kind) {
    case StepKind.STEP_KIND_RESULT:
    case StepKind.STEP_KIND_SIGNAL:
      return 'succeeded';
    case StepKind.STEP_KIND_FAILURE:
      return step.isOwnCancel ? 'cancelled by its code' : step.isCancel ? 'cancelled' : 'failed';
    case StepKind.STEP_KIND_DUE:
      return kind === 'step' ? 'try due' : kind === 'sleep' ? 'succeeded' : 'timed out';
    default:
      return 'open';
  }
}
