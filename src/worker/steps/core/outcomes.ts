/**
 * The order in which the code gets its outcomes. It is the same in each execution of a run, so each takes the same branches.
 *
 * - Of the outcomes that the code awaits, the one with the lowest place is handed out, one a turn.
 * - If its value was left out, that is loaded first. No other outcome overtakes it meanwhile.
 * - Before a timer is handed out, the new waits are opened, because their signals may overtake it: see `Step.before_entry`.
 */
import { Heap } from '../../../base/heap.js';
import type { Step } from '../../../model/journal/entry.js';
import type { Trail } from '../../../model/journal/trail.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { isDueWithin } from '../linger.js';
import type { Manner, Slot } from './slot.js';

const isBefore = (a: Slot, b: Slot): boolean => a.place < b.place || (a.place === b.place && a.order < b.order);

export class Outcomes<A extends Manner> {
  /** The slots that the code awaits, and that have no outcome. */
  readonly awaited: Set<Slot<A>> = new Set();
  /** True once the code has stopped awaiting one of these. */
  hasLosers = false;
  /** True if the code has awaited nothing since its last outcome, so it may be at work outside steps. */
  mayBeAtWork = false;
  readonly #trail: Trail<Slot<A>>;
  readonly #ready = new Heap<Slot<A>>(isBefore);
  /** The waits with a `Step.before_entry`, until it is known whether they have taken a signal at once. */
  #opening: Slot<A>[] = [];
  #lastHanded: Slot<A> | undefined;
  #highestPlace = -1;

  constructor(trail: Trail<Slot<A>>) {
    this.#trail = trail;
  }

  get isEmpty(): boolean {
    return this.#ready.size === 0;
  }

  get first(): Slot<A> | undefined {
    while (this.#ready.peek()?.isAwaited === false) this.#ready.pop();
    return this.#ready.peek();
  }

  /** The code awaits the slot's promise. */
  await(slot: Slot<A>): void {
    this.mayBeAtWork = false;
    if (slot.state !== 'done') this.awaited.add(slot);
    else if (!slot.isAwaited && slot.index === -1) this.#ready.push(slot);
    slot.isAwaited = true;
  }

  /**
   * The code has stopped awaiting the slot's promise, so the slot is no reason to suspend. With `mayWait`, a sleep that has
   * lost against a wait comes only when it is awaited again, so that the code can do steps before its next wait.
   */
  abandon(slot: Slot<A>, mayWait: () => boolean): void {
    if (this.awaited.delete(slot)) this.hasLosers = true;
    if (slot.kind === 'sleep' && this.#lastHanded?.kind === 'waitFor' && mayWait()) slot.isAwaited = false;
  }

  add(slot: Slot<A>, outcome: Step, place: number, order: number): void {
    slot.state = 'done';
    slot.outcome = outcome;
    slot.place = place;
    slot.order = order;
    this.awaited.delete(slot);
    if (slot.isAwaited) this.#ready.push(slot);
  }

  loaded(slot: Slot<A>, value: Uint8Array): void {
    slot.outcome = { ...slot.outcome, value };
    slot.leftOut = undefined;
  }

  /** The entry that opens this wait is being stored. */
  opens(slot: Slot<A>): void {
    this.#opening.push(slot);
  }

  /** True while the signal of a new wait may still overtake the first outcome. `isBehind` is as in `JournalFeed`. */
  awaitsOpening(isBehind: boolean): boolean {
    if (this.#opening.length === 0) return false;
    if (isBehind || this.#opening.some(({ state }) => state === 'storing')) return true;
    this.#opening = [];
    return false;
  }

  /** If the first outcome is a timer, returns those of `slots` that must begin before it. Undefined unless one is a wait for a signal. */
  beforeTimer(slots: readonly Slot<A>[], mayBegin: (slot: Slot<A>) => boolean): Slot<A>[] | undefined {
    const timer = this.first;
    if (timer?.outcome?.kind !== taskd.StepKind.STEP_KIND_DUE) return undefined;
    // A later execution would hand out the wait's signal before the outcomes that have come since its request.
    const askedAfter = this.#highestPlace < timer.place ? 0 : this.#lastHanded!.asksBefore;
    const waits = slots.filter((slot) => slot.isWait && slot.askNumber > askedAfter && mayBegin(slot));
    return waits.some(({ kind }) => kind === 'waitFor') ? waits : undefined;
  }

  /** Removes `first`, and returns its outcome for the code. */
  hand(): Step {
    const slot = this.#ready.pop()!;
    const outcome = slot.outcome!;
    this.#trail.got(slot, slot.place);
    slot.outcome = undefined;
    slot.stored?.dropValue();
    this.#lastHanded = slot;
    this.#highestPlace = Math.max(this.#highestPlace, slot.place);
    this.mayBeAtWork = true;
    return outcome;
  }

  /** False if the code only awaits sleeps and delays, and all of them are longer. */
  mayComeWithin(limitMs: number, wallMs: number): boolean {
    for (const { kind, state, stored } of this.awaited) {
      if (kind === 'call' || kind === 'waitFor') return true;
      if (state === 'open' && isDueWithin(stored!.opening!, limitMs, wallMs)) return true;
    }
    return false;
  }
}
