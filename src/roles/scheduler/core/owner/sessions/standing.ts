import { doubledMs } from '../../../../../base/doubling.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';

/** The failure rate that is assumed for a peer without outcomes. */
export const rateAssumed = 0.05;
/** Each outcome multiplies the weight of the earlier ones by this, so a failure rate covers about 50 attempts. */
const decay = 0.98;
/** The pause between probes. While a worker is held back, it doubles with each probe, up to `probeMsMax`. */
const probeMsMin = 1_000;
const probeMsMax = 30_000;
/** The pause is this many times as long before a probe that would be the last attempt of its run. */
const lastAttemptFactor = 10;

/** How one session does with one processor. See worker-health.ts. */
export class Standing {
  state: 'good' | 'doubted' | 'held back' = 'good';
  failuresInRow = 0;
  /** The first line of the last failure's error. */
  error = '';
  /** The run that had that failure. */
  errorRun = 0;
  /** When the worker was held back. Log time. */
  heldSinceMs = 0;
  /** True if the last failure was a `NonRetryable`. That blames the run, so it causes no doubt. */
  isFinal = false;
  /** The sticky keys among the failures in a row. Each counts once, because no other worker gets its runs. */
  readonly keys: Set<string> = new Set();
  /** The queue of the last failure, preferably one that others serve too. Only they count as peers. */
  queue: ReadyQueue | undefined;
  /** The numbers of two outcomes (see `WorkerHealth.#outcomes`): the first of the failures in a row, the last success. */
  firstFailure = 0;
  lastSuccess = 0;
  /** When the failures in a row first stood out. Monotonic clock. */
  doubtedMs: number | undefined;
  probedMs = 0;
  /** Number of probes since the worker was held back. */
  heldProbes = 0;
  #failures = 0;
  #attempts = 0;

  get failureRate(): number {
    return (this.#failures + rateAssumed) / (this.#attempts + 1);
  }

  count(isFailure: boolean): void {
    this.#failures = this.#failures * decay + (isFailure ? 1 : 0);
    this.#attempts = this.#attempts * decay + 1;
  }

  isProbeDue(isLastAttempt: boolean, monoMs: number): boolean {
    const pauseMs = doubledMs(probeMsMin, probeMsMax, this.heldProbes);
    return monoMs - this.probedMs >= pauseMs * (isLastAttempt ? lastAttemptFactor : 1);
  }

  probed(monoMs: number): void {
    this.probedMs = monoMs;
    if (this.state === 'held back') this.heldProbes++;
  }
}
