import type { Address } from '../runtime/net.js';

/**
 * Decides which scheduler should own which shards, so that schedulers share the work and take over from each other. The
 * assignment is only advisory, to avoid contention. The shard's log determines the actual owner: see shard-driver.ts.
 */
export interface ShardAssignment {
  /** `changed` is called when shards were assigned to this process. */
  start(changed: () => void): void;
  /**
   * True if this process should own the shard. Undefined if that isn't known.
   *
   * `sinceMs` is when this process learned of the current `owner`. An assignment counts only if it was confirmed after
   * `sinceMs`, because the shard could have moved while this process was paused.
   */
  isMine(shard: number, sinceMs: number, owner: Address | undefined): boolean | undefined;
  /** Withdraws this scheduler, so that its shards are reassigned. */
  stop(): Promise<void>;
}

/** What an assignment needs to know about its scheduler. */
export interface AssignedScheduler {
  readonly nodeId: string;
  readonly jobsTopic: string;
  readonly jobsTopicId: number;
  /** Returns the number of leases in the shard's log so far. Works on non-owners too, since they follow the log. */
  readonly leasesTotal: (shard: number) => number;
}
