import type { Clock } from '../../../runtime/clock.js';

/**
 * The schedulers of a cluster, as a group that divides the shards among its members. broker-group.ts implements it on
 * taskd's brokers, and src/server/kafka/beat-assignment.ts on Kafka.
 */
export interface SchedulerGroup {
  /** Creates a member that has this rank. See shard-assignment.ts. */
  member(rank: number): GroupMember;
  /** Resolves with the ranks of all members. In a group without this method, every host counts as fit. */
  ranks?(): Promise<readonly number[]>;
  close?(): void;
}

export interface GroupMember {
  /** Only a member of a group on taskd's brokers has an id. */
  readonly id?: string;
  /** Joins the group. `changed` is called when shards are assigned to this member. */
  start(changed: () => void): void;
  /**
   * True if the shard is assigned to this member. Undefined if that isn't known.
   *
   * `sinceMs` is when this process learned of the shard's current owner. An assignment counts only if the group has
   * confirmed a heartbeat or join that this member sent at `sinceMs` or later. Otherwise the assignment might be stale:
   * the shard could have been reassigned to that owner while this process was paused.
   */
  isMine(shard: number, sinceMs: number): boolean | undefined;
  /** Leaves the group, so that the member's shards are reassigned. */
  stop(): Promise<void>;
}

/** What a member needs to know about its scheduler. */
export interface AssignedScheduler {
  readonly nodeId: string;
  readonly jobsTopic: string;
  readonly jobsTopicId: number;
  /**
   * Returns how many leases have been granted in the shard so far. Schedulers that don't own the shard know this too,
   * because they also read its log.
   */
  readonly leasesTotal: (shard: number) => number;
}

/** Half-life of the moving average. */
const halfLifeMs = 5 * 60_000;

/** Measures the load of the shards that are assigned to this scheduler, as a moving average of leases per second. */
export class ShardLoads {
  readonly #clock: Clock;
  readonly #leasesTotal: (shard: number) => number;
  #loads = new Map<number, { total: number; load: number }>();
  #measuredMs: number;

  constructor(clock: Clock, leasesTotal: (shard: number) => number) {
    this.#clock = clock;
    this.#leasesTotal = leasesTotal;
    this.#measuredMs = clock.monotonicMs();
  }

  /**
   * Updates and returns the load of each of `shards`. Loads are rounded to whole leases per second, so that small
   * differences don't cause a rebalance.
   */
  measure(shards: readonly number[]): number[] {
    const nowMs = this.#clock.monotonicMs();
    const kept = 0.5 ** ((nowMs - this.#measuredMs) / halfLifeMs);
    this.#measuredMs = nowMs;
    // Forget shards that are no longer assigned here. Otherwise, if such a shard came back, all leases granted in the
    // meantime would count as recent load.
    const loads = this.#loads;
    this.#loads = new Map();
    return shards.map((shard) => {
      const total = this.#leasesTotal(shard);
      const before = loads.get(shard) ?? { total, load: 0 };
      const load = before.load * kept + total - before.total;
      this.#loads.set(shard, { total, load });
      return Math.round((load * Math.LN2 * 1_000) / halfLifeMs);
    });
  }
}
