/**
 * The way of one execution's code through its journal: what it has asked for, and which outcomes it has got. That tells
 * whether earlier executions have passed the code's position, what a cancel has dropped, and what a replay redoes.
 * A library of Node.js observes its trail. An HTTP worker sends its trail, or the server infers it.
 */
import type { PastCheck } from '../past-check.js';
import { cancelName } from '../step-keys.js';
import type { RunStep } from '../steps.js';
import type { JournalReader } from './journal-reader.js';
import type { StepEnd, StoredStep } from './stored-step.js';

/** What the earlier executions have left. See `JournalHead`. */
export interface Past {
  readonly length: number;
  readonly seenEntries?: number;
  readonly busyMs?: number;
}

/** What the code has done with one name. */
export class Visit {
  readonly name: string;
  /** Undefined while the journal has no entry for it. */
  stored: StoredStep | undefined;
  /** As its first entry says, or else its request. See `Step.is_catch_up`. */
  isCatchUp: boolean;
  /** Its number among the code's requests, from 1. 0 for a patch. */
  askNumber = 0;
  /** The number of requests when the code got its outcome. 0 until then. */
  asksBefore = 0;
  /** What the code was reacting to when it asked. */
  follows: 'a failure' | 'the cancel' | undefined;
  /** Set while it has a failure that the journal lacks. */
  unstoredEnd: 'failed' | 'cancelled' | undefined;

  constructor(name: string, stored: StoredStep | undefined, isCatchUp: boolean) {
    this.name = name;
    this.stored = stored;
    this.isCatchUp = stored?.isCatchUp ?? isCatchUp;
  }

  get end(): StepEnd | undefined {
    return this.unstoredEnd ?? (this.stored?.hasEnded ? (this.stored.state as StepEnd) : undefined);
  }

  /** The code's own cancel is no failure. */
  get hasFailed(): boolean {
    return this.end === 'failed' || this.end === 'cancelled';
  }

  /** The id of its first entry. 0 if it has none. */
  get firstId(): number {
    return this.stored?.firstId ?? 0;
  }

  /**
   * True if this may be the code's own undoing, such as a refund in a `catch`, or the pause before one. If a cancel drops it,
   * the run must say so: see `RunReport.refused_step`.
   */
  mayUndoWork(kind: RunStep['kind'], hasUndo: boolean): boolean {
    if (hasUndo) return false;
    return this.follows === 'the cancel' || (this.follows === 'a failure' && (kind === 'step' || kind === 'call'));
  }
}

export class Trail<V extends Visit = Visit> {
  readonly journal: JournalReader;
  /** By name. */
  readonly visits: Map<string, V> = new Map();
  /** The number of the code's requests. */
  asks = 0;
  /** The highest place among the outcomes that the code has got, except those that catch up. */
  latest = -1;
  /** The name of the step with that outcome. */
  latestName = '';
  hasGotCancel = false;
  readonly #past: Past;
  readonly #check: PastCheck | undefined;
  /** How far the code has come among the entries of earlier executions. */
  #reach = -1;
  /** The same, without the outcomes that catch up. */
  #reachInPlace = -1;
  /** True if the latest outcome belongs to something that this execution has begun. */
  #isOnNewWork = false;
  /** The number of requests at the latest outcome. */
  #asksBefore = 0;
  #isAfterFailure = false;
  /** The number of requests at the latest failure, until a later request has its outcome. */
  #asksAtFailure = Number.POSITIVE_INFINITY;

  /** `check` gets each request. */
  constructor(journal: JournalReader, past: Past, check?: PastCheck) {
    this.journal = journal;
    this.#past = past;
    this.#check = check;
  }

  /** True if a retry or a replay may redo a failure that the code has got. The code may then never come to this place. */
  get mayBeRedone(): boolean {
    return this.#asksAtFailure <= this.asks;
  }

  /** `isReaction` is false after the processor's end, so that a replay may still redo the step that has failed. */
  asked(visit: V, isReaction = true): void {
    visit.askNumber = isReaction ? ++this.asks : this.asks;
    visit.follows = this.hasGotCancel ? 'the cancel' : this.#isAfterFailure ? 'a failure' : undefined;
    this.visits.set(visit.name, visit);
    this.#check?.asked(visit.name, visit.stored === undefined && !visit.isCatchUp, this.latest);
  }

  patched(visit: V): void {
    this.visits.set(visit.name, visit);
    this.#check?.asked(visit.name, false, this.latest);
  }

  /** The code gets the visit's outcome, which has this place. */
  got(visit: V, place: number): void {
    const { stored, end } = visit;
    this.#asksBefore = visit.asksBefore = this.asks;
    this.#isOnNewWork = stored === undefined || stored.firstIndex >= this.#past.length;
    // A signal may overtake a timer, but no execution can have gone on from it before its entry existed.
    const reach = this.#isOnNewWork ? -1 : stored!.hasSignal ? stored!.lastIndex : place;
    this.#reach = Math.max(this.#reach, reach);
    if (!visit.isCatchUp) this.#reachInPlace = Math.max(this.#reachInPlace, reach);
    // A note, or a wait that is not cancellable, may be part of the code's reaction to a failure.
    const isInBetween =
      stored?.isNote || (stored?.isUncancellable && (stored.kind === 'sleep' || stored.kind === 'waitFor'));
    if (!isInBetween) this.#isAfterFailure = end === 'failed' && place >= this.latest;
    if (end === 'failed') this.#asksAtFailure = this.asks;
    else if (visit.askNumber > this.#asksAtFailure) this.#asksAtFailure = Number.POSITIVE_INFINITY;
    if (!visit.isCatchUp && place >= this.latest) [this.latest, this.latestName] = [place, visit.name];
    this.hasGotCancel ||= end === 'cancelled';
  }

  /**
   * True if an earlier execution has passed the code's position: after the same outcomes, it was suspended, or began something
   * that still lies ahead. `isPrompt`: the code has done no slow work since its latest outcome. If so, and if the order of its
   * requests is known, the steps that it has asked for since then count as not yet reached.
   */
  hasPassed(isPrompt: boolean, isOrderKnown = true): boolean {
    if (!this.#isOnNewWork && this.#wasSuspendedLater(isPrompt)) return true;
    for (const { name, firstIndex, isCatchUp } of this.journal.steps.values()) {
      // What catches up may have been stored long after the steps that follow it.
      const reach = isCatchUp ? this.#reach : this.#reachInPlace;
      if (firstIndex <= reach || firstIndex >= this.#past.length || name === cancelName) continue;
      const visit = this.visits.get(name);
      if (visit === undefined || (isPrompt && isOrderKnown && visit.askNumber > this.#asksBefore)) return true;
    }
    return false;
  }

  /**
   * True if the code repeats what it has done before. Unlike `hasPassed`, it ends with the first new step, and counts steps
   * that were already under way. `lastStored` is the index of the last entry that an earlier execution has stored.
   */
  repeats(isPrompt: boolean, lastStored: number): boolean {
    if (this.#isOnNewWork) return false;
    if (!isPrompt && this.#past.busyMs) return this.hasPassed(isPrompt);
    return lastStored > this.#reach || this.#wasSuspendedLater(isPrompt);
  }

  /** Code that works outside steps may have been suspended before the end of that work. */
  #wasSuspendedLater(isPrompt: boolean): boolean {
    const { seenEntries = 0, busyMs = 0 } = this.#past;
    return seenEntries > Math.max(0, this.#reach) && (isPrompt || busyMs === 0);
  }
}
