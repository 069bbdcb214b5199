import { invalid } from '../../base/errors.js';
import { type AwaitedRuns, callersAwaitedRuns, type Look, waitsBehind } from '../../model/awaited-runs.js';
import { endlessWaits, timedWaits, type WaitingHandler } from '../../model/result-waits.js';
import type { Clock } from '../../runtime/clock.js';
import { callingHandler, currentScope } from '../../runtime/node/scope.js';
import { orAfter } from '../../runtime/waiting.js';

/** A shorter wait is not worth a look for a deadlock. */
const longWaitMs = 1_000;
const nothing = (): undefined => undefined;

/**
 * Tells the processor that has called `runs.result`, if there is one, which run it waits for. Its worker uses that
 * to detect a slot deadlock: see model/awaited-runs.ts. For other deadlocks, see model/result-waits.ts.
 * @internal
 */
export class AwaitingProcessor {
  readonly #clock: Clock;
  readonly #look: Look;
  #awaited: AwaitedRuns | undefined;
  #removeWait: (() => void) | undefined;

  constructor(clock: Clock, look: Look) {
    this.#clock = clock;
    this.#look = look;
  }

  /**
   * Records the wait for a poll, until `pollEnded`. Rejects with INVALID if the wait `isEndless`, and the awaited run waits
   * for the processor's own run.
   */
  async pollBegan(answer: Promise<unknown>, isEndless: boolean): Promise<void> {
    this.#awaited = callersAwaitedRuns();
    this.#awaited?.pending.add(this.#look);
    const ownId = (callingHandler() as { readonly runId?: string } | undefined)?.runId;
    if (ownId === undefined || !isEndless) return;
    const answered = answer.then(nothing, nothing);
    if (!(await orAfter(this.#clock, longWaitMs, answered, () => true))) return;
    const run = await Promise.race([answered, this.#look().catch(nothing)]);
    // The processor may have ended meanwhile.
    if (run !== undefined && waitsBehind(run, ownId) && callingHandler() !== undefined) {
      const cause = `run ${run.id} can't start until this processor's run ${ownId} has ended`;
      throw invalid(
        `${cause}, so runs.result would wait for ever: don't wait for it, pass a timeout, or give it another key or job`,
      );
    }
  }

  /**
   * Until the poll ends, the wait counts for the processor that has made the call. It is endless unless a timeout may end it,
   * or a signal other than that of the attempt or the step.
   */
  noteWait(run: string, jobsTopicId: number, timeoutMs: number, signal: AbortSignal | undefined): void {
    const handler = callingHandler() as (WaitingHandler & { readonly signal?: AbortSignal }) | undefined;
    if (handler === undefined) return;
    const { step, signal: ofStep } = currentScope() as { readonly step?: string; readonly signal?: AbortSignal };
    const hasOtherSignal = signal !== undefined && signal !== handler.signal && signal !== ofStep;
    const waits = timeoutMs < Number.POSITIVE_INFINITY || hasOtherSignal ? timedWaits : endlessWaits;
    this.#removeWait = waits.add(handler, { run, jobsTopicId, steps: step === undefined ? [] : [step] });
  }

  pollEnded(): void {
    this.#removeWait?.();
    this.#awaited?.pending.delete(this.#look);
  }

  /** A processor that calls `result` in a loop with a short timeout waits too. */
  timedOut(id: string): void {
    callersAwaitedRuns()?.asked(id, this.#look);
  }
}
