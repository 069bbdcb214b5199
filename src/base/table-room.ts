/**
 * Keeps the tables of brokers and name servers within a small server's memory. Requests are checked before they are
 * stored. Replay and replication check nothing, so existing data opens whatever its size.
 */
import { ErrorCode, Retry, TaskdError } from './errors.js';
import { fillOf, type MemoryFill, type MemoryLimits, type MemoryUse } from './memory-budget.js';
import { settingName } from './setting-names.js';

const MIB = 1024 * 1024;

/** Tables grow up to this share of the budget for data. The rest is kept for runs. */
const shareMax = 0.8;

type Table = 'groups' | 'group members' | 'producers' | 'cancellations' | 'instances' | 'watches';

/**
 * `assured` entries for each 256 MiB are always admitted, so that a backlog of runs doesn't lock out a few consumers or
 * services. `bytes` estimates an entry until the next measurement.
 */
const tables: Record<Table, { assured: number; bytes: number; remedy: string; isRetried?: true }> = {
  groups: { assured: 8, bytes: 2_000, remedy: 'remove unused groups ("taskctl groups rm")' },
  'group members': { assured: 128, bytes: 4_000, remedy: 'use fewer consumers', isRetried: true },
  producers: { assured: 10_000, bytes: 800, remedy: 'reuse producers (each is remembered for a day)' },
  cancellations: { assured: 5_000, bytes: 200, remedy: 'wait until cancelled records are due' },
  instances: { assured: 500, bytes: 3_000, remedy: 'deregister some', isRetried: true },
  watches: { assured: 2_000, bytes: 1_200, remedy: 'close some', isRetried: true },
};

/** See runtime/memory.ts. */
interface Gauge {
  limits(): MemoryLimits;
  use(): MemoryUse;
  collect(): void;
}

export class TableRoom {
  readonly #gauge: Gauge;
  readonly #nowMs: () => number;
  readonly #limits: MemoryLimits;
  #use: MemoryUse;
  #hasGarbage = true;
  #validUntilMs = Number.NEGATIVE_INFINITY;
  /** The estimated growth that `#use` may not include. */
  #admittedBytes = 0;

  constructor(gauge: Gauge, nowMs: () => number) {
    this.#gauge = gauge;
    this.#nowMs = nowMs;
    this.#limits = gauge.limits();
    this.#use = gauge.use();
  }

  /** Returns QUOTA if there is no room for one more entry. `count` returns the table's size, and is rarely called. */
  refusal(table: Table, count: () => number, extraBytes = 0): TaskdError | undefined {
    const nowMs = this.#nowMs();
    if (nowMs >= this.#validUntilMs) {
      this.#use = this.#gauge.use();
      this.#hasGarbage = true;
      this.#validUntilMs = nowMs + 1_000;
      this.#admittedBytes = 0;
    }
    const { assured, bytes } = tables[table];
    if (this.#fill.share >= shareMax && count() >= (assured * this.#limits.totalBytes) / (256 * MIB)) {
      if (this.#hasGarbage) this.#collect(nowMs);
      if (this.#fill.share >= shareMax) return this.#error(table);
    }
    this.#admittedBytes += bytes + extraBytes;
    return undefined;
  }

  get #fill(): MemoryFill {
    const more = this.#admittedBytes;
    return fillOf(this.#limits, { totalBytes: this.#use.totalBytes + more, heapBytes: this.#use.heapBytes + more });
  }

  #collect(startMs: number): void {
    this.#gauge.collect();
    this.#use = this.#gauge.use();
    this.#hasGarbage = false;
    // Collections take at most 5 % of the time. The upper bound is for a process that was paused.
    this.#validUntilMs = startMs + Math.min(30_000, Math.max(1_000, 20 * (this.#nowMs() - startMs)));
  }

  #error(table: Table): TaskdError {
    const { remedy, isRetried } = tables[table];
    const { source, limitBytes } = this.#fill;
    const limit =
      source === 'heap'
        ? 'heap limit (--max-old-space-size in NODE_OPTIONS)'
        : `memory limit (${settingName('--memory-max')}, or that of its container)`;
    const cause = `the server has no memory for more ${table}, with a ${limit} of ${Math.round(limitBytes / MIB)} MiB`;
    const options = isRetried ? { retry: Retry.AFTER, retryAfterMs: 10_000 } : {};
    return new TaskdError(ErrorCode.QUOTA, `${cause}: ${remedy}, or raise that limit`, options);
  }
}
