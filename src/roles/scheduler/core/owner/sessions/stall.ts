/**
 * What the owner knows about a worker whose event loop is blocked. Such a worker can neither enforce timeouts nor send
 * reports. Its watchdog thread keeps its leases alive.
 *
 * - The worker starts no more runs of this session, so the leases whose attempts haven't started are taken back.
 * - An attempt that may be blocking the loop times out as usual.
 * - Any other attempt may have returned in time, so its timeout waits `blockedGraceMs` for the report.
 * - If all attempts that may be blocking the loop have lost their leases, the computation is of no use any more.
 *   `hungMs` later, the worker is *hung*, and is treated like one that has crashed.
 */
import { blockedGraceMs, hungMs } from '../../tables/runs/lease-times.js';

/** See `StalledWorker` in worker.proto. */
export interface StallReport {
  readonly starts: number;
  readonly unstarted: readonly number[];
  readonly blocking: number;
  readonly ended: readonly number[];
}

export class Stall {
  /** Number of starts that the worker has announced on this session. */
  readonly starts: number;
  /** Lease tokens of attempts whose start the worker had announced, but whose processor it hadn't called yet. */
  readonly unstarted: ReadonlySet<number>;
  /** Tokens of the remaining leases whose attempts may be blocking the event loop. */
  readonly blockers: Set<number>;
  readonly #sinceMs: number;
  #hungAtMs = Number.POSITIVE_INFINITY;

  /** `inline` has the tokens of the session's leases whose processors run on the worker's event loop. */
  constructor({ starts, unstarted, blocking, ended }: StallReport, inline: readonly number[], monoMs: number) {
    this.starts = starts;
    this.unstarted = new Set(unstarted);
    this.blockers = new Set(blocking === 0 ? inline : inline.filter((token) => token === blocking));
    for (const token of ended) this.blockers.delete(token);
    this.#sinceMs = monoMs;
  }

  /** Call this when the owner ends the lease of an attempt that didn't stop after its timeout or cancel. */
  gaveUp(token: number, monoMs: number): void {
    if (this.blockers.has(token)) this.#hungAtMs = monoMs + hungMs;
  }

  isHung(monoMs: number): boolean {
    return this.blockers.size === 0 && monoMs >= this.#hungAtMs;
  }

  isLong(monoMs: number): boolean {
    return monoMs - this.#sinceMs >= blockedGraceMs;
  }
}
