import type { Due } from '../../runtime/due-heap.js';
import type { JournalEntry, Step, ValuePlace } from './journal-link.js';

export type SlotKind = 'step' | 'sleep' | 'waitFor' | 'call';

/** All that is known about one name. `A` is the driver's record of the processor's request. Only `ExecutionCore` writes it. */
export class Slot<A> implements Due {
  readonly name: string;
  readonly kind: SlotKind;
  state: 'new' | 'executing' | 'storing' | 'open' | 'done' | 'throttled' = 'new';
  /** True for a step that must pay before each try. */
  pays = false;
  /** For the next try. 'withdrawn': it has waited, and the run will be suspended for it. */
  payment: 'asked' | 'waiting' | 'paid' | 'withdrawn' | undefined;
  hasUndo = false;
  /** As its first entry says, or else its request. */
  isCatchUp = false;
  /** The mark of a step's next try. 'removing': its UNMARK is being stored. */
  mark: 'storing' | 'stored' | 'removing' | undefined;
  /** Undefined until the processor asks for this name. */
  ask: A | undefined;
  /** True once the processor has awaited it. Its outcome is then handed out, even if it has lost a race. */
  isAwaited = false;
  /** The id of its first entry. 0 if it has none. */
  firstId = 0;
  firstIndex: number = Number.POSITIVE_INFINITY;
  /** True once this execution has asked for it with `patched`. */
  isPatch = false;
  /** The failure of the try that was running when the run was cancelled. */
  lateFailure: Step | undefined;
  failedTries = 0;
  /** True while its next try must wait for a late one. */
  awaitsLateTry = false;
  /** The entry that has opened its wait. */
  wait: JournalEntry | undefined;
  /** For a wait for signals: the same, also after its end. */
  opening: Step | undefined;
  /** Set once the code has cancelled it. If it never begins, its entry gets these fields. */
  cancelFields: Step | undefined;
  /** The id of the wait whose CANCEL is stored or on its way. */
  cancelledWait = 0;
  childRun = '';
  /** Of its latest entry, if that was read. */
  appendMs: number | undefined;
  /** Set from DONE until it is handed out. */
  outcome: Step | undefined;
  /** Set while `outcome` lacks its value. */
  leftOut: ValuePlace | undefined;
  /** The index of the entry with its signal, which may be later than its place. */
  signalIndex: number | undefined;
  isUnstored = false;
  /** The number of requests when it was handed out. */
  asksBefore = 0;
  /** Its own place among the requests, from 1. */
  askNumber = 0;
  hasFailed = false;
  /** True if its failure is the cancel. */
  isCancelled = false;
  /** True if its outcome is `Step.is_own_cancel`. That counts as no failure. */
  isOwnCancel = false;
  /** True if its child was cancelled. That child may have undone its steps, so their keys must not be used again. */
  isChildCancelled = false;
  /** The idempotency key of its stored tries, or ''. */
  key = '';
  /** The fields of `Due`. `dueMs` is no time, but the outcome's place in the journal. */
  dueMs = 0;
  order = 0;
  index = -1;

  constructor(name: string, kind: SlotKind) {
    this.name = name;
    this.kind = kind;
  }

  get isCancelledPart(): boolean {
    return this.isOwnCancel && this.kind !== 'call';
  }

  get isOpenCall(): boolean {
    return this.kind === 'call' && this.state === 'open';
  }
}
