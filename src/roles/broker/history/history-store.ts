/**
 * The history of ended runs on disk. Schedulers write ended runs to the topic taskd.history. The broker copies each run
 * from there into a *block*, which holds the runs from one range of the topic's offsets. A full block becomes a file,
 * which never changes. At startup, the store reads only each file's metadata (`BlockHead`), plus any runs in the topic
 * that are not in a file yet.
 *
 * ```
 * taskd.history ──▶ open block ──full──▶ full blocks ──written──▶ files ──expired──▶ removed
 *                   (in memory)          (in memory)
 * ```
 *
 * With replicas, files also come from other brokers: see mirror/history-mirror.ts. These files may overlap, because
 * each leader chooses its own block boundaries. If a run is in two blocks, only the copy in the later block is used.
 */

import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { AgeClock } from '../../../runtime/age-clock.js';
import type { Timer } from '../../../runtime/clock.js';
import { FileError } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { makeSubfolder, replaceFile, syncParents } from '../../../runtime/whole-file.js';
import type { DiskSpace } from '../../../storage/log/disk-space.js';
import type { CommittedBatch, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';
import { HistoryMirror } from '../mirror/history-mirror.js';
import type { MirrorTerm } from '../mirror/mirror-term.js';
import { BlockBuilder } from './block-builder.js';
import { BlockCache } from './block-cache.js';
import {
  BlockFile,
  blockBytes,
  blockName,
  type Ends,
  type Gap,
  gapsIn,
  parseBlockName,
  uncovered,
} from './block-file.js';
import type { ChartedBlock } from './chart.js';
import { completeSinceMs } from './coverage.js';
import { Entry } from './entry.js';
import { HistoryRetention, type ReplaceBlocks } from './retention.js';
import type { SearchedBlock } from './search.js';

export interface HistoryOptions {
  /** How long to keep runs. */
  readonly retentionMs: number;
  /** How many bytes to keep per app. */
  readonly retentionBytes: number;
  /** Limits the size of blocks on a small disk, and keeps them out of the reserve on a full one. */
  readonly space?: Pick<DiskSpace, 'segmentBytes' | 'fitsBesideReserve' | 'appended'>;
}

export const historyDefaults: HistoryOptions = {
  retentionMs: 30 * 24 * 3_600_000,
  retentionBytes: 1024 * 1024 * 1024,
};

/** The indexes for a million runs need about 40 MiB. */
const indexBytesMax = 64 * 1024 * 1024;
/** The times for a million runs need 22 MiB, plus the names of their jobs. */
const timesBytesMax = 64 * 1024 * 1024;
/** Stop reading the topic when more than this many full blocks are waiting to be written. */
const fullBlocksMax = 4;
/** Call `indexPending` when this many batches are pending. */
const pendingMax = 4;
/** Call `indexPending` at the latest when a batch has been pending for this long. */
const pendingMsMax = 100;
const smallBlockBytes = 1024 * 1024;
const retryMs = 5_000;
const retentionRoundMs = 600_000;

interface FullBlock {
  readonly builder: BlockBuilder;
  readonly ends: Ends;
}

export class HistoryStore {
  readonly #runtime: Runtime;
  readonly #folder: string;
  readonly #log: Pick<TaskLog, 'read'>;
  readonly #retention: HistoryRetention;
  readonly #space: HistoryOptions['space'];
  readonly #mirror: HistoryMirror | undefined;
  readonly #indexes = new BlockCache(
    indexBytesMax,
    (file) => file.readIndex(),
    (head) => head.indexBytes,
  );
  /** Times that are computed from the entries are smaller than the index. */
  readonly #times = new BlockCache(
    timesBytesMax,
    (file) => file.readTimes(),
    (head) => head.timesBytes ?? head.indexBytes,
  );
  readonly #retentionBytes: number;
  /** Block files, oldest first. */
  #files: BlockFile[] = [];
  /** Batches that were read from the topic, but are not in a block yet. */
  #pending: CommittedBatch[] = [];
  #pendingTimer: Timer | undefined;
  #full: FullBlock[] = [];
  #open = new BlockBuilder(0);
  /** A block that has been written to its file. The next block can reuse its memory. */
  #spare: BlockBuilder | undefined;
  /** Blocks that were passed to a search. Their memory must not be reused, because the search could still read it. */
  readonly #searched = new WeakSet<BlockBuilder>();
  /**
   * By shard: the latest run in the history. `cause` is the offset of the record that ended the run, in the shard's
   * log. Runs are ordered by `cause`, and then by their id, `run`.
   */
  readonly #ends = new Map<number, { cause: number; run: number }>();
  readonly #entry = new Entry();
  #subscription: LogSubscription | undefined;
  #writing: Promise<void> | undefined;
  #timer: Timer | undefined;
  /** Resolves when all calls of `#inTurn` so far have ended. */
  #changing: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  #caughtUp: () => void = () => {};

  private constructor(
    runtime: Runtime,
    folder: string,
    log: Pick<TaskLog, 'read'>,
    options: HistoryOptions,
    mirrorTerm: MirrorTerm | undefined,
  ) {
    this.#runtime = runtime;
    this.#folder = folder;
    this.#log = log;
    this.#space = options.space;
    this.#retentionBytes = options.retentionBytes;
    const ages = new AgeClock(runtime.clock);
    this.#retention = new HistoryRetention(runtime.files, folder, {
      bytesMax: options.retentionBytes,
      isOld: (storedMs) => ages.isOlder(storedMs, options.retentionMs),
      leavesNoGaps: mirrorTerm !== undefined,
    });
    this.#mirror =
      mirrorTerm &&
      new HistoryMirror(mirrorTerm, {
        count: () => this.#files.length,
        writtenEnd: () => this.writtenEnd,
        adopt: () => this.#inTurn(() => this.#adopt()),
        close: (gap) => this.#inTurn(() => this.#closeGap(gap)),
      });
  }

  /**
   * Opens the store. `log` is the topic taskd.history. Resolves once all runs in the topic are searchable. That may
   * never happen, for example on a broker that is no longer the leader. So aborting `stopping` makes this reject.
   */
  static async open(
    runtime: Runtime,
    folder: string,
    log: Pick<TaskLog, 'read'>,
    options: HistoryOptions,
    { mirrorTerm, stopping }: { readonly mirrorTerm?: MirrorTerm | undefined; readonly stopping?: AbortSignal } = {},
  ): Promise<HistoryStore> {
    const store = new HistoryStore(runtime, folder, log, options, mirrorTerm);
    await store.#openFiles();
    await new Promise<void>((resolve) => {
      store.#caughtUp = resolve;
      stopping?.addEventListener('abort', () => resolve());
      if (stopping?.aborted) resolve();
      else store.#read();
    });
    if (stopping?.aborted) {
      await store.stop();
      throw stopping.reason;
    }
    store.#planRetention();
    store.#mirror?.start();
    return store;
  }

  /**
   * Adds the pending batches to the open block. A batch is not added as soon as it arrives, because a scheduler in this
   * process is usually busy at that moment. The batch waits until the scheduler is idle or a query needs the runs.
   * `pendingMax` and `pendingMsMax` limit the delay.
   */
  indexPending(): void {
    this.#pendingTimer?.cancel();
    this.#pendingTimer = undefined;
    if (this.#isStopped) return;
    for (const batch of this.#pending.splice(0)) this.#index(batch);
  }

  /** Each shard's latest run in the history. */
  get ends(): taskd.HistoryEnd[] {
    this.indexPending();
    return Array.from(this.#ends, ([shard, { cause, run }]) => new taskd.HistoryEnd({ shard, cause, run }));
  }

  /**
   * Returns the artifact digests that an app's runs mention, as buffers of concatenated digests. Throws NOT_READY while
   * blocks are missing.
   */
  artifactsOf(app: string): Uint8Array[] {
    this.indexPending();
    if (this.#gaps.length > 0) {
      const message = 'this broker is still copying the history from the other brokers, so no artifact was deleted';
      throw new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 1_000 });
    }
    const blocks = [...this.#files.map(({ head }) => head), ...this.#full.map(({ builder }) => builder), this.#open];
    const lists = blocks.flatMap(({ artifacts = [] }) => artifacts.filter(([name]) => name === app));
    return lists.map(([, digests]) => Buffer.from(digests, 'base64'));
  }

  /** Returns all blocks, newest first. */
  blocks(): ChartedBlock[] {
    this.indexPending();
    const files = this.#files.map((file, i) => ({
      ...{ base: file.head.base, fromMs: file.head.fromMs, untilMs: file.head.untilMs },
      end: Math.min(file.head.end, this.#files[i + 1]?.head.base ?? this.writtenEnd),
      overlaps: file.head.end > (this.#files[i + 1]?.head.base ?? this.writtenEnd),
      index: () => this.#indexes.get(file),
      times: () => this.#times.get(file),
      open: () => file.openEntries(),
    }));
    const inMemory = [...this.#full.map(({ builder }) => builder), this.#open];
    for (const builder of inMemory) this.#searched.add(builder);
    return [...files, ...inMemory].reverse();
  }

  /** The history has all runs of the wanted apps that ended at this time or later. Infinite if it has no runs. */
  completeSinceMs(isWanted: (app: string) => boolean): number {
    const heads = this.#files.map(({ head }) => head);
    const inMemory = [...this.#full.map(({ builder }) => builder.fromMs), this.#open.fromMs];
    return Math.min(...inMemory, completeSinceMs(heads, this.writtenEnd, this.#retentionBytes, isWanted));
  }

  /**
   * Handles a failed read of a block. Returns true if the read failed only because retention had replaced or removed
   * the block's file.
   */
  failed({ base }: SearchedBlock, error: unknown): boolean {
    const file = this.#files.find((each) => each.head.base === base);
    const isGone = error instanceof FileError && error.code === 'ENOENT';
    if (isGone && error.path !== file?.path) return true;
    this.#runtime.logger.error({ file: file?.path, error: loggedText(error) }, damage);
    if (isGone) this.#files = this.#files.filter((each) => each !== file);
    return false;
  }

  async stop(): Promise<void> {
    this.indexPending();
    this.#isStopped = true;
    this.#subscription?.close();
    this.#timer?.cancel();
    this.#caughtUp();
    await Promise.all([this.#writing, this.#changing]);
  }

  /** The offset at which the blocks in memory begin. */
  get writtenEnd(): number {
    return (this.#full[0]?.builder ?? this.#open).base;
  }

  /** A size at which a block is full, if the disk is too small for blocks of the usual size. */
  get #blockBytes(): number {
    return this.#space?.segmentBytes ?? Number.POSITIVE_INFINITY;
  }

  /** Offset ranges that no local block covers. Another broker may have these blocks. Always empty without replicas. */
  get #gaps(): Gap[] {
    const heads = this.#files.map(({ head }) => head);
    return this.#mirror === undefined ? [] : gapsIn(heads, this.writtenEnd);
  }

  /** Runs `change` after all earlier changes to the files have finished, unless the store has stopped by then. */
  #inTurn(change: () => Promise<void>): Promise<void> {
    const result = this.#changing.then(() => (this.#isStopped ? undefined : change()));
    this.#changing = result.catch(() => {});
    return result;
  }

  async #openFiles(): Promise<void> {
    const { files } = this.#runtime;
    if (!(await files.exists(this.#folder))) {
      await makeSubfolder(files, this.#folder);
      await syncParents(files, this.#folder);
    }
    const names = (await files.list(this.#folder)).map(({ name }) => name);
    for (const name of names) if (name.endsWith('.new')) await files.remove(`${this.#folder}/${name}`);
    const ranges = names.flatMap((name) => parseBlockName(name) ?? []);
    const kept = new Set(uncovered(ranges, (range) => range));
    let end = 0;
    for (const range of ranges) {
      const path = `${this.#folder}/${blockName(range)}`;
      // A file is not in `kept` if another file covers its range. Without replicas, this means that retention has
      // replaced the file, but a crash prevented its deletion.
      if (kept.has(range)) this.#files.push(...(await this.#openFile(path)));
      else if (this.#mirror === undefined) await files.remove(path);
      end = Math.max(end, range.end);
    }
    this.#files = uncovered(this.#files, ({ head }) => head);
    this.#continueAt(end, this.#files.at(-1)?.head.ends ?? []);
  }

  /** Returns an array with the opened file, or an empty array if the file is damaged. */
  async #openFile(path: string): Promise<BlockFile[]> {
    const { files, logger } = this.#runtime;
    try {
      return [await BlockFile.open(files, path)];
    } catch (error) {
      logger.error({ file: path, error: loggedText(error) }, damage);
      // Delete the damaged file, so that the mirror downloads it again.
      if (this.#mirror !== undefined && !(error instanceof FileError)) await files.remove(path);
      return [];
    }
  }

  /** Begins a new open block at `offset`. `ends` has each shard's latest run before this offset. */
  #continueAt(offset: number, ends: Ends): void {
    for (const [shard, cause, run] of ends) this.#ends.set(shard, { cause, run });
    this.#open = new BlockBuilder(offset);
  }

  /** Returns the paths of the block files that begin below `end`, oldest first. */
  async #pathsBelow(end: number): Promise<string[]> {
    const ranges = (await this.#runtime.files.list(this.#folder)).flatMap(({ name }) => parseBlockName(name) ?? []);
    const below = uncovered(ranges, (range) => range).filter(({ base }) => base < end);
    return below.map((range) => `${this.#folder}/${blockName(range)}`);
  }

  /** See `MirroredHistory.adopt`. */
  async #adopt(): Promise<void> {
    const paths = await this.#pathsBelow(this.writtenEnd);
    const known = new Set(this.#files.map(({ path }) => path));
    const fresh: BlockFile[] = [];
    for (const path of paths) if (!known.has(path) && !this.#isStopped) fresh.push(...(await this.#openFile(path)));
    // Drop the files that other files cover. Their indexes stay in the LRU cache until they are evicted.
    this.#files = uncovered([...this.#files, ...fresh], ({ head }) => head);
    await this.#mirror?.removeCovered();
  }

  async #closeGap({ base, end }: Gap): Promise<void> {
    if (!this.#gaps.some((gap) => gap.base === base && gap.end === end)) return;
    const empty = new BlockBuilder(base);
    empty.end = end;
    const { head, parts } = empty.finish(this.#files.findLast((file) => file.head.base < base)?.head.ends ?? []);
    await replaceFile(this.#runtime.files, `${this.#folder}/${blockName(head)}`, ...parts);
    await this.#adopt();
    this.#mirror?.added();
  }

  /** Reads the topic, starting where the open block ends. */
  #read(): void {
    this.#subscription?.close();
    this.#subscription = this.#log.read(this.#open.end, {
      batch: (batch) => {
        // On a small disk, blocks that come late would take space that other records have counted on.
        if (this.#pending.push(batch) >= pendingMax || this.#blockBytes < smallBlockBytes) this.indexPending();
        else this.#pendingTimer ??= this.#runtime.clock.timer(pendingMsMax, () => this.indexPending());
      },
      caughtUp: () => this.#caughtUp(),
      // The topic is damaged. Finish opening anyway, so that the runs in files are searchable.
      trouble: () => this.#caughtUp(),
      lost: (logStart, error) => this.#lost(logStart, error),
    });
  }

  #lost(logStart: number, error: TaskdError): void {
    this.indexPending();
    const isTrimmed = error.code === ErrorCode.OFFSET_OUT_OF_RANGE && logStart > this.#open.end;
    if (isTrimmed && this.#mirror !== undefined) return void this.#skipTo(logStart, this.#mirror);
    // Log that runs are missing. The exception is a new store whose topic was trimmed before the first read: that store
    // simply starts at the topic's first offset.
    if (!isTrimmed || this.#open.end > 0) {
      this.#runtime.logger.error({ reason: loggedText(error) }, 'some ended runs are missing from the history');
    }
    if (this.#isStopped) return;
    if (!isTrimmed) return void this.#caughtUp();
    this.#open.end = logStart;
    this.#read();
  }

  /**
   * Called if the topic was trimmed past the read position. Resumes reading after the newest block that any broker has,
   * or at `logStart` if that is later. The skipped offsets become a gap, which the mirror fills.
   */
  async #skipTo(logStart: number, mirror: HistoryMirror): Promise<void> {
    try {
      await this.#inTurn(async () => {
        await mirror.fetchNewest(this.#open.end);
        const path = (await this.#pathsBelow(Number.POSITIVE_INFINITY)).at(-1);
        const [newest] = path === undefined ? [] : await this.#openFile(path);
        const { end = 0, ends = [] } = newest?.head ?? {};
        if (this.#isStopped || Math.max(end, logStart) <= this.#open.end) return;
        if (this.#open.count > 0) this.#close();
        this.#continueAt(Math.max(end, logStart), end > this.#open.end ? ends : []);
        mirror.added();
        await this.#adopt();
      });
    } catch (error) {
      this.#runtime.logger.warn(
        { error: loggedText(error) },
        'the files of the history could not be read: trying again',
      );
      await elapse(this.#runtime.clock, retryMs);
    }
    if (!this.#isStopped) this.#read();
  }

  #index({ records, appendTimestampMs }: CommittedBatch): void {
    for (const { offset, value } of records) {
      if (offset < this.#open.end) continue;
      this.#open.end = offset + 1;
      if (value !== undefined) this.#add(offset, value, appendTimestampMs);
      if (this.#open.isFull || this.#open.bytes >= this.#blockBytes) this.#close();
    }
  }

  #add(offset: number, value: Uint8Array, storedMs: number): void {
    const entry = this.#entry;
    if (!entry.read(value)) return;
    const { shard, cause, run } = entry;
    const last = this.#ends.get(shard);
    if (last === undefined) this.#ends.set(shard, { cause, run });
    // Skip duplicates, which occur when two schedulers write the same run.
    else if (cause < last.cause || (cause === last.cause && run <= last.run)) return;
    else {
      last.cause = cause;
      last.run = run;
    }
    this.#open.add(offset, entry, storedMs);
  }

  /** Begins a new block, and writes the full one. */
  #close(): void {
    const ends = Array.from(this.#ends, ([shard, { cause, run }]) => [shard, cause, run] as const);
    this.#full.push({ builder: this.#open, ends });
    this.#open = new BlockBuilder(this.#open.end, this.#spare);
    this.#spare = undefined;
    if (this.#full.length > fullBlocksMax) {
      this.#subscription?.close();
      this.#subscription = undefined;
    }
    this.#writing ??= this.#write();
  }

  async #write(): Promise<void> {
    for (let next = this.#full[0]; next !== undefined; next = this.#full[0]) {
      const { head, parts } = next.builder.finish(next.ends);
      const path = `${this.#folder}/${blockName(head)}`;
      const bytes = blockBytes(head);
      try {
        // A new leader may have many blocks to write. They must not take the room that the shards need for cleaning.
        if (this.#space?.fitsBesideReserve(bytes) === false) throw new FileError('ENOSPC', path);
        await replaceFile(this.#runtime.files, path, ...parts);
        this.#space?.appended(bytes);
        this.#files.push(new BlockFile(this.#runtime.files, path, head));
        this.#full.shift();
        this.#mirror?.added();
        if (!this.#searched.has(next.builder)) this.#spare = next.builder;
      } catch (error) {
        // It is safe to give up when stopping, because the runs are read from the topic again at the next start.
        if (this.#isStopped) break;
        this.#runtime.logger.warn({ path, error: loggedText(error) }, 'ended runs could not be written: trying again');
        await elapse(this.#runtime.clock, retryMs);
      }
    }
    this.#writing = undefined;
    if (this.#subscription === undefined && !this.#isStopped) this.#read();
  }

  #planRetention(): void {
    if (this.#isStopped) return;
    this.#timer = this.#runtime.clock.timer(
      retentionRoundMs,
      () => void this.expire().then(() => this.#planRetention()),
    );
  }

  readonly #replace: ReplaceBlocks = (old, fresh) => {
    for (const file of old) {
      this.#indexes.forget(file);
      this.#times.forget(file);
    }
    const at = this.#files.indexOf(old[0]!);
    this.#files.splice(at, old.length, ...(fresh === undefined ? [] : [fresh]));
    this.#mirror?.added();
  };

  /** The size of the block files. */
  get bytes(): number {
    return this.#files.reduce((sum, file) => sum + fileBytes(file), 0);
  }

  /** Deletes the oldest files, about `bytes` of them, to free disk space. Resolves with their size. */
  async dropOldest(bytes: number): Promise<number> {
    let dropped = 0;
    await this.#inTurn(async () => {
      const old: BlockFile[] = [];
      // The newest file records where the history ends.
      for (const file of this.#files.slice(0, -1)) {
        if (dropped >= bytes) break;
        dropped += fileBytes(file);
        old.push(file);
      }
      if (dropped > 0) await this.#retention.drop(old, this.#replace);
    });
    return dropped;
  }

  /** Removes the runs that have expired. */
  async expire(): Promise<void> {
    this.indexPending();
    try {
      await this.#inTurn(async () => {
        // Skip retention while blocks are missing. Retention could merge the files on both sides of a gap. The merged
        // file's offset range would include the gap, so all brokers would use that file instead of the missing blocks.
        if (this.#gaps.length > 0) return;
        await this.#retention.apply([...this.#files], this.#replace);
      });
    } catch (error) {
      this.#runtime.logger.warn(
        { error: loggedText(error) },
        'old runs could not be removed from the history: trying again',
      );
    }
  }
}

const fileBytes = ({ head }: BlockFile): number => (head.count === 0 ? 0 : blockBytes(head));

const damage = 'a history file is damaged: searches will miss its runs';
