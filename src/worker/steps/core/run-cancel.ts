/**
 * Gives the requests of a cancelled run their cancel. `ExecutionState.cancel` says when. What *outlasts* the cancel begins and
 * goes on as usual. A step or call of that kind also delays the cancel of the others. A sleep or a wait doesn't delay it, because it may
 * have lost a race, and never end.
 */
import { cancelRefuses, isStrict, type OpenWork, outlastsCancel } from '../../../model/flow-rules.js';
import { openingKinds } from '../../../model/step-kinds.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { JournalStart } from '../journal-link.js';
import type { Manner, Slot } from './slot.js';
import type { SlotTable } from './slot-table.js';

const cancelFailure = {
  kind: taskd.StepKind.STEP_KIND_FAILURE,
  error: 'the run was cancelled',
  errorName: 'AttemptStopped',
  isCancel: true,
} as const;

function workOf({ kind, state, stored, ask, hasUndo, firstId }: Slot): OpenWork {
  const isCancellable = kind !== 'step' && state === 'open' ? !stored!.isUncancellable : ask!.isCancellable;
  return { kind, isCancellable, hasUndo, firstId };
}

export class RunCancel<A extends Manner> {
  readonly #table: SlotTable<A>;
  readonly #isStrict: boolean;
  /** Use `outlasting`, which drops those that have ended. */
  readonly #outlasting = new Set<Slot<A>>();

  constructor(table: SlotTable<A>, start: JournalStart) {
    this.#table = table;
    this.#isStrict = isStrict(start);
  }

  /** Call this for each request. */
  asked(slot: Slot<A>): void {
    if (slot.state !== 'done' && outlastsCancel(workOf(slot))) this.#outlasting.add(slot);
  }

  outlasts(slot: Slot<A>): boolean {
    return this.#outlasting.has(slot);
  }

  /** The slots that outlast the cancel, and have no outcome. */
  *outlasting(): Generator<Slot<A>> {
    for (const slot of this.#outlasting) {
      if (slot.state === 'done') this.#outlasting.delete(slot);
      else yield slot;
    }
  }

  get isDelayed(): boolean {
    return this.outlasting().some(({ isWait }) => !isWait);
  }

  /** True if the run may not end yet. */
  get holdsEnd(): boolean {
    return this.outlasting().some((slot) => !slot.isWait || this.#table.outcomes.awaited.has(slot));
  }

  /** The slots that the cancel can end now. */
  get cancellable(): Slot<A>[] {
    return [...this.#table.pending].filter((slot) => !this.outlasts(slot) && isWaiting(slot));
  }

  /** Stores the cancel for these. Returns false if there are none. */
  cancelAll(): boolean {
    const slots = this.cancellable;
    for (const slot of slots) this.#store(slot);
    return slots.length > 0;
  }

  /** Like `cancelAll`, but stores nothing, because the processor has ended, and another attempt may begin these steps. */
  cancelAllUnstored(): boolean {
    const slots = this.cancellable;
    for (const slot of slots) this.#table.failUnstored(slot, { ...cancelFailure, name: slot.name });
    return slots.length > 0;
  }

  /** Once the journal has the cancel: stores it for the new requests that may not begin or go on. */
  cancelRefused(): void {
    for (const slot of this.#table.beginnings.queued) if (isWaiting(slot) && this.refuses(slot)) this.#store(slot);
  }

  refuses(slot: Slot<A>): boolean {
    return cancelRefuses(workOf(slot), this.#table.journal.cancelId, this.#isStrict);
  }

  #store(slot: Slot<A>): void {
    // The try that was executing when the run was cancelled has left its error in a RETRY.
    const lateFailure = slot.stored?.opening?.errorCopy ? slot.stored.opening : undefined;
    this.#table.store(slot, {
      ...cancelFailure,
      name: slot.name,
      error: lateFailure?.error ?? cancelFailure.error,
      errorCopy: lateFailure?.errorCopy ?? null,
      closes: slot.waitId || null,
      insteadOf: openingKinds[slot.kind],
    });
  }
}

const isWaiting = ({ state }: Slot): boolean => state === 'new' || state === 'open';
