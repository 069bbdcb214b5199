/**
 * Decides what one *execution*, which is one call of a processor, does next. It uses no clock or promise. In each turn, `next`
 * does the first of these that applies:
 *
 * 1. Hand an outcome to the code: outcomes.ts.
 * 2. Store the cancels that the code has asked for: own-cancels.ts.
 * 3. In a cancelled run, give the code the cancel: run-cancel.ts.
 * 4. Begin the new requests: beginnings.ts. Those that may not fit the run's past wait: model/past-check.ts.
 * 5. If the code only waits, linger, or suspend the run.
 *
 * So nothing begins while an outcome is ready, and each execution of a run takes the same branches. execution-state.ts has what
 * limits an execution, and slot-table.ts keeps the requests in step with the journal.
 */
import { otherKind } from '../../../model/flow-rules.js';
import type { Step } from '../../../model/journal/entry.js';
import { redoableNames } from '../../../model/journal/redo.js';
import { type PastCheck, returnName } from '../../../model/past-check.js';
import type { Removed } from '../../../model/removed.js';
import { mayWiden, widenedWait } from '../../../model/widening.js';
import type { JournalStart, LeftOff, SignalsRead } from '../journal-link.js';
import { lingerLimitMs } from '../linger.js';
import {
  type ExecutionEvent,
  type ExecutionState,
  firstState,
  isStopped,
  nextState,
  undoesNext,
} from './execution-state.js';
import { NumberedEntries } from './numbered-entries.js';
import { OwnCancels } from './own-cancels.js';
import { RunCancel } from './run-cancel.js';
import type { Manner, Slot, SlotKind } from './slot.js';
import { type EntryObserver, SlotTable } from './slot-table.js';

export interface Load<A extends Manner> {
  readonly kind: 'load';
  readonly slot: Slot<A>;
}

export interface Hand<A extends Manner> {
  readonly kind: 'hand';
  readonly slot: Slot<A>;
  readonly outcome: Step;
}

/**
 * - `hand`: settle the slot's promise.
 * - `load`: get the value that is `leftOut`, and call `Outcomes.loaded`. This action repeats until then.
 * - `begin`: call the function of each step, and `store` the entry that opens each wait. If a slot's `mark` is
 *   'storing', only `store` that. Otherwise, if it has a `payment`, only pay for it.
 * - `abort`: abort the signal of each step's try, because the code has cancelled it.
 * - `idle`: the code only waits. Linger, then suspend.
 * - `suspend`: end the attempt now.
 */
export type Action<A extends Manner> =
  | Hand<A>
  | Load<A>
  | { readonly kind: 'begin' | 'abort'; readonly slots: readonly Slot<A>[] }
  | { readonly kind: 'idle' }
  | { readonly kind: 'suspend'; readonly isReady: boolean };

/** Why the code gets no further with a request while a step executes. See stalls.ts. */
export type Stall = 'brake' | 'delayed cancel' | 'dead end';

const suspendReady = { kind: 'suspend', isReady: true } as const;

export class ExecutionCore<A extends Manner> extends SlotTable<A> {
  /** What the functions of steps are known to await. A step can't end without such a slot, so the brake doesn't hold that back. */
  readonly awaitedInSteps: Set<Slot<A>> = new Set();
  readonly #start: JournalStart;
  readonly #hasPermit: () => boolean;
  /** Only in a cancelled run. */
  readonly #runCancel: RunCancel<A> | undefined;
  /** Undefined until the code cancels a request. */
  #ownCancels: OwnCancels<A> | undefined;
  #numbered: NumberedEntries | undefined;
  #state: ExecutionState;
  /** See `leave`. */
  #leavesWith: LeftOff | undefined;
  /** See `LeftOff.lacked_class`. */
  lackedClass: string | undefined;
  /** See `widen`. */
  #widened: NonNullable<LeftOff['widened']> | undefined;
  /** The steps that were executing at the latest stall, until a 'hold'. */
  #stalledSteps: readonly Slot<A>[] | undefined;
  #isPrompt = true;
  #asksForSignals = false;

  /** While `hasPermit` returns false, nothing begins. */
  constructor(start: JournalStart, hasPermit: () => boolean, observer: EntryObserver, removed?: Removed) {
    super(start, observer, removed);
    this.#start = start;
    this.#hasPermit = hasPermit;
    this.#state = firstState(start);
    this.#runCancel = start.isCancelled ? new RunCancel(this, start) : undefined;
  }

  // ---- the state

  get state(): ExecutionState {
    return this.#state;
  }

  on(event: ExecutionEvent): void {
    this.#state = nextState(this.#state, event);
    if (event === 'hold' && this.#state.brake !== 'leaving') this.#stalledSteps = undefined;
  }

  get isStopped(): boolean {
    return isStopped(this.#state);
  }

  /** True once the entries that the run had at its dispatch are known. The code's requests must wait until then. */
  get isLoaded(): boolean {
    return this.feed.known >= this.#start.length;
  }

  /** True if a step executes or is being stored, or if a late try must be waited for. */
  get isBusy(): boolean {
    const { beginnings } = this;
    return beginnings.isBusy || this.feed.isStoring || (beginnings.markedLateTries > 0 && undoesNext(this.#state));
  }

  /** True until the turn after the start or the latest outcome. The code can't have done slow work since. */
  get isPrompt(): boolean {
    return this.#isPrompt;
  }

  /** For a cancelled run: true if the code has reacted to all its outcomes, and nothing that outlasts the cancel is left. */
  get isAtRest(): boolean {
    const { feed, outcomes } = this;
    if (!this.isLoaded || this.#isPrompt || !outcomes.isEmpty || this.#runCancel!.holdsEnd) return false;
    if (feed.isBehind || feed.isStoring || this.beginnings.recentLateTries > 0) return false;
    return this.#state.cancel !== 'cancelling' || outcomes.awaited.size === 0;
  }

  /** True if a wait may close while the execution is not idle. */
  get shouldWatch(): boolean {
    const { executing, recentLateTries } = this.beginnings;
    return this.journal.open.size > 0 && (executing.size + recentLateTries > 0 || this.outcomes.hasLosers);
  }

  /** True while the code repeats what earlier executions have done. */
  get isRepeating(): boolean {
    if (this.beginnings.executing.size > 0) return false;
    const { isCancelled, length } = this.#start;
    const isBeforeCancel = isCancelled && this.feed.known === length && this.journal.cancelId === 0;
    return !this.isLoaded || isBeforeCancel || this.trail.repeats(this.#isPrompt, this.lastStored);
  }

  /** See `JournalReader.hasOldRules`. */
  get hasOldRules(): boolean {
    return this.journal.hasOldRules(this.#start.length);
  }

  get #isAwaiting(): boolean {
    return this.outcomes.awaited.size > 0 || this.holdsReturn;
  }

  /** True if the code awaits something, and only a wait or a budget can let it go on. */
  get #isQuiet(): boolean {
    if (this.isBusy || this.feed.isBehind || this.beginnings.asksBudgets) return false;
    const awaitsEnd = this.#state.cancel === 'closing' || this.#start.isUndoing === true;
    return this.#isAwaiting || (awaitsEnd && this.#runCancel!.holdsEnd);
  }

  // ---- what the code does

  get numbered(): NumberedEntries {
    return (this.#numbered ??= new NumberedEntries(this.journal, this.#start.length, this.removed));
  }

  /** Each name may be asked for once. If the journal has it for another kind, the run leaves, or in a cancelled run this throws. */
  ask(name: string, kind: SlotKind, ask: A): Slot<A> | undefined {
    const storedKind = this.journal.steps.get(name)?.kind ?? kind;
    if (storedKind !== kind) {
      if (this.#start.isCancelled) throw otherKind(name, storedKind, kind);
      return void this.leave(this.#leavesWith ?? { step: name, missing: name });
    }
    const slot = this.addRequest(name, kind, ask, this.#state.cancel !== 'closing');
    this.#runCancel?.asked(slot);
    this.#asksForSignals ||= kind === 'waitFor';
    return slot;
  }

  /** Call this after `ask` for a wait, with the entry that would open it. If that adds to the stored wait, the run leaves. */
  widen({ stored }: Slot<A>, asked: Step): void {
    const seen = Math.max(this.#start.seenEntries ?? 0, this.lastStored);
    const widened = this.#start.mayWiden && stored && mayWiden(stored, seen) ? widenedWait(stored, asked) : undefined;
    if (widened === undefined) return;
    (this.#widened ??= []).push(widened);
    this.on('leave');
  }

  /** Answers `patched`. `name` is that of its entry. */
  patched(name: string): boolean {
    return this.addPatch(name, () => !this.trail.hasPassed(this.#isPrompt));
  }

  cancel(slot: Slot<A>, fields: Step): void {
    (this.#ownCancels ??= new OwnCancels(this)).add(slot, fields);
  }

  /** The slot's try was throttled. It gets no outcome and no entry, so the next execution tries it again. */
  throttled(slot: Slot<A>): void {
    this.beginnings.executing.delete(slot);
    slot.state = 'throttled';
    this.on('hold');
  }

  /** For a request that has come after the run's cancel: true if it will get the cancel too. */
  getsCancel(slot: Slot<A>): boolean {
    return slot.end === undefined ? this.#runCancel?.refuses(slot) === true : slot.end === 'cancelled';
  }

  /** The code gets the run's cancel instead of the outcome that was just handed out. */
  cancelInstead(slot: Slot<A>): void {
    slot.unstoredEnd = 'cancelled';
    this.trail.hasGotCancel = true;
  }

  // ---- code that doesn't fit the run

  /** Set while the code gets no further because it doesn't fit the run. */
  get mismatch(): PastCheck['mismatch'] | undefined {
    const { step, missing } = this.#leavesWith ?? {};
    const found = step ? { step, missing: missing! } : this.pastCheck.isHolding ? this.pastCheck.mismatch : undefined;
    return found && this.lackedClass ? { ...found, lackedClass: this.lackedClass } : found;
  }

  /** The processor has returned. If it doesn't fit a cancelled run, its result doesn't make that succeed. */
  returned(): void {
    const { pastCheck, trail } = this;
    if (!this.#start.isCancelled) pastCheck.asked(returnName, true, trail.latest);
    else if (pastCheck.wouldHoldReturn(trail.visits.keys(), trail.latest)) trail.hasGotCancel = true;
  }

  /** True while the processor has returned, but may not end because it doesn't fit the run. */
  get holdsReturn(): boolean {
    return this.pastCheck.holds(returnName);
  }

  /** The code gets no further outcome, nothing begins, and the run leaves. `leftOff` says why. */
  leave(leftOff: LeftOff | undefined): void {
    this.#leavesWith = leftOff;
    this.#stalledSteps = undefined;
    this.on('leave');
  }

  /** True if later code must be able to take the slot's outcome, or else the run waits for code that can. */
  mustFit({ firstId }: Slot<A>): boolean {
    return !this.#start.isCancelled && firstId >= (this.#start.checkedFrom ?? 0);
  }

  /** Call this for the latest outcome. True if no code has gone on from it, and the run is not cancelled. */
  isFresh({ stored }: Slot<A>): boolean {
    return !this.#start.isCancelled && (stored!.firstIndex >= this.#start.length || !this.trail.hasPassed(true));
  }

  // ---- reports

  /** True if a suspension must say why the code can't go on with this run. */
  get givesUp(): boolean {
    if (this.#leavesWith?.refusedSignal) return true;
    // With the result of a step that was merely slow, the next execution may come to what this one has missed.
    if (this.#state.brake === 'leaving' && this.#stalledSteps?.some(({ end }) => end === 'succeeded')) return false;
    return this.#leavesWith !== undefined || (this.#widened === undefined && this.mismatch !== undefined);
  }

  /** For the report of a suspension or a failure. */
  leftOff(how: 'suspends' | 'gives up' | 'fails'): LeftOff | undefined {
    if (this.#start.isCancelled) return undefined;
    const underWay = this.pastCheck.leftUnderWay(how === 'fails' ? redoableNames(this.journal) : []);
    if (how === 'gives up')
      return { underWay, ...(this.#leavesWith?.refusedSignal ? this.#leavesWith : this.mismatch) };
    if (how === 'suspends' && this.#widened !== undefined) return { underWay, widened: this.#widened };
    return underWay.length === 0 ? undefined : { underWay };
  }

  /** For the report of a success or a restart. `wasRead` is called for the waits whose signals were handed out. */
  signalsRead(wasRead: (ask: A) => boolean): SignalsRead | undefined {
    const { journal, trail } = this;
    if (!this.isLoaded || !(journal.hasSignalWaits || this.#asksForSignals)) return undefined;
    // Code that has since been removed has probably read the signals that it saw.
    const seenBefore = Math.max(this.#start.seenEntries ?? 0, this.lastStored);
    const lost = [...journal.steps.values()].filter(({ hasSignal, name, place }) => {
      const slot = hasSignal ? trail.visits.get(name) : undefined;
      return slot === undefined ? hasSignal && place >= seenBefore : slot.outcome !== undefined || !wasRead(slot.ask!);
    });
    lost.sort((a, b) => a.lastIndex - b.lastIndex);
    return { knownEntries: this.feed.known, lostWaits: lost.map(({ firstId }) => firstId) };
  }

  /** How long an idle execution should stay in its worker. 0 if nothing can happen by then. */
  lingerMs(wallMs: number): number {
    const { outcomes } = this;
    const limitMs = lingerLimitMs(this.feed.known);
    const mayGoOn = outcomes.mayBeAtWork || this.beginnings.isPaying || this.pastCheck.isHolding;
    return mayGoOn || outcomes.mayComeWithin(limitMs, wallMs) ? limitMs : 0;
  }

  // ---- stalls

  /** A quick check before `stall`. */
  get mayStall(): boolean {
    const { brake, cancel } = this.#state;
    const isLimited = brake !== 'none' || cancel !== 'none' || this.isStopped || this.pastCheck.isHolding;
    return isLimited && this.beginnings.executing.size > 0;
  }

  /** Undefined unless a step executes, and the code awaits something that it will not get before that step has ended. */
  get stall(): Stall | undefined {
    const { outcomes, beginnings } = this;
    const { brake, cancel } = this.#state;
    if (beginnings.executing.size === 0) return undefined;
    const awaits = (isStuck: (slot: Slot<A>) => boolean): boolean => outcomes.awaited.values().some(isStuck);
    if (brake === 'leaving') return 'dead end';
    if (this.isStopped)
      return !outcomes.isEmpty || awaits(({ state }) => state !== 'executing' && state !== 'storing')
        ? 'dead end'
        : undefined;
    if (this.pastCheck.isHolding) return 'dead end';
    if (this.#isBraking && awaits(({ state }) => state === 'new' || state === 'throttled')) return 'brake';
    const isDelayed =
      cancel === 'cancelling' ? this.journal.cancelId === 0 : cancel === 'seeking' || cancel === 'closing';
    return isDelayed && this.#runCancel!.cancellable.some(({ isAwaited }) => isAwaited) ? 'delayed cancel' : undefined;
  }

  /** Lets requests begin for as long as one of the steps that execute now has not ended. A new 'hold' ends that. */
  releaseBrake(): void {
    this.#stalledSteps = [...this.beginnings.executing];
    for (const slot of this.pending) {
      if (slot.state !== 'throttled') continue;
      slot.state = 'new';
      this.beginnings.queued.push(slot);
    }
  }

  /** Like `leave`, for a dead end. */
  abandonCode(): void {
    this.leave(this.#leavesWith ?? this.mismatch);
    this.#stalledSteps = [...this.beginnings.executing];
  }

  /** The cancel no longer waits for the steps that execute. */
  hurryCancel(): void {
    this.on('seeking ended');
    if (this.#state.cancel === 'closing') this.#runCancel!.cancelAllUnstored();
    else if (!this.#commit()) this.#runCancel!.cancelAll();
  }

  get #isBraking(): boolean {
    return this.#state.brake !== 'none' && !this.#stalledSteps?.some(({ state }) => state === 'executing');
  }

  // ---- the next action

  /** False if a slot that has paid, or is marked, will not begin in this execution. */
  isWanted(slot: Slot<A>): boolean {
    return !this.isStopped && !slot.cancelFields && (!this.#isBraking || this.awaitedInSteps.has(slot));
  }

  /** Call this once a turn. Afterwards, store the outbox. Undefined: nothing can be done until there is new input. */
  next(): Action<A> | undefined {
    if (!this.isLoaded) return undefined;
    this.#isPrompt = false;
    this.dueTimer = undefined;
    if (this.#state.brake === 'leaving') return this.isBusy ? undefined : { kind: 'suspend', isReady: !this.givesUp };
    const beforeTimer = this.#beforeTimer();
    if (beforeTimer !== undefined) return this.#beginBeforeTimer(beforeTimer);
    const hand = this.nextOutcome();
    this.#isPrompt = hand?.kind === 'hand';
    if (hand !== undefined) return hand;
    if (this.isStopped) return this.isBusy || !this.#isAwaiting ? undefined : suspendReady;
    if (this.isCommitting || !this.outcomes.isEmpty) return undefined;
    if (this.#hasOwnCancels) {
      if (this.#commit()) return undefined;
      const abort = this.#storeOwnCancels();
      if (abort !== undefined) return abort;
    }
    return this.#runCancel === undefined ? this.#nextToBegin() : this.#nextAfterCancel(this.#runCancel);
  }

  /** The part of `next` that only hands out outcomes. */
  nextOutcome(): Hand<A> | Load<A> | undefined {
    const slot = this.outcomes.first;
    if (!this.isStopped && this.outcomes.awaitsOpening(this.feed.isBehind)) return undefined;
    if (slot === undefined || slot.mark === 'removing') return undefined;
    if (this.#state.stop === 'undoing next' && this.isBusy && slot.hasFailed) return undefined;
    if (slot.leftOut !== undefined && !slot.ask!.isNote) return { kind: 'load', slot };
    return { kind: 'hand', slot, outcome: this.hand(slot) };
  }

  #beforeTimer(): Slot<A>[] | undefined {
    const { journal, outcomes } = this;
    if (!journal.hasTimers || !this.#asksForSignals || this.isStopped || this.#start.isCancelled) return undefined;
    const slots = outcomes.beforeTimer(
      this.beginnings.queued,
      (slot) => slot.canBegin && !this.pastCheck.holds(slot.name),
    );
    return slots && !this.awaitedInSteps.has(outcomes.first!) ? slots : undefined;
  }

  #beginBeforeTimer(slots: readonly Slot<A>[]): Action<A> | undefined {
    if (this.#isBraking) return this.isBusy ? undefined : suspendReady;
    if (this.#commit()) return undefined;
    // A wait that the code has cancelled must not take the signal of its successor.
    const abort = this.#hasOwnCancels ? this.#storeOwnCancels() : undefined;
    if (abort !== undefined) return abort;
    this.dueTimer = this.outcomes.first;
    return this.#begin(slots);
  }

  get #hasOwnCancels(): boolean {
    return this.#ownCancels?.isEmpty === false && !this.pastCheck.isHolding;
  }

  #storeOwnCancels(): Action<A> | undefined {
    const slots = this.#ownCancels!.store((slot) => this.#runCancel?.outlasts(slot) === false);
    return slots.length > 0 ? { kind: 'abort', slots } : undefined;
  }

  #nextAfterCancel(cancel: RunCancel<A>): Action<A> | undefined {
    const mode = this.#state.cancel;
    const isCancelStored = this.journal.cancelId !== 0;
    if (mode === 'closing' && this.trail.hasGotCancel && cancel.cancelAllUnstored()) return this.next();
    if (mode === 'cancelling' && isCancelStored) {
      cancel.cancelRefused();
      return this.#nextToBegin();
    }
    const ready = [...cancel.outlasting()].filter(({ canBegin }) => canBegin);
    const slots = ready.filter((slot) => this.isWanted(slot));
    if ((slots.length === 0 && !this.#isQuiet) || this.#commit()) return undefined;
    if (slots.length > 0) return this.#begin(slots);
    if (mode === 'seeking' || (mode === 'cancelling' && !cancel.isDelayed && cancel.cancelAll())) return undefined;
    if (!cancel.holdsEnd) return undefined;
    return isCancelStored && ready.length === 0 ? { kind: 'idle' } : { kind: 'suspend', isReady: this.#isBraking };
  }

  #nextToBegin(): Action<A> | undefined {
    const { pastCheck } = this;
    const ready = this.beginnings.ready();
    const isQuiet = this.#isQuiet;
    const free = pastCheck.isHolding ? ready.filter(({ name }) => !pastCheck.holds(name)) : ready;
    if (free.length === 0 && !isQuiet) return undefined;
    // A worker that stops can't wait for work outside steps, so it leaves the decision to the next one.
    if (free.length === 0 && pastCheck.isHolding) return this.#isBraking ? suspendReady : { kind: 'idle' };
    if (this.#commit()) return undefined;
    if (free.length === 0) return { kind: 'idle' };
    const slots = this.#isBraking ? free.filter((slot) => this.awaitedInSteps.has(slot)) : free;
    if (slots.length === 0) return isQuiet ? suspendReady : undefined;
    return this.#begin(slots);
  }

  #begin(slots: readonly Slot<A>[]): Action<A> | undefined {
    if (!this.#hasPermit()) return undefined;
    this.beginnings.advance(slots);
    return { kind: 'begin', slots };
  }

  /** After the processor's end, a failure may be what has ended it. The next attempt must then try its step again. */
  #commit(): boolean {
    return this.commit(this.#state.cancel !== 'closing');
  }
}
