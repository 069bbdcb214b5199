/**
 * One request of the code, as `ExecutionCore` knows it. Only this folder changes a slot.
 *
 * - `new` becomes `executing` when it begins, or `storing` for its mark or its cancel.
 * - `executing` becomes `storing` when its entry is queued, or `throttled`, or `done` with an unstored failure.
 * - `storing` becomes `open` for a wait or a delay, `new` after a mark, or `done`.
 * - `open` becomes `done`, or `new` when a step's next try is due.
 */
import type { HeapEntry } from '../../../base/heap.js';
import type { Step, ValuePlace } from '../../../model/journal/entry.js';
import type { StoredStep } from '../../../model/journal/stored-step.js';
import { Visit } from '../../../model/journal/trail.js';
import type { RunStep } from '../../../model/steps.js';

export type SlotKind = RunStep['kind'];

/** How the code has asked. The driver's record of a request has these fields. */
export interface Manner {
  readonly isCancellable: boolean;
  readonly uses?: unknown;
  readonly undo?: unknown;
  readonly isCatchUp?: true;
  /** The code doesn't get its value back. */
  readonly isNote?: true;
}

export class Slot<A extends Manner = Manner> extends Visit implements HeapEntry {
  readonly kind: SlotKind;
  /** Undefined for a patch. */
  readonly ask: A | undefined;
  /** The driver forgets the undo of a step that has ended. */
  readonly hasUndo: boolean;
  /** See `Step.is_required`. False for a patch that the code may have asked for only because of a failure. */
  isRequired = true;
  state: 'new' | 'executing' | 'throttled' | 'storing' | 'open' | 'done' = 'new';

  /** The payment for its next try. 'withdrawn': it has waited, and the run will be suspended for it. */
  payment: 'asked' | 'waiting' | 'paid' | 'withdrawn' | undefined;
  /** The mark of its next try. 'removing': its UNMARK is being stored. */
  mark: 'storing' | 'stored' | 'removing' | undefined;
  /** True while its next try must wait for a late one. */
  awaitsLateTry = false;

  /** Set once the code has cancelled it. If it never begins, its entry gets these fields. */
  cancelFields: Step | undefined;
  /** The id of the wait whose CANCEL is on its way. */
  cancelledWait = 0;

  /** True once the code has awaited it. Its outcome is then handed out, even if it has lost a race. */
  isAwaited = false;
  /** Set from 'done' until it is handed out. */
  outcome: Step | undefined;
  /** Set while `outcome` lacks its value. */
  leftOut: ValuePlace | undefined;
  /** See `placeOf`. Outcomes with the same place are handed out by `order`. */
  place = 0;
  order = 0;
  /** Its position in the heap of `Outcomes`. */
  index = -1;

  constructor(name: string, kind: SlotKind, stored: StoredStep | undefined, ask: A | undefined) {
    super(name, stored, ask?.isCatchUp === true);
    this.kind = kind;
    this.ask = ask;
    this.hasUndo = ask?.undo !== undefined;
  }

  get isWait(): boolean {
    return this.kind === 'sleep' || this.kind === 'waitFor';
  }

  get canBegin(): boolean {
    const { state, payment, awaitsLateTry, cancelFields } = this;
    return state === 'new' && !awaitsLateTry && !cancelFields && (payment === undefined || payment === 'paid');
  }

  get failedTries(): number {
    return this.stored?.failedTries ?? 0;
  }

  /** The id of the entry that has opened its wait, or 0. */
  get waitId(): number {
    return this.stored?.waitId ?? 0;
  }
}
