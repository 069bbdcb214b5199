/** The requests that the code has cancelled. Such a request doesn't begin. Its outcome is the first that is stored for it, as always. */
import type { Step } from '../../../model/journal/entry.js';
import { openingKinds, ownCancel } from '../../../model/step-kinds.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Manner, Slot } from './slot.js';
import type { SlotTable } from './slot-table.js';

export class OwnCancels<A extends Manner> {
  readonly #table: SlotTable<A>;
  /** Those for which something is left to do. */
  readonly #slots = new Set<Slot<A>>();

  constructor(table: SlotTable<A>) {
    this.#table = table;
  }

  get isEmpty(): boolean {
    return this.#slots.size === 0;
  }

  /** See `Slot.cancelFields`. */
  add(slot: Slot<A>, fields: Step): void {
    if (slot.state === 'done') return;
    slot.cancelFields = fields;
    this.#slots.add(slot);
  }

  /**
   * Queues their entries. Returns the steps that execute, which must be aborted: the end of their try gives them an entry.
   * `getsRunCancel` is true for the open waits that the cancel of the run will end instead.
   */
  store(getsRunCancel: (slot: Slot<A>) => boolean): Slot<A>[] {
    const table = this.#table;
    const executing: Slot<A>[] = [];
    for (const slot of this.#slots) {
      const { name, kind, state, waitId } = slot;
      if (state === 'done') this.#slots.delete(slot);
      else if (state === 'executing' && kind === 'step') {
        this.#slots.delete(slot);
        executing.push(slot);
      } else if (slot.awaitsLateTry) continue;
      else if (state === 'new' || state === 'throttled') {
        table.beginnings.dropPayment(slot);
        table.store(slot, { ...slot.cancelFields, ...ownCancel, name, insteadOf: openingKinds[kind] });
      } else if (
        state === 'open' &&
        slot.cancelledWait !== waitId &&
        !slot.stored!.isCancelAsked &&
        !getsRunCancel(slot)
      ) {
        slot.cancelledWait = waitId;
        table.feed.outbox.push({ kind: taskd.StepKind.STEP_KIND_CANCEL, name, cancels: waitId });
      }
    }
    return executing;
  }
}
