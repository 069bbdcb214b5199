import {
  type BackgroundReadStats,
  FileError,
  type FileHandle,
  type Files,
  type FolderEntry,
  type FolderLock,
  noBackgroundReads,
  type OpenMode,
} from '../files.js';
import type { Random } from '../random.js';
import type { EventLoop } from './event-loop.js';
import type { SimDisk } from './sim-disk.js';
import type { SimFile } from './sim-file.js';
import type { ResourceHolder, SimIncarnation } from './sim-incarnation.js';

/**
 * The latencies of a simulated disk. A sync usually takes about `syncTypicalMs`, and any other operation about
 * `typicalMs`. With probability `slowChance`, an operation takes a random time of up to `slowMs` instead.
 */
export interface DiskSpeed {
  readonly typicalMs: number;
  readonly syncTypicalMs: number;
  readonly slowMs: number;
  readonly slowChance: number;
}

/** A requested operation that has not taken effect yet. */
interface Operation {
  readonly effect: () => unknown;
  /**
   * Applies only a part of the operation. If the process dies during the operation, `ownerDied` randomly calls
   * `effect`, `partly` or neither. Undefined if the operation is atomic.
   */
  readonly partly: (() => void) | undefined;
  isOver: boolean;
}

/**
 * The file system as one simulated process sees it. Each operation takes effect at a random time between its call and
 * its answer, so concurrent operations may take effect in any order. If the process dies during an operation, the
 * operation takes effect completely, partly or not at all.
 */
export class SimFiles implements Files, ResourceHolder {
  readonly backgroundReads: BackgroundReadStats = noBackgroundReads;
  readonly #loop: EventLoop;
  readonly #owner: SimIncarnation;
  readonly #disk: SimDisk;
  readonly #random: Random;
  readonly #speed: DiskSpeed;
  readonly #operations = new Set<Operation>();
  readonly #locks = new Set<() => void>();

  constructor(loop: EventLoop, owner: SimIncarnation, disk: SimDisk, random: Random, speed: DiskSpeed) {
    this.#loop = loop;
    this.#owner = owner;
    this.#disk = disk;
    this.#random = random;
    this.#speed = speed;
    owner.holdings.add(this);
  }

  /** Number of running operations and held locks. */
  get held(): number {
    return this.#operations.size + this.#locks.size;
  }

  async open(path: string, mode: OpenMode): Promise<FileHandle> {
    const file = await this.submit(() => (mode === 'create' ? this.#disk.createFile(path) : this.#disk.file(path)));
    return new SimFileHandle(this, this.#disk, path, file, mode);
  }

  list(folder: string): Promise<FolderEntry[]> {
    return this.submit(() => this.#disk.list(folder));
  }

  exists(path: string): Promise<boolean> {
    return this.submit(() => this.#disk.exists(path));
  }

  makeFolder(path: string): Promise<void> {
    return this.submit(() => this.#disk.makeFolder(path));
  }

  rename(from: string, to: string): Promise<void> {
    return this.submit(() => this.#disk.rename(from, to));
  }

  remove(path: string): Promise<void> {
    return this.submit(() => this.#disk.remove(path));
  }

  removeFolder(path: string): Promise<void> {
    return this.submit(() => this.#disk.removeFolder(path));
  }

  syncFolder(folder: string): Promise<void> {
    return this.submit(() => this.#disk.syncFolder(folder), this.syncTypicalMs);
  }

  async lock(folder: string): Promise<FolderLock> {
    const unlock = await this.submit(() => {
      const unlock = this.#disk.lock(folder);
      this.#locks.add(unlock);
      return unlock;
    });
    return {
      release: () =>
        this.submit(() => {
          if (this.#locks.delete(unlock)) unlock();
        }),
    };
  }

  space(path: string): Promise<{ freeBytes: number; totalBytes: number }> {
    return this.submit(() => {
      if (!this.#disk.exists(path)) throw new FileError('ENOENT', path);
      return this.#disk.space();
    });
  }

  folderBytes(folder: string, bytesMax: number): Promise<number> {
    return this.submit(() => (this.#disk.exists(folder) ? Math.min(bytesMax, this.#disk.bytesAt(folder)) : 0));
  }

  ownerDied(powerLoss: boolean): void {
    for (const operation of this.#operations) {
      operation.isOver = true;
      const fate = this.#random.below(3);
      try {
        if (fate === 0) operation.effect();
        else if (fate === 1) operation.partly?.();
      } catch (error) {
        if (!(error instanceof FileError)) throw error;
      }
    }
    this.#operations.clear();
    for (const unlock of this.#locks) unlock();
    this.#locks.clear();
    if (powerLoss) this.#disk.losePower();
    else if (this.#random.below(2) === 0) this.#disk.evict();
  }

  /** Calls `effect` after a random latency. A little later, the promise settles with the effect's result or error. */
  submit<T>(effect: () => T, typicalMs: number = this.#speed.typicalMs, partly?: () => void): Promise<T> {
    // A dead process gets a promise that never settles. Create a new one each time: a shared promise would keep the
    // callbacks attached to it in memory after the simulation ends.
    if (!this.#owner.mayOperate()) return new Promise<T>(() => {});
    return new Promise<T>((resolve, reject) => {
      const operation: Operation = { effect, partly, isOver: false };
      this.#operations.add(operation);
      const owner = this.#owner;
      this.#loop.at(this.#latencyMs(typicalMs), undefined, () => {
        if (operation.isOver) return;
        this.#operations.delete(operation);
        const answerMs = this.#random.unit() * 0.02;
        try {
          const value = effect();
          this.#loop.at(answerMs, owner, () => resolve(value));
        } catch (error) {
          this.#loop.at(answerMs, owner, () => reject(error));
        }
      });
    });
  }

  get syncTypicalMs(): number {
    return this.#speed.syncTypicalMs + this.#disk.syncExtraMs;
  }

  /**
   * Randomly picks the point at which an O_DSYNC write is interrupted. True means during the write itself; false means
   * during the sync that follows.
   */
  isCut(): boolean {
    return this.#random.below(2) === 0;
  }

  /** Simulates an interrupted write: returns a prefix of `chunks` with a random number of bytes. */
  cutShort(chunks: readonly Uint8Array[]): Uint8Array[] {
    let left = this.#random.below(chunks.reduce((sum, chunk) => sum + chunk.length, 1));
    const kept: Uint8Array[] = [];
    for (const chunk of chunks) {
      kept.push(chunk.subarray(0, left));
      left = Math.max(0, left - chunk.length);
    }
    return kept;
  }

  #latencyMs(typicalMs: number): number {
    const { slowChance, slowMs } = this.#speed;
    if (this.#random.unit() < slowChance) return this.#random.unit() * slowMs;
    return typicalMs * (0.5 + this.#random.unit());
  }
}

function bytesIn(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, chunk) => sum + chunk.length, 0);
}

class SimFileHandle implements FileHandle {
  readonly #files: SimFiles;
  readonly #disk: SimDisk;
  readonly #path: string;
  readonly #file: SimFile;
  readonly #isWritable: boolean;
  readonly isThrough: boolean;
  #isClosed = false;

  constructor(files: SimFiles, disk: SimDisk, path: string, file: SimFile, mode: OpenMode) {
    this.#files = files;
    this.#disk = disk;
    this.#path = path;
    this.#file = file;
    this.#isWritable = mode !== 'read';
    this.isThrough = mode === 'through';
  }

  read(into: Uint8Array, position: number): Promise<number> {
    this.#check(false);
    return this.#files.submit(() => this.#file.read(into, position));
  }

  write(chunks: readonly Uint8Array[], position: number): Promise<void> {
    this.#check(true);
    const put = (what: readonly Uint8Array[]): void => this.#disk.write(this.#path, this.#file, what, position);
    if (this.isThrough) {
      return this.#files.submit(
        () => {
          put(chunks);
          this.#disk.syncRange(this.#path, this.#file, position, bytesIn(chunks));
        },
        this.#files.syncTypicalMs,
        () => {
          put(this.#files.isCut() ? this.#files.cutShort(chunks) : chunks);
          this.#file.writeBack();
        },
      );
    }
    return this.#files.submit(
      () => put(chunks),
      undefined,
      () => put(this.#files.cutShort(chunks)),
    );
  }

  dataSync(): Promise<void> {
    this.#check(false);
    const writes = this.#file.writes;
    return this.#files.submit(
      () => this.#disk.sync(this.#path, this.#file, writes),
      this.#files.syncTypicalMs,
      () => this.#file.writeBack(),
    );
  }

  truncate(length: number): Promise<void> {
    this.#check(true);
    return this.#files.submit(() => this.#file.truncate(length));
  }

  size(): Promise<number> {
    this.#check(false);
    return this.#files.submit(() => this.#file.size);
  }

  close(): Promise<void> {
    this.#check(false);
    this.#isClosed = true;
    return this.#files.submit(() => {});
  }

  #check(writes: boolean): void {
    if (this.#isClosed) throw new FileError('OTHER', this.#path, new Error('the file is closed'));
    if (writes && !this.#isWritable)
      throw new FileError('OTHER', this.#path, new Error('the file is open for reading'));
  }
}
