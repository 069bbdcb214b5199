import type { Address } from '../runtime/net.js';
import type { ShardAssignment } from './shard-assignment.js';

/** What the driver of a shard needs to know about its process. */
export interface SchedulerProcess {
  readonly nodeId: string;
  readonly address: () => Address;
  /** The newest replay rules that every running scheduler knows. Never rejects. */
  readonly replayRules: () => Promise<number>;
  readonly assignment: ShardAssignment;
  /** Returns a higher number with each call. */
  readonly nextSessionId: () => number;
  /** Call this if a log no longer has records that were read already, because its older copy was put back. */
  readonly logReplaced: () => void;
  /**
   * Call this if the broker doesn't know the log of a shard. `isSameFolder` is called if the broker has the same data
   * folder as before.
   */
  readonly logMissing: (isSameFolder: () => void) => void;
}
