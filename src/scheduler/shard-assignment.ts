import type { Address } from '../runtime/net.js';

/**
 * Decides which scheduler should own which shards, so that schedulers share the work and take over from each other. This
 * only avoids conflicts. Who really owns a shard is decided by its log: see shard-driver.ts.
 */
export interface ShardAssignment {
  /** `changed` is called when shards were assigned to this process. */
  start(changed: () => void): void;
  /**
   * True if this process should own the shard. Undefined if that isn't known. `sinceMs`: when this process learned
   * about the present `owner`. An assignment that was last confirmed before that time doesn't count, because this process
   * may have been paused while the shard was assigned to another one.
   */
  isMine(shard: number, sinceMs: number, owner: Address | undefined): boolean | undefined;
  /** After that, other schedulers get the shards. */
  stop(): Promise<void>;
}

/** What an assignment needs to know about its scheduler. */
export interface AssignedScheduler {
  readonly nodeId: string;
  readonly jobsTopic: string;
  readonly jobsTopicId: number;
  /** Returns the number of leases in the shard's log so far. All schedulers follow the log, so all know it. */
  readonly leasesTotal: (shard: number) => number;
}
