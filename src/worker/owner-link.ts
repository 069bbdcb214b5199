import type { LogMark } from '../link/log-mark.js';
import type { WorkerSession } from '../link/watchdog/loop-watch.js';
import type { Caller } from '../net/rpc/caller.js';
import type { Method } from '../net/wire/methods.js';
import type { Address } from '../runtime/net.js';
import type { NewRecord } from '../storage/batch/record.js';
import type { PayloadStore } from './attempts/attempt-artifacts.js';

/** A connection to a scheduler. The session ends when the connection closes. */
export interface SessionConnection extends Caller {
  /** Calls `callback` once, when the scheduler is shutting down and asks the worker to disconnect. */
  onDrain(callback: () => void): void;
  onClose(callback: (error: Error | undefined) => void): void;
  /**
   * Like `send`, but passes the request to the operating system immediately, so that it arrives even if this process
   * exits right afterwards.
   */
  sendNow<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn): void;
  /** Sends the queued messages now, instead of at the end of the event-loop turn. */
  flush(): void;
  /** Sends the queued messages, and then closes the connection. */
  close(): void;
}

/** An app, its shard, and the scheduler that owns the shard. */
export interface AppLocation {
  readonly appId: number;
  readonly shard: number;
  readonly jobsTopicId: number;
  /** Identifies the record that created the app, so that a restore from backup can be detected. See `App.mark`. */
  readonly mark?: LogMark | undefined;
  readonly owner: Address;
}

/** A worker's access to its app's shard. It reaches both the scheduler that owns the shard and the shard's log. */
export interface OwnerLink {
  readonly payloads: PayloadStore;
  /** Why the last try of a pending `locate` has failed. */
  readonly problem?: Error | undefined;
  /**
   * Finds the app's shard and the scheduler that owns it. Creates the app if it doesn't exist. Rejects if no server can
   * answer. If a scheduler has stopped responding, pass its address as `silent`, so that it is asked last. For a split
   * app, pass `extraShard` to find the owner of that shard instead of the home shard's owner.
   */
  locate(silent?: Address, extraShard?: number): Promise<AppLocation>;
  dial(owner: Address): Promise<SessionConnection>;
  /**
   * Appends records of class WORKER to the shard's log. Once they are all durable, resolves with the offset of the last
   * one. Rejects if the log no longer contains the record at `mark`, for example after a restore from backup.
   */
  append(location: AppLocation, records: readonly NewRecord[], mark?: LogMark): Promise<number>;
  /**
   * Asks a watchdog thread to keep the session alive whenever this thread's event loop is blocked. If the shard changes
   * owner while the loop is blocked, the watchdog tells the new owner that the worker is alive. `memory` is the buffer
   * of the session's `LoopSignals`. Returns a function that stops watching.
   */
  watch(location: AppLocation, session: WatchedSession, memory: SharedArrayBuffer): () => void;
  close(): Promise<void>;
}

export type WatchedSession = Omit<WorkerSession, 'shard' | 'appId' | 'workerId'>;
