import type { Timer } from '../../runtime/clock.js';
import type { Attempt } from '../../worker/attempts/attempt.js';
import { busyStayMs, lingerLimitMs } from '../../worker/steps/linger.js';
import type { HttpSteps } from './http-steps.js';
import type { StepPayments } from './step-payments.js';
import type { StepPermits } from './step-permits.js';

interface Execution {
  readonly steps: HttpSteps;
  readonly permits: StepPermits;
  readonly payments: StepPayments;
}

export interface Linger {
  isOver: boolean;
  readonly over: Promise<void>;
}

interface OwnLinger extends Linger {
  /** The length of the journal when it began. */
  readonly entries: number;
  timer?: Timer;
  end(): void;
}

/** Decides when an HTTP worker's execution that only waits must leave, by the rules of the library's executions. */
export class HttpLinger {
  readonly #attempt: Attempt;
  readonly #execution: Execution;
  #current: OwnLinger | undefined;

  constructor(attempt: Attempt, execution: Execution) {
    this.#attempt = attempt;
    this.#execution = execution;
  }

  /** Returns the linger in progress, or else begins one. A new entry in the journal begins another. */
  begin(mayBeAtWork: boolean): Linger {
    const { flow, deadline, stepHost } = this.#attempt;
    const { steps, permits, payments } = this.#execution;
    if (this.#current?.entries === steps.length) return this.#current;
    this.stop();
    const { clock } = stepHost!;
    let resolve!: () => void;
    const end = (): void => {
      linger.isOver = true;
      resolve();
    };
    const linger: OwnLinger = {
      entries: steps.length,
      isOver: false,
      over: new Promise((done) => (resolve = done)),
      end,
    };
    this.#current = linger;
    const offerSlot = (): void => {
      const limitMs = lingerLimitMs(steps.length);
      const mayGoOn = mayBeAtWork || payments.awaited !== undefined || steps.mayChangeWithin(limitMs, clock.wallMs());
      void flow.link.linger(mayGoOn ? limitMs : 0, mayBeAtWork).then(end);
    };
    const { busyMs = 0 } = flow.start;
    if (permits.isHeld || permits.hasDenied) end();
    else if (busyMs === 0 || !mayBeAtWork) offerSlot();
    else linger.timer = clock.timer(busyStayMs(busyMs, deadline, clock.wallMs()), offerSlot);
    return linger;
  }

  /** The run must leave now. */
  end(): void {
    this.#current?.timer?.cancel();
    this.#current?.end();
  }

  /** The code goes on, so its next wait begins another linger. */
  stop(): void {
    this.#current?.timer?.cancel();
    this.#current = undefined;
  }
}
