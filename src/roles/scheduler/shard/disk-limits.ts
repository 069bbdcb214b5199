import { runArgumentsBytesMax } from '../../../base/limits.js';
import type { Logger } from '../../../base/logger.js';
import type { ShardDriver } from './shard-driver.js';

/** The largest result that a report can hold. Larger results are artifacts. */
const reportBytesMax = runArgumentsBytesMax;

/**
 * Limits what the owners of shards may start while the broker's disk is low. Waiting runs still get leases, but only as
 * many at a time as the disk has room for their reports. So results and errors can't take the room that deleting and
 * cleaning need.
 */
export class DiskLimits {
  readonly #logger: Logger;
  readonly #drivers: () => readonly ShardDriver[];
  /** The shards whose logs have no room for another report. */
  readonly #stopped = new Set<number>();

  constructor(logger: Logger, drivers: () => readonly ShardDriver[]) {
    this.#logger = logger;
    this.#drivers = drivers;
  }

  /** Returns how many more leases the disk has room for. Undefined unless the disk is low. */
  of(driver: ShardDriver): number | undefined {
    const { pressure } = driver.log;
    if (pressure?.isLow !== true) return void this.#note(driver, false);
    const reports = Math.floor((pressure.roomBytes - pressure.keptBytes) / reportBytesMax);
    this.#note(driver, reports <= 0);
    return this.#drivers().reduce((left, { core }) => left - core.views.leasesHeld, reports);
  }

  #note({ shard }: ShardDriver, isStopped: boolean): void {
    const stopped = this.#stopped;
    if (isStopped) {
      if (stopped.size === 0) this.#logger.error({}, "the broker's disk is full: no runs start until space is freed");
      stopped.add(shard);
    } else if (stopped.size > 0 && stopped.delete(shard) && stopped.size === 0) {
      this.#logger.info({}, "the broker's disk has room again: runs start");
    }
  }
}
