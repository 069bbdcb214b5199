import { equalCap } from '../../../base/equal-cap.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { aligned, type Clock, type Timer } from '../../../runtime/clock.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { HistoryWriter } from '../history/history-writer.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { MemoryWatch } from './memory-watch.js';

/** A run stays for at least one such period after its end, so that waiting clients get its result. */
const passMs = 3_000;
/** While memory is short, the audit trails of all shards together keep this share of the memory budget. */
const auditShare = 0.1;

/**
 * While memory is short, makes the owned shards forget the older half of their ended runs, with the record that a
 * short disk uses. Otherwise finishing a backlog might free nothing. Without a history, it waits until memory is low.
 * The same record drops the expired keys of signals, which otherwise go only when new signals are accepted, and shrinks
 * the largest audit trails.
 */
export class Forgetter {
  readonly #clock: Clock;
  readonly #drivers: readonly ShardDriver[];
  readonly #history: HistoryWriter | undefined;
  readonly #memory: MemoryWatch;
  /** The end of each log at the last pass. */
  #ends: readonly number[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock, drivers: readonly ShardDriver[], history: HistoryWriter | undefined, memory: MemoryWatch) {
    this.#clock = clock;
    this.#drivers = drivers;
    this.#history = history;
    this.#memory = memory;
  }

  start(): void {
    this.#ends = this.#drivers.map(({ core }) => core.nextOffset);
    this.#timer = this.#clock.timer(aligned(this.#clock, passMs), () => {
      const isNeeded = this.#history === undefined ? this.#memory.isLow : this.#memory.isShort;
      if (isNeeded) {
        const sizes = this.#drivers.flatMap(({ core }) => core.audit.topicBytes());
        const auditCap = equalCap(sizes, auditShare * this.#memory.budgetBytes);
        for (const driver of this.#drivers) this.#forget(driver, auditCap);
      }
      this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #forget(driver: ShardDriver, auditCap: number): void {
    const { core, log, shard, state, isCurrent } = driver;
    if (state !== 'active' || !isCurrent) return;
    if (this.#history?.hasAllEvictedRuns(driver) === false) return;
    const historyEnd = this.#history?.writtenBefore(driver) ?? Number.POSITIVE_INFINITY;
    const before = core.memory.olderHalf(Math.min(this.#ends[shard]!, historyEnd));
    const shrinksAudit = Math.max(...core.audit.topicBytes()) > auditCap;
    if (before === 0 && !shrinksAudit && !core.memory.hasExpiredReceipts(this.#clock.wallMs())) return;
    const auditBytes = shrinksAudit ? auditCap : null;
    const value = taskd.RunsForgotten.encode({ epoch: core.epoch, before, auditBytes }).finish();
    // If this fails, the next pass tries again.
    log.append([{ type: taskd.RecordType.RUNS_FORGOTTEN, value }], BatchClass.OWNER).catch(() => {});
  }
}
