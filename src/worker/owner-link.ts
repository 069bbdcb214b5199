import type { NewRecord } from '../batch/record.js';
import type { LogMark } from '../client/log-mark.js';
import type { Caller } from '../rpc/caller.js';
import type { Address } from '../runtime/net.js';
import type { Method } from '../wire/methods.js';

/** A connection to a scheduler. The session ends when the connection closes. */
export interface SessionConnection extends Caller {
  /** Calls `callback` once, when the scheduler asks the worker to disconnect because it is shutting down. */
  onDrain(callback: () => void): void;
  onClose(callback: (error: Error | undefined) => void): void;
  /**
   * Like `send`, but passes the request to the operating system immediately. So the request arrives even if this
   * process ends now.
   */
  sendNow<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn): void;
  /** Sends the messages of this turn now, not at the end of the turn. */
  flush(): void;
  /** Sends the queued messages, and then closes the connection. */
  close(): void;
}

/** An app, its shard, and the scheduler that owns the shard. */
export interface AppLocation {
  readonly appId: number;
  readonly shard: number;
  readonly jobsTopicId: number;
  /** See `App.mark`. */
  readonly mark?: LogMark | undefined;
  readonly owner: Address;
}

/** The worker's connection to the owner of its app's shard and to the log. */
export interface OwnerLink {
  /**
   * Finds the app's shard and the scheduler that owns it. Creates the app if it doesn't exist. Rejects if no server can
   * answer. The scheduler `silent` doesn't answer, so it is asked last.
   */
  locate(silent?: Address): Promise<AppLocation>;
  dial(owner: Address): Promise<SessionConnection>;
  /**
   * Appends records of class WORKER to the shard, unless the record of `mark` was replaced. Resolves with the offset of
   * the last record when all are durable.
   */
  append(location: AppLocation, records: readonly NewRecord[], mark?: LogMark): Promise<number>;
  /**
   * From now on, another thread keeps the session alive while this thread's event loop is blocked. If another scheduler
   * takes over meanwhile, that thread tells it that the worker is alive. Returns a function that ends the watch.
   */
  watch(
    location: AppLocation,
    session: { readonly key: number; readonly incarnation: number },
    memory: SharedArrayBuffer,
  ): () => void;
  close(): Promise<void>;
}
