import type { Address } from '../runtime/net.js';

/**
 * Decides which scheduler should own which shards, so that schedulers share the work and take over from each other. The
 * assignment is only advisory, to avoid contention. The shard's log determines the actual owner: see shard-driver.ts.
 */
export interface ShardAssignment {
  /** `changed` is called when shards were assigned to this process. */
  start(changed: () => void): void;
  /**
   * True if this process should own the shard. Undefined if that isn't known. `sinceMs`: when this process learned
   * about the current `owner`. An assignment that was last confirmed before that time doesn't count, because this
   * process may have been paused while the shard was assigned to a different scheduler.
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
