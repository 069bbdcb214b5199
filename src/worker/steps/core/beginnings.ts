/**
 * What the requests go through before they begin, and which of them execute.
 *
 * - A step with `uses` stays 'new' while it pays. Once it has paid, all rules for beginning apply to it again.
 * - A step with an undo stores a mark before each try, after it has paid. If the try then may not begin, or has had no
 *   effect, the mark is taken back before the code gets an outcome.
 * - A try that has timed out is *late* until its function ends or is given up. The step's next try waits for it.
 */
import { lateTryEnd } from '../../../model/step-kinds.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { JournalFeed } from './journal-feed.js';
import type { Manner, Slot } from './slot.js';

export class Beginnings<A extends Manner> {
  /** The steps whose functions are running. */
  readonly executing: Set<Slot<A>> = new Set();
  /** The slots that may be able to begin, oldest first. */
  queued: Slot<A>[] = [];
  /** The number of slots with `awaitsLateTry`. */
  recentLateTries = 0;
  /** The number of late tries of steps with an undo, however old they are. */
  markedLateTries = 0;
  readonly #feed: JournalFeed;
  /** The slots that have a `payment`, oldest first. Undefined until a step pays. */
  #paying: Set<Slot<A>> | undefined;
  /** The slots whose `mark` is 'stored'. Undefined until a mark is stored. */
  #marked: Set<Slot<A>> | undefined;

  constructor(feed: JournalFeed) {
    this.#feed = feed;
  }

  /** True while a try executes, is marked, or is late and waited for. */
  get isBusy(): boolean {
    return this.executing.size + (this.#marked?.size ?? 0) + this.recentLateTries > 0;
  }

  /** Drops the slots that can't begin now from `queued`, and returns the others. */
  ready(): Slot<A>[] {
    return (this.queued = this.queued.filter(({ canBegin }) => canBegin));
  }

  #queueAgain(slot: Slot<A>): void {
    if (!this.queued.includes(slot)) this.queued.push(slot);
  }

  /** Takes each slot one stage further: to its payment, to its mark, or to its try. */
  advance(slots: readonly Slot<A>[]): void {
    let isMarking = false;
    for (const each of slots) {
      if (each.ask!.uses !== undefined && each.payment === undefined) {
        each.payment = 'asked';
        (this.#paying ??= new Set()).add(each);
      } else if (each.hasUndo && each.kind === 'step' && !this.#marked?.delete(each)) {
        each.mark = each.state = 'storing';
        isMarking = true;
      } else {
        this.dropPayment(each);
        each.mark = undefined;
        each.state = 'executing';
        this.executing.add(each);
      }
    }
    // The slots return to the queue when their marks are stored, which may be before the next turn.
    if (isMarking) this.ready();
  }

  // ---- payments

  get isPaying(): boolean {
    return !!this.#paying?.size;
  }

  /** True until the budgets have answered each payment. */
  get asksBudgets(): boolean {
    return this.#paying?.values().some(({ payment }) => payment === 'asked') ?? false;
  }

  /** The step that has waited longest for its payment. */
  get firstUnpaid(): Slot<A> | undefined {
    return this.#paying?.values().find(({ payment }) => payment === 'waiting' || payment === 'withdrawn');
  }

  /** The budgets have no room for the slot now. From here on, it counts as a wait. */
  waitsToPay(slot: Slot<A>): void {
    slot.payment = 'waiting';
  }

  paid(slot: Slot<A>): void {
    slot.payment = 'paid';
    this.#queueAgain(slot);
  }

  dropPayment(slot: Slot<A>): void {
    slot.payment = undefined;
    this.#paying?.delete(slot);
  }

  /** Returns the slots whose payments must be withdrawn, because they may not begin. */
  takeUnwantedPayments(mayBegin: (slot: Slot<A>) => boolean): Slot<A>[] {
    const unwanted: Slot<A>[] = [];
    for (const slot of this.#paying ?? []) {
      const isWithdrawn = slot.payment === 'withdrawn';
      const isWanted = mayBegin(slot);
      if (!isWanted && !isWithdrawn) unwanted.push(slot);
      if (!isWanted && slot.payment === 'waiting') slot.payment = 'withdrawn';
      else if (isWanted === isWithdrawn) {
        this.dropPayment(slot);
        if (slot.mark === undefined) this.#queueAgain(slot);
      }
    }
    return unwanted;
  }

  // ---- marks

  get hasMarks(): boolean {
    return !!this.#marked?.size;
  }

  /** The slot's MARK or UNMARK is on disk. */
  markStored(slot: Slot<A>): void {
    // The marks of earlier executions belong to tries that are over.
    if (slot.mark === undefined) return;
    slot.mark = slot.mark === 'storing' ? 'stored' : undefined;
    if (slot.mark === 'stored') (this.#marked ??= new Set()).add(slot);
    if (slot.state !== 'storing') return;
    slot.state = 'new';
    this.queued.push(slot);
  }

  /** The slot's try has had no effect or `isLate`, and no other entry says so. */
  unmark(slot: Slot<A>, isLate = false): void {
    slot.mark = 'removing';
    const { name } = slot;
    this.#feed.outbox.push({ kind: taskd.StepKind.STEP_KIND_UNMARK, name, ...(isLate && { isLate, isUnknown: true }) });
  }

  /** Takes back the marks of the tries that may not begin. */
  unmarkUnwanted(mayBegin: (slot: Slot<A>) => boolean): void {
    for (const slot of this.#marked ?? []) {
      if (mayBegin(slot)) continue;
      this.#marked!.delete(slot);
      slot.state = 'storing';
      this.unmark(slot);
    }
    this.queued = this.queued.filter(({ mark }) => mark !== 'removing');
  }

  // ---- late tries

  /** The slot's try has timed out, and its function still executes. */
  lateTryBegan(slot: Slot<A>): void {
    slot.awaitsLateTry = true;
    this.recentLateTries++;
    if (slot.hasUndo) this.markedLateTries++;
  }

  /** The slot's next try, a suspension and the run's end no longer wait for its late try. Only an undoing still does. */
  lateTryReleased(slot: Slot<A>): void {
    slot.awaitsLateTry = false;
    this.recentLateTries--;
    if (slot.state === 'new') this.#queueAgain(slot);
  }

  /** The function of a late try has ended. */
  lateTryEnded(slot: Slot<A>): void {
    if (!slot.hasUndo) return;
    this.markedLateTries--;
    this.#feed.outbox.push(lateTryEnd(slot.name));
  }
}
