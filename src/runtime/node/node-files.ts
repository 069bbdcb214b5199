import * as fs from 'node:fs';
import { dirname } from 'node:path';
import { assert } from '../../base/errors.js';
import { PrioritySemaphore } from '../../base/priority-semaphore.js';
import {
  type BackgroundReadStats,
  FileError,
  type FileErrorCode,
  type FileHandle,
  type Files,
  type FolderEntry,
  type FolderLock,
  type OpenMode,
  type Space,
} from '../files.js';
import { backgroundReadBytesMax } from '../read-pace.js';
import { backgroundReads } from './background-reads.js';
import { busyRetries, retryWhileBusy } from './busy-files.js';
import { isLockFile, lockFolder } from './folder-lock.js';
import { countMoved } from './garbage-limit.js';
import type { KernelCalls } from './kernel-calls.js';
import { blockBytes, syncFolder } from './shared-folders.js';

const codes: ReadonlySet<string> = new Set<FileErrorCode>([
  'ENOENT',
  'EEXIST',
  'EACCES',
  'ENOSPC',
  'EIO',
  'EMFILE',
  'ENOTDIR',
  'EROFS',
]);

function toFileError(path: string, cause: unknown): FileError {
  const code = (cause as NodeJS.ErrnoException).code ?? '';
  if (code === 'EDQUOT') return new FileError('ENOSPC', path, cause);
  if (code === 'ENFILE') return new FileError('EMFILE', path, cause);
  if (code === 'EPERM') return new FileError('EACCES', path, cause);
  return new FileError(codes.has(code) ? (code as FileErrorCode) : 'OTHER', path, cause);
}

/**
 * Maximum number of concurrent reads per process. Each read occupies a thread of Node's thread pool, so the limit
 * leaves threads for syncs.
 */
const readsMax = 8;
const readQueue = new PrioritySemaphore<() => void>(readsMax);

type Done<T> = (error: NodeJS.ErrnoException | null, value: T) => void;

/** Runs a function of `node:fs` in the thread pool. */
function call<T>(path: string, start: (done: Done<T>) => void): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    start((error, value) => {
      if (error) reject(toFileError(path, error));
      else resolve(value);
    });
  });
}

/**
 * Only on Linux is a write with O_DSYNC as durable as `fdatasync`. On macOS it can stay in the drive's cache, and on
 * Windows Node.js lacks the flag. There, a write in mode `through` is followed by a sync.
 */
const hasDsync = process.platform === 'linux';

const openFlags: Readonly<Record<OpenMode, number>> = {
  read: fs.constants.O_RDONLY,
  background: fs.constants.O_RDONLY,
  write: fs.constants.O_RDWR,
  create: fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_EXCL,
  through: fs.constants.O_RDWR | (hasDsync ? fs.constants.O_DSYNC : 0),
};

/** Reads up to this size have little effect on syncs, so they start immediately even in mode `background`. */
const unpacedBytesMax = 4 * 1024;

/** Returns `chunks` without their first `skip` bytes. */
function withoutFirst(chunks: readonly Uint8Array[], skip: number): Uint8Array[] {
  let first = 0;
  while (first < chunks.length && skip >= chunks[first]!.length) skip -= chunks[first++]!.length;
  const rest = chunks.slice(first);
  if (skip > 0) rest[0] = rest[0]!.subarray(skip);
  return rest;
}

/**
 * Runs `work`, and reports it to `backgroundReads` as a sync. Background reads are then slowed down, so that they don't
 * delay the sync.
 */
async function asSync(work: () => Promise<void>): Promise<void> {
  const beganMs = backgroundReads.syncBegan();
  try {
    await work();
  } finally {
    backgroundReads.syncEnded(beganMs);
  }
}

export class NodeFileHandle implements FileHandle {
  readonly #path: string;
  readonly #fd: number;
  readonly isThrough: boolean;
  readonly #isBackground: boolean;
  #isClosed = false;

  constructor(path: string, fd: number, mode: OpenMode = 'read') {
    this.#path = path;
    this.#fd = fd;
    this.isThrough = mode === 'through';
    this.#isBackground = mode === 'background';
  }

  /**
   * The file descriptor. Don't keep it beyond the current turn of the event loop: after `close`, the same number may
   * belong to another file.
   */
  get fd(): number {
    assert(!this.#isClosed, `${this.#path} is used after it was closed`);
    return this.#fd;
  }

  /**
   * Reads synchronously on the event loop's thread, and returns the number of bytes. Use this method only for bytes
   * that are in the page cache.
   */
  readResident(into: Uint8Array, position: number): number {
    return fs.readSync(this.fd, into, 0, into.length, position);
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    if (!this.#isBackground || into.length <= unpacedBytesMax) return this.#read(into, position);
    let filled = 0;
    while (filled < into.length) {
      const part = into.subarray(filled, filled + backgroundReadBytesMax);
      await new Promise<void>((resolve) => backgroundReads.ask(part.length, resolve));
      const count = await this.#read(part, position + filled).finally(() => backgroundReads.ended());
      filled += count;
      if (count < part.length) break;
    }
    return filled;
  }

  #read(into: Uint8Array, position: number): Promise<number> {
    countMoved(into.length);
    return new Promise((resolve, reject) => {
      let filled = 0;
      const next = (): void => {
        try {
          fs.read(this.fd, into, filled, into.length - filled, position + filled, done);
        } catch (error) {
          readQueue.release()?.();
          reject(error);
        }
      };
      const done = (error: NodeJS.ErrnoException | null, count: number): void => {
        filled += count;
        if (!error && count > 0 && filled < into.length) {
          next();
          return;
        }
        readQueue.release()?.();
        if (error) reject(toFileError(this.#path, error));
        else resolve(filled);
      };
      if (readQueue.acquire(next, false)) next();
    });
  }

  write(chunks: readonly Uint8Array[], position: number): Promise<void> {
    if (!this.isThrough) return this.#write(chunks, position);
    if (hasDsync) return asSync(() => this.#write(chunks, position));
    return this.#write(chunks, position).then(() => this.dataSync());
  }

  #write(chunks: readonly Uint8Array[], position: number): Promise<void> {
    return new Promise((resolve, reject) => {
      let rest = chunks;
      let left = 0;
      for (const chunk of chunks) left += chunk.length;
      const next = (): void => {
        try {
          if (rest.length === 1) fs.write(this.fd, rest[0]!, 0, rest[0]!.length, position, done);
          else fs.writev(this.fd, rest, position, done);
        } catch (error) {
          reject(error);
        }
      };
      // After a signal or on a full disk, the kernel may write fewer bytes than requested. In that case, write the
      // rest.
      const done = (error: NodeJS.ErrnoException | null, count: number): void => {
        left -= count;
        position += count;
        if (error) reject(toFileError(this.#path, error));
        else if (left === 0) resolve();
        else {
          rest = withoutFirst(rest, count);
          next();
        }
      };
      if (left === 0) resolve();
      else next();
    });
  }

  dataSync(): Promise<void> {
    return asSync(() => call<void>(this.#path, (done) => fs.fdatasync(this.fd, done as fs.NoParamCallback)));
  }

  truncate(length: number): Promise<void> {
    return call<void>(this.#path, (done) => fs.ftruncate(this.fd, length, done as fs.NoParamCallback));
  }

  async size(): Promise<number> {
    return (await call<fs.Stats>(this.#path, (done) => fs.fstat(this.fd, done))).size;
  }

  close(): Promise<void> {
    const fd = this.fd;
    this.#isClosed = true;
    return call<void>(this.#path, (done) => fs.close(fd, done as fs.NoParamCallback));
  }
}

/** The real file system. New files get mode 0640, minus the umask. For folders, see `makeOneFolder`. */
export class NodeFiles implements Files {
  readonly backgroundReads: BackgroundReadStats = backgroundReads;
  #kernel: KernelCalls | undefined;

  /** After this call, opening a file in mode `background` turns off the kernel's readahead for that file. */
  useKernel(kernel: KernelCalls): void {
    this.#kernel = kernel;
  }

  async open(path: string, mode: OpenMode): Promise<FileHandle> {
    const fd = await call<number>(path, (done) => fs.open(path, openFlags[mode], 0o640, done));
    if (mode === 'background') this.#kernel?.dontReadAhead(fd);
    return new NodeFileHandle(path, fd, mode);
  }

  async list(folder: string): Promise<FolderEntry[]> {
    const entries = await call<fs.Dirent[]>(folder, (done) => fs.readdir(folder, { withFileTypes: true }, done));
    return entries
      .filter(({ name }) => !isLockFile(name) && name !== '.DS_Store')
      .map((entry) => ({ name: entry.name, isFolder: entry.isDirectory() }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async exists(path: string): Promise<boolean> {
    try {
      await call<fs.Stats>(path, (done) => fs.stat(path, done));
      return true;
    } catch (error) {
      if (error instanceof FileError && (error.code === 'ENOENT' || error.code === 'ENOTDIR')) return false;
      throw error;
    }
  }

  async makeFolder(path: string): Promise<void> {
    // mkdir's option `recursive` would give all folders one mode.
    try {
      await makeOneFolder(path);
    } catch (error) {
      const parent = dirname(path);
      if (!(error instanceof FileError) || error.code !== 'ENOENT' || parent === path) throw error;
      await this.makeFolder(parent);
      await makeOneFolder(path);
    }
  }

  rename(from: string, to: string): Promise<void> {
    return retryWhileBusy(() => fs.promises.rename(from, to)).catch((error) => {
      throw toFileError(from, error);
    });
  }

  remove(path: string): Promise<void> {
    return call<void>(path, (done) => fs.unlink(path, done as fs.NoParamCallback));
  }

  removeFolder(path: string): Promise<void> {
    const options = { recursive: true, ...busyRetries };
    return call<void>(path, (done) => fs.rm(path, options, done as fs.NoParamCallback));
  }

  syncFolder(folder: string): Promise<void> {
    return syncFolder(folder).catch((error) => {
      throw toFileError(folder, error);
    });
  }

  /** Locks a folder against use by other processes. See `folder-lock.ts`. */
  async lock(folder: string): Promise<FolderLock> {
    try {
      return await lockFolder(folder);
    } catch (error) {
      throw error instanceof FileError ? error : toFileError(folder, error);
    }
  }

  async space(path: string): Promise<Space> {
    const stat = await call<fs.StatsFs>(path, (done) => fs.statfs(path, done));
    const unit = blockBytes(stat);
    const bytes = { freeBytes: stat.bavail * unit, totalBytes: stat.blocks * unit };
    return stat.files > 0 ? { ...bytes, inodes: { free: stat.ffree, total: stat.files } } : bytes;
  }

  /** Reads one entry at a time, so that syncs find a free thread. Links are not followed. */
  async folderBytes(folder: string, bytesMax: number): Promise<number> {
    let bytes = 0;
    for (const name of await fs.promises.readdir(folder).catch(() => [])) {
      const path = `${folder}/${name}`;
      const stat = await fs.promises.lstat(path).catch(() => undefined);
      if (stat?.isDirectory()) bytes += await this.folderBytes(path, bytesMax - bytes);
      else if (stat?.isFile()) bytes += stat.size;
      if (bytes >= bytesMax) return bytesMax;
    }
    return bytes;
  }
}

/**
 * Creates a folder, but not its parents. Does nothing if the folder exists. On some machines, all accounts share one group.
 * So the group may read the folder only if its parent is closed to other accounts, and thus decides who gets in.
 */
async function makeOneFolder(path: string): Promise<void> {
  // If the parent can't be read, mkdir reports why.
  const parent = await call<fs.Stats>(path, (done) => fs.stat(dirname(path), done)).catch(() => undefined);
  const mode = parent !== undefined && (parent.mode & 0o001) === 0 ? 0o750 : 0o700;
  try {
    await call<void>(path, (done) => fs.mkdir(path, { mode }, done as fs.NoParamCallback));
  } catch (error) {
    const isThere = error instanceof FileError && error.code === 'EEXIST';
    if (!isThere || !(await isFolder(path))) throw error;
  }
}

async function isFolder(path: string): Promise<boolean> {
  const stats = await call<fs.Stats>(path, (done) => fs.stat(path, done));
  return stats.isDirectory();
}
