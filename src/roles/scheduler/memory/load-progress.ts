import type { ShardDriver } from '../shard/shard-driver.js';

/** Estimates how much of the shards' logs a starting scheduler has loaded. */
export class LoadProgress {
  readonly #ranges = new Map<ShardDriver, readonly [start: number, end: number]>();

  constructor(drivers: readonly ShardDriver[]) {
    for (const driver of drivers) {
      Promise.all([driver.log.offsetAt(0), driver.log.offsetAt(Number.MAX_SAFE_INTEGER)]).then(
        (range) => this.#ranges.set(driver, range),
        () => {},
      );
    }
  }

  /** From 0.02 to 1. It has a minimum, because a restore leaves billions of offsets unused. */
  get share(): number {
    let [loaded, total] = [1, 1];
    for (const [{ core, checkpointShare }, [start, end]] of this.#ranges) {
      total += end - start;
      const isInCheckpoint = checkpointShare > 0 && checkpointShare < 1;
      loaded += isInCheckpoint ? checkpointShare * (end - start) : Math.max(0, Math.min(end, core.nextOffset) - start);
    }
    return Math.max(0.02, loaded / total);
  }
}
