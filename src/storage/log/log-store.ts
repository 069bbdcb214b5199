import { hexOf } from '../../base/digest.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { segmentBytesMax } from '../../base/limits.js';
import { loggedText } from '../../base/logged-error.js';
import { Mutex } from '../../base/mutex.js';
import { partitionKey } from '../../base/partition-key.js';
import { ownRelease, type Release, releaseFor } from '../../model/releases.js';
import { AgeClock, heldAfterJumpMs } from '../../runtime/age-clock.js';
import type { Timer } from '../../runtime/clock.js';
import type { FolderLock } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { replaceFile } from '../../runtime/whole-file.js';
import { type DataFolder, type DataFolderOptions, openDataFolder } from './data-folder.js';
import { Device, HangWatch } from './device.js';
import { DiskSpace, type SpaceOptions } from './disk-space.js';
import type { LogHost } from './log-host.js';
import type { LogCut } from './log-keeper.js';
import { encodeMeta } from './meta-file.js';
import { PartitionLog } from './partition-log.js';
import { ReadHandles } from './read-handles.js';
import { recover } from './recovery.js';
import { type ReplicaState, replicaFolder } from './replica-state.js';
import { segmentName } from './segment.js';
import { encodeSnapshot, type LogSnapshot, writeSnapshot } from './snapshot-file.js';
import type { StateJournal } from './state-journal.js';
import { shortageOf, storageFailed } from './storage-error.js';
import { TailCacheBudget } from './tail-cache.js';
import { Trash } from './trash.js';

const tailCacheBytesMax = 128 * 1024 * 1024;
/** Internal topics need a smaller cache, because their readers stay close to the end of the log. */
const internalTailCacheBytesMax = 24 * 1024 * 1024;
/** Maximum number of segment files open for reading. Each log also has its last segment open for writing. */
const readHandlesMax = 256;
/**
 * After a sync, wait this long before storing the new recovery points in the state journal. A log's *recovery point* is
 * the offset below which everything is known to be on disk. Crash recovery reads and rewrites only the batches after
 * that offset.
 */
const recoveryPointMs = 1_000;

export interface LogStoreOptions extends DataFolderOptions {
  /** Maximum size of a segment file. Default `segmentBytesMax`. */
  readonly segmentBytes?: number;
  /** If set, the store watches the free disk space and keeps a reserve. */
  readonly space?: SpaceOptions;
  /**
   * Memory limit for recently appended batches. All users' topics share one cache (default 128 MiB), and all internal
   * topics share another (default 24 MiB). If set, neither cache is larger than this.
   */
  readonly tailCacheBytesMax?: number;
  /** While this returns true, the caches shrink. */
  readonly isMemoryShort?: (() => boolean) | undefined;
}

function tailCacheBudget(options: LogStoreOptions, bytesMax: number): TailCacheBudget {
  return new TailCacheBudget(Math.min(options.tailCacheBytesMax ?? bytesMax, bytesMax), options.isMemoryShort);
}

/** One replica of one partition on this disk. A `replicaId` is never reused in the same data folder. */
export interface ReplicaInfo {
  readonly topicId: number;
  readonly partition: number;
  readonly replicaId: number;
}

/** Initial term, Raft state and snapshot of a new log on a replicated broker. */
export interface LogSeed extends Partial<Pick<ReplicaState, 'term' | 'raft'>> {
  readonly snapshot?: Pick<LogSnapshot, 'end' | 'bytes'> | undefined;
}

/** The logs of one data folder. */
export class LogStore {
  readonly clusterId: string;
  /** 32 hexadecimal digits, chosen at random when the folder was created. */
  readonly diskId: string;
  readonly space: DiskSpace;
  /**
   * Called when the state journal can't be written, or the data folder has vanished. All appends then fail, and the
   * process should exit.
   */
  onFailed: (error: TaskdError) => void = () => {};
  /** Schedules the syncs of all logs. */
  readonly device: Device = new Device();
  readonly hangWatch: HangWatch;
  readonly #runtime: Runtime;
  readonly #folder: string;
  readonly #lock: FolderLock;
  readonly #journal: StateJournal;
  readonly #host: LogHost;
  readonly #logs = new Map<string, Promise<PartitionLog>>();
  /** Keys are `topicId/partition`. */
  readonly #replicas = new Map<string, ReplicaState>();
  readonly #open = new Set<PartitionLog>();
  readonly #trash: Trash;
  readonly #release: Release;
  #needs: Release;
  readonly #raising = new Mutex();
  #timer: Timer | undefined;
  #isClosed = false;

  private constructor(
    runtime: Runtime,
    folder: string,
    { lock, journal, clusterId, diskId, needs }: DataFolder,
    options: LogStoreOptions,
  ) {
    this.clusterId = clusterId;
    this.diskId = hexOf(diskId);
    this.#needs = needs;
    this.#release = options.release ?? ownRelease;
    this.#runtime = runtime;
    this.#folder = folder;
    this.#lock = lock;
    this.hangWatch = new HangWatch(runtime.clock, runtime.logger, this.device);
    this.device.onSync = () => this.hangWatch.watch();
    this.#journal = journal;
    const space = new DiskSpace(runtime, folder, options.space ?? { reserveBytesMax: 0 }, () => {
      let bytes = 0;
      for (const log of this.#open) bytes += log.unsyncedBytes;
      return bytes;
    });
    space.onLow = (isLow) => {
      if (isLow) void this.#trash.empty(true);
    };
    // If the folder is gone, fail the store. Writes to open files would still succeed, but taskd would not find those
    // records after a restart.
    space.onGone = (cause) => {
      const remedy = 'put it back, or start taskd with its new path; move a data folder only while taskd is stopped';
      this.#fail(storageFailed(`the data folder ${folder} was moved or deleted`, remedy, cause));
    };
    this.space = space;
    const ages = new AgeClock(runtime.clock, (aheadMs) => {
      const fields = { aheadMs, heldMs: heldAfterJumpMs };
      runtime.logger.warn(fields, 'the clock has jumped ahead: check it. Time-based retention is paused for a day');
    });
    this.#trash = new Trash(runtime, folder, ages);
    this.#host = {
      journal,
      space,
      ages,
      handles: new ReadHandles(runtime.files, readHandlesMax),
      device: this.device,
      tailCacheBudgets: {
        users: tailCacheBudget(options, tailCacheBytesMax),
        internal: tailCacheBudget(options, internalTailCacheBytesMax),
      },
      segmentBytes: options.segmentBytes ?? segmentBytesMax,
      recoveryPointMoved: (now) => this.#recoveryPointMoved(now),
    };
    journal.onFailed = (error) => this.#fail(error);
    journal.makeRoom = () => space.makeJournalRoom();
    journal.onRoomUsed = () => space.journalWritten();
    journal.waitsForSpace = true;
    for (const state of [...journal.states()].sort((a, b) => a.replicaId - b.replicaId)) {
      // A crash during `replace` can leave both the old and the new replica in the journal. Keep the new one, which has
      // the higher id.
      const replaced = this.#find(state.topicId, state.partition);
      if (replaced !== undefined) journal.remove(replaced);
      this.#replicas.set(`${state.topicId}/${state.partition}`, state);
    }
  }

  /**
   * Opens a data folder, or creates it if it is missing. Checks or writes the file `meta`. Then reads the state
   * journal, and rewrites and syncs it as a new generation (see state-journal.ts).
   *
   * If any step fails, an existing folder is unchanged, and the promise rejects with a `TaskdError` that says what is
   * wrong and what to do:
   * - CONFLICT: the folder is in use or belongs to another cluster.
   * - INVALID: the path is not a data folder.
   * - UNSUPPORTED_VERSION: it needs a newer release.
   * - STORAGE_FAILED: it can't be read or written, or its journal is damaged.
   */
  static async open(runtime: Runtime, folder: string, options: LogStoreOptions = {}): Promise<LogStore> {
    const opened = await openDataFolder(runtime, folder, options);
    const store = new LogStore(runtime, folder, opened, options);
    try {
      if (options.space !== undefined) await store.space.start();
      await store.#reportUnknown();
      return store;
    } catch (error) {
      await store.close();
      throw storageFailed(`${folder} could not be read`, 'repair the disk or its permissions and try again', error);
    }
  }

  /** The release that the data needs, as the file `meta` says. */
  get needs(): Release {
    return this.#needs;
  }

  /** Marks the folder as needing these replay rules, unless it needs them already. Durable when it resolves. */
  raiseRules(rules: number): Promise<void> {
    return this.#raising.run(async () => {
      if (rules <= this.#needs.rules) return;
      if (this.#isClosed) throw new TaskdError(ErrorCode.CANCELLED, `${this.#folder} is closed`);
      if (rules > this.#release.rules) {
        throw new TaskdError(ErrorCode.CONFLICT, `the broker writes only what taskd ${this.#release.name} reads`);
      }
      const { files, logger } = this.#runtime;
      const [path, needs] = [`${this.#folder}/meta`, releaseFor(rules)];
      const meta = encodeMeta({ clusterId: this.clusterId, diskId: this.diskId, needs });
      await replaceFile(files, path, meta).catch((error: unknown) => {
        throw storageFailed(`${path} could not be written`, 'repair the disk, or free some space', error);
      });
      this.#needs = needs;
      logger.info({ rules }, `from now on, the data needs taskd ${needs.name} or later`);
    });
  }

  /** All replicas in the state journal, sorted by topic and partition. */
  replicas(): readonly ReplicaInfo[] {
    return Array.from(this.#journal.states(), ({ topicId, partition, replicaId }) => ({
      topicId,
      partition,
      replicaId,
    })).sort((a, b) => a.topicId - b.topicId || a.partition - b.partition);
  }

  /**
   * Creates an empty log that begins at `logStart`. The log is durable when the promise resolves. Rejects with
   * ALREADY_EXISTS if the store already has a replica of this partition.
   */
  create(topicId: number, partition: number, logStart = 0, seed: LogSeed = {}): Promise<PartitionLog> {
    const name = `${topicId}/${partition}`;
    if (this.#logs.has(name) || this.#find(topicId, partition) !== undefined) {
      const message = `partition ${partition} of topic ${topicId} already has a replica in ${this.#folder}`;
      return Promise.reject(new TaskdError(ErrorCode.ALREADY_EXISTS, message));
    }
    return this.#remember(name, () => this.#create(topicId, partition, logStart, seed));
  }

  /**
   * Closes a log, and replaces it by an empty one that begins at `logStart`. After a crash, the store has either the
   * old log or the new one. The old files go to the trash.
   */
  replace(log: PartitionLog, logStart: number, seed: LogSeed): Promise<PartitionLog> {
    const { topicId, partition } = log;
    return this.#remember(`${topicId}/${partition}`, async () => {
      await log.close();
      this.#open.delete(log);
      const made = await this.#create(topicId, partition, logStart, seed);
      await this.#trash.take(topicId, replicaFolder(log)).catch((error: unknown) => {
        this.#runtime.logger.warn(
          { folder: replicaFolder(log), error },
          'a replaced log could not be moved to the trash',
        );
      });
      return made;
    });
  }

  /**
   * Opens and recovers a log. A damaged log is opened read-only, with `problem` set. Rejects with NOT_FOUND if there is
   * no such replica, and with STORAGE_FAILED if the process has too many open files. After a success, a second call
   * returns the same object.
   */
  open(topicId: number, partition: number): Promise<PartitionLog> {
    const name = `${topicId}/${partition}`;
    const known = this.#logs.get(name);
    if (known !== undefined) return known;
    const state = this.#find(topicId, partition);
    if (state === undefined) {
      const message = `partition ${partition} of topic ${topicId} has no replica in ${this.#folder}`;
      return Promise.reject(new TaskdError(ErrorCode.NOT_FOUND, message));
    }
    return this.#remember(name, () => this.#recover(state));
  }

  /** Opens the log if it exists, else creates it. Use this for retries: a failed `create` may have stored the log. */
  openOrCreate(topicId: number, partition: number, seed: LogSeed = {}): Promise<PartitionLog> {
    const isKnown = this.#logs.has(`${topicId}/${partition}`) || this.#find(topicId, partition) !== undefined;
    return isKnown ? this.open(topicId, partition) : this.create(topicId, partition, 0, seed);
  }

  /**
   * Removes all logs of a topic: closes them and moves the topic's folder to `trash/`, where it is deleted after a day.
   * The removal is durable when the promise resolves. Does nothing if the store has no replica of the topic.
   */
  async remove(topicId: number): Promise<void> {
    const states = [...this.#replicas.values()].filter((state) => state.topicId === topicId);
    if (states.length === 0) return;
    for (const { partition } of states) {
      const name = `${topicId}/${partition}`;
      this.#replicas.delete(name);
      const log = await this.#logs.get(name);
      if (log === undefined) continue;
      await log.close();
      this.#logs.delete(name);
      this.#open.delete(log);
    }
    await this.#trash.take(topicId);
    for (const state of states) this.#journal.remove(state);
    await this.#journal.flush();
  }

  /** Deletes the files of the logs that `log` has replaced: in the trash, and where a crash has left them. */
  async removeReplaced(log: ReplicaInfo): Promise<void> {
    const { topicId, partition } = log;
    for (const { name } of await this.#runtime.files.list(`${this.#folder}/data/${topicId}`)) {
      const [number, replicaId] = name.split('-').map(Number);
      if (number === partition && replicaId! < log.replicaId)
        await this.#trash.take(topicId, `data/${topicId}/${name}`);
    }
    await this.#trash.removeOf(topicId);
  }

  /** Completes any `remove` that a crash interrupted after the topic's folder was moved to the trash. */
  async finishRemovals(): Promise<void> {
    for (const topicId of new Set(this.replicas().map((replica) => replica.topicId)))
      if (await this.#trash.has(topicId)) await this.remove(topicId);
  }

  /** Syncs the batches that wait for a flush interval. */
  flush(): void {
    for (const log of this.#open) if (log.flushIntervalMs > 0) log.flush();
  }

  /** Returns `LogKeeper.cut` of each open log, by `partitionKey`. All logs are cut at the same moment. */
  cut(): Map<number, LogCut> {
    const logs = [...this.#open];
    return new Map(logs.map((log) => [partitionKey(log.topicId, log.partition), log.keeper.cut(log)]));
  }

  /** The size of all open logs. */
  get bytes(): number {
    let bytes = 0;
    for (const log of this.#open) bytes += log.bytes;
    return bytes;
  }

  /** For metrics: number of segment files that are open for reading. */
  get readHandles(): number {
    return this.#host.handles.size;
  }

  /** For metrics: number of deleted topics whose files were removed from disk. */
  get topicsEmptied(): number {
    return this.#trash.removed;
  }

  /**
   * Call this periodically. Creates the reserve file if it is missing and there is room. Deletes expired logs from the
   * trash, or all of them if disk space is short.
   */
  async maintain(): Promise<void> {
    this.space.maintainReserve();
    await this.#trash.empty(this.space.isShort);
  }

  /** Syncs and closes every log, records in the journal where each log ends, and unlocks the folder. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#journal.waitsForSpace = false;
    this.#timer?.cancel();
    await this.#raising.idle();
    await this.space.stop();
    await Promise.allSettled(this.#logs.values());
    await Promise.all(Array.from(this.#open, (log) => log.close()));
    try {
      await this.#journal.flush();
    } catch (error) {
      if (!isTaskdError(error) || shortageOf(error.cause) === undefined) throw error;
      const fields = { folder: this.#folder, error: loggedText(error) };
      this.#runtime.logger.warn(fields, 'the disk is full: crash recovery will run at the next start');
    } finally {
      this.hangWatch.stop();
      await this.#journal.close();
      await this.#lock.release();
    }
  }

  /**
   * Logs a warning for each folder in `data/` that belongs to no known topic. Such folders are not deleted, because
   * they may have been put there by an operator or left behind by a crash.
   */
  async #reportUnknown(): Promise<void> {
    const { files, logger } = this.#runtime;
    const data = `${this.#folder}/data`;
    if (!(await files.exists(data))) return;
    const known = new Set(Array.from(this.#journal.states(), ({ topicId }) => String(topicId)));
    for (const { name } of await files.list(data)) {
      if (!known.has(name))
        logger.warn({ path: `${data}/${name}` }, 'this folder belongs to no known topic; it is kept');
    }
  }

  #find(topicId: number, partition: number): ReplicaState | undefined {
    return this.#replicas.get(`${topicId}/${partition}`);
  }

  /**
   * Caches the promise that `make()` returns, so that concurrent callers share one log. A rejected promise is evicted,
   * so the next call retries.
   */
  #remember(name: string, make: () => Promise<PartitionLog>): Promise<PartitionLog> {
    if (this.#isClosed) return Promise.reject(new TaskdError(ErrorCode.DRAINING, `${this.#folder} is closed`));
    const made = make();
    this.#logs.set(name, made);
    made.then(
      (log) => this.#open.add(log),
      () => this.#logs.delete(name),
    );
    return made;
  }

  /**
   * Creates and syncs the files and folders before adding the replica to the journal, so that the journal never refers
   * to missing files.
   */
  async #create(topicId: number, partition: number, logStart: number, seed: LogSeed): Promise<PartitionLog> {
    const { files, random } = this.#runtime;
    const { snapshot, ...fields } = seed;
    const state = { ...(await this.#newState(topicId, partition, random.u32(), logStart)), ...fields };
    const path = `${this.#folder}/${replicaFolder(state)}`;
    if (!(await files.exists(`${this.#folder}/meta`))) {
      // The data folder is gone. Don't create a new one at the same path: when taskd is restarted on the original
      // folder, it would not find the records that went to the new one.
      throw storageFailed(`${this.#folder} was moved or deleted`, 'put it back, and restart taskd');
    }
    try {
      await files.makeFolder(path);
      const handle = await files.open(`${path}/${segmentName(logStart)}`, 'create');
      await handle.dataSync();
      await handle.close();
      if (snapshot !== undefined) {
        await writeSnapshot(
          files,
          path,
          snapshot.end,
          encodeSnapshot(state.salt, { ...snapshot, endPosition: undefined }),
        );
        state.snapshotEnd = snapshot.end;
      }
      await files.syncFolder(path);
      await files.syncFolder(`${this.#folder}/data/${topicId}`);
      await files.syncFolder(`${this.#folder}/data`);
      await files.syncFolder(this.#folder);
    } catch (error) {
      await files.removeFolder(path).catch(() => {});
      throw storageFailed(`${path} could not be created`, 'repair the disk or its permissions and try again', error);
    }
    const replaced = this.#find(topicId, partition);
    if (replaced !== undefined) this.#journal.remove(replaced);
    this.#journal.put(state);
    this.#replicas.set(`${topicId}/${partition}`, state);
    await this.#journal.flush();
    return this.#recover(state);
  }

  /**
   * Returns the state of a new replica. Skips any replica id whose folder already exists. A crash can leave such a
   * folder behind, because the folder is created before the id is stored in the journal.
   */
  async #newState(topicId: number, partition: number, salt: number, logStart: number): Promise<ReplicaState> {
    for (;;) {
      const state = {
        topicId,
        partition,
        replicaId: this.#journal.newReplicaId(),
        salt,
        term: 0,
        logStart,
        recoveryPoint: logStart,
        clean: undefined,
        point: undefined,
        snapshotEnd: undefined,
        truncationEnd: undefined,
      };
      if (!(await this.#runtime.files.exists(`${this.#folder}/${replicaFolder(state)}`))) return state;
    }
  }

  async #recover(state: ReplicaState): Promise<PartitionLog> {
    const { files, logger } = this.#runtime;
    const path = `${this.#folder}/${replicaFolder(state)}`;
    const recovered = await recover(files, path, state, logger);
    if ((state.clean !== undefined || state.truncationEnd !== undefined) && recovered.problem === undefined) {
      state.clean = undefined;
      state.truncationEnd = undefined;
      this.#journal.put(state);
      await this.#journal.flush();
    }
    const log = new PartitionLog(this.#runtime, this.#host, path, state, recovered);
    if (state.raft !== undefined) log.committedEnd = state.recoveryPoint;
    if (log.problem === undefined) {
      await log.keeper.tidy().catch((error: unknown) => {
        // The log works without this step, and the next start repeats it.
        if (shortageOf(error) === undefined) throw error;
      });
    }
    return log;
  }

  #recoveryPointMoved(now: boolean): void {
    if (now) this.#storeRecoveryPoints();
    if (now || this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#runtime.clock.timer(recoveryPointMs, () => {
      this.#timer = undefined;
      this.#storeRecoveryPoints();
    });
  }

  /** Advances the recovery points of all logs, with one flush of the journal. */
  #storeRecoveryPoints(): void {
    if (this.#isClosed) return;
    let moved = false;
    for (const log of this.#open) moved = log.moveRecoveryPoint() || moved;
    // Ignore the rejection: the journal also reports failures through `onFailed`.
    if (moved) this.#journal.flush().catch(() => {});
  }

  #fail(error: TaskdError): void {
    for (const log of this.#open) log.fail(error);
    this.onFailed(error);
  }
}
