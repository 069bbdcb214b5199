import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { ShardCore } from '../../../src/roles/scheduler/core/shard-core.js';
import { appId } from '../../roles/scheduler/core/harness.js';
import { epochMs, SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';
import type { Checker, Entry, Fire, Ledger, LedgerJob, LedgerRun } from './ledger.js';

const { Missed, SkipReason } = taskd;

interface Tally {
  fires: number;
  skipped: number;
  /** When a run of one of the job's fires was last created. */
  createdMs: number;
  /** When the record of a fire was last stored more than a second late. */
  overdueMs: number;
}

/**
 * Each time of a schedule creates one run or is counted as skipped, in order. Only late fires are skipped as missed, or
 * merged. A job with `afterEndMs` keeps its distance, and keeps firing until it is paused.
 */
export class FiresCounted implements Checker {
  readonly #ledger: Ledger;
  readonly #tallies: Map<LedgerJob, Tally> = new Map();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  record(entry: Entry): void {
    const fire = this.#ledger.fireOf(entry);
    if (fire === undefined) return;
    const { job, fireMs, merged, skip } = fire;
    const tally = this.#tally(job);
    if (job.jobPolicy.everyMs > 0) this.#checkInterval(fire, entry.appendMs);
    if (job.jobPolicy.afterEndMs > 0 && fireMs < tally.createdMs + job.jobPolicy.afterEndMs) {
      throw new SimFailure(`the job ${job.name} fires ${fireMs - tally.createdMs} ms after its last run was created`);
    }
    if (skip === undefined) tally.fires++;
    tally.skipped += merged + (skip === undefined ? 0 : 1);
  }

  created({ job, origin }: LedgerRun, { appendMs }: Entry): void {
    if (origin === 'fire') this.#tally(job!).createdMs = appendMs;
  }

  compare(core: ShardCore): void {
    for (const [{ name }, { fires, skipped }] of this.#tallies) {
      const job = core.views.job(appId, name);
      if (job === undefined || (job.fires === fires && job.skipped === skipped)) continue;
      throw new SimFailure(`${name} counts ${job.fires} fires and ${job.skipped} skips, not ${fires} and ${skipped}`);
    }
  }

  awaits(): string | undefined {
    for (const job of this.#ledger.jobs.values()) {
      const { everyMs, afterEndMs, endMs } = job.jobPolicy;
      if (everyMs > 0 ? this.#nextMs(job) <= endMs : afterEndMs > 0 && !job.isPaused) return `a fire of ${job.name}`;
    }
    return undefined;
  }

  #checkInterval({ job, fireMs, merged, skip }: Fire, appendMs: number): void {
    const { everyMs, endMs, missed, missedWithinMs } = job.jobPolicy;
    if (fireMs !== this.#nextMs(job) || fireMs > Math.min(appendMs, endMs)) {
      throw new SimFailure(`the job ${job.name} fires for ${fireMs} at ${appendMs}; ${this.#nextMs(job)} is next`);
    }
    const lateMs = appendMs - (fireMs + merged * everyMs);
    const windowMs = missedWithinMs || (missed === Missed.MISSED_SKIP ? 60_000 : Number.POSITIVE_INFINITY);
    const isMissed = skip === SkipReason.SKIP_MISSED;
    const tally = this.#tally(job);
    if (appendMs - fireMs > 1_000) tally.overdueMs = appendMs;
    const isOvertaken = lateMs >= everyMs && fireMs + (merged + 1) * everyMs <= endMs;
    const isTooLate = isMissed && (lateMs > windowMs || (missed === Missed.MISSED_SKIP && isOvertaken));
    const isMergedEarly = merged > 0 && ((lateMs <= 60_000 && !isOvertaken) || missed !== Missed.MISSED_ONCE);
    // For 10 s after an overdue fire, a fire that finds no room is missed too.
    if (!isTooLate && (isMergedEarly || (isMissed && fireMs > tally.overdueMs + 10_000))) {
      throw new SimFailure(`the job ${job.name} drops a fire that is ${lateMs} ms late`);
    }
    // No owner decides before the simulation begins.
    const earlyMs = epochMs - job.jobPolicy.jitterMs;
    if (!isMissed && fireMs < earlyMs - windowMs) throw new SimFailure(`the job ${job.name} keeps a missed fire`);
    if (skip === SkipReason.SKIP_OVERLAP && fireMs < earlyMs - 1_000) {
      throw new SimFailure(`the job ${job.name} blames its overlap for an outage`);
    }
    if (missed !== Missed.MISSED_ALL && fireMs + (merged + 2) * everyMs < earlyMs) {
      throw new SimFailure(`the job ${job.name} doesn't merge its missed fires`);
    }
  }

  #nextMs(job: LedgerJob): number {
    const { fires, skipped } = this.#tally(job);
    return job.jobPolicy.startMs + (fires + skipped) * job.jobPolicy.everyMs;
  }

  #tally(job: LedgerJob): Tally {
    if (!this.#tallies.has(job)) this.#tallies.set(job, { fires: 0, skipped: 0, createdMs: 0, overdueMs: 0 });
    return this.#tallies.get(job)!;
  }
}
