import { appShardsMax } from '../../../base/limits.js';
import { loggedText } from '../../../base/logged-error.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { LoadMeter } from './load-meter.js';
import type { Splits } from './splits.js';
import { nextShard, ownerLoad } from './splits.js';

const periodMs = 5_000;
/** A process counts as near its limit if its event loop is busy for at least this fraction of the time. */
const busyShareMin = 0.8;
/** An app gets another shard after this many hot periods in a row (30 s). `#checkHot` defines "hot". */
const hotPeriods = 6;
/** An app is merged after this many quiet periods in a row (10 minutes). `#checkQuiet` defines "quiet". */
const quietPeriods = 120;

/**
 * Splits and merges apps automatically, based on the load measured in each period of `periodMs`. The counts of hot and
 * quiet periods are kept only in memory, so a restart resets them.
 *
 * Only the owner of an app's home shard merges the app, but every scheduler counts the app's quiet periods. So a new
 * owner of the home shard doesn't have to count from zero.
 */
export class AutoSplit {
  readonly #runtime: Runtime;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #meter: LoadMeter;
  readonly #splits: Splits;
  #hot: { readonly appId: number; periods: number } | undefined;
  /** Consecutive quiet periods, by app. */
  #quiet = new Map<number, number>();
  #timer: Timer | undefined;

  constructor(runtime: Runtime, apps: AppDirectory, drivers: readonly ShardDriver[], meter: LoadMeter, splits: Splits) {
    this.#runtime = runtime;
    this.#apps = apps;
    this.#drivers = drivers;
    this.#meter = meter;
    this.#splits = splits;
  }

  start(): void {
    this.#timer = this.#runtime.clock.timer(periodMs, () => {
      this.start();
      this.#meter.sample();
      this.#checkHot();
      this.#checkQuiet();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /**
   * Tries to add a shard to an app that has been hot for `hotPeriods`. An app is *hot* if both conditions hold:
   * - This process is near its limit (`busyShareMin`).
   * - In the shards that this process owns, the app accounts for more than half of all attempts per second.
   */
  #checkHot(): void {
    const rates = new Map<number, number>();
    let load = 0;
    for (const { shard, state } of this.#drivers) {
      if (state !== 'active') continue;
      for (const [appId, rate] of this.#meter.ratesIn(shard)) {
        rates.set(appId, (rates.get(appId) ?? 0) + rate);
        load += rate;
      }
    }
    const [appId, appRate = 0] = [...rates].find(([, rate]) => rate > load / 2) ?? [];
    if (appId === undefined || this.#meter.busyShare < busyShareMin) {
      this.#hot = undefined;
      return;
    }
    if (this.#hot?.appId !== appId) this.#hot = { appId, periods: 0 };
    if (++this.#hot.periods >= hotPeriods && this.#addShard(appId, appRate, load)) this.#hot = undefined;
  }

  /**
   * Tries to give the app one more shard, and returns false if it can't. The new shard must belong to a scheduler that
   * owns none of the app's shards yet, and whose load is less than half of this process's load.
   *
   * `load` is this process's load: the attempts per second in the shards that it owns. `appRate` is how many of these
   * attempts per second belong to the app.
   */
  #addShard(appId: number, appRate: number, load: number): boolean {
    const app = this.#apps.withId(appId);
    const { open = [], byHand = false, offset: replaces = 0 } = this.#apps.splits.of(appId) ?? {};
    if (app === undefined || byHand || open.length + 1 >= appShardsMax) return false;
    const taken = [app.shard, ...open];
    // If this process owns none of the `taken` shards, the app's load in this process comes from a former extra shard
    // that is still finishing its runs. That shard takes no new runs anyway, so adding a shard wouldn't help.
    if (!taken.some((shard) => this.#drivers[shard]!.state === 'active')) return false;
    if (this.#drivers[app.shard]!.state === 'active' && this.#splits.spreadProcessors(app).length === 0) return false;
    const candidates = this.#splits.candidates(appId);
    const next = nextShard(candidates, taken);
    if (next === undefined || ownerLoad(next.owner, candidates) >= load / 2) return false;
    if (taken.some((shard) => this.#drivers[shard]!.core.owner?.owner === next.owner)) return false;
    const change = { appId, replaces, shards: [...open, next.shard], limitPerSecond: Math.ceil(appRate) };
    void this.#write(change, 'added a shard to an app, because this scheduler is nearly overloaded');
    return true;
  }

  /**
   * Merges apps that have been quiet for `quietPeriods`. An app is quiet while its attempt rate over all its shards is
   * below half of `limitPerSecond`, the rate that caused its latest split.
   */
  #checkQuiet(): void {
    const quiet = new Map<number, number>();
    for (const { app, open, used, byHand, limitPerSecond, offset } of this.#apps.splits.all()) {
      if (byHand || open.length === 0) continue;
      const { appId } = app;
      const rate = [app.shard, ...used].reduce((sum, shard) => sum + (this.#meter.ratesIn(shard).get(appId) ?? 0), 0);
      if (rate >= limitPerSecond / 2) continue;
      const periods = (this.#quiet.get(appId) ?? 0) + 1;
      if (periods < quietPeriods || this.#drivers[app.shard]!.state !== 'active') quiet.set(appId, periods);
      else void this.#write({ appId, replaces: offset }, 'merged a quiet app');
    }
    this.#quiet = quiet;
  }

  /**
   * Appends the change to the topic taskd.apps. A failed write isn't retried at once: the app must first be hot or
   * quiet for the full number of periods again.
   */
  async #write(change: taskd.IAppSplit & { appId: number }, message: string): Promise<void> {
    const { logger } = this.#runtime;
    const fields = { app: this.#apps.nameOf(change.appId), extraShards: change.shards ?? [] };
    try {
      if (await this.#apps.split(change)) logger.info(fields, message);
    } catch (error) {
      logger.warn({ ...fields, error: loggedText(error) }, "an app's shards could not be changed; trying again later");
    }
  }
}
