/**
 * Performs Raft's writes on a partition's log, and reads entries for followers.
 *
 * Each write or reply that `raft.ready()` returns becomes a *step*, and all steps go through one queue. An append
 * doesn't wait for the sync of earlier appends, so that several appends can share one sync. Any other write waits until
 * all earlier appends are on disk, and blocks the queue until it has finished. A reply is sent when all writes before
 * it are on disk.
 *
 * A *task* stores a snapshot or trims the log. While the disk is short of space, tasks overtake the queue, because the
 * appends before them may be waiting for the space that they free. They never overlap a restart, which replaces the log.
 */

import { readU64 } from '../../../base/bytes.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { Mutex } from '../../../base/mutex.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import type { RaftState } from '../../../storage/log/replica-state.js';
import { shortageOf } from '../../../storage/log/storage-error.js';
import type { HardState, LogStart, Message, Write } from '../../../storage/raft/messages.js';
import { clusterTopic } from '../topics/cluster-shard.js';
import { type BatchEntry, entriesIn, type Members, maskOf } from './entries.js';

/** Maximum total size of the entries in one append message to a follower. A single batch can exceed it. */
export const appendBytes: number = 1024 * 1024;
const retryMs = 50;
/** Pause between two tries of `withRoom`. Keep it short: a broker can't finish stopping until the pause has ended. */
const roomRetryMs = 250;
/** Position of the append timestamp in a batch header. */
const timestampAt = 32;

type Reply = readonly Message<Uint8Array>[];

export type Step =
  | Write<Uint8Array>
  | { readonly kind: 'reply'; readonly messages: Reply }
  | { readonly kind: 'commit'; readonly end: number; readonly voters: number }
  | { readonly kind: 'task'; readonly run: () => Promise<void> };

export interface ReplicaLogHost {
  readonly clock: Clock;
  readonly store: LogStore;
  readonly members: Members;
  /** Returns false if a disk read must wait. This limits the rate at which followers catch up. */
  mayRead(): boolean;
}

export interface ReplicaLogEvents {
  replied(messages: Reply): void;
  /** Called when more data has been synced, or when entries have been read from disk. */
  progressed(): void;
  /** Called after a fatal error. No further step is performed. */
  failed(error: unknown): void;
  unreadable(error: unknown): void;
}

export class ReplicaLog {
  /**
   * The replica's log. It is replaced by an empty log if the leader has already deleted the batches that this replica
   * needs next.
   */
  log: PartitionLog;
  readonly #host: ReplicaLogHost;
  readonly #events: ReplicaLogEvents;
  #steps: Step[] = [];
  #replies: { readonly end: number; readonly messages: Reply }[] = [];
  /** A leader's entries that can't be read from the log yet. */
  #unsynced: BatchEntry[] = [];
  /** Entries read from disk, by the offset passed to `read`. The value is undefined while the read is in progress. */
  #cold = new Map<number, BatchEntry[] | undefined>();
  #busy: Promise<void> | undefined;
  /** Runs the tasks that have overtaken the queue. */
  readonly #overtaking = new Mutex();
  #isRestarting = false;
  #wake: (() => void) | undefined;
  #isStopped = false;

  constructor(host: ReplicaLogHost, log: PartitionLog, events: ReplicaLogEvents) {
    this.#host = host;
    this.#events = events;
    this.log = this.#listen(log);
  }

  /** Number of steps that have not ended. */
  get backlog(): number {
    return this.#steps.length + this.#replies.length + Number(this.#busy !== undefined);
  }

  /** True if the log has all entries that were passed to `add`. */
  get isCurrent(): boolean {
    return this.#steps.length === 0 && this.#busy === undefined;
  }

  /** Queues steps. The entry of each `append` step must have its batch in `data`. */
  add(steps: readonly Step[]): void {
    if (this.#isStopped) return;
    for (const step of steps) this.#steps.push(step);
    this.#advance();
  }

  /** Holds a leader's new entry in memory until it is on disk, so that `read` can return it. */
  keep(entry: BatchEntry): void {
    this.#unsynced.push(entry);
  }

  /**
   * Returns some entries from `offset` on (see `ReadEntries`). If they are only on disk, returns none, and starts a
   * disk read if `mayRead` allows it. When that read has finished, calls `progressed`, so that the caller can ask
   * again.
   */
  read(offset: number): readonly BatchEntry[] {
    const { log } = this;
    if (offset >= log.syncedEnd) return this.#unsynced.filter((entry) => entry.offset >= offset);
    const from = Math.max(offset, log.logStart);
    const hot = log.readHot(from, appendBytes);
    if (hot !== undefined) return entriesIn(this.#host.members, hot);
    const cold = this.#cold;
    const entries = cold.get(offset);
    if (entries !== undefined) cold.delete(offset);
    else if (!cold.has(offset) && this.#host.mayRead()) {
      cold.set(offset, undefined);
      log.read(from, appendBytes).then(
        (chunks) => {
          cold.set(offset, entriesIn(this.#host.members, chunks));
          this.#events.progressed();
        },
        (error: unknown) => {
          cold.delete(offset);
          this.#events.unreadable(error);
        },
      );
    }
    return entries ?? [];
  }

  /** Frees the entries that were read from disk. */
  forgetReads(): void {
    if (this.#cold.size > 0) this.#cold = new Map();
  }

  /**
   * Drops all entries held in memory. Call this when the replica stops leading, because a new leader can overwrite the
   * last entries of this log.
   */
  forgetEntries(): void {
    this.forgetReads();
    this.#unsynced = [];
  }

  /** Changes the Raft state in the state journal. The change is durable after the journal's next flush. */
  change(change: Partial<RaftState>): void {
    const { keeper } = this.log;
    keeper.change({ raft: { ...keeper.state.raft!, ...change } });
  }

  /** Resolves when the step that is running has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#steps = [];
    this.#replies = [];
    this.#wake?.();
    await Promise.all([this.#busy, this.#overtaking.idle()]);
  }

  #listen(log: PartitionLog): PartitionLog {
    // Let `__cluster` use the reserved disk space, so that a follower with a full disk can store a topic deletion.
    if (log.topicId === clusterTopic.topicId) log.isInternal = log.isUrgent = true;
    log.onSynced = (end) => {
      if (this.#unsynced.length > 0) this.#unsynced = this.#unsynced.filter((entry) => entry.end > end);
      this.#release();
      this.#wake?.();
      this.#events.progressed();
    };
    log.onFailed = (error) => this.#fail(error);
    return log;
  }

  #letTasksOvertake(): void {
    if (this.#isRestarting || this.#steps.some(({ kind }) => kind === 'restart')) return;
    for (const step of this.#steps) {
      if (step.kind !== 'task') continue;
      void this.#overtaking
        .run(() => (this.#isStopped ? undefined : step.run()))
        .catch((error: unknown) => this.#fail(error));
    }
    this.#steps = this.#steps.filter(({ kind }) => kind !== 'task');
  }

  #advance(): void {
    if (this.log.space.isShort) this.#letTasksOvertake();
    const steps = this.#steps;
    let done = 0;
    try {
      while (this.#busy === undefined && done < steps.length) if (this.#begin(steps[done]!)) done++;
    } catch (error) {
      this.#fail(error);
    }
    steps.splice(0, done);
    this.#release();
  }

  /** Returns false if the step must be tried again. */
  #begin(step: Step): boolean {
    const { log } = this;
    switch (step.kind) {
      case 'append':
        return this.#append(step.entry);
      case 'reply':
        this.#replies.push({ end: log.logEnd, messages: step.messages });
        return true;
      case 'commit':
        // Store the voters before advancing `committedEnd`, which lets the recovery point advance. At startup, most
        // batches below the recovery point are not read, so a VOTERS record there could be missed.
        if (step.voters !== log.keeper.state.raft!.voters) this.change({ voters: step.voters });
        log.committedEnd = Math.max(log.committedEnd, step.end);
        return true;
      case 'state':
        return this.#afterSync(() => this.#storeState(step.state));
      case 'truncate':
        return this.#afterSync(() => this.#truncate(step.end));
      case 'restart':
        this.#isRestarting = true;
        return this.#afterSync(() => this.#restart(step.start));
      case 'task':
        return this.#afterSync(step.run);
    }
  }

  #append({ data, term }: BatchEntry): boolean {
    try {
      this.log.append(data!, true, readU64(data!, timestampAt), term);
      return true;
    } catch (error) {
      if (!isTaskdError(error) || error.retry !== Retry.AFTER) throw error;
      this.#run(elapse(this.#host.clock, retryMs));
      return false;
    }
  }

  #afterSync(work: () => Promise<void>): true {
    const run = async (): Promise<void> => {
      while (this.log.syncedEnd < this.log.logEnd && !this.#isStopped) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
      if (!this.#isStopped) await work();
    };
    // Before `work` starts, send the replies that are ready. They refer to the log's current end, which `work` may
    // change.
    this.#release();
    this.#run(run());
    return true;
  }

  #run(work: Promise<void>): void {
    this.#busy = work
      .catch((error: unknown) => this.#fail(error))
      .then(() => {
        this.#busy = undefined;
        this.#advance();
        if (!this.#isStopped) this.#events.progressed();
      });
  }

  #storeState({ term, vote = 0, isDamaged }: HardState): Promise<void> {
    const { keeper } = this.log;
    return keeper.store({ term, raft: { ...keeper.state.raft!, vote, isDamaged } });
  }

  async #truncate(end: number): Promise<void> {
    try {
      await this.log.truncateTo(end);
    } catch (error) {
      // INVALID means that the log found no batch boundary at `end`. Raft only truncates at batch boundaries, so a
      // batch header before `end` must be damaged.
      if (!isTaskdError(error, ErrorCode.INVALID)) throw error;
      throw new TaskdError(ErrorCode.DATA_LOSS, error.message, { cause: error });
    }
  }

  /**
   * Replaces the log by an empty one that starts at `offset`. The snapshot that the leader sent is already stored with
   * the old log. This method copies it to the new log.
   */
  async #restart({ offset, term: startTerm, membership }: LogStart): Promise<void> {
    await this.#overtaking.idle();
    const { keeper } = this.log;
    const { term, raft, snapshotEnd } = keeper.state;
    const snapshot = await keeper.loadSnapshot(Number.POSITIVE_INFINITY);
    if (snapshot === undefined && snapshotEnd !== undefined) throw damagedSnapshot();
    const fresh = { ...raft!, startOffset: offset, startTerm, voters: maskOf(membership.voters) };
    const replace = (): Promise<PartitionLog> =>
      this.#host.store.replace(this.log, offset, { term, raft: fresh, snapshot });
    this.log = this.#listen(await withRoom(this.#host.clock, () => this.#isStopped, replace));
    this.#isRestarting = false;
  }

  #release(): void {
    const replies = this.#replies;
    while (replies.length > 0 && replies[0]!.end <= this.log.syncedEnd) this.#events.replied(replies.shift()!.messages);
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    void this.stop();
    if (!isTaskdError(error, ErrorCode.DRAINING)) this.#events.failed(error);
  }
}

export const waitsForRoom = ({ refusal }: PartitionLog): boolean => isTaskdError(refusal, ErrorCode.STORAGE_FULL);

export const damagedSnapshot = (): TaskdError => new TaskdError(ErrorCode.DATA_LOSS, "its snapshot can't be read");

/** Calls `create` again while it fails for lack of disk space or file descriptors, until `isOver` returns true. */
export async function withRoom<T>(clock: Clock, isOver: () => boolean, create: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await create();
    } catch (error) {
      if (!isTaskdError(error) || shortageOf(error.cause) === undefined || isOver()) throw error;
    }
    await elapse(clock, roomRetryMs);
  }
}
