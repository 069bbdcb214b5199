import type { Clock, Timer } from '../../../runtime/clock.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { ShardDriver } from '../shard/shard-driver.js';

/** The need for a place can arise in any shard of an app. Polling for it costs the other runs nothing. */
const checkMs = 50;

interface Watcher {
  readonly isBudgetNeeded: () => boolean;
  readonly needed: () => void;
}

/** Watches the places in the concurrency limits of apps, over all shards, and of budgets, so that lingering runs can give theirs up. */
export class AppPlaces {
  readonly #clock: Clock;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  /** By app id. */
  readonly #watchers = new Map<number, Set<Watcher>>();
  #timer: Timer | undefined;

  constructor(clock: Clock, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#clock = clock;
    this.#apps = apps;
    this.#drivers = drivers;
  }

  /** True if the app is at its limit, and has a run that could start otherwise. */
  areNeeded(appId: number): boolean {
    const home = this.#apps.withId(appId)?.shard;
    const limit = home === undefined ? 0 : this.#drivers[home]!.core.slots.concurrency(appId);
    if (limit === 0) return false;
    const cores = [home!, ...(this.#apps.splits.of(appId)?.used ?? [])].map((shard) => this.#drivers[shard]!.core);
    const leases = cores.reduce((sum, { views }) => sum + views.leaseCount(appId), 0);
    return leases >= limit && cores.some(({ slots }) => slots.hasStartable(appId));
  }

  /** Calls `needed` whenever a check finds `areNeeded` or `isBudgetNeeded`. Returns a function that stops that. */
  watch(appId: number, watcher: Watcher): () => void {
    const watchers = this.#watchers.get(appId) ?? new Set();
    this.#watchers.set(appId, watchers.add(watcher));
    this.#timer ??= this.#clock.timer(checkMs, this.#check);
    return () => {
      if (watchers.delete(watcher) && watchers.size === 0) this.#watchers.delete(appId);
      if (this.#watchers.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  readonly #check = (): void => {
    this.#timer = this.#clock.timer(checkMs, this.#check);
    for (const [appId, watchers] of this.#watchers) {
      const areNeeded = this.areNeeded(appId);
      for (const { isBudgetNeeded, needed } of watchers) if (areNeeded || isBudgetNeeded()) needed();
    }
  };
}
