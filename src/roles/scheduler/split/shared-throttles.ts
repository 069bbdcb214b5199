import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { SplitTable } from '../apps/split-table.js';
import type { Throttle } from '../core/tables/apps/throttle.js';
import { PerEpoch } from '../shard/per-epoch.js';
import type { ShardDriver } from '../shard/shard-driver.js';

interface Copy {
  /** The last `Throttle.cause` that was copied. */
  cause: number;
  isWriting: boolean;
}

export class SharedThrottles {
  readonly #splits: SplitTable;
  readonly #drivers: () => readonly ShardDriver[];
  /** The copies that were written to each shard. A takeover makes those void that it overtakes. */
  readonly #copies = new PerEpoch(() => new WeakMap<Throttle, Copy>());

  constructor(splits: SplitTable, drivers: () => readonly ShardDriver[]) {
    this.#splits = splits;
    this.#drivers = drivers;
  }

  /** Call this in each turn of a driver, before its decisions. */
  turn(driver: ShardDriver): void {
    const { hurried } = driver.core.throttles;
    for (const { app, used } of this.#splits.all()) {
      if (app.shard !== driver.shard && !used.includes(driver.shard)) continue;
      for (const shard of [app.shard, ...used]) {
        const other = this.#drivers()[shard]!;
        if (other === driver) continue;
        for (const each of hurried) if (each.appId === app.appId) other.core.expireThrottle(each);
        if (hurried.length > 0) other.planEffects();
        this.#copy(driver, other, app.appId);
        this.#copy(other, driver, app.appId);
      }
    }
    if (hurried.length > 0) hurried.length = 0;
  }

  #copy(from: ShardDriver, to: ShardDriver, appId: number): void {
    const throttles = from.core.throttles.ofApp(appId);
    if (throttles === undefined || from.state === 'reading') return;
    if (to.state !== 'active') return;
    const copies = this.#copies.of(to);
    for (const throttle of [...throttles.processor.values(), ...throttles.budget.values()]) {
      if (!copies.has(throttle)) copies.set(throttle, { cause: 0, isWriting: false });
      const copy = copies.get(throttle)!;
      const { scope, name, cause } = throttle;
      const leftMs = from.core.throttles.leftMs(throttle);
      if (copy.cause === cause || copy.isWriting || leftMs === 0) continue;
      const { epoch } = to.core;
      const value = taskd.ThrottleCopy.encode({ epoch, appId, isBudget: scope === 'budget', name, leftMs }).finish();
      copy.isWriting = true;
      to.log.append([{ type: taskd.RecordType.THROTTLE_COPY, value }], BatchClass.OWNER, [to.log, from.log]).then(
        () => {
          copy.isWriting = false;
          copy.cause = cause;
          to.planEffects();
        },
        // A later turn tries again.
        () => (copy.isWriting = false),
      );
    }
  }
}
