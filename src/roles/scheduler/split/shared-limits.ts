/**
 * Enforces an app's limits over all its shards. New runs of an app with limits go to its home shard. But extra shards
 * may still contain runs from before the limits were set, and runs created by replaying dead letters.
 *
 * Each shard subtracts the other shards' leases from the limits. But it sees those leases only after a delay. If two
 * shards granted leases at the same time, they could exceed the limits together. While runs are waiting in an extra
 * shard, the shards therefore take turns, timed by the broker's clock. Each turn ends with a pause (`gapMs`), so that
 * the other shards can read the new leases. If an extra shard has no waiting runs, the home shard uses that shard's
 * turn.
 *
 * The same goes for the limits that a task declares. Its new runs go to the home shard, but extra shards may have runs from
 * before. Each gate then also counts the places and starts of its key in the other shards.
 */

import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { Split, SplitTable } from '../apps/split-table.js';
import type { OtherShards } from '../core/tables/gates/gate-checks.js';
import type { ShardDriver } from '../shard/shard-driver.js';

const turnMs = 1_000;
/** Pause at the end of each turn. The limits are exact if every lease reaches all schedulers within this time. */
const gapMs = 250;
/** How often a shard with a limited allowance checks it again. Changes in other shards don't wake the shard. */
const againMs = 50;
const unlimited = Number.POSITIVE_INFINITY;

export class SharedLimits {
  readonly #clock: Clock;
  readonly #splits: SplitTable;
  readonly #drivers: readonly ShardDriver[];
  /**
   * For each app in an extra shard, keyed by `shard/appId`: when its runs began to wait (`sinceMs`), and when this
   * process last found them waiting (`seenMs`).
   */
  readonly #waits = new Map<string, { readonly sinceMs: number; readonly seenMs: number }>();
  /** Shards for which `hasCopy` has a write in progress. */
  readonly #copying = new Set<number>();
  readonly #waking = new Set<number>();

  constructor(clock: Clock, splits: SplitTable, drivers: readonly ShardDriver[]) {
    this.#clock = clock;
    this.#splits = splits;
    this.#drivers = drivers;
  }

  /** How many leases the owner of `shard` may grant for the app now. The shard's own limits apply in addition. */
  allowance(shard: number, appId: number): number {
    const split = this.#splits.of(appId);
    if (split === undefined) return unlimited;
    const allowance = this.#allowance(shard, split);
    if (allowance !== unlimited) this.#wakeLater(shard);
    return allowance;
  }

  #allowance(shard: number, { app: { appId, shard: home }, used }: Split): number {
    const drivers = this.#drivers;
    if (drivers[home]!.state === 'reading' && !drivers[home]!.isDamaged) return 0;
    const limits = drivers[home]!.core.views.app(appId)?.limits;
    if (shard !== home && !this.hasCopy(drivers[home]!, shard, appId)) return 0;
    if (limits === undefined) return unlimited;
    const shards = [home, ...used];
    if (shards.some((each) => !drivers[each]!.isCurrent && !drivers[each]!.isDamaged)) return 0;

    const nowMs = drivers[shard]!.core.views.logTimeMs(this.#clock.monotonicMs());
    const rate = limits.rate as taskd.Rate | null;
    const waiting = (each: number): number => drivers[each]!.core.views.waitingRuns(appId);
    const leases = (each: number): number => drivers[each]!.core.views.leaseCount(appId);
    const recent = (each: number): number => (rate ? drivers[each]!.core.views.recentLeases(appId, rate, nowMs) : 0);
    if (shard === home && sum(used, waiting) + sum(used, leases) + sum(used, recent) === 0) return unlimited;
    const room = Math.min(
      (limits.concurrency || unlimited) - sum(shards, leases),
      (rate?.count ?? unlimited) - sum(shards, recent),
    );
    if (shard === home && sum(used, waiting) === 0) return room;

    const inTurn = shards[turnAt(nowMs, shards.length)]!;
    const isTurn = inTurn === shard || (shard === home && waiting(inTurn) === 0);
    const allowance = isTurn && nowMs % turnMs < turnMs - gapMs ? room : 0;
    return shard === home || this.#isSeen(`${shard}/${appId}`, allowance >= waiting(shard)) ? allowance : 0;
  }

  /** What the gates of `shard` need to know of the app's other shards. Undefined if they can't have runs at gates. */
  otherShards(shard: number, appId: number): OtherShards | undefined {
    const split = this.#splits.of(appId);
    if (split === undefined || this.#drivers[shard]!.core.tasks.ofApp(appId).size === 0) return undefined;
    const others = [split.app.shard, ...split.used].filter((each) => each !== shard && !this.#drivers[each]!.isLoading);
    return {
      gates: others.map((each) => this.#drivers[each]!.core.gates),
      mayStart: (createdMs) => {
        const mayStart = this.#hasTurnAtGates(shard, split, createdMs);
        if (!mayStart) this.#wakeLater(shard);
        return mayStart;
      },
    };
  }

  #hasTurnAtGates(shard: number, { app: { appId, shard: home }, used }: Split, createdMs: number): boolean {
    const drivers = this.#drivers;
    const shards = [home, ...used];
    if (shards.some((each) => !drivers[each]!.isCurrent && !drivers[each]!.isDamaged)) return false;
    // The home shard knows of a new limit first.
    const hasRuns = (each: number): boolean =>
      drivers[each]!.core.views.hasLimitedRuns(appId, drivers[home]!.core.tasks);
    if (shard === home && !used.some(hasRuns)) return true;
    const nowMs = drivers[shard]!.core.views.logTimeMs(this.#clock.monotonicMs());
    if (nowMs % turnMs >= turnMs - gapMs) return false;
    const inTurn = shards[turnAt(nowMs, shards.length)]!;
    if (shard === home) return inTurn === home || !hasRuns(inTurn);
    // The home shard must have seen this run, and this shard the leases that the home shard has granted until then.
    return inTurn === shard && Math.abs(nowMs - createdMs) >= 2 * gapMs;
  }

  /**
   * True if runs have waited in an extra shard for at least `gapMs`. By then, the home shard has seen these runs, and
   * has stopped using the extra shard's turn.
   *
   * `isLast` is true if the extra shard's allowance covers all its waiting runs. Once they are leased, the home shard
   * can use the turn again. So the next run that arrives must wait for `gapMs` again.
   */
  #isSeen(key: string, isLast: boolean): boolean {
    const nowMs = this.#clock.monotonicMs();
    const wait = this.#waits.get(key);
    const sinceMs = wait !== undefined && nowMs - wait.seenMs < gapMs ? wait.sinceMs : nowMs;
    const isSeen = nowMs - sinceMs >= gapMs;
    if (isSeen && isLast) this.#waits.delete(key);
    else this.#waits.set(key, { sinceMs, seenMs: nowMs });
    return isSeen;
  }

  /**
   * True if an extra shard has the same limits as the home shard. Otherwise starts copying the limits to the extra
   * shard's log, and returns false. A shared rate limit needs the times of the recent leases in every shard. But replay
   * tracks these times only if the shard's own log has a rate limit for the app. The copy also recalls the runs that
   * workers have prefetched from this shard.
   */
  hasCopy(home: ShardDriver, shard: number, appId: number): boolean {
    const limits = home.core.views.app(appId)?.limits;
    const copy = this.#drivers[shard]!.core.views.app(appId)?.limits;
    const isSameRate = copy?.rate?.count === limits?.rate?.count && copy?.rate?.perMs === limits?.rate?.perMs;
    if (isSameRate && copy?.concurrency === limits?.concurrency) return true;
    // If this process is behind in the home shard, the copy may be the newer of the two.
    if (this.#copying.has(shard) || !(home.isCurrent || home.isDamaged)) return false;
    this.#copying.add(shard);
    const value = taskd.AppLimits.encode({ ...limits, appId }).finish();
    // Whether or not the write succeeds, a later call compares the limits again.
    const done = (): unknown => this.#clock.timer(againMs, () => this.#copying.delete(shard));
    this.#drivers[shard]!.log.append([{ type: taskd.RecordType.APP_LIMITS, value }], BatchClass.CLIENT).then(
      done,
      done,
    );
    return false;
  }

  #wakeLater(shard: number): void {
    if (this.#waking.has(shard)) return;
    this.#waking.add(shard);
    this.#clock.timer(againMs, () => {
      this.#waking.delete(shard);
      this.#drivers[shard]!.planEffects();
    });
  }
}

/**
 * Returns the index of the shard whose turn it is. Each of the `count` shards gets one turn per cycle. A hash of the
 * cycle number picks the shard that goes first. With a fixed order, runs that last about one cycle would always free
 * their capacity during the same shard's turn.
 */
function turnAt(nowMs: number, count: number): number {
  const turn = Math.floor(nowMs / turnMs);
  const cycle = Math.floor(turn / count);
  const mixed = Math.imul(cycle, 0x9e37_79b1);
  return (turn + (Math.imul(mixed ^ (mixed >>> 15), 0x85eb_ca6b) >>> 16)) % count;
}

function sum(shards: readonly number[], count: (shard: number) => number): number {
  return shards.reduce((total, shard) => total + count(shard), 0);
}
