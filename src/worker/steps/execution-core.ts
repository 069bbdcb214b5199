/**
 * Decides what one *execution*, which is one call of a processor, does next: hand an outcome to the processor, begin
 * steps, or suspend. It uses no clock or promise.
 *
 * ```
 *   NEW ── begin ──► EXECUTING ── store ──► STORING ──► OPEN ── closed ──► DONE
 *    ▲ └─ a wait, or the cancel ─────────────┘ └─ result, failure ──────────┘
 *    └──────────── the next try is due ────────────────── OPEN
 * ```
 * These rules make each execution of a run take the same branches:
 * - Of the outcomes that the processor awaits, the one that is first in the journal is handed out, one a turn.
 * - If its value was left out, that is loaded first. No other outcome overtakes it meanwhile.
 * - Nothing begins while there is such an outcome, or before the journal was read. Only before a timer, new waits are opened,
 *   because their signals may overtake it: see `Step.before_entry`.
 * - What the code has cancelled doesn't begin. Its outcome is the first that is stored for it, as always.
 * - The failure of a step without retries is handed out *unstored*, so that the next attempt tries the step again. If
 *   the processor goes on, the failure is stored first, with the place that it had among the outcomes.
 * - A try that was throttled leaves its slot THROTTLED for the rest of the execution, which then suspends.
 * - A step with `uses` stays NEW while it pays. Once it is paid, all rules for beginning apply to it again.
 * - A try that has timed out is *late* until its function ends or is given up. Meanwhile, the execution counts as busy.
 * - Nothing new begins while the code may not fit the run's past: see model/past-check.ts.
 * - The answer of `patched` is given at once, and is also stored before the processor goes on.
 * - A step with an undo stores a mark before each try, after it has paid. If the try then may not begin, or has had no
 *   effect, the mark is taken back before the processor gets an outcome. No such step begins in a cancelled run.
 */
import {
  advanced,
  cancelRefuses,
  firstLine,
  hasPassed,
  isHalfwayEntry,
  outlastsCancel,
  isStrict,
  type OpenWork,
  placeOf,
  type Redo,
  repeats,
  toRedo,
} from '../../model/flow-rules.js';
import { isCatchUp, PastCheck, returnName } from '../../model/past-check.js';
import { replayRulesConversations } from '../../model/replay-rules.js';
import { beginsWait, lateTryEnd, openingKinds, ownCancel } from '../../model/step-kinds.js';
import { childCancelled } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { DueHeap } from '../../runtime/due-heap.js';
import type { JournalEntry, JournalStart, LeftOff, SignalsRead, Step } from './journal-link.js';
import { isDueWithin, lingerLimitMs } from './linger.js';
import { NumberedEntries } from './numbered-entries.js';
import { Slot, type SlotKind } from './slot.js';
import { isTimeName } from './step-keys.js';

const { StepKind } = taskd;

const waitKinds: Readonly<Partial<Record<taskd.StepKind, SlotKind>>> = {
  [StepKind.STEP_KIND_SLEEP]: 'sleep',
  [StepKind.STEP_KIND_WAIT]: 'waitFor',
  [StepKind.STEP_KIND_CALL]: 'call',
};

/**
 * What the execution of a cancelled run does with the requests that are cancellable. See `Execution.windUp`.
 * - `cancelling`: they get the cancel, as soon as no step that is not cancellable is left.
 * - `seeking`: they wait, and the run is not suspended, because the code has yet to reach a step that must be undone.
 * - `ignoring`: they wait for ever.
 * - `closing`: the processor has ended. They get the cancel if the processor has got it, and no failure is stored.
 */
export type CancelMode = 'cancelling' | 'seeking' | 'ignoring' | 'closing';

/** How the processor has asked for a step, a wait or a call. */
export interface Manner {
  readonly isCancellable: boolean;
  readonly uses?: unknown;
  readonly undo?: unknown;
  readonly isCatchUp?: true;
  /** The code doesn't get its value back. */
  readonly isNote?: true;
}

export interface Load<A> {
  readonly kind: 'load';
  readonly slot: Slot<A>;
}

export interface Hand<A> {
  readonly kind: 'hand';
  readonly slot: Slot<A>;
  readonly outcome: Step;
}

/**
 * - `hand`: settle the slot's promise.
 * - `load`: get the value that is `leftOut`, and call `loaded`. This action repeats until then.
 * - `begin`: call the function of each step, and `store` the entry that opens each wait. If a slot's `mark` is
 *   'storing', only `store` that. Otherwise, if it has a `payment`, only pay for it.
 * - `abort`: abort the signal of each step's try, because the code has cancelled it.
 * - `idle`: the processor only waits. Linger, then suspend.
 * - `suspend`: end the attempt now.
 */
export type Action<A> =
  | Hand<A>
  | Load<A>
  | { readonly kind: 'begin' | 'abort'; readonly slots: readonly Slot<A>[] }
  | { readonly kind: 'idle' }
  | { readonly kind: 'suspend'; readonly isReady: boolean };

const suspendReady = { kind: 'suspend', isReady: true } as const;

function canBegin({ state, payment, awaitsLateTry, cancelFields }: Slot<unknown>): boolean {
  return state === 'new' && !awaitsLateTry && !cancelFields && (payment === undefined || payment === 'paid');
}

function isCancellable({ kind, wait, ask }: Slot<Manner>): boolean {
  return kind === 'call' && wait !== undefined ? !wait.step.isUncancellable : ask!.isCancellable;
}

function workOf(slot: Slot<Manner>): OpenWork {
  return { kind: slot.kind, isCancellable: isCancellable(slot), hasUndo: slot.hasUndo, firstId: slot.firstId };
}

const cancelFailure = {
  kind: StepKind.STEP_KIND_FAILURE,
  error: 'the run was cancelled',
  errorName: 'AttemptStopped',
  isCancel: true,
} as const;

export class ExecutionCore<A extends Manner> {
  /** Number of entries that were applied. */
  known = 0;
  /** Number of entries that workers have stored. */
  storedCount = 0;
  /** Set this when the attempt was stopped. No more steps begin. */
  isStopped = false;
  /** Set this too if a first cancel has stopped it. The processor then gets no failure while a step executes. */
  isCancelling = false;
  /** Set this when the worker drains or the run is paused. The execution then suspends instead of beginning a step. */
  isDraining = false;
  /** Set this too if the execution must not linger. */
  isHeld = false;
  /** Set this if the processor has failed for good, and its run may be undone next. */
  hasFailedForGood = false;
  /** True once the cancel was thrown into the processor. */
  isCancelHanded = false;
  cancelMode: CancelMode = 'cancelling';
  /** The highest place among the outcomes that the processor has got, except those that are aside. */
  latest = -1;
  /** The steps whose function is running. */
  readonly executing: Set<Slot<A>> = new Set();
  /** What these functions await. A step can't end without such a slot, so a drain doesn't hold that back. */
  readonly awaitedInSteps: Set<Slot<A>> = new Set();
  /** Returns the names of the steps whose functions await these. */
  awaitingSteps: (() => ReadonlySet<string>) | undefined;
  /** See `leave`. */
  leavesWith: LeftOff | undefined;
  /** See `isHalfwayEntry`. */
  isHalfway: boolean | undefined;
  /** Gets each entry once, in the order of the journal. */
  observer: { applied(entry: JournalEntry, index: number): void } | undefined;
  /** Undefined for a cancelled run, which is exempt. */
  readonly pastCheck: PastCheck | undefined;
  /** In a cancelled run, it judges only the return. */
  readonly #past: PastCheck;
  readonly #start: JournalStart;
  readonly #mayBegin: () => boolean;
  #position = firstLine;
  #numbered: NumberedEntries | undefined;
  /** The index of the last entry that an earlier execution has stored. */
  #lastStored = -1;
  #length: number;
  readonly #slots = new Map<string, Slot<A>>();
  readonly #byWait = new Map<number, Slot<A>>();
  /** The waits that signals have closed. Undefined until the journal or the processor has a wait for a signal. */
  #signalled: Slot<A>[] | undefined;
  /** Entries that follow a gap, by index. Undefined until there is one. */
  #early: Map<number, JournalEntry> | undefined;
  /** The slots that were asked for and have no outcome. */
  readonly #pending = new Set<Slot<A>>();
  /** Those of `#pending` that the processor awaits. */
  readonly #awaited = new Set<Slot<A>>();
  /** Those of `#pending` that are not cancellable. The cancel waits until there are none. */
  readonly #spared = new Set<Slot<A>>();
  /** The slots that have a `payment`, oldest first. Undefined until a step pays. */
  #paying: Set<Slot<A>> | undefined;
  /** The slots whose `mark` is 'stored'. Undefined until a mark is stored. */
  #marked: Set<Slot<A>> | undefined;
  readonly #outcomes = new DueHeap<Slot<A>>();
  #toBegin: Slot<A>[] = [];
  /** The unstored failures and answers of `patched` that were handed out. */
  #caught: Step[] = [];
  /** The steps to store, oldest first. Those of the request in progress stay here until it is answered. */
  #outbox: Step[] = [];
  /** Number of stored steps whose entries follow a gap. */
  #earlyOwn = 0;
  /** The names of those of `#caught` that are being stored. */
  readonly #committing = new Set<string>();
  /** The id of the first entry with the cancel, or 0. */
  #cancelId = 0;
  /** The number of slots with `awaitsLateTry`. */
  #recentLateTries = 0;
  /** The number of late tries of steps with an undo, however old they are. */
  #markedLateTries = 0;
  /** The slots that the code has cancelled, and for which something is left to do. Undefined until there is one. */
  #toCancel: Set<Slot<A>> | undefined;
  /** The waits with a `Step.before_entry`, until it is known whether they have taken a signal at once. */
  #opening: Slot<A>[] = [];
  /** The timer before which the waits that begin now are opened. */
  #dueTimer: Slot<A> | undefined;
  #hasTimers = false;
  /** The latest outcome's slot, and the highest place among all outcomes that the processor has got. */
  #lastHanded: Slot<A> | undefined;
  #highestPlace = -1;
  #asks = 0;
  #orders = 0;
  #hasAwaitedSinceHand = true;
  #hasJustHanded = true;
  #hasLosers = false;

  /** While `mayBegin` returns false, nothing begins. */
  constructor(start: JournalStart, mayBegin: () => boolean) {
    this.#mayBegin = mayBegin;
    this.#start = start;
    this.#length = start.length;
    this.#past = new PastCheck(start);
    this.pastCheck = start.isCancelled ? undefined : this.#past;
  }

  get numbered(): NumberedEntries {
    return (this.#numbered ??= new NumberedEntries());
  }

  /** True once the entries that the run had at its dispatch are known. Call `ask` only then. */
  get isLoaded(): boolean {
    return this.known >= this.#start.length;
  }

  /** True if the journal has entries that are not known. */
  get isBehind(): boolean {
    return this.known < this.#length;
  }

  /** True if a step executes or is being stored, or if a late try must be waited for. */
  get isBusy(): boolean {
    if (this.#markedLateTries > 0 && (this.isStopped ? this.isCancelling : this.hasFailedForGood)) return true;
    if (this.executing.size > 0 && !this.#awaitsHeld) return true;
    return this.#outbox.length + this.#earlyOwn + (this.#marked?.size ?? 0) + this.#recentLateTries > 0;
  }

  /** True if the steps that execute can't end, because they await what the code will not get here. */
  get #awaitsHeld(): boolean {
    const check = this.pastCheck;
    if (this.isStopped || this.awaitedInSteps.size === 0 || !(this.leavesWith || check?.isHolding)) return false;
    if (!this.leavesWith && ![...this.awaitedInSteps].some(({ name }) => check!.holds(name))) return false;
    const awaiting = this.awaitingSteps!();
    return [...this.executing].every(({ name }) => awaiting.has(name));
  }

  /** Set while the code gets no further because it doesn't fit the run. */
  get mismatch(): PastCheck['mismatch'] | undefined {
    const { step, missing } = this.leavesWith ?? {};
    return step ? { step, missing: missing! } : this.pastCheck?.isHolding ? this.pastCheck.mismatch : undefined;
  }

  /** The processor has returned. If it doesn't fit a cancelled run, its result doesn't make that succeed. */
  returned(): void {
    this.#past.asked(returnName, true, this.latest);
    if (this.#start.isCancelled && this.#past.isHolding) this.isCancelHanded = true;
  }

  /** True while the processor has returned, but may not end because it doesn't fit the run. */
  get holdsReturn(): boolean {
    return this.pastCheck?.holds(returnName) ?? false;
  }

  get #isAwaiting(): boolean {
    return this.#awaited.size > 0 || this.holdsReturn;
  }

  /** Call this instead of giving the latest outcome to the processor. Nothing more is handed out or begins, and the run leaves. */
  leave(leftOff: LeftOff): void {
    this.leavesWith = leftOff;
    this.isDraining = this.isHeld = true;
  }

  /** The processor gets the run's cancel instead of the latest outcome. */
  cancelInstead(slot: Slot<A>): void {
    slot.isCancelled = slot.hasFailed = this.isCancelHanded = true;
  }

  /** True if later code must be able to take the slot's outcome, or else the run waits for code that can. */
  mustFit({ firstId }: Slot<A>): boolean {
    return this.pastCheck !== undefined && firstId >= (this.#start.checkedFrom ?? 0);
  }

  /** Call this for the latest outcome. True if no code has gone on from it, and the run is not cancelled. */
  isFresh({ firstIndex }: Slot<A>): boolean {
    if (this.#start.isCancelled) return false;
    return firstIndex >= this.#start.length || !hasPassed(this.#start, this.#position, this.#slots.values(), true);
  }

  /** True if the processor has reacted to all its outcomes, and no step that is not cancellable is left. */
  get isAtRest(): boolean {
    if (!this.isLoaded || this.#hasJustHanded || this.#outcomes.size > 0 || this.#spared.size > 0) return false;
    if (this.isBehind || this.#outbox.length + this.#earlyOwn + this.#recentLateTries > 0) return false;
    return this.cancelMode !== 'cancelling' || this.#awaited.size === 0;
  }

  /** The step that has waited longest for its payment. */
  get firstUnpaid(): Slot<A> | undefined {
    for (const slot of this.#paying ?? []) if (slot.payment === 'waiting' || slot.payment === 'withdrawn') return slot;
    return undefined;
  }

  /** True if the processor awaits something, and only a wait or a budget can let it go on. */
  get #isQuiet(): boolean {
    const holdsEnd = this.#spared.size > 0 && (this.cancelMode === 'closing' || this.#start.isUndoing);
    if (this.isBusy || this.isBehind || !(this.#isAwaiting || holdsEnd)) return false;
    return this.#paying === undefined || ![...this.#paying].some(({ payment }) => payment === 'asked');
  }

  get outbox(): readonly Step[] {
    return this.#outbox;
  }

  /** True if a wait may close while the execution is not idle. */
  get shouldWatch(): boolean {
    return this.#byWait.size > 0 && (this.executing.size + this.#recentLateTries > 0 || this.#hasLosers);
  }

  /** True until the turn after the start or the latest outcome. The processor can't have done slow work since. */
  get isPrompt(): boolean {
    return this.#hasJustHanded;
  }

  /** True while the processor repeats what earlier executions have done. */
  get isRepeating(): boolean {
    if (this.executing.size > 0) return false;
    const isBeforeCancel = this.#start.isCancelled && this.known === this.#start.length && this.#cancelId === 0;
    if (!this.isLoaded || isBeforeCancel) return true;
    return repeats(this.#start, this.#position, this.#slots.values(), this.isPrompt, this.#lastStored);
  }

  /** Answers `patched`. `name` is that of its entry. */
  patched(name: string): boolean {
    const slot = this.#slotOf(name, 'step');
    if (slot.state === 'new') {
      const value = Buffer.from(String(!hasPassed(this.#start, this.#position, this.#slots.values(), this.isPrompt)));
      slot.state = 'done';
      slot.isCatchUp = value.toString() === 'false';
      slot.outcome = { kind: StepKind.STEP_KIND_RESULT, name, value };
      this.#caught.push(slot.outcome);
    }
    slot.isPatch = true;
    this.#past.asked(name, false, this.latest);
    return Buffer.from(slot.outcome?.value ?? []).toString() === 'true';
  }

  /** Returns the name's slot. If its `kind` differs, the journal has the name for another kind, and nothing is asked. */
  ask(name: string, kind: SlotKind, ask: A): Slot<A> {
    const slot = this.#slotOf(name, kind);
    if (slot.kind !== kind) return slot;
    slot.ask = ask;
    slot.pays = ask.uses !== undefined;
    slot.hasUndo = ask.undo !== undefined;
    if (slot.firstId === 0) slot.isCatchUp = ask.isCatchUp === true;
    this.#past.asked(name, this.pastCheck !== undefined && slot.firstId === 0 && !slot.isCatchUp, this.latest);
    // A request after the processor's end is no reaction to its error, so a replay may still redo the step that has failed.
    slot.askNumber = this.cancelMode === 'closing' ? this.#asks : ++this.#asks;
    if (slot.state === 'done') return slot;
    this.#pending.add(slot);
    if (this.#start.isCancelled ? outlastsCancel(workOf(slot)) : !isCancellable(slot)) this.#spared.add(slot);
    this.#toBegin.push(slot);
    return slot;
  }

  /** The processor awaits the slot's promise. */
  awaited(slot: Slot<A>): void {
    this.#hasAwaitedSinceHand = true;
    if (slot.state !== 'done') this.#awaited.add(slot);
    else if (!slot.isAwaited && slot.index === -1) this.#outcomes.push(slot);
    slot.isAwaited = true;
  }

  /**
   * The processor has stopped awaiting the slot's promise, so the slot is no reason to suspend.
   * `isUnseen`: no code would notice its outcome. A sleep that has lost against a wait then comes only when it is awaited again, so
   * that the code may do steps before its next wait.
   */
  abandoned(slot: Slot<A>, isUnseen: boolean): void {
    if (this.#awaited.delete(slot)) this.#hasLosers = true;
    if (isUnseen && slot.kind === 'sleep' && this.#lastHanded?.kind === 'waitFor' && !this.isHalfway)
      slot.isAwaited = false;
  }

  /** The processor cancels the slot. */
  cancel(slot: Slot<A>, fields: Step): void {
    if (slot.state === 'done') return;
    slot.cancelFields = fields;
    (this.#toCancel ??= new Set()).add(slot);
  }

  /** Queues the slot's next entry. */
  store(slot: Slot<A>, step: Step): void {
    this.executing.delete(slot);
    slot.state = 'storing';
    if (step.kind === StepKind.STEP_KIND_WAIT && this.#hasTimers) {
      step.beforeEntry = Math.ceil(this.#dueTimer?.dueMs ?? this.known);
      if (this.#dueTimer !== undefined) step.libraryRules = replayRulesConversations;
      this.#opening.push(slot);
    }
    this.#queue(slot, step);
  }

  #queue(slot: Slot<A>, step: Step): void {
    if (!slot.isCatchUp) this.pastCheck?.storing(step);
    else if (!isCatchUp(step)) step.isCatchUp = true;
    this.#outbox.push(step);
  }

  /** Gives the slot a failure that is stored only if the processor goes on after it. */
  failUnstored(slot: Slot<A>, failure: Step): void {
    this.executing.delete(slot);
    this.#dropPayment(slot);
    slot.isUnstored = true;
    this.#finish(slot, { ...failure, insteadOf: openingKinds[slot.kind], afterEntries: this.known }, this.known);
  }

  /** The slot's try was throttled. It gets no outcome and no entry, so the next execution tries it again. */
  throttled(slot: Slot<A>): void {
    this.executing.delete(slot);
    slot.state = 'throttled';
    this.isDraining = this.isHeld = true;
  }

  /** The slot's try has had no effect or `isLate`, and no other entry says so. */
  unmark(slot: Slot<A>, isLate = false): void {
    slot.mark = 'removing';
    this.#outbox.push({ kind: StepKind.STEP_KIND_UNMARK, name: slot.name, ...(isLate && { isLate, isUnknown: true }) });
  }

  /** The slot's try has timed out, and its function still executes. */
  lateTryBegan(slot: Slot<A>): void {
    slot.awaitsLateTry = true;
    this.#recentLateTries++;
    if (slot.hasUndo) this.#markedLateTries++;
  }

  /** The slot's next try, a suspension and the run's end no longer wait for its late try. Only an undoing still does. */
  lateTryReleased(slot: Slot<A>): void {
    slot.awaitsLateTry = false;
    this.#recentLateTries--;
    if (slot.state === 'new' && !this.#toBegin.includes(slot)) this.#toBegin.push(slot);
  }

  /** The function of a late try has ended. */
  lateTryEnded(slot: Slot<A>): void {
    if (!slot.hasUndo) return;
    this.#markedLateTries--;
    this.#outbox.push(lateTryEnd(slot.name));
  }

  /** Takes back the marks of the tries that may not begin. `isOver`: none may. */
  unmarkUnwanted(isOver: boolean): void {
    if (!this.#marked?.size) return;
    for (const slot of this.#marked) {
      if (this.#isWanted(slot, isOver)) continue;
      this.#marked.delete(slot);
      slot.state = 'storing';
      this.unmark(slot);
    }
    this.#toBegin = this.#toBegin.filter(({ mark }) => mark !== 'removing');
  }

  #isWanted(slot: Slot<A>, isOver: boolean): boolean {
    return !isOver && !this.isStopped && !slot.cancelFields && (!this.isDraining || this.awaitedInSteps.has(slot));
  }

  /** The budgets have no room for the slot now. From here on, it counts as a wait. */
  waitsToPay(slot: Slot<A>): void {
    slot.payment = 'waiting';
  }

  paid(slot: Slot<A>): void {
    slot.payment = 'paid';
    if (!this.#toBegin.includes(slot)) this.#toBegin.push(slot);
  }

  /** Returns the slots whose payments must be withdrawn, because they may not begin. `isOver`: no step may. */
  takeUnwanted(isOver: boolean): Slot<A>[] {
    const unwanted: Slot<A>[] = [];
    for (const slot of this.#paying ?? []) {
      const isWithdrawn = slot.payment === 'withdrawn';
      const mayBegin = this.#isWanted(slot, isOver);
      if (!mayBegin && !isWithdrawn) unwanted.push(slot);
      if (!mayBegin && slot.payment === 'waiting') slot.payment = 'withdrawn';
      else if (mayBegin === isWithdrawn) {
        this.#dropPayment(slot);
        if (slot.mark === undefined && !this.#toBegin.includes(slot)) this.#toBegin.push(slot);
      }
    }
    return unwanted;
  }

  #dropPayment(slot: Slot<A>): void {
    slot.payment = undefined;
    this.#paying?.delete(slot);
  }

  /** The first steps of the outbox are on disk. */
  stored(indexes: readonly number[], ids: readonly number[], length: number): void {
    const steps = this.#outbox.splice(0, indexes.length);
    // Only a read tells when an entry was appended.
    for (const [i, step] of steps.entries()) if (!isTimeName(step.name)) this.#add(indexes[i]!, { id: ids[i]!, step });
    this.#length = Math.max(this.#length, length);
  }

  /** True if an entry with this name follows a gap. */
  isStoredEarly(name: string): boolean {
    return [...(this.#early?.values() ?? [])].some(({ step }) => step.name === name);
  }

  /** Takes the waits out of the outbox, as if a pause had come before they began. */
  deferWaits(): void {
    this.isDraining = this.isHeld = true;
    const slots = this.#outbox.filter(beginsWait).map(({ name }) => this.#slots.get(name!)!);
    this.#outbox = this.#outbox.filter((step) => !beginsWait(step));
    for (const slot of slots) slot.state = 'new';
    this.#toBegin = [...new Set([...slots, ...this.#toBegin])];
  }

  /**
   * Removes the first step of the outbox, which was refused. Returns its slot, which needs a failure. Returns undefined
   * if the step was a caught failure, an UNMARK or a cancel: the execution then can't go on.
   */
  refused(): Slot<A> | undefined {
    const step = this.#outbox.shift()!;
    if (step.isCancel || step.isOwnCancel || step.kind! >= StepKind.STEP_KIND_UNMARK) return undefined;
    return this.#committing.delete(step.name!) ? undefined : this.#slots.get(step.name!);
  }

  read(from: number, entries: readonly JournalEntry[], length: number): void {
    for (const [i, entry] of entries.entries()) this.#add(from + i, entry);
    this.#length = Math.max(this.#length, length);
  }

  loaded(slot: Slot<A>, value: Uint8Array): void {
    slot.outcome = { ...slot.outcome, value };
    slot.leftOut = undefined;
  }

  /** Call this once a turn. Afterwards, store the outbox. Undefined: nothing can be done until there is new input. */
  next(): Action<A> | undefined {
    if (!this.isLoaded) return undefined;
    this.#hasJustHanded = false;
    this.#dueTimer = undefined;
    if (this.leavesWith !== undefined) return this.isBusy ? undefined : { kind: 'suspend', isReady: false };
    const overtaking = this.#overtaking();
    if (overtaking !== undefined) return this.#beginBeforeTimer(overtaking);
    const hand = this.nextOutcome();
    this.#hasJustHanded = hand?.kind === 'hand';
    if (hand !== undefined) return hand;
    if (this.isStopped) return this.isBusy || !this.#isAwaiting ? undefined : suspendReady;
    if (this.#committing.size > 0 || this.#outcomes.size > 0) return undefined;
    if (this.#toCancel?.size && !this.pastCheck?.isHolding) {
      if (this.#commit()) return undefined;
      const slots = this.#storeCancels();
      if (slots.length > 0) return { kind: 'abort', slots };
    }
    if (this.#start.isCancelled) {
      if (this.cancelMode === 'closing' && this.#refuseCancellable()) return this.next();
      if (this.#cancelId === 0 || this.cancelMode !== 'cancelling') return this.#nextSpared();
      this.#cancelRefused();
    }
    this.#toBegin = this.#toBegin.filter(canBegin);
    const isQuiet = this.#isQuiet;
    const check = this.pastCheck?.isHolding ? this.pastCheck : undefined;
    const free = check ? this.#toBegin.filter(({ name }) => !check.holds(name)) : this.#toBegin;
    if (free.length === 0 && !isQuiet) return undefined;
    // A worker that stops can't wait for work outside steps, so it leaves the decision to the next one.
    if (free.length === 0 && check) return this.isDraining ? suspendReady : { kind: 'idle' };
    if (this.#commit()) return undefined;
    if (free.length === 0) return { kind: 'idle' };
    const slots = this.isDraining ? free.filter((slot) => this.awaitedInSteps.has(slot)) : free;
    if (slots.length === 0) return isQuiet ? suspendReady : undefined;
    return this.#begin(slots);
  }

  /** If the next outcome is a timer, returns the new waits and sleeps that begin before it. Undefined if no wait does. */
  #overtaking(): Slot<A>[] | undefined {
    if (!this.#hasTimers || this.#signalled === undefined || this.isStopped || this.#start.isCancelled)
      return undefined;
    const timer = this.#firstOutcome;
    if (timer === undefined || timer.outcome!.kind !== StepKind.STEP_KIND_DUE) return undefined;
    // A later execution would hand out the wait's signal before the outcomes that have come since its request.
    const askedAfter = this.#highestPlace < timer.dueMs ? 0 : this.#lastHanded!.asksBefore;
    const mayBegin = (slot: Slot<A>): boolean =>
      canBegin(slot) && slot.askNumber > askedAfter && !this.pastCheck!.holds(slot.name);
    const slots = this.#toBegin.filter((slot) => (slot.kind === 'waitFor' || slot.kind === 'sleep') && mayBegin(slot));
    const isNeeded = slots.some(({ kind }) => kind === 'waitFor') && !this.awaitedInSteps.has(timer);
    return isNeeded ? slots : undefined;
  }

  #beginBeforeTimer(slots: readonly Slot<A>[]): Action<A> | undefined {
    if (this.isDraining) return this.isBusy ? undefined : suspendReady;
    if (this.#commit()) return undefined;
    // A wait that the code has cancelled must not take the signal of its successor.
    const aborted = this.#toCancel?.size && !this.pastCheck!.isHolding ? this.#storeCancels() : [];
    if (aborted.length > 0) return { kind: 'abort', slots: aborted };
    this.#dueTimer = this.#firstOutcome;
    return this.#begin(slots);
  }

  /** Queues the entries for `#toCancel`. Returns the steps that execute: the end of their try gives them an entry. */
  #storeCancels(): Slot<A>[] {
    const executing: Slot<A>[] = [];
    for (const slot of this.#toCancel!) {
      const { name, kind, state, wait } = slot;
      if (state === 'done') this.#toCancel!.delete(slot);
      else if (state === 'executing' && kind === 'step') {
        this.#toCancel!.delete(slot);
        executing.push(slot);
      } else if (slot.awaitsLateTry) continue;
      else if (state === 'new' || state === 'throttled') {
        this.#dropPayment(slot);
        this.store(slot, { ...slot.cancelFields, ...ownCancel, name, insteadOf: openingKinds[kind] });
      } else if (state === 'open' && slot.cancelledWait !== wait!.id) {
        // The run's cancel ends the others.
        if (this.#start.isCancelled && !this.#spared.has(slot)) continue;
        slot.cancelledWait = wait!.id;
        this.#outbox.push({ kind: StepKind.STEP_KIND_CANCEL, name, cancels: wait!.id });
      }
    }
    return executing;
  }

  /** Only the steps that are not cancellable go on. Then the others get the cancel, if the mode allows that. */
  #nextSpared(): Action<A> | undefined {
    const slots = this.isDraining ? [] : [...this.#spared].filter(canBegin);
    const isQuiet = this.#isQuiet;
    if ((slots.length === 0 && !isQuiet) || this.#commit()) return undefined;
    if (slots.length > 0) return this.#begin(slots);
    if (this.cancelMode === 'seeking') return undefined;
    if (this.#spared.size > 0) {
      const isOnlyWaiting = this.#cancelId > 0 && ![...this.#spared].some(canBegin);
      return isOnlyWaiting ? { kind: 'idle' } : { kind: 'suspend', isReady: this.isDraining };
    }
    if (this.cancelMode === 'cancelling') for (const each of this.#pending) this.#cancel(each);
    return undefined;
  }

  /** The cancel is not stored, because another attempt may begin these steps. Returns false if there are none. */
  #refuseCancellable(): boolean {
    if (!this.isCancelHanded) return false;
    const isRefused = (slot: Slot<A>): boolean => !this.#spared.has(slot) && ['new', 'open'].includes(slot.state);
    const slots = [...this.#pending].filter(isRefused);
    for (const slot of slots) this.failUnstored(slot, { ...cancelFailure, name: slot.name });
    return slots.length > 0;
  }

  #begin(slots: readonly Slot<A>[]): Action<A> | undefined {
    if (!this.#mayBegin()) return undefined;
    let isMarking = false;
    for (const each of slots) {
      if (each.pays && each.payment === undefined) {
        each.payment = 'asked';
        (this.#paying ??= new Set()).add(each);
        continue;
      }
      if (each.hasUndo && each.kind === 'step' && !this.#marked?.delete(each)) {
        each.mark = each.state = 'storing';
        isMarking = true;
        continue;
      }
      if (each.pays) this.#dropPayment(each);
      each.mark = undefined;
      each.state = 'executing';
      this.executing.add(each);
    }
    // The slots return to this list when their marks are stored, which may be before the next turn.
    if (isMarking) this.#toBegin = this.#toBegin.filter(canBegin);
    return { kind: 'begin', slots };
  }

  /** True if the processor has awaited no step since its last outcome, so it may be at work outside steps. */
  get mayBeAtWork(): boolean {
    return !this.#hasAwaitedSinceHand;
  }

  /**
   * How long an idle execution should stay in its worker. 0 if no wait can end by then, unless the processor may be at
   * work outside steps because it has just won a race.
   */
  lingerMs(wallMs: number): number {
    const limitMs = lingerLimitMs(this.known);
    if (!this.#hasAwaitedSinceHand || this.#paying?.size || this.pastCheck?.isHolding) return limitMs;
    for (const { kind, wait } of this.#awaited) {
      if (kind === 'call' || kind === 'waitFor') return limitMs;
      if (wait !== undefined && isDueWithin(wait.step, limitMs, wallMs)) return limitMs;
    }
    return 0;
  }

  /** `thrown` is the slot whose failure has ended the processor. */
  toRedo(thrown: Slot<A> | undefined): Redo {
    return toRedo([...this.#slots.values()], thrown);
  }

  /** For the report of a suspension or a failure. */
  leftOff(how: 'suspends' | 'gives up' | 'fails'): LeftOff | undefined {
    const mayRedo = (slot: Slot<A>): boolean => slot.firstId > 0 && (slot.hasFailed || slot.isOpenCall);
    const redone = how === 'fails' ? [...this.#slots.values()].filter(mayRedo).map(({ name }) => name) : [];
    const underWay = this.pastCheck?.leftUnderWay(redone) ?? [];
    if (how === 'gives up') return { underWay, ...(this.leavesWith ?? this.pastCheck!.mismatch) };
    return underWay.length === 0 ? undefined : { underWay };
  }

  /** For the report of a success or a restart. `wasRead` is called for the waits whose signals were handed out. */
  signalsRead(wasRead: (ask: A) => boolean): SignalsRead | undefined {
    if (this.#signalled === undefined || !this.isLoaded) return undefined;
    // Code that has since been removed has probably read the signals that it saw.
    const seenBefore = Math.max(this.#start.seenEntries ?? 0, this.#lastStored);
    const isLost = ({ ask, outcome, dueMs: place }: Slot<A>): boolean =>
      ask === undefined ? place >= seenBefore : outcome !== undefined || !wasRead(ask);
    return { knownEntries: this.known, lostWaits: this.#signalled.filter(isLost).map(({ firstId }) => firstId) };
  }

  get #firstOutcome(): Slot<A> | undefined {
    while (this.#outcomes.peek()?.isAwaited === false) this.#outcomes.pop();
    return this.#outcomes.peek();
  }

  /** The part of `next` that only hands out outcomes. */
  nextOutcome(): Hand<A> | Load<A> | undefined {
    const first = this.#firstOutcome;
    if (this.#opening.length > 0) {
      if (!this.isStopped && (this.isBehind || this.#opening.some(({ state }) => state === 'storing')))
        return undefined;
      this.#opening = [];
    }
    if (first?.mark === 'removing' || (this.isCancelling && this.isBusy && first?.hasFailed)) return undefined;
    if (first?.leftOut !== undefined && !first.ask!.isNote) return { kind: 'load', slot: first };
    const slot = this.#outcomes.pop();
    if (slot === undefined) return undefined;
    const outcome = slot.outcome!;
    slot.outcome = undefined;
    slot.asksBefore = this.#asks;
    // No execution can have gone on from a signal before its entry existed, although it may overtake a timer.
    this.#position = advanced(this.#start, this.#position, slot, slot.signalIndex ?? slot.dueMs);
    if (!slot.isCatchUp) this.latest = Math.max(this.latest, slot.dueMs);
    this.#lastHanded = slot;
    this.#highestPlace = Math.max(this.#highestPlace, slot.dueMs);
    this.#hasAwaitedSinceHand = false;
    if (slot.isUnstored) this.#caught.push(outcome);
    if (outcome.isCancel) this.isCancelHanded = true;
    return { kind: 'hand', slot, outcome };
  }

  /** Queues `#caught`. Returns false if it is empty. */
  #commit(): boolean {
    if (this.#caught.length === 0) return this.#committing.size > 0;
    for (const failure of this.#caught.splice(0)) {
      // This failure may have ended the processor, and then the next attempt must try its step again.
      if (this.cancelMode === 'closing' && failure.kind === StepKind.STEP_KIND_FAILURE) this.#caught.push(failure);
      else {
        this.#committing.add(failure.name!);
        this.#queue(this.#slots.get(failure.name!)!, failure);
      }
    }
    return this.#committing.size > 0;
  }

  #cancelRefused(): void {
    for (const slot of this.#toBegin) {
      const isOpen = slot.state === 'new' || slot.state === 'open';
      if (isOpen && cancelRefuses(workOf(slot), this.#cancelId, isStrict(this.#start))) this.#cancel(slot);
    }
  }

  #cancel(slot: Slot<A>): void {
    this.store(slot, {
      ...cancelFailure,
      name: slot.name,
      error: slot.lateFailure?.error ?? cancelFailure.error,
      errorCopy: slot.lateFailure?.errorCopy ?? null,
      closes: slot.wait?.id ?? null,
      insteadOf: openingKinds[slot.kind],
    });
  }

  #slotOf(name: string, kind: SlotKind): Slot<A> {
    let slot = this.#slots.get(name);
    if (slot === undefined) this.#slots.set(name, (slot = new Slot<A>(name, kind)));
    if (kind === 'waitFor') this.#signalled ??= [];
    return slot;
  }

  #add(index: number, entry: JournalEntry): void {
    if (index < this.known || this.#early?.has(index)) return;
    if (index > this.known) {
      (this.#early ??= new Map()).set(index, entry);
      if (entry.id !== 0) this.#earlyOwn++;
      return;
    }
    for (let next: JournalEntry | undefined = entry; next !== undefined; next = this.#early?.get(this.known)) {
      if (this.#early?.delete(this.known) && next.id !== 0) this.#earlyOwn--;
      this.#apply(next);
      this.observer?.applied(next, this.known);
      if (++this.known === this.#start.length) this.pastCheck?.loaded();
    }
  }

  #apply(entry: JournalEntry): void {
    const { id, step } = entry;
    if (id !== 0) {
      this.storedCount++;
      if (step.endsLateTry) return;
      if (step.kind === StepKind.STEP_KIND_CANCEL) {
        const slot = this.#byWait.get(step.cancels!);
        // Only a call outlasts its CANCEL. Another wait is open after one if its signal came first, and was then set aside.
        if (slot?.kind === 'call') slot.cancelledWait = step.cancels!;
        return;
      }
      if (!this.isLoaded) {
        this.#lastStored = this.known;
        this.#past.read(step, id, this.known);
        this.isHalfway ??= isHalfwayEntry(step);
        if (NumberedEntries.concerns(step)) this.numbered.read(step, this.known);
      }
    }
    const kind = waitKinds[step.insteadOf || step.kind!] ?? 'step';
    // A cancel may name a wait that has closed meanwhile, so a worker's entry is found by its name.
    const slot = id === 0 ? this.#byWait.get(step.closes!) : this.#slotOf(step.name!, kind);
    if (slot === undefined) return;
    if (step.closes) this.#byWait.delete(step.closes);
    slot.wait = undefined;
    if (slot.firstId === 0) slot.isCatchUp = isCatchUp(step);
    slot.firstId ||= id;
    slot.appendMs = entry.appendMs;
    slot.firstIndex = Math.min(slot.firstIndex, this.known);
    slot.key ||= step.idempotencyKey ?? '';
    slot.childRun = entry.childRun || slot.childRun;
    if (step.kind === StepKind.STEP_KIND_MARK || step.kind === StepKind.STEP_KIND_UNMARK) this.#markChanged(slot);
    else if (slot.state === 'done') {
      if (this.#committing.delete(slot.name)) slot.isUnstored = false;
    } else if (step.kind === StepKind.STEP_KIND_RETRY || step.kind! in waitKinds) {
      if (step.kind === StepKind.STEP_KIND_RETRY) slot.failedTries++;
      slot.lateFailure = step.errorCopy ? step : undefined;
      slot.state = 'open';
      // Without the child's arguments, which may be large.
      const { delayMs = null, untilMs = null } = step;
      slot.wait = { id, step: { delayMs, untilMs, isUncancellable: step.isUncancellable ?? null } };
      this.#byWait.set(id, slot);
      if (slot.kind === 'waitFor') slot.opening = step;
      this.#hasTimers ||= slot.kind !== 'step' && (delayMs ?? untilMs) !== null;
    } else if (step.kind === StepKind.STEP_KIND_DUE && slot.kind === 'step') {
      // The cancel of this step may be on its way.
      if (slot.state === 'storing') return;
      slot.state = 'new';
      if (slot.ask !== undefined) this.#toBegin.push(slot);
    } else {
      if (step.isCancel) this.#cancelId ||= id;
      if (step.kind === StepKind.STEP_KIND_SIGNAL) {
        this.#signalled?.push(slot);
        slot.signalIndex = this.known;
      }
      slot.leftOut = entry.leftOut;
      this.#finish(slot, step, this.known);
    }
  }

  #markChanged(slot: Slot<A>): void {
    // The marks of earlier executions belong to tries that are over.
    if (slot.mark === undefined) return;
    slot.mark = slot.mark === 'storing' ? 'stored' : undefined;
    if (slot.mark === 'stored') (this.#marked ??= new Set()).add(slot);
    if (slot.state !== 'storing') return;
    slot.state = 'new';
    this.#toBegin.push(slot);
  }

  #finish(slot: Slot<A>, outcome: Step, index: number): void {
    const isDue = slot.isAwaited && slot.state !== 'done';
    slot.state = 'done';
    slot.outcome = outcome;
    slot.isOwnCancel = outcome.isOwnCancel === true;
    slot.hasFailed = outcome.kind === StepKind.STEP_KIND_FAILURE && !slot.isOwnCancel;
    slot.isCancelled = outcome.isCancel === true;
    slot.isChildCancelled = slot.kind === 'call' && outcome.errorName === childCancelled;
    slot.dueMs = placeOf(outcome, index);
    slot.order = this.#orders++;
    this.#pending.delete(slot);
    this.#spared.delete(slot);
    this.#awaited.delete(slot);
    if (isDue) this.#outcomes.push(slot);
  }
}
