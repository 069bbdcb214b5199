/**
 * Watches the free space on the disk of a data folder. Also keeps two *reserves*: files that only occupy space, and
 * that taskd deletes when it needs that space.
 *
 * ```
 * enough ── free < 2 × minimum ──► short ── free < minimum ──► low ── free ≥ 9/8 of the minimum ──► short
 * ```
 *
 * While space is short, taskd frees what it can (see `pressure`). While it is low, new work is refused too, and only the
 * records that finish or remove work are written (see roles/broker/partitions/admission.ts). If the disk gets
 * completely full, taskd deletes the file `reserve` to make room for its own records. It recreates the file once that
 * would still leave 9/8 of the minimum free.
 *
 * The file `reserve-journal` is only for the state journal (see state-journal.ts). btrfs and ZFS never overwrite a
 * block in place, so on a full disk the journal needs space even for a change of a few bytes. `reserve-journal` is
 * deleted before such a write, and created again after it.
 *
 * The reserves are real files, because other programs could use up space that was merely left free.
 *
 * Free space is measured every second, and after large appends. Between two measurements, appended bytes are subtracted. The measurement
 * uses the path of the file `meta`, so it also notices if the folder was moved, deleted, emptied or unmounted.
 */
import type { DiskPressure } from '../../base/disk-pressure.js';
import { loggedText } from '../../base/logged-error.js';
import { settingName } from '../../base/setting-names.js';
import { type Timer, untilMultiple } from '../../runtime/clock.js';
import { FileError } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { MinFree } from './min-free.js';
import { ReserveFile } from './reserve-file.js';

export interface SpaceOptions {
  /** Refuse new work when less than this is free. Default: see `defaultMinFreeBytes`. */
  readonly minFreeBytes?: number;
  /** Maximum size of the file `reserve`. The file is also limited to 5 % of the disk. 0: no reserve. */
  readonly reserveBytesMax: number;
}

const reserveShareMax = 0.05;
/** Once space is low, users' records are refused until the free space exceeds the minimum by this fraction. */
const slackShare = 1 / 8;
/** The disk is short of space below this multiple of the minimum. */
const shortFactor = 2;
/** A segment takes at most this share of the disk, because a trim can free only whole segments. */
const segmentShare = 1 / 128;
/** Like `segmentShare`, as a share of the minimum, while the disk is short. */
const shortSegmentShare = 1 / 16;
const segmentBytesMin = 128 * 1024;
const preallocatedShare = 1 / 1_024;
const keptInodesShare = 0.1;
const keptInodesMax = 100_000;
/** See `DiskPressure.wasLow`. */
const afterLowMs = 15_000;
const measureMs = 1_000;
/** Size of the journal's reserve, as a fraction of the main reserve. */
const journalShare = 1 / 16;

export const reserveName = 'reserve';
export const journalReserveName = 'reserve-journal';

/** The other brokers that are low on space. They store what this broker appends, so this disk then counts as short too. */
export interface LowPeers {
  /** The lowest of their minimums. */
  readonly minFreeBytes: number;
  /** The lowest of their `DiskPressure.sparedBytes`. */
  readonly sparedBytes: number;
  /** True if there is no majority without them. This broker then refuses new work. */
  readonly areNeeded: boolean;
  /** How much a majority can still store, as far as these brokers limit it. Infinite unless they are needed. */
  readonly roomBytes: number;
}

export class DiskSpace {
  /** Called with true when space gets low, and with false when there is enough again. */
  onLow: (isLow: boolean) => void = () => {};
  /** Called once if the data folder has vanished. No measurement follows. */
  onGone: (cause: FileError) => void = () => {};
  /**
   * Number of inodes available for artifacts: the free inodes minus a share that is kept for the logs. Updated at each
   * measurement.
   */
  spareInodes: number = Number.POSITIVE_INFINITY;
  readonly #runtime: Runtime;
  readonly #folder: string;
  readonly #options: SpaceOptions;
  readonly #minFree: MinFree;
  /** Number of unsynced bytes in all logs together. */
  readonly #unsyncedBytes: () => number;
  #isWatching = false;
  #isStopped = false;
  #timer: Timer | undefined;
  #isLow = false;
  #lowEndedMs = Number.NEGATIVE_INFINITY;
  #lowPeers: LowPeers | undefined;
  #measuring: Promise<void> | undefined;
  /** Free space at the last measurement, minus the bytes that were unsynced then. */
  #freeBytes = Number.POSITIVE_INFINITY;
  #totalBytes = Number.POSITIVE_INFINITY;
  #appendedBytes = 0;
  readonly #reserve: ReserveFile;
  readonly #journalReserve: ReserveFile;
  /** True once the warning about the deleted reserve has been logged. */
  #isUseLogged = false;
  /** True once the warning that the state journal is waiting for space has been logged. */
  #isWaitLogged = false;

  constructor(runtime: Runtime, folder: string, options: SpaceOptions, unsyncedBytes: () => number) {
    this.#runtime = runtime;
    this.#folder = folder;
    this.#options = options;
    this.#minFree = new MinFree(runtime, folder, options.minFreeBytes);
    this.#unsyncedBytes = unsyncedBytes;
    this.#reserve = new ReserveFile(runtime, `${folder}/${reserveName}`);
    this.#journalReserve = new ReserveFile(runtime, `${folder}/${journalReserveName}`);
  }

  /** True while this disk has less than the minimum free. */
  get isLow(): boolean {
    return this.#isLow;
  }

  /** True while new work is refused. */
  get refusesWork(): boolean {
    return this.#isLow || this.isForPeers;
  }

  /** True if new work is refused only because of the other brokers. */
  get isForPeers(): boolean {
    return !this.#isLow && this.#lowPeers?.areNeeded === true;
  }

  set lowPeers(peers: LowPeers | undefined) {
    const { logger } = this.#runtime;
    const wereNeeded = this.#lowPeers?.areNeeded === true;
    this.#lowPeers = peers;
    if (wereNeeded === (peers?.areNeeded === true)) return;
    this.noteLow();
    if (wereNeeded) logger.info({}, 'the disks of enough other brokers have room again');
    else logger.error({}, 'the disks of other brokers are nearly full: new runs and user records are refused');
  }

  get isShort(): boolean {
    return this.#lowPeers !== undefined || this.leftBytes < shortFactor * this.minFreeBytes;
  }

  /** Undefined unless the disk is short. */
  get pressure(): DiskPressure | undefined {
    if (!this.isShort) return undefined;
    const minFreeBytes = Math.floor(this.#smallestMinBytes);
    const peers = this.#lowPeers;
    // A low peer has at most its minimum free.
    const leftBytes = Math.max(0, Math.min(this.leftBytes, peers?.minFreeBytes ?? Number.POSITIVE_INFINITY));
    const reserveBytes = peers?.areNeeded ? Math.min(this.#wantedReserve, peers.minFreeBytes) : this.#wantedReserve;
    const roomBytes = Math.min(this.roomBytes, peers?.roomBytes ?? Number.POSITIVE_INFINITY);
    return {
      roomBytes: Math.floor(roomBytes),
      keptBytes: Math.floor(reserveBytes / 2),
      missingBytes: Math.max(0, Math.ceil(shortFactor * minFreeBytes - leftBytes)),
      minFreeBytes,
      sparedBytes: Math.min(this.sparedBytes, peers?.sparedBytes ?? Number.POSITIVE_INFINITY),
      isLow: this.refusesWork,
      wasLow: this.refusesWork || this.#runtime.clock.monotonicMs() < this.#lowEndedMs + afterLowMs,
    };
  }

  /** The largest size that suits a file which can only be deleted whole. Infinite if the disk isn't watched. */
  get segmentBytes(): number {
    const usual = this.#totalBytes * segmentShare;
    const bytes = this.isShort ? Math.min(usual, this.#smallestMinBytes * shortSegmentShare) : usual;
    return Math.max(segmentBytesMin, Math.floor(bytes));
  }

  /** How much a log may preallocate. A broker has dozens of logs, which together must not fill a small disk. */
  get preallocatedBytes(): number {
    return this.isShort ? 0 : Math.floor(this.#totalBytes * preallocatedShare);
  }

  get #smallestMinBytes(): number {
    return Math.min(this.minFreeBytes, this.#lowPeers?.minFreeBytes ?? Number.POSITIVE_INFINITY);
  }

  /** Estimated free space: the last measurement minus the bytes appended since then. */
  get leftBytes(): number {
    return this.#freeBytes - this.#appendedBytes;
  }

  /** What taskd's own records can still use on this disk: the free space plus the file `reserve`. */
  get roomBytes(): number {
    return Math.max(0, this.leftBytes) + Math.min(this.#reserve.bytes, this.#wantedReserve);
  }

  /** True if `bytes` fit without the space of the reserve, whether or not its file has been deleted. */
  fitsBesideReserve(bytes: number): boolean {
    return this.roomBytes - bytes >= this.#wantedReserve;
  }

  /** New work is refused when less than this is free. */
  get minFreeBytes(): number {
    return this.#minFree.bytes;
  }

  /** `DiskPressure.sparedBytes` for this disk alone. */
  get sparedBytes(): number {
    return Math.floor(this.#minFree.sparedBytes);
  }

  /** How many more bytes of artifacts fit. */
  get artifactRoom(): number {
    return this.#minFree.artifactRoom(this.leftBytes);
  }

  /** Current size of the file `reserve`. */
  get reserveBytes(): number {
    return this.#reserve.bytes;
  }

  /**
   * True if logs with users' records may resume writing after the disk was full. If the file `reserve` was deleted, the
   * freed space is meant for taskd's own records. So users' logs then wait until the free space exceeds the size that
   * the reserve should have.
   */
  get isOpenToUsers(): boolean {
    return this.#reserve.bytes > 0 || this.leftBytes > this.#wantedReserve;
  }

  /** Measures the free space now, and then every second until `stop`. */
  async start(): Promise<void> {
    this.#isWatching = true;
    await this.#reserve.find();
    await this.#journalReserve.find();
    await this.#watch();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#reserve.stop();
    await this.#journalReserve.stop();
  }

  /** Sets `DiskPressure.wasLow` for the next seconds. */
  noteLow(): void {
    this.#lowEndedMs = this.#runtime.clock.monotonicMs();
  }

  /** Counts bytes that were just appended. */
  appended(bytes: number): void {
    this.#appendedBytes += bytes;
    if (!this.#isLow && this.#isWatching && this.leftBytes < this.minFreeBytes) this.#setLow(true);
    // Appends cause other writes, such as the history. On a small disk, a second is too long to overlook them.
    if (this.#appendedBytes > this.#totalBytes * segmentShare) void this.measure();
  }

  /** Measures the free space now. Call this after deleting files. Never rejects. */
  measure(isPeriodic = false): Promise<void> {
    this.#measuring ??= this.#measure(isPeriodic).finally(() => {
      this.#measuring = undefined;
    });
    return this.#measuring;
  }

  /**
   * Call this when a full disk blocks a write of taskd's own records. Deletes the reserve, and resolves with true if
   * that freed space.
   */
  async makeRoom(): Promise<boolean> {
    if (!(await this.#release(this.#reserve))) return false;
    if (!this.#isUseLogged) {
      this.#runtime.logger.warn(
        { folder: this.#folder },
        'the disk is full: deleted the reserve file to make room for records that taskd itself must write',
      );
    }
    this.#isUseLogged = true;
    return true;
  }

  /** Like `makeRoom`, for the state journal. Call `journalWritten` after the write. */
  async makeJournalRoom(): Promise<boolean> {
    if ((await this.#release(this.#journalReserve)) || (await this.makeRoom())) return true;
    if (!this.#isWaitLogged) {
      this.#runtime.logger.error(
        { folder: this.#folder },
        'the disk is full: taskd cannot store its state and waits for space; free some space',
      );
    }
    this.#isWaitLogged = true;
    return false;
  }

  /** Call this after a write that needed `makeJournalRoom`. Recreates the journal's reserve. */
  journalWritten(): void {
    if (this.#isWaitLogged) this.#runtime.logger.info({ folder: this.#folder }, 'taskd can store its state again');
    this.#isWaitLogged = false;
    this.#grow(this.#journalReserve, this.#wantedReserve * journalShare);
  }

  /**
   * Call this periodically. Creates the reserve if there is room for it, or completes one whose creation was
   * interrupted.
   */
  maintainReserve(): void {
    const wanted = this.#wantedReserve;
    if (this.#reserve.isComplete(wanted)) return;
    if (this.leftBytes < this.minFreeBytes * (1 + slackShare) + wanted - this.#reserve.bytes) return;
    this.#isUseLogged = false;
    this.#grow(this.#reserve, wanted);
  }

  #grow(reserve: ReserveFile, bytes: number): void {
    if (!this.#isWatching || this.#isStopped) return;
    reserve.grow(Math.floor(bytes)).catch((error) => {
      this.#runtime.logger.warn({ error: loggedText(error) }, 'a reserve file could not be created');
    });
  }

  async #release(reserve: ReserveFile): Promise<boolean> {
    try {
      return await reserve.release();
    } catch (error) {
      this.#runtime.logger.error({ error: loggedText(error) }, 'a reserve file could not be deleted');
      return false;
    }
  }

  get #wantedReserve(): number {
    if (this.#totalBytes === Number.POSITIVE_INFINITY) return 0;
    return Math.floor(Math.min(this.#options.reserveBytesMax, this.#totalBytes * reserveShareMax));
  }

  async #watch(): Promise<void> {
    await this.#measuring;
    await this.measure(true);
    const { clock } = this.#runtime;
    if (!this.#isStopped) this.#timer = clock.timer(untilMultiple(clock, measureMs), () => void this.#watch());
  }

  async #measure(isPeriodic: boolean): Promise<void> {
    if (this.#isStopped || !this.#isWatching) return;
    try {
      const unsynced = this.#unsyncedBytes();
      const appended = this.#appendedBytes;
      const { freeBytes, totalBytes, inodes } = await this.#runtime.files.space(`${this.#folder}/meta`);
      if (inodes !== undefined)
        this.spareInodes = inodes.free - Math.min(keptInodesMax, inodes.total * keptInodesShare);
      this.#freeBytes = freeBytes - unsynced;
      this.#appendedBytes -= appended;
      this.#totalBytes = totalBytes;
      this.#minFree.update({ freeBytes, totalBytes });
      const enough = this.minFreeBytes * (1 + slackShare);
      if (!this.#isLow && this.leftBytes < this.minFreeBytes) this.#setLow(true);
      // Cleaning makes the free space swing. So between the periodic measurements, only plenty of it ends the refusals.
      else if (this.#isLow && this.leftBytes >= (isPeriodic ? enough : shortFactor * this.minFreeBytes))
        this.#setLow(false);
      this.#grow(this.#journalReserve, this.#wantedReserve * journalShare);
      // A small disk can fill up before the first periodic call.
      if (this.#wantedReserve < this.#options.reserveBytesMax) this.maintainReserve();
    } catch (error) {
      if (error instanceof FileError && error.code === 'ENOENT') {
        if (!this.#isStopped) this.onGone(error);
        this.#isStopped = true;
        return;
      }
      this.#runtime.logger.warn(
        { folder: this.#folder, error: loggedText(error) },
        'free disk space could not be read',
      );
    }
  }

  #setLow(isLow: boolean): void {
    this.#isLow = isLow;
    this.noteLow();
    const fields = { folder: this.#folder, leftBytes: this.leftBytes, minFreeBytes: this.minFreeBytes };
    if (isLow)
      this.#runtime.logger.error(
        fields,
        `the disk is nearly full: new runs and user records are refused until space is freed, or ${settingName('--min-free')} is lowered`,
      );
    else this.#runtime.logger.info(fields, 'the disk has room again: new runs and user records are accepted');
    this.onLow(isLow);
  }
}
