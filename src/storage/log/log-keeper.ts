import { busy } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { Mutex } from '../../base/mutex.js';
import type { Runtime } from '../../runtime/runtime.js';
import { setBackMsMax } from '../batch/append-time.js';
import { blankedName } from './blanking.js';
import type { Gap } from './gaps.js';
import { indexPath, isIndexName, removeIndex } from './index-file.js';
import type { LogHost } from './log-host.js';
import { type ReplicaState, replicaFolder, type SegmentPosition } from './replica-state.js';
import { type Segment, segmentBase } from './segment.js';
import type { SegmentReader } from './segment-reader.js';
import {
  decodeSnapshot,
  encodeSnapshot,
  isSnapshotName,
  type LogSnapshot,
  readSnapshot,
  removeSnapshot,
  snapshotName,
  writeSnapshot,
} from './snapshot-file.js';
import { shortageOf } from './storage-error.js';

/** Begin a new segment when the first batch of the last segment is this old. */
const segmentMsMax = 24 * 3_600_000;
export interface LogStats {
  readonly segments: number;
  /** Bytes of all batches in the log. */
  readonly bytes: number;
  /** Snapshots saved since the log was opened. */
  readonly snapshots: number;
  /** Segments that retention and trims have removed since the log was opened. */
  readonly segmentsRemoved: number;
  readonly bytesRemoved: number;
}

export interface LogCut {
  readonly state: ReplicaState;
  readonly segments: readonly { readonly base: number; readonly length: number }[];
  readonly gaps: readonly Gap[];
}

type StateChange = Partial<Pick<ReplicaState, 'term' | 'truncationEnd' | 'raft'>>;

/** Limits on the age and the total size of a log's records. In both fields, 0 means no limit. */
export interface Retention {
  readonly retentionMs: number;
  readonly retentionBytes: number;
}

/**
 * Manages a log's start offset, snapshot and old segments. A *segment* is one file of the log.
 *
 * A *trim* deletes the oldest records by raising the start offset. It has three steps:
 * 1. The new start offset is made durable in the state journal.
 * 2. Readers see the new start offset.
 * 3. The segments wholly below that offset are removed, oldest first. A file that is still being read or sent is
 *    removed once it is no longer in use.
 *
 * If a crash interrupts a trim, taskd removes the remaining files when it restarts.
 */
export class LogKeeper {
  readonly #runtime: Runtime;
  readonly #host: Pick<LogHost, 'journal' | 'handles' | 'ages' | 'space'>;
  readonly #folder: string;
  readonly #state: ReplicaState;
  /** The array that the log itself uses, not a copy. This class only removes segments from the front of the array. */
  readonly #segments: Segment[];
  readonly #reader: SegmentReader;
  #logStart: number;
  #retention: Retention = { retentionMs: 0, retentionBytes: 0 };
  #snapshots = 0;
  #segmentsRemoved = 0;
  #bytesRemoved = 0;
  readonly #saving = new Mutex();
  readonly #changing = new Mutex();
  readonly #removing = new Mutex();
  #isClosed = false;

  constructor(
    runtime: Runtime,
    host: Pick<LogHost, 'journal' | 'handles' | 'ages' | 'space'>,
    folder: string,
    state: ReplicaState,
    segments: Segment[],
    reader: SegmentReader,
  ) {
    this.#runtime = runtime;
    this.#host = host;
    this.#folder = folder;
    this.#state = state;
    this.#segments = segments;
    this.#reader = reader;
    this.#logStart = state.logStart;
  }

  /** Offset of the first record that can be read. */
  get logStart(): number {
    return this.#logStart;
  }

  /** What the state journal stores about the log. */
  get state(): Readonly<ReplicaState> {
    return this.#state;
  }

  /**
   * Returns the position of a batch that begins at `offset` or shortly before it, if the index in memory has one. The
   * records below `offset` must be committed, so that no truncation can move that batch.
   */
  positionBefore(offset: number): SegmentPosition | undefined {
    const segment = this.#segments.findLast(({ base }) => base <= offset);
    if (segment === undefined || segment.isIndexLoaded) return undefined;
    return { segmentBase: segment.base, position: segment.index.find(offset) };
  }

  /** Changes the log's state. The change is durable after the next flush of the journal. */
  change(change: StateChange): void {
    this.#host.journal.put(Object.assign(this.#state, change));
  }

  /** Like `change`, but resolves when the change is durable. */
  store(change: StateChange): Promise<void> {
    this.change(change);
    return this.#host.journal.flush();
  }

  /**
   * Discards the snapshot if it covers offsets above `end`. A Raft follower can have such a snapshot, because it can
   * receive the leader's snapshot before it has all the records. Call this before a former follower's log is used by a
   * single broker or in a new cluster. That broker or cluster will write different records above `end`, so the snapshot
   * would be wrong. The change is durable after the next flush of the journal.
   */
  forgetSnapshotAbove(end: number): void {
    const state = this.#state;
    if (state.raft === undefined || (state.snapshotEnd ?? 0) <= end) return;
    state.snapshotEnd = undefined;
    this.#host.journal.put(state);
  }

  /**
   * Describes a copy of the log that has exactly the synced batches: its state, and the length of each segment. The
   * state is that of a single broker, so that the copy can also found a new cluster. It has the position of the last
   * batch, so that recovery scans no more of the copy than of the original.
   */
  cut(log: { syncedEnd: number; lastSynced: SegmentPosition | undefined; gaps: readonly Gap[] }): LogCut {
    const { syncedEnd, lastSynced, gaps } = log;
    const { topicId, partition, replicaId, salt, term, logStart, snapshotEnd, recoveryPoint } = this.#state;
    const point = lastSynced ?? (recoveryPoint === syncedEnd ? this.#state.point : undefined);
    const state = {
      ...{ topicId, partition, replicaId, salt, term, logStart, recoveryPoint: syncedEnd },
      ...{ clean: undefined, point, truncationEnd: undefined },
      snapshotEnd: (snapshotEnd ?? 0) <= syncedEnd ? snapshotEnd : undefined,
    };
    const stored = this.#segments.filter(({ isOnDisk }) => isOnDisk);
    const segments = stored.map(({ base, synced }) => ({ base, length: synced }));
    return { state, segments, gaps };
  }

  /** Sets how long records are kept. */
  configure(retention: Retention): void {
    this.#retention = retention;
  }

  get stats(): LogStats {
    const [segmentsRemoved, bytesRemoved] = [this.#segmentsRemoved, this.#bytesRemoved];
    let bytes = 0;
    for (const segment of this.#segments) bytes += segment.end;
    return { segments: this.#segments.length, bytes, snapshots: this.#snapshots, segmentsRemoved, bytesRemoved };
  }

  /** Makes the next append begin a new segment. */
  rollNext(): void {
    const last = this.#segments.at(-1);
    if (last !== undefined && last.end > 0) last.isFull = true;
  }

  /**
   * Marks the last segment as full if its first batch is a day old, or if its size has reached `retentionBytes`. The
   * next append then begins a new segment. This lets the records in the full segment expire: retention removes only
   * whole segments, and never the last one.
   */
  closeLast(): void {
    const last = this.#segments.at(-1);
    if (last === undefined) return;
    const { firstTimestampMs: firstMs, end } = last;
    const { retentionBytes } = this.#retention;
    // After a start, the time is unknown. Read it for the next call.
    if (firstMs === undefined) this.#reader.firstTimestamp(last).catch(() => {});
    const isOld = firstMs !== undefined && this.#runtime.clock.wallMs() - firstMs >= segmentMsMax;
    if (isOld || (retentionBytes > 0 && end >= retentionBytes)) this.rollNext();
  }

  /**
   * Returns the offset at which the log will start once its expired segments are removed. A segment expires if:
   * - its last batch is older than `retentionMs`, or
   * - the segments after it hold at least `retentionBytes`.
   *
   * The last segment is never removed. `isLastOld` is true if all earlier segments have expired and the last one is
   * older than `retentionMs`. The caller can then begin a new segment, which makes the old one removable.
   *
   * Two rules protect against timestamps from a wrong clock. First, if a segment's last timestamp is in the future, its
   * age is unknown, and it expires together with the next segment that expires. Second, a segment is never treated as
   * older than the segments before it.
   */
  async expired(): Promise<{ readonly start: number; readonly isLastOld: boolean }> {
    const { retentionMs, retentionBytes } = this.#retention;
    if (retentionMs === 0 && retentionBytes === 0) return { start: this.#logStart, isLastOld: false };
    const segments = [...this.#segments];
    let newestMs = 0;
    const ageOf = async (segment: Segment): Promise<'old' | 'young' | 'unknown'> => {
      const lastMs = segment.lastTimestampMs ?? (await this.#reader.lastTimestampMs(segment));
      if (retentionMs === 0 || lastMs === undefined) return 'young';
      const { clock } = this.#runtime;
      if (lastMs > clock.wallMs() + setBackMsMax) return 'unknown';
      newestMs = Math.max(newestMs, lastMs);
      const isOld = this.#host.ages.isOlder(newestMs, retentionMs);
      return isOld && clock.monotonicMs() - segment.syncedAtMs > retentionMs ? 'old' : 'young';
    };
    let bytes = segments.reduce((sum, segment) => sum + segment.end, 0);
    let start = this.#logStart;
    for (const [i, segment] of segments.entries()) {
      const next = segments[i + 1];
      if (next === undefined) return { start, isLastOld: segment.end > 0 && (await ageOf(segment)) === 'old' };
      if (!next.isOnDisk) break;
      const isTooMuch = retentionBytes > 0 && bytes - segment.end >= retentionBytes;
      const age = isTooMuch ? 'old' : await ageOf(segment);
      if (age === 'young') break;
      if (age === 'old') start = Math.max(start, next.base);
      bytes -= segment.end;
    }
    return { start, isLastOld: false };
  }

  /** Returns the lowest segment boundary above which the log has at most `bytes`, or else the start of the last segment. */
  startKeeping(bytes: number): number {
    let left = this.stats.bytes;
    let start = this.#logStart;
    for (const { base, end, isOnDisk } of this.#segments) {
      if (!isOnDisk) break;
      start = Math.max(start, base);
      if (left <= bytes) break;
      left -= end;
    }
    return start;
  }

  /** Reads all full segments to find lost records; see `SegmentReader.scrub`. */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<void> {
    for (const segment of this.#segments.slice(0, -1)) {
      // The segment may have been removed meanwhile.
      if (this.#segments.includes(segment)) await this.#reader.scrub(segment, pace);
    }
  }

  /**
   * Waits for running trims, truncations, snapshots and file removals. Starts no further removals: if a trimmed segment
   * is still being read, its file stays until taskd restarts.
   */
  async close(): Promise<void> {
    await Promise.all([this.#changing.idle(), this.#saving.idle()]);
    this.#isClosed = true;
    await this.#removing.idle();
  }

  /**
   * Runs `change`, a trim or a truncation, after all earlier ones have finished. They must not overlap, because each
   * changes the list of segments over several turns of the event loop.
   */
  alone(change: () => Promise<void>): Promise<void> {
    return this.#changing.run(change);
  }

  /** See `PartitionLog.trimTo`, which checks the offset. */
  trimTo(offset: number): Promise<void> {
    return this.alone(() => this.#trim(offset));
  }

  async #trim(offset: number): Promise<void> {
    const state = this.#state;
    if (offset <= this.#logStart) return;
    if (offset > state.logStart) {
      state.logStart = offset;
      if (state.recoveryPoint < offset) {
        state.recoveryPoint = offset;
        state.point = undefined;
      }
      this.#host.journal.put(state);
    }
    await this.#host.journal.flush();
    if (offset > this.#logStart) this.#logStart = offset;
    await this.#dropSegments();
  }

  /**
   * Removes files that a crash left behind: segments below the log's start, snapshots that the journal doesn't
   * reference, indexes without segments, and an unfinished copy of a segment.
   */
  async tidy(): Promise<void> {
    await this.#dropSegments();
    const { files } = this.#runtime;
    const kept = new Set(this.#segments.map(({ path }) => indexPath(path)));
    const { snapshotEnd } = this.#state;
    if (snapshotEnd !== undefined) kept.add(`${this.#folder}/${snapshotName(snapshotEnd)}`);
    for (const { name } of await files.list(this.#folder)) {
      const path = `${this.#folder}/${name}`;
      if ((!isSnapshotName(name) && !isIndexName(name) && name !== blankedName) || kept.has(path)) continue;
      await files.remove(path).catch((error) => this.#leave(path, error));
    }
  }

  /** Resolves when the segments wholly below the log's start are gone for good. Rejects with BUSY while one is in use. */
  async confirmRemovals(): Promise<void> {
    const { files } = this.#runtime;
    await this.alone(() => this.#dropSegments());
    const first = this.#segments[0]!.base;
    const left = (await files.list(this.#folder)).find(({ name }) => (segmentBase(name) ?? first) < first);
    if (left !== undefined)
      throw busy(`${this.#folder}/${left.name} is still being read, or could not be removed`, 100);
    await files.syncFolder(this.#folder);
  }

  /**
   * Drops the segments wholly below the log's start. Resolves when their files are removed, except for files that are
   * still in use.
   */
  async #dropSegments(): Promise<void> {
    const segments = this.#segments;
    while (segments.length > 1 && segments[1]!.isOnDisk && segments[1]!.base <= this.#logStart) {
      const segment = segments.shift()!;
      segment.nextBaseAtTrim = segments[0]!.base;
      segment.retire(() => {
        void this.#removing.run(() => this.#removeFiles(segment));
      });
    }
    await this.#removing.idle();
  }

  /** Removes a segment's file and its index file. If that fails, taskd tries again when it restarts. */
  async #removeFiles(segment: Segment): Promise<void> {
    this.#host.handles.drop(segment);
    if (this.#isClosed) return;
    try {
      await removeIndex(this.#runtime.files, indexPath(segment.path));
      await this.#runtime.files.remove(segment.path);
      this.#segmentsRemoved++;
      this.#bytesRemoved += segment.end;
    } catch (error) {
      this.#leave(segment.path, error);
    }
  }

  #leave(file: string, error: unknown): void {
    const fields = { file, error: loggedText(error) };
    this.#runtime.logger.warn(fields, 'an obsolete file could not be removed; taskd will try again when it restarts');
  }

  /**
   * See `PartitionLog.saveSnapshot`. Snapshots are saved one at a time, and only the one with the highest `end` is
   * kept.
   */
  saveSnapshot(snapshot: LogSnapshot): Promise<void> {
    return this.#saving.run(() => this.#save(snapshot));
  }

  /**
   * Returns the latest snapshot, or undefined if it is missing or damaged. Also returns undefined if the snapshot ends
   * before the log's start offset or after `syncedEnd`.
   */
  loadSnapshot(syncedEnd: number): Promise<LogSnapshot | undefined> {
    // Don't load while a save is running, because a save deletes the previous snapshot.
    return this.#saving.run(() => this.#load(syncedEnd));
  }

  async #load(syncedEnd: number): Promise<LogSnapshot | undefined> {
    const end = this.#state.snapshotEnd;
    if (end === undefined) return undefined;
    const bytes = await readSnapshot(this.#runtime.files, this.#folder, end);
    const snapshot = bytes === undefined ? undefined : decodeSnapshot(bytes, this.#state.salt, end);
    if (snapshot !== undefined && end >= this.#logStart && end <= syncedEnd) return snapshot;
    const fields = { log: replicaFolder(this.#state), snapshotEnd: end, logStart: this.#logStart };
    this.#runtime.logger.error(fields, 'the snapshot of a log is missing or damaged: the log is read from its start');
    return undefined;
  }

  async #save(snapshot: LogSnapshot): Promise<void> {
    const { files } = this.#runtime;
    const { end } = snapshot;
    const before = this.#state.snapshotEnd;
    if (before !== undefined && before >= end) return;
    const write = (): Promise<void> =>
      writeSnapshot(files, this.#folder, end, encodeSnapshot(this.#state.salt, snapshot));
    await write().catch(async (error: unknown) => {
      // Every trim needs a snapshot first, so it is worth the reserve.
      if (shortageOf(error) !== 'the disk is full' || !(await this.#host.space.makeRoom())) throw error;
      await write();
    });
    this.#state.snapshotEnd = end;
    this.#host.journal.put(this.#state);
    await this.#host.journal.flush();
    this.#snapshots++;
    if (before !== undefined) await removeSnapshot(files, this.#folder, before);
  }
}
