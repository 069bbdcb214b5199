/**
 * Combines the commits of many members into few writes. The first commit is written immediately. Commits that arrive
 * during that write, or within `lingerMs` after it, are written together. If a member commits the same partition twice
 * in that time, only the later offset is written. Both calls are answered once that offset is durable.
 */
import { addCount } from '../../../base/counts.js';
import { partitionKey } from '../../../base/partition-key.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { offsetBytes } from './core/group-pieces.js';
import { offsetsCommitted } from './core/group-record.js';
import type { GroupVerdict } from './core/group-shard.js';

/** Pause between the end of one write of commits and the start of the next. */
const lingerMs = 5;
/** Limit on the total number of offsets in all waiting commits. */
export const offsetsWaitingMax = 200_000;
/**
 * A member's waiting commits are merged into one record. Once that record exceeds this size, the member's next commit
 * starts a new one.
 */
const recordBytesWanted = 1024 * 1024;

export type CommitCall = ServerCall<taskd.CommitOffsetsResponse.$Properties>;

interface Waiter {
  readonly call: CommitCall;
  readonly keys: readonly number[];
  /** Results for offsets that need no write. */
  readonly results: taskd.CommitResult.$Properties[];
}

/** The commits of one member that will be written in one record. */
interface Entry {
  readonly group: string;
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly offsets: Map<number, taskd.CommittedOffset.$Properties>;
  readonly waiters: Waiter[];
  bytes: number;
}

/**
 * Builds the error result for a partition that the member no longer owned when its commit was applied. `key` is the
 * partition's `partitionKey`.
 */
export type FencedResult = (key: number) => taskd.CommitResult.$Properties;
type Write = (records: readonly NewRecord[]) => Promise<readonly GroupVerdict[]>;

export class CommitQueue {
  readonly #runtime: Runtime;
  readonly #write: Write;
  readonly #fenced: FencedResult;
  #entries: Entry[] = [];
  readonly #latest = new Map<string, Entry>();
  /** By group: number of commit records that are not durable yet. */
  readonly #pending = new Map<string, number>();
  /** Groups that don't exist yet, and will be created by unanswered commits. */
  readonly #new = new Set<string>();
  #waiting = 0;
  #writing = 0;
  #timer: Timer | undefined;
  #isLingering = false;
  /** Number of commit records written, for metrics. */
  recordsTotal = 0;

  constructor(runtime: Runtime, write: Write, fenced: FencedResult) {
    this.#runtime = runtime;
    this.#write = write;
    this.#fenced = fenced;
  }

  /** Number of offsets in unanswered commits. */
  get waiting(): number {
    return this.#waiting;
  }

  /**
   * True while a commit of the group waits or is being written. During that time, the group's stored offsets may still
   * change.
   */
  hasPending(group: string): boolean {
    return this.#pending.has(group);
  }

  /** Number of groups that will be created by unanswered commits. */
  get newGroups(): number {
    return this.#new.size;
  }

  /**
   * Queues a commit of `offsets`. `call` is answered after the write, with `results` plus one result for each offset.
   * `isNew` means that the group does not exist yet.
   */
  add(
    request: taskd.CommitOffsetsRequest,
    offsets: readonly taskd.CommittedOffset.$Properties[],
    call: CommitCall,
    results: taskd.CommitResult.$Properties[],
    isNew: boolean,
  ): void {
    const { group, memberId, memberEpoch } = request;
    if (isNew) this.#new.add(group);
    const memberKey = `${group}\n${memberId}`;
    let entry = this.#latest.get(memberKey);
    if (entry === undefined || entry.memberEpoch !== memberEpoch || entry.bytes > recordBytesWanted) {
      entry = { group, memberId, memberEpoch, offsets: new Map(), waiters: [], bytes: 0 };
      this.#entries.push(entry);
      this.#latest.set(memberKey, entry);
      addCount(this.#pending, group, 1);
    }
    const keys: number[] = [];
    for (const offset of offsets) {
      const key = partitionKey(offset.topicId ?? 0, offset.partition ?? 0);
      entry.offsets.set(key, offset);
      keys.push(key);
      entry.bytes += offsetBytes(offset.metadata ?? '');
    }
    entry.waiters.push({ call, keys, results });
    this.#waiting += offsets.length;
    if (this.#writing === 0 && !this.#isLingering) this.flush();
  }

  /**
   * Writes all waiting commits now. Call this before writing any record that is not a commit. Otherwise a record that
   * takes a partition away from a member could overtake that member's waiting commit, and replay would refuse the
   * commit.
   */
  flush(): void {
    const entries = this.#entries;
    if (entries.length === 0) return;
    this.#entries = [];
    this.#latest.clear();
    const records = entries.map(({ group, memberId, memberEpoch, offsets }) =>
      offsetsCommitted({ group, memberId, memberEpoch, offsets: [...offsets.values()] }),
    );
    this.#writing++;
    this.recordsTotal += records.length;
    this.#write(records).then(
      (verdicts) => {
        for (const [i, entry] of entries.entries()) this.#answer(entry, verdicts[i]!);
        this.#wrote();
      },
      (error: unknown) => {
        for (const entry of entries) this.#fail(entry, error);
        this.#wrote();
      },
    );
  }

  /** Fails all commits that have not been written yet. */
  close(error: unknown): void {
    this.#timer?.cancel();
    const entries = this.#entries;
    this.#entries = [];
    this.#latest.clear();
    for (const entry of entries) this.#fail(entry, error);
  }

  #wrote(): void {
    this.#writing--;
    if (this.#isLingering) return;
    this.#isLingering = true;
    this.#timer = this.#runtime.clock.timer(lingerMs, () => {
      this.#isLingering = false;
      if (this.#writing === 0) this.flush();
    });
  }

  #answer(entry: Entry, { refusal, fenced }: GroupVerdict): void {
    if (refusal !== undefined) {
      this.#fail(entry, refusal);
      return;
    }
    this.#settled(entry);
    for (const { call, keys, results } of entry.waiters) {
      for (const key of keys) results.push(fenced.has(key) ? this.#fenced(key) : resultOf(entry, key));
      call.reply({ results });
    }
  }

  #fail(entry: Entry, error: unknown): void {
    this.#settled(entry);
    for (const { call } of entry.waiters) call.fail(error);
  }

  #settled({ group, waiters }: Entry): void {
    for (const { keys } of waiters) this.#waiting -= keys.length;
    if (addCount(this.#pending, group, -1) === 0) this.#new.delete(group);
  }
}

function resultOf(entry: Entry, key: number): taskd.CommitResult.$Properties {
  const { topicId, partition } = entry.offsets.get(key)!;
  return { topicId: topicId ?? 0, partition: partition ?? 0 };
}
