/**
 * Lets an idle execution linger, and then suspends its run. JavaScript doesn't show whether code that awaits a wait is also
 * doing other work. So a branch that goes on or fails after the suspension wakes the run:
 * - If it goes on, later executions stay for twice the time of that work before they linger.
 * - If it fails, they stay no longer, or a leftover timer would fail a flow that only waits. If it keeps failing, the
 *   scheduler waits longer each time, and shows the error on the run.
 *
 * An execution *gives up* if its code doesn't fit the run, or refuses a signal. It then rejects all requests, and wakes the run
 * only if the code comes to the step that it had missed.
 */
import { thrownLine } from '../../base/user-code.js';
import type { PastCheck } from '../../model/past-check.js';
import { stepsMax } from '../../model/steps.js';
import type { Timer } from '../../runtime/clock.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import type { EarlyThrottle } from '../attempts/report.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { Shared } from './ask.js';
import type { PayingStep } from './journal-link.js';
import { busyStayMs } from './linger.js';

export class Suspension {
  /** Identifies the linger in progress. */
  linger: { isOver: boolean } | undefined;
  hasGivenUp = false;
  readonly #shared: Shared;
  /** When the execution last did anything but wait. */
  #activeMs: number;
  #busyTimer: Timer | undefined;
  #refusals = 0;
  /** Resolves when the link was told of the suspension. Undefined before that begins, and after a wake. */
  #reported: Promise<void> | undefined;

  constructor(shared: Shared) {
    this.#shared = shared;
    this.#activeMs = shared.clock.monotonicMs();
  }

  beginLingering(): void {
    const { attempt, core, link, clock, plan } = this.#shared;
    const linger = { isOver: false };
    this.linger = linger;
    const offerSlot = (): void => {
      void link.linger(core.lingerMs(clock.wallMs()), core.outcomes.mayBeAtWork).then(() => {
        linger.isOver = true;
        plan();
      });
    };
    const { busyMs = 0 } = attempt.flow.start;
    if (busyMs === 0) offerSlot();
    else this.#busyTimer = clock.timer(busyStayMs(busyMs, attempt.deadline, clock.wallMs()), offerSlot);
    // Read only in the next turn, because the linger may end at once.
    plan();
  }

  stopLingering(): void {
    this.linger = undefined;
    this.#busyTimer?.cancel();
    this.#activeMs = this.#shared.clock.monotonicMs();
  }

  suspend(isReady: boolean, throttle: EarlyThrottle | undefined, awaited: PayingStep | undefined): void {
    const { attempt, core, link } = this.#shared;
    this.#busyTimer?.cancel();
    // Code that leaves has not got the outcomes that are known.
    const known = isReady && core.state.brake === 'leaving' ? 0 : core.feed.known;
    this.hasGivenUp = !isReady && core.givesUp;
    attempt.flow.leftOff = core.leftOff(this.hasGivenUp ? 'gives up' : 'suspends');
    const report = (): void => {
      attempt.flow.throttle = throttle?.report;
      link.suspend(known, isReady, awaited);
    };
    this.#reported = attempt.cleanUp()?.then(report) ?? Promise.resolve(report());
    if (!this.hasGivenUp) return;
    // Promises that never settle would block a limiter that runs share.
    void this.#reported.then(() => {
      for (const { reject } of this.#shared.unsettled) reject(givenUp(core.mismatch));
    });
  }

  /** Answers a request after the execution has given up. A loop that catches each error gets a turn for each, and an end. */
  refuse(name: string): Promise<never> {
    if (this.#shared.core.pastCheck.misses(name)) this.#wakeForWork();
    const isAnswered = ++this.#refusals <= stepsMax;
    return new Promise(
      (_, reject) => isAnswered && this.#shared.clock.defer(() => reject(givenUp(this.#shared.core.mismatch))),
    );
  }

  /** The processor has made a request or returned. Warns if the run had already stayed longer for such work. */
  wentOn(): void {
    if (!this.hasGivenUp) this.#wakeForWork();
  }

  #wakeForWork(): void {
    const { attempt, clock } = this.#shared;
    const busyMs = Math.max(1, Math.ceil(clock.monotonicMs() - this.#activeMs));
    const text = `the run was suspended again while it did ${busyMs} ms of work outside steps, so what follows that work has not begun: put the work into a step`;
    this.#wake(busyMs, attempt.flow.start.busyMs ? text : undefined);
  }

  failed(thrown: unknown): void {
    if (this.hasGivenUp) return;
    const problem = `the processor has failed after its run was suspended (${thrownLine(thrown)})`;
    const rule = 'The run executes again, after growing delays if it keeps failing';
    this.#wake(0, `${problem}. ${rule}: put slow work into a step, and clear timers with defer`);
  }

  #wake(busyMs: number, warning: string | undefined): void {
    void this.#reported?.then(() => this.#shared.attempt.wentOn(busyMs, warning));
    this.#reported = undefined;
  }
}

/** What the requests of an execution that gives up reject with. Without a mismatch, it has refused a signal. */
export function givenUp(mismatch: PastCheck['mismatch'] | undefined): Error {
  const text =
    mismatch === undefined
      ? 'this worker refuses a signal, so the run goes on in another execution'
      : `at "${mismatch.step}", the code does not fit the stored step "${mismatch.missing}", so the run waits for code that does`;
  return neverUnhandled(new AttemptStopped('lease-lost', text));
}
