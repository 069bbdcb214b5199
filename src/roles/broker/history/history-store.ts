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
 *
 * The topic has two more kinds of record. The details of a run wait in waiting-pieces.ts, and then go into the block of
 * its entry. Erasures go to erasures.ts.
 */

import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { isAmple, poolBytes } from '../../../base/pool-sizes.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { AgeClock } from '../../../runtime/age-clock.js';
import type { Timer } from '../../../runtime/clock.js';
import { FileError } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { replaceFile } from '../../../runtime/whole-file.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { DiskSpace } from '../../../storage/log/disk-space.js';
import type { CommittedBatch, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';
import { HistoryMirror } from '../mirror/history-mirror.js';
import type { MirrorTerm } from '../mirror/mirror-term.js';
import { BlockBuilder } from './block-builder.js';
import { BlockFile, blockBytes, type Ends } from './block-file.js';
import { BlockFolder } from './block-folder.js';
import { type BlockRange, blockName, type Gap } from './block-ranges.js';
import { CatchUp } from './catch-up.js';
import { completeSinceMs, countedFromMs } from './coverage.js';
import { Entry } from './entry.js';
import { Erasures } from './erasures.js';
import { artifactsOf, erasedArtifactsOf, keptRuns } from './kept-runs.js';
import { HistoryRetention } from './retention.js';
import type { HistoryView, SearchedBlock } from './search.js';
import { type Release, Sweeper, stillCopying } from './sweeper.js';
import { WaitingPieces } from './waiting-pieces.js';

export interface HistoryOptions {
  /** How long to keep runs, unless their app has a retention of its own. */
  readonly retentionMs: number;
  /** How many bytes of entries to keep per app. */
  readonly retentionBytes: number;
  /** How many bytes of details to keep per app. */
  readonly detailBytes?: number;
  /** Limits the size of blocks on a small disk, and keeps them out of the reserve on a full one. */
  readonly space?: Pick<DiskSpace, 'segmentBytes' | 'fitsBesideReserve' | 'appended'>;
}

export const historyDefaults: Required<Omit<HistoryOptions, 'space'>> = {
  retentionMs: 30 * 24 * 3_600_000,
  retentionBytes: 1024 * 1024 * 1024,
  detailBytes: 1024 * 1024 * 1024,
};

export interface StoreLinks {
  readonly mirrorTerm?: MirrorTerm | undefined;
  readonly stopping?: AbortSignal;
  /**
   * Set if the files may be rebuilt from the topic. The store then appends each app's retention
   * again before the topic deletes it. It also writes the open block before that, and when it stops.
   */
  readonly topic?: Pick<TaskLog, 'append'>;
  /** If this returns false, reads are refused while the index is paused, because they would lack the latest runs. */
  readonly mayLag?: () => boolean;
  /** Called when the file of a block could not be read. It may be damaged or missing. */
  readonly onUnreadable?: (block: BlockRange) => void;
}

export interface WipeOptions {
  /** True if no user has asked for the wipe. It then removes no expired run while the clock may be wrong. */
  readonly isAutomatic?: boolean;
}

/** Call `indexPending` when this many batches are pending. */
const pendingMax = 4;
/** Call `indexPending` at the latest when a batch has been pending for this long. */
const pendingMsMax = 100;
const smallBlockBytes = 1024 * 1024;
const retryMs = 5_000;
const retentionRoundMs = 600_000;
/** How long a wipe waits for the entry of a run whose details have begun to arrive. */
const piecesMsMax = 5_000;
/** How long a wipe waits until the blocks in memory are written. */
const flushMsMax = 60_000;
/** How long `currentEnds` and `fileNames` wait for that. */
const writeMsMax = 5_000;
const pollMs = 10;

const { HISTORY_ENDED_RUN, HISTORY_RUN_DETAIL, HISTORY_ERASURE } = taskd.HistoryRecordType;

interface FullBlock {
  builder: BlockBuilder;
  readonly ends: Ends;
  readonly state: Uint8Array;
}

export class HistoryStore {
  readonly #runtime: Runtime;
  readonly #log: Pick<TaskLog, 'read'>;
  readonly #options: HistoryOptions;
  readonly #topic: StoreLinks['topic'];
  readonly #mayLag: StoreLinks['mayLag'];
  readonly #ages: AgeClock;
  readonly #erasures = new Erasures();
  readonly #pieces = new WaitingPieces();
  readonly #folder: BlockFolder;
  readonly #retention: HistoryRetention;
  readonly #mirror: HistoryMirror | undefined;
  readonly #sweeper: Sweeper;
  readonly #catchUp: CatchUp;
  readonly #stopping = new AbortController();
  /** Batches that were read from the topic, but are not in a block yet. */
  #pending: CommittedBatch[] = [];
  #pendingTimer: Timer | undefined;
  #full: FullBlock[] = [];
  #open = new BlockBuilder(0);
  /** When the topic stored the first record of the open block. */
  #openSinceMs = Number.POSITIVE_INFINITY;
  /** The next offset to index. After a start it can be below the open block: see `BlockFolder.open`. */
  #nextOffset = 0;
  /** A block that has been written to its file. The next block reuses its memory, unless a garbage collection comes first. */
  #spare: WeakRef<BlockBuilder> | undefined;
  /** Blocks that were passed to a search. Their memory must not be reused, because the search could still read it. */
  readonly #searched = new WeakSet<BlockBuilder>();
  /**
   * By shard: the latest run in the history. `cause` is the offset of the record that ended the run, in the shard's
   * log. Runs are ordered by `cause`, and then by their id, `run`.
   */
  readonly #ends = new Map<number, { cause: number; run: number }>();
  readonly #entry = new Entry();
  #subscription: LogSubscription | undefined;
  /** True while the topic isn't indexed, because too many blocks or ids of erased runs are in memory. */
  #isPaused = false;
  #hasFailedWrite = false;
  /** Set if the topic has a damage that reading can't pass. */
  #damage: TaskdError | undefined;
  #writing: Promise<void> | undefined;
  #timer: Timer | undefined;
  #opened: () => void = () => {};

  private constructor(
    runtime: Runtime,
    path: string,
    log: Pick<TaskLog, 'read'>,
    options: HistoryOptions,
    { mirrorTerm, topic, mayLag, onUnreadable }: StoreLinks,
  ) {
    this.#runtime = runtime;
    this.#log = log;
    this.#options = options;
    this.#topic = topic;
    this.#mayLag = mayLag;
    this.#ages = new AgeClock(runtime.clock);
    this.#catchUp = new CatchUp(runtime.clock, () => this.#poke());
    const folder = new BlockFolder(runtime, path, this.#erasures, mirrorTerm && (() => this.#mirror!.added()));
    folder.onUnreadable = onUnreadable;
    this.#folder = folder;
    this.#retention = new HistoryRetention(folder.rewriter, {
      bytesMax: options.retentionBytes,
      detailBytesMax: options.detailBytes ?? historyDefaults.detailBytes,
      hasOwnRetention: (app, state) => this.#erasures.retentionMs(app, state) > 0,
      isOld: (storedMs) => this.#ages.isOlder(storedMs, options.retentionMs),
      leavesNoGaps: mirrorTerm !== undefined,
    });
    this.#mirror =
      mirrorTerm &&
      new HistoryMirror(mirrorTerm, {
        count: () => folder.files.length,
        writtenEnd: () => this.writtenEnd,
        current: (blocks) => folder.current(blocks),
        adopt: () => folder.inTurn(() => folder.adopt(this.writtenEnd)),
        close: (gap) => folder.inTurn(() => this.#closeGap(gap)),
      });
    const swept = { flush: () => this.#flush(), swept: () => this.#resume() };
    const links = { mirror: this.#mirror, stopping: this.#stopping.signal };
    this.#sweeper = new Sweeper(runtime, folder, this.#erasures, swept, links);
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
    links: StoreLinks = {},
  ): Promise<HistoryStore> {
    const { stopping } = links;
    const store = new HistoryStore(runtime, folder, log, options, links);
    const { end, readFrom } = await store.#folder.open();
    store.#continueAt(end, store.#folder.files.at(-1)?.head.ends ?? []);
    store.#nextOffset = Math.min(end, readFrom);
    await new Promise<void>((resolve) => {
      store.#opened = resolve;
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
    void store.#sweeper.forgetIds();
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

  /** Like `ends`, but includes all runs that the topic had before this call. */
  async currentEnds(): Promise<taskd.HistoryEnd[]> {
    do {
      if (!(await this.#waitUntil(writeMsMax, () => !this.#isPaused))) throw unwritten();
      await this.#reachEnd();
    } while (this.#isPaused);
    return this.ends;
  }

  /** True while the files can't follow the topic. */
  get isBehind(): boolean {
    return this.#isPaused || this.#hasFailedWrite;
  }

  /** Writes the runs that are in memory, if the disk allows that. Returns the files that a copy of the store needs. */
  async fileNames(): Promise<string[]> {
    if (this.#damage !== undefined) throw this.#damage;
    this.indexPending();
    const { base, end } = this.#open;
    if (end > base && !this.#isPaused) this.#close();
    await this.#waitUntil(writeMsMax, () => this.writtenEnd >= end);
    this.#stopping.signal.throwIfAborted();
    return this.#folder.files.map(({ head }) => blockName(head));
  }

  /** Runs `read` on a view that obeys all erasures from before this call. Repeats it if that view became outdated. */
  async read<T>(read: (view: HistoryView) => Promise<T>): Promise<T> {
    const trouble = await this.#reachEnd();
    // The files stay searchable while the topic is damaged, unless it may have erasures that couldn't be read.
    if (trouble && (trouble.code === ErrorCode.NOT_READY || this.#erasures.lastOffset !== undefined)) throw trouble;
    if (this.#isPaused && this.#mayLag?.() === false) throw notReady('the history is catching up: try again', 100);
    for (;;) {
      const { generation } = this.#erasures;
      const nowMs = Math.floor(this.#runtime.clock.wallMs());
      this.#erasures.correctTimes(nowMs);
      let isOutdated = false;
      const failed = (block: SearchedBlock, error: unknown): boolean => {
        isOutdated ||= this.#folder.failed(block, error);
        return isOutdated;
      };
      const result = await read({ blocks: this.blocks(), hidden: this.#erasures.hidden(() => nowMs), failed });
      if (!isOutdated && generation === this.#erasures.generation) return result;
      this.#stopping.signal.throwIfAborted();
    }
  }

  /**
   * Returns the artifact digests that an app's readable runs mention, as buffers of concatenated digests. Rejects with
   * NOT_READY while blocks are missing.
   */
  artifactsOf(app: string): Promise<Uint8Array[]> {
    return this.read((view) => {
      // On Kafka, shards forget their ended runs however far the index lags.
      if (this.#isPaused && this.#topic !== undefined) throw unwritten();
      if (this.#gaps.length === 0) return artifactsOf(view, app);
      const message = 'this broker is still copying the history from the other brokers, so no artifact was deleted';
      throw notReady(message, 1_000);
    });
  }

  /** Returns the app's artifacts that the next wipe will release, except those of runs that have expired in the files. */
  erasedArtifactsOf(app: string): Promise<Map<string, number>> {
    return this.read(async (view) => {
      if (this.#erasures.lastOffset !== undefined && this.#gaps.length > 0) throw stillCopying();
      const found = await erasedArtifactsOf(view, app);
      // Add these last, because a rewrite moves digests from the files to there.
      for (const [hex, ms] of this.#erasures.artifactsOf(app)) found.set(hex, Math.max(ms, found.get(hex) ?? 0));
      return found;
    });
  }

  /** Tells for each of `runs` whether a read may return its values. Rejects with NOT_READY while blocks are missing. */
  keptRuns(shard: number, runs: readonly number[]): Promise<boolean[]> {
    return this.read((view) => {
      if (this.#gaps.length > 0) throw stillCopying();
      if (this.#isPaused || this.#damage !== undefined) throw this.#damage ?? unwritten();
      return keptRuns(view, shard, runs);
    });
  }

  /** A wipe has something to do if `lastOffset` has changed since the last one, or if an app has a retention. */
  erasures(): Promise<{ lastOffset: number | undefined; hasRetention: boolean }> {
    return this.read(async () => ({
      lastOffset: this.#erasures.lastOffset,
      hasRetention: this.#erasures.hasRetention,
    }));
  }

  /**
   * Removes the values of erased and expired runs from the files: see sweeper.ts. Resolves with the offset below which
   * the topic may be trimmed. Brokers that are away delete their old files when they are back.
   */
  async wipe(release: Release, { isAutomatic = false }: WipeOptions = {}): Promise<number> {
    const { clock } = this.#runtime;
    do {
      if (!(await this.#waitUntil(flushMsMax, () => !this.#isPaused))) throw unwritten();
      const trouble = await this.#reachEnd();
      if (trouble !== undefined) throw trouble;
    } while (this.#isPaused);
    const end = this.#open.end;
    // After the trim, a restart can't read waiting pieces again. Those of an erased run must not keep the topic whole.
    await this.#waitUntil(piecesMsMax, () => this.#pieces.firstOffset >= end);
    this.#pieces.dropBelow(end);
    const nowMs = Math.floor(clock.wallMs());
    this.#erasures.correctTimes(nowMs);
    const isTrusted = (ms: number): boolean => !isAutomatic || this.#ages.isOlder(0, ms);
    await this.#sweeper.sweep(
      this.#erasures.hidden((ms) => (isTrusted(ms) ? nowMs : 0)),
      release,
    );
    return end;
  }

  /** Returns all blocks, newest first. */
  blocks(): SearchedBlock[] {
    this.indexPending();
    const inMemory = [...this.#full.map(({ builder }) => builder), this.#open];
    for (const builder of inMemory) this.#searched.add(builder);
    return [...this.#folder.blocks(this.writtenEnd), ...inMemory].reverse();
  }

  /** The history has all runs of the wanted apps that ended at this time or later. Infinite if it has no runs. */
  completeSinceMs(isWanted: (app: string) => boolean): number {
    const heads = this.#folder.files.map(({ head }) => head);
    const inMemory = [...this.#full.map(({ builder }) => builder.fromMs), this.#open.fromMs];
    return Math.min(...inMemory, completeSinceMs(heads, this.writtenEnd, this.#options.retentionBytes, isWanted));
  }

  /** Expired runs that ended before this time may be missing from charts. */
  get countedFromMs(): number {
    const heads = this.#folder.files.map(({ head }) => head);
    return countedFromMs(heads, heads);
  }

  async stop(): Promise<void> {
    this.indexPending();
    const hasUnwritten = this.#open.end > this.#open.base && !this.#isStopped;
    if (hasUnwritten && this.#topic !== undefined && this.#damage === undefined) this.#close();
    const stopping = new TaskdError(ErrorCode.DRAINING, 'this broker is stopping: ask another one');
    this.#stopping.abort(stopping);
    this.#catchUp.fail(stopping);
    this.#subscription?.close();
    this.#timer?.cancel();
    this.#opened();
    await Promise.all([this.#writing, this.#folder.stop()]);
  }

  /** The offset at which the blocks in memory begin. */
  get writtenEnd(): number {
    return (this.#full[0]?.builder ?? this.#open).base;
  }

  get #isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  /** A size at which a block is full, if the disk is too small for blocks of the usual size. */
  get #blockBytes(): number {
    return this.#options.space?.segmentBytes ?? Number.POSITIVE_INFINITY;
  }

  get #gaps(): Gap[] {
    return this.#folder.gaps(this.writtenEnd);
  }

  /** Begins a new open block at `offset`. `ends` has each shard's latest run before this offset. */
  #continueAt(offset: number, ends: Ends): void {
    for (const [shard, cause, run] of ends) this.#ends.set(shard, { cause, run });
    this.#open = new BlockBuilder(offset);
  }

  async #closeGap({ base, end }: Gap): Promise<void> {
    if (!this.#gaps.some((gap) => gap.base === base && gap.end === end)) return;
    await this.#folder.closeGap({ base, end });
    await this.#folder.adopt(this.writtenEnd);
    this.#mirror?.added();
  }

  /** Resolves with false if `isDone` is still false after `ms`. */
  async #waitUntil(ms: number, isDone: () => boolean): Promise<boolean> {
    const { clock } = this.#runtime;
    for (const endMs = clock.monotonicMs() + ms; !isDone(); this.indexPending()) {
      if (clock.monotonicMs() >= endMs) return false;
      await elapse(clock, pollMs, this.#stopping.signal);
    }
    return true;
  }

  /** Obeys all erasures that the topic has now. Returns an error if the topic can't be read. */
  async #reachEnd(): Promise<TaskdError | undefined> {
    this.#stopping.signal.throwIfAborted();
    const trouble = this.#damage ?? (await this.#catchUp.wait());
    this.#stopping.signal.throwIfAborted();
    this.indexPending();
    return trouble;
  }

  #poke(): void {
    if (this.#subscription !== undefined) this.#subscription.poke();
    else if (!this.#erasures.isFull) this.#readErasures();
  }

  /** Reads the topic, starting where the index ends. */
  #read(): void {
    this.#subscription?.close();
    this.#isPaused = false;
    this.#subscription = this.#log.read(this.#nextOffset, {
      batch: (batch) => {
        // On a small disk, blocks that come late would take space that other records have counted on.
        if (this.#pending.push(batch) >= pendingMax || this.#blockBytes < smallBlockBytes) this.indexPending();
        else this.#pendingTimer ??= this.#runtime.clock.timer(pendingMsMax, () => this.indexPending());
      },
      caughtUp: (_end, beganMs) => {
        this.#opened();
        this.#catchUp.reached(beganMs);
      },
      trouble: (error) => this.#troubled(error),
      lost: (logStart, error) => this.#lost(logStart, error),
    });
  }

  /** Reads only the erasures. So the files stay searchable while a full disk keeps the index paused. */
  #readErasures(from = this.#nextOffset): void {
    this.#subscription = this.#log.read(from, {
      batch: ({ records, appendTimestampMs }) => {
        for (const { type, offset, value } of records) {
          if (type === HISTORY_ERASURE && value !== undefined) this.#obey(offset, value, appendTimestampMs);
        }
      },
      caughtUp: (_end, beganMs) => this.#catchUp.reached(beganMs),
      trouble: (error) => this.#catchUp.fail(error),
      lost: (logStart, error) => {
        this.#subscription?.close();
        this.#subscription = undefined;
        if (error.code === ErrorCode.OFFSET_OUT_OF_RANGE && logStart > from) this.#readErasures(logStart);
        else this.#catchUp.fail(error);
      },
    });
  }

  #pause(): void {
    this.#subscription?.close();
    this.#subscription = undefined;
    this.#isPaused = true;
  }

  #resume(): void {
    if (this.#isPaused && !this.#isStopped && this.#full.length === 0 && !this.#erasures.isFull) this.#read();
  }

  /** The topic is damaged. Finishes opening anyway, so that the runs in files are searchable. */
  #troubled(error: TaskdError): void {
    this.#opened();
    this.#catchUp.fail(error);
  }

  #lost(logStart: number, error: TaskdError): void {
    this.indexPending();
    if (this.#isStopped || this.#isPaused) return;
    const isTrimmed = error.code === ErrorCode.OFFSET_OUT_OF_RANGE && logStart > this.#nextOffset;
    if (this.#nextOffset < this.#open.end) {
      // The runs of these records are in files already.
      this.#nextOffset = isTrimmed ? Math.min(logStart, this.#open.end) : this.#open.end;
      return void this.#read();
    }
    if (isTrimmed && this.#mirror !== undefined) return void this.#skipTo(logStart, this.#mirror);
    // Log that runs are missing. The exception is a new store whose topic was trimmed before the first read: that store
    // simply starts at the topic's first offset.
    if (!isTrimmed || this.#open.end > 0) {
      this.#runtime.logger.error({ reason: loggedText(error) }, 'some ended runs are missing from the history');
    }
    if (!isTrimmed) {
      this.#damage = error;
      return void this.#troubled(error);
    }
    this.#open.removed += logStart - this.#open.end;
    this.#open.end = this.#nextOffset = logStart;
    this.#read();
  }

  /**
   * Called if the topic was trimmed past the read position. Resumes reading after the newest block that any broker has,
   * or at `logStart` if that is later. The skipped offsets become a gap, which the mirror fills.
   */
  async #skipTo(logStart: number, mirror: HistoryMirror): Promise<void> {
    const folder = this.#folder;
    try {
      await folder.inTurn(async () => {
        await mirror.fetchNewest(this.#open.end);
        const newest = await folder.newest();
        const { end = 0, ends = [] } = newest?.head ?? {};
        const next = Math.max(end, logStart);
        if (this.#isStopped || next <= this.#open.end) return;
        const state = await folder.learnState(newest === undefined ? [] : [newest]);
        if (this.#open.count > 0) this.#close();
        this.#continueAt(next, end > this.#open.end ? ends : []);
        this.#nextOffset = Math.min(next, Math.max(state?.readFrom ?? 0, logStart));
        if (end < logStart) folder.unknownBelow = logStart;
        mirror.added();
        await folder.adopt(this.writtenEnd);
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
    for (const { offset, type, value } of records) {
      if (offset < this.#nextOffset) continue;
      this.#nextOffset = offset + 1;
      const isNew = offset >= this.#open.end;
      if (isNew) {
        this.#open.end = offset + 1;
        this.#openSinceMs = Math.min(this.#openSinceMs, appendTimestampMs);
      }
      if (value === undefined) continue;
      if (type === HISTORY_RUN_DETAIL) this.#pieces.add(offset, value, appendTimestampMs);
      else if (type === HISTORY_ERASURE) this.#obey(offset, value, appendTimestampMs);
      else if (type === HISTORY_ENDED_RUN && this.#entry.read(value)) {
        const pieces = this.#pieces.take(this.#entry, appendTimestampMs);
        if (!isNew) continue;
        const isDuplicate = !this.#advanceEnd(this.#entry);
        this.#erasures.noteEntry(this.#entry, offset, isDuplicate);
        if (!isDuplicate) this.#open.add(offset, this.#entry, appendTimestampMs, pieces);
        const fillsPool = pieces.length > 0 && this.#open.detailBytes >= poolBytes(this.#runtime, 'historyBlock');
        if (this.#open.isFull || this.#open.bytes >= this.#blockBytes || fillsPool) this.#close();
      }
    }
  }

  #obey(offset: number, value: Uint8Array, storedMs: number): void {
    let erasure: taskd.Erasure;
    try {
      erasure = taskd.Erasure.decode(value);
    } catch {
      return void this.#runtime.logger.error({ offset }, 'an erasure in the history is malformed, and has no effect');
    }
    this.#erasures.take(erasure, offset, storedMs);
    if (erasure.runs.length === 0 || !this.#erasures.needsSweep) return;
    void this.#sweeper.forgetIds();
    if (!this.#erasures.isFull) return;
    this.#pause();
    // The sweep may need the mirror, which starts only when the store is open.
    if (this.#gaps.length > 0) this.#opened();
  }

  /** Returns false for a duplicate, which occurs when two schedulers write the same run. */
  #advanceEnd({ shard, cause, run }: Entry): boolean {
    const last = this.#ends.get(shard);
    if (last === undefined) this.#ends.set(shard, { cause, run });
    else if (cause < last.cause || (cause === last.cause && run <= last.run)) return false;
    else {
      last.cause = cause;
      last.run = run;
    }
    return true;
  }

  /** See `SweptStore.flush`. */
  async #flush(): Promise<number> {
    this.indexPending();
    const { base, end } = this.#open;
    this.#erasures.beginSweep((shard) => this.#ends.get(shard)?.cause ?? -1);
    if (end > base) this.#close();
    if (!(await this.#waitUntil(flushMsMax, () => this.writtenEnd >= end))) throw unwritten();
    return end;
  }

  /** Reading pauses when more blocks wait to be written. With more than half as many, a block is scanned in one go. */
  get #fullBlocksMax(): number {
    return isAmple(this.#runtime) ? 4 : 2;
  }

  /** Begins a new block, and writes the full one. */
  #close(): void {
    const ends = Array.from(this.#ends, ([shard, { cause, run }]) => [shard, cause, run] as const);
    const state = this.#folder.encodeState(Math.min(this.#open.end, this.#pieces.firstOffset));
    this.#full.push({ builder: this.#open, ends, state });
    this.#open = new BlockBuilder(this.#open.end, this.#spare?.deref());
    this.#openSinceMs = Number.POSITIVE_INFINITY;
    this.#spare = undefined;
    if (this.#full.length > this.#fullBlocksMax) this.#pause();
    this.#writing ??= this.#write();
  }

  async #write(): Promise<void> {
    const { space } = this.#options;
    for (let next = this.#full[0]; next !== undefined; next = this.#full[0]) {
      if (next.builder.detailBytes > 0 && space?.fitsBesideReserve(next.builder.bytes) === false) {
        next.builder = next.builder.withoutDetails();
      }
      // Waiting for the scan must not let so many blocks pile up that reading pauses.
      await next.builder.scan(this.#runtime, () => this.#isStopped || this.#full.length > this.#fullBlocksMax / 2);
      const { head, parts } = next.builder.finish(next.ends, { state: next.state });
      const path = `${this.#folder.path}/${blockName(head)}`;
      const bytes = blockBytes(head);
      try {
        // A new leader may have many blocks to write. They must not take the room that the shards need for cleaning.
        if (space?.fitsBesideReserve(bytes) === false) throw new FileError('ENOSPC', path);
        await replaceFile(this.#runtime.files, path, ...parts);
        space?.appended(bytes);
        this.#folder.files.push(new BlockFile(this.#runtime.files, path, head));
        this.#full.shift();
        this.#hasFailedWrite = false;
        this.#mirror?.added();
        if (!this.#searched.has(next.builder)) this.#spare = new WeakRef(next.builder);
      } catch (error) {
        // It is safe to give up when stopping, because the runs are read from the topic again at the next start.
        if (this.#isStopped) break;
        this.#hasFailedWrite = true;
        this.#runtime.logger.warn({ path, error: loggedText(error) }, 'ended runs could not be written: trying again');
        await elapse(this.#runtime.clock, retryMs);
      }
    }
    this.#writing = undefined;
    this.#resume();
  }

  #planRetention(): void {
    if (this.#isStopped) return;
    this.#timer = this.#runtime.clock.timer(retentionRoundMs, () => {
      this.#repeatRetentions();
      this.#closeOldBlock();
      void this.expire().then(() => this.#planRetention());
    });
  }

  /** See `StoreLinks.topic`. If the append fails, the next round tries again. */
  #repeatRetentions(): void {
    const old = this.#erasures.retentionsBefore(this.#runtime.clock.wallMs() - this.#options.retentionMs / 4);
    const records = old.map((erasure) => ({ type: HISTORY_ERASURE, value: taskd.Erasure.encode(erasure).finish() }));
    if (records.length > 0) this.#topic?.append(records, BatchClass.OWNER).catch(() => {});
  }

  /** See `StoreLinks.topic`. A block that fills slowly is written before the topic deletes its records. */
  #closeOldBlock(): void {
    const isOld = this.#openSinceMs < this.#runtime.clock.wallMs() - this.#options.retentionMs / 4;
    if (isOld && this.#topic !== undefined && !this.#isPaused) this.#close();
  }

  /** The size of the block files. */
  get bytes(): number {
    return this.#folder.files.reduce((sum, file) => sum + fileBytes(file), 0);
  }

  /** Frees about `bytes` of disk space: first the oldest details, then the oldest files. Resolves with the bytes freed. */
  async dropOldest(bytes: number): Promise<number> {
    const folder = this.#folder;
    let dropped = 0;
    await folder.inTurn(async () => {
      // A rewrite while blocks are missing could outrank a newer revision that this broker doesn't have yet.
      for (const file of this.#gaps.length > 0 ? [] : folder.files.filter(({ detailBytes }) => detailBytes > 0)) {
        if (dropped >= bytes) return;
        try {
          await this.#retention.dropDetails(file, folder.replace);
          dropped += file.detailBytes;
        } catch {
          // Without room for the new file, only whole files can go.
          break;
        }
      }
      const old: BlockFile[] = [];
      // The newest file records where the history ends.
      for (const file of folder.files.slice(0, -1)) {
        if (dropped >= bytes) break;
        dropped += fileBytes(file);
        old.push(file);
      }
      if (old.some((file) => fileBytes(file) > 0)) await this.#retention.drop(old, folder.replace);
    });
    return dropped;
  }

  /** Removes the runs and details that exceed the server's limits. */
  async expire(): Promise<void> {
    this.indexPending();
    try {
      await this.#folder.inTurn(async () => {
        // Skip retention while blocks are missing. Retention could merge the files on both sides of a gap. The merged
        // file's offset range would include the gap, so all brokers would use that file instead of the missing blocks.
        if (this.#gaps.length > 0) return;
        await this.#retention.apply([...this.#folder.files], this.#folder.replace);
      });
    } catch (error) {
      this.#runtime.logger.warn(
        { error: loggedText(error) },
        'old runs could not be removed from the history: trying again',
      );
    }
  }
}

const fileBytes = ({ head }: BlockFile): number =>
  head.count === 0 && head.expired === undefined ? 0 : blockBytes(head);

function unwritten(): TaskdError {
  return notReady("the history's latest runs are not in its files yet: check that the disk has space", retryMs);
}
