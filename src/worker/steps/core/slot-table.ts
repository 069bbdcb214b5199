/**
 * Keeps the slots of an execution in step with its journal: it queues their entries, and applies those that come back.
 *
 * The failure of a step without retries is handed out *unstored*, so that the next attempt tries the step again. The answer
 * of `patched` is unstored at first too. If the code goes on to anything new, they are *committed* first, with their places.
 */
import type { JournalEntry, Step } from '../../../model/journal/entry.js';
import { JournalReader } from '../../../model/journal/journal-reader.js';
import { placeOf, type StoredStep } from '../../../model/journal/stored-step.js';
import { Trail } from '../../../model/journal/trail.js';
import { PastCheck } from '../../../model/past-check.js';
import type { Removed } from '../../../model/removed.js';
import { replayRulesConversations } from '../../../model/replay-rules.js';
import { beginsWait, isCatchUp, isMarkEntry, openingKinds } from '../../../model/step-kinds.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { JournalStart } from '../journal-link.js';
import { Beginnings } from './beginnings.js';
import { JournalFeed } from './journal-feed.js';
import { Outcomes } from './outcomes.js';
import { type Manner, Slot, type SlotKind } from './slot.js';

const { StepKind } = taskd;

/** Gets each entry once, in the order of the journal, and the step whose state it has changed. */
export type EntryObserver = (entry: JournalEntry, index: number, stored: StoredStep | undefined) => void;

export class SlotTable<A extends Manner> {
  readonly journal: JournalReader = new JournalReader();
  readonly feed: JournalFeed;
  readonly pastCheck: PastCheck;
  readonly trail: Trail<Slot<A>>;
  readonly outcomes: Outcomes<A>;
  readonly beginnings: Beginnings<A>;
  /** The slots that have no outcome. */
  readonly pending: Set<Slot<A>> = new Set();
  /** The index of the last entry that an earlier execution has stored. */
  protected lastStored = -1;
  /** The timer before which the waits that begin now are opened. */
  protected dueTimer: Slot<A> | undefined;
  readonly #start: JournalStart;
  /** What the code need not ask for. */
  protected readonly removed: Removed | undefined;
  readonly #observer: EntryObserver;
  /** The unstored outcomes that the code has got. */
  #uncommitted: Step[] = [];
  /** The names of those that are being stored. */
  readonly #committing = new Set<string>();
  #unstoredCount = 0;

  constructor(start: JournalStart, observer: EntryObserver, removed: Removed | undefined) {
    this.removed = removed;
    this.#start = start;
    this.#observer = observer;
    this.feed = new JournalFeed(start.length, (entry, index) => this.#apply(entry, index));
    this.pastCheck = new PastCheck(start, this.journal);
    // A cancelled run need not fit its past.
    this.trail = new Trail(this.journal, start, start.isCancelled ? undefined : this.pastCheck);
    this.outcomes = new Outcomes(this.trail);
    this.beginnings = new Beginnings(this.feed);
  }

  /** See `Trail.asked` for `isReaction`. */
  protected addRequest(name: string, kind: SlotKind, ask: A, isReaction: boolean): Slot<A> {
    const slot = new Slot(name, kind, this.journal.steps.get(name), ask);
    this.trail.asked(slot, isReaction);
    if (slot.stored?.hasEnded) this.#finish(slot, slot.stored);
    else {
      if (slot.stored?.state === 'open') slot.state = 'open';
      this.pending.add(slot);
      this.beginnings.queued.push(slot);
    }
    return slot;
  }

  /** Answers `patched`. `name` is that of its entry. Without one, `isPatched` gives the answer. */
  protected addPatch(name: string, isPatched: () => boolean): boolean {
    const slot = this.trail.visits.get(name) ?? new Slot<A>(name, 'step', this.journal.steps.get(name), undefined);
    slot.state = 'done';
    slot.outcome ??= slot.stored?.outcome;
    if (slot.outcome === undefined) {
      slot.isCatchUp = !isPatched();
      slot.isRequired = !this.trail.mayBeRedone;
      slot.outcome = { kind: StepKind.STEP_KIND_RESULT, name, value: Buffer.from(String(!slot.isCatchUp)) };
      this.#uncommitted.push(slot.outcome);
    }
    this.trail.patched(slot);
    return Buffer.from(slot.outcome.value ?? []).toString() === 'true';
  }

  /** Queues the slot's next entry. */
  store(slot: Slot<A>, step: Step): void {
    this.beginnings.executing.delete(slot);
    slot.state = 'storing';
    if (step.kind === StepKind.STEP_KIND_WAIT && this.journal.hasTimers) {
      step.beforeEntry = Math.ceil(this.dueTimer?.place ?? this.feed.known);
      if (this.dueTimer !== undefined) step.libraryRules = replayRulesConversations;
      this.outcomes.opens(slot);
    }
    this.#queue(slot, step);
  }

  #queue(slot: Slot<A>, step: Step): void {
    if (slot.isCatchUp) {
      if (!isCatchUp(step)) step.isCatchUp = true;
    } else if (!this.#start.isCancelled) this.pastCheck.storing(step, slot.isRequired);
    this.feed.outbox.push(step);
  }

  /** Gives the slot a failure that is stored only if the code goes on after it. */
  failUnstored(slot: Slot<A>, failure: Step): void {
    const { known } = this.feed;
    this.beginnings.executing.delete(slot);
    this.beginnings.dropPayment(slot);
    this.pending.delete(slot);
    if (slot.state === 'done') return;
    slot.unstoredEnd = failure.isCancel ? 'cancelled' : 'failed';
    const outcome = { ...failure, insteadOf: openingKinds[slot.kind], afterEntries: known };
    this.outcomes.add(slot, outcome, placeOf(failure.kind, known, known), this.#unstoredCount++);
  }

  /** Removes the first outcome, and returns it for the code. */
  protected hand(slot: Slot<A>): Step {
    const outcome = this.outcomes.hand();
    if (slot.unstoredEnd) this.#uncommitted.push(outcome);
    return outcome;
  }

  protected get isCommitting(): boolean {
    return this.#committing.size > 0;
  }

  /** Queues the unstored outcomes that the code has got, or without `withFailures`, only its patches. Returns `isCommitting`. */
  protected commit(withFailures: boolean): boolean {
    if (this.#uncommitted.length === 0) return this.isCommitting;
    for (const outcome of this.#uncommitted.splice(0)) {
      if (!withFailures && outcome.kind === StepKind.STEP_KIND_FAILURE) this.#uncommitted.push(outcome);
      else {
        this.#committing.add(outcome.name!);
        this.#queue(this.trail.visits.get(outcome.name!)!, outcome);
      }
    }
    return this.isCommitting;
  }

  /** Takes the waits out of the outbox, as if they had not begun. */
  takeBackWaits(): void {
    const { feed, beginnings } = this;
    const slots = feed.outbox.filter(beginsWait).map(({ name }) => this.trail.visits.get(name!)!);
    feed.outbox = feed.outbox.filter((step) => !beginsWait(step));
    for (const slot of slots) slot.state = 'new';
    beginnings.queued = [...new Set([...slots, ...beginnings.queued])];
  }

  /**
   * Removes the first step of the outbox, which was refused. Returns its slot, which needs a failure. Returns undefined
   * if the step was a committed outcome, an UNMARK or a cancel: the execution then can't go on.
   */
  refused(): Slot<A> | undefined {
    const step = this.feed.outbox.shift()!;
    if (step.isCancel || step.isOwnCancel || step.kind! >= StepKind.STEP_KIND_UNMARK) return undefined;
    return this.#committing.delete(step.name!) ? undefined : this.trail.visits.get(step.name!);
  }

  #apply(entry: JournalEntry, index: number): void {
    const { id, step } = entry;
    const stored = this.journal.add(entry);
    if (index >= this.#start.length) {
      const slot = stored && this.trail.visits.get(stored.name);
      if (slot !== undefined) this.#changed(slot, stored!, step);
    } else if (id !== 0 && stored !== undefined) {
      this.lastStored = index;
      this.pastCheck.read(step, id, index);
    }
    this.#observer(entry, index, stored);
    if (index + 1 === this.#start.length) this.pastCheck.loaded(this.removed);
  }

  #changed(slot: Slot<A>, stored: StoredStep, step: Step): void {
    slot.stored = stored;
    if (isMarkEntry(step)) this.beginnings.markStored(slot);
    else if (slot.state === 'done') {
      if (this.#committing.delete(slot.name)) slot.unstoredEnd = undefined;
    } else if (stored.hasEnded) this.#finish(slot, stored);
    else if (stored.state === 'open') slot.state = 'open';
    // A step that is 'storing' when its next try is due has a cancel on its way.
    else if (slot.state !== 'storing') {
      slot.state = 'new';
      this.beginnings.queued.push(slot);
    }
  }

  #finish(slot: Slot<A>, stored: StoredStep): void {
    slot.leftOut = stored.leftOut;
    this.pending.delete(slot);
    this.outcomes.add(slot, stored.outcome!, stored.place, stored.lastIndex);
  }
}
