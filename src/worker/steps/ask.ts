import type { Attempt } from '../attempts/attempt.js';
import type { ExecutionCore, Slot, SlotKind } from './execution-core.js';
import type { JournalLink, Step, StepHost } from './journal-link.js';
import { StepPromise } from './step-promise.js';
import type { StepSpans } from './step-spans.js';

/** One call of `step`, `sleep`, `waitFor` or `call`. */
export class Ask {
  /** The name in the journal. */
  name: string;
  readonly kind: SlotKind;
  readonly promise: StepPromise;
  /** How many outcomes had been handed out before it. */
  readonly handsBefore: number;
  declare resolve: (value: unknown) => void;
  declare reject: (error: unknown) => void;
  /** Begins a try of the step, or returns the entry that opens the wait. Undefined once the outcome is handed out. */
  begin: (() => Step | undefined) | undefined;
  /** Undefined until the journal was read. */
  slot: Slot<Ask> | undefined;
  isAwaited = false;
  isCancellable = true;
  controller: AbortController | undefined;
  /** The error of an unstored failure. */
  thrown: unknown;

  constructor(kind: SlotKind, name: string, handsBefore: number, onAwaited: (isAwaited: boolean) => void) {
    this.kind = kind;
    this.name = name;
    this.handsBefore = handsBefore;
    this.promise = StepPromise.create((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    }, onAwaited);
  }
}

/** What the parts of one execution share. */
export interface Shared extends Pick<StepHost<Attempt>, 'clock' | 'codec'> {
  readonly attempt: Attempt;
  readonly core: ExecutionCore<Ask>;
  readonly link: JournalLink;
  /** Undefined if the run isn't traced. */
  readonly spans: StepSpans | undefined;
  readonly unsettled: Set<Ask>;
  /** Why the execution can't go on. The attempt fails with it. */
  broken: Error | undefined;
  /** Asks for a turn. */
  readonly plan: () => void;
}
