/**
 * Moves the time of a test server. `advance` repeats two steps:
 * 1. Wait until the server is *at rest*: no run has a lease, nothing is due, and every record has had its effects.
 * 2. Skip to the earliest moment at which a shard's core wants to decide again.
 *
 * Time is skipped only at rest, so no lease or attempt sees a skip. Real time keeps passing, and doesn't count towards
 * the amount: after `advance(2 * hour)`, two waits of an hour are over, however long the work between them took.
 */
import { ErrorCode, TaskdError } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { formatRunId } from '../model/run-id.js';
import type { NamedRun, TimeSkips } from '../roles/scheduler/core/owner/time-skips.js';
import type { ShardSet } from '../roles/scheduler/shard-set.js';
import type { SkippingClock } from '../runtime/skipping-clock.js';
import { elapse } from '../runtime/waiting.js';

/** Shorter than the 5 s after which vitest and Jest end a test, so that their user learns why. */
const warnMs = 3_000;
/** Longer than a lease, so that the runs of a killed worker can go to another. */
const restMsMax = 30_000;

export class TimeSkipper {
  readonly #clock: SkippingClock;
  readonly #logger: Logger;
  readonly #shards: ShardSet;

  /** `clock` must be the clock of the whole server, and no other server may own shards. */
  constructor(clock: SkippingClock, logger: Logger, shards: ShardSet) {
    this.#clock = clock;
    this.#logger = logger;
    this.#shards = shards;
    for (const { core } of shards.drivers) core.skips.enable();
  }

  /** One call at a time. */
  async advance(ms: number): Promise<void> {
    for (let leftMs = ms; ;) {
      const nextMs = await this.#rest(leftMs);
      if (leftMs === 0) break;
      const stepMs = Math.min(leftMs, Math.ceil(nextMs));
      this.#clock.skippedMs += stepMs;
      for (const { core } of this.#shards.drivers) core.skips.skip(stepMs);
      leftMs -= stepMs;
    }
    const unserved = this.#describe((skips) => skips.unserved());
    if (unserved !== undefined) this.#logger.warn({}, `advance has left a due run undone: ${unserved}`);
  }

  /** Waits until the server is at rest. Returns the time until something may be due. */
  async #rest(leftMs: number): Promise<number> {
    const clock = this.#clock;
    const sinceMs = clock.monotonicMs();
    let hasWarned = false;
    // A record in one shard can cause a record in another, so rest takes two checks with no new record between them.
    for (let before = -1; ;) {
      const records = this.#isBusy() ? -1 : await this.#check();
      const nextMs = records < 0 ? 0 : this.#nextWakeMs();
      if (nextMs > 0 && records === before) return nextMs;
      before = records;
      const waitedMs = clock.monotonicMs() - sinceMs;
      // A check in each millisecond would take much CPU time from the work that is awaited.
      if (records < 0) await elapse(clock, 1 + Math.floor(waitedMs / 100));
      if (waitedMs >= restMsMax) {
        const what = `advance gave up with ${leftMs} ms left, because the work did not end within ${restMsMax / 1_000} s`;
        throw new TaskdError(ErrorCode.DEADLINE, `${what}: ${this.#obstacle()}`);
      }
      if (waitedMs >= warnMs && !hasWarned) {
        hasWarned = true;
        this.#logger.warn({}, `advance is still waiting: ${this.#obstacle()}`);
      }
    }
  }

  #isBusy(): boolean {
    const { drivers, relay } = this.#shards;
    return (
      relay.isBusy ||
      drivers.some(({ state, isWriting, core }) => state !== 'active' || isWriting || core.skips.isAtWork)
    );
  }

  /** Makes each shard read its log and decide. Returns the number of records in all logs, or -1 if there is work. */
  async #check(): Promise<number> {
    const { drivers } = this.#shards;
    const beganMs = this.#clock.monotonicMs();
    for (const driver of drivers) driver.checkLog();
    await new Promise<void>((resolve) => this.#clock.defer(resolve));
    if (this.#isBusy() || drivers.some(({ checkedMs, isTurnPlanned }) => checkedMs < beganMs || isTurnPlanned))
      return -1;
    return drivers.reduce((sum, { core }) => sum + core.nextOffset, 0);
  }

  #nextWakeMs(): number {
    const [wallMs, monoMs] = [this.#clock.wallMs(), this.#clock.monotonicMs()];
    const waits = this.#shards.drivers.map(({ core }) => core.nextWakeMs(wallMs, monoMs) ?? Number.POSITIVE_INFINITY);
    return Math.min(...waits);
  }

  #obstacle(): string {
    const leased = this.#describe((skips) => skips.leased());
    if (leased === undefined) return "new runs keep coming, or a worker's event loop is blocked";
    return `${leased}. Time moves only between attempts, so let this one end first; to wait in a processor, use context.sleep`;
  }

  #describe(find: (skips: TimeSkips) => NamedRun | undefined): string | undefined {
    for (const { shard, core } of this.#shards.drivers) {
      const found = find(core.skips);
      if (found === undefined) continue;
      const { run, processor, appId, waitsFor } = found;
      const name = `run ${formatRunId(shard, run)} (app ${this.#shards.apps.nameOf(appId)}, processor ${processor})`;
      return `${name} ${waitsFor === '' ? 'is running' : `waits for ${waitsFor}`}`;
    }
    return undefined;
  }
}
