/**
 * Accesses the user's local files, for uploads and downloads. Unlike `Files`, which is for data folders, this module
 * supports links, modes and modification times. Its errors are `TaskdError`s that name the path.
 */

import { isUtf8 } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import fs from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { digestOf, newHasher } from '../../base/digest.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { busyRetries, retryWhileBusy } from './busy-files.js';
import { realPath } from './log-files.js';
import { performanceNow } from './real-timers.js';
import { withSlashes } from './slashes.js';
import { nextTurn } from './turn.js';

const isWindows = process.platform === 'win32';
/** False if `scan` reports an executable as a plain file. */
export const hasExecutableBits: boolean = !isWindows;

const stepBytes = 1024 * 1024;
/** Files up to this size are read synchronously, which is several times faster than the thread pool. */
const smallBytes = 256 * 1024;
/** Synchronous work yields to the event loop after this long. */
const turnMs = 10;

export interface LocalEntry {
  /** Relative to the scanned folder, with / between names. Empty for the scanned path itself. */
  readonly path: string;
  readonly kind: 'file' | 'executable' | 'folder' | 'link';
  readonly size: number;
  /**
   * A fingerprint of a file, made of its size, timestamps and inode number. If two scans give the same non-empty stamp,
   * the content is unchanged. Empty if the entry is not a file, or if the file was changed less than `racyMs` before
   * the scan.
   */
  readonly stamp: string;
  /** The path that a link points to. Empty if the entry is not a link. */
  readonly target: string;
}

/**
 * File timestamps are coarse. A file that was changed less than this long ago could change again without getting a new
 * timestamp.
 */
const racyMs = 2_000;

const reasons: Readonly<Record<string, readonly [ErrorCode, string]>> = {
  ENOENT: [ErrorCode.NOT_FOUND, 'it does not exist'],
  ENOTDIR: [ErrorCode.NOT_FOUND, 'a part of the path is not a folder'],
  EACCES: [ErrorCode.INVALID, 'this user lacks the permission'],
  ...(isWindows && {
    EPERM: [ErrorCode.STORAGE_FAILED, 'another program has it open, or this user lacks the permission'],
    EBUSY: [ErrorCode.STORAGE_FAILED, 'another program uses it; close that program'],
  }),
  EROFS: [ErrorCode.INVALID, 'the file system is read-only'],
  ENOSPC: [ErrorCode.STORAGE_FULL, 'the disk is full'],
};

function explained(what: string, cause: unknown): unknown {
  const { code, path, message } = cause as NodeJS.ErrnoException;
  if (typeof code !== 'string') return cause;
  const [errorCode, reason] = reasons[code] ?? [ErrorCode.STORAGE_FAILED, message];
  const why = code === 'ENOENT' && path?.includes('\ufffd') ? 'its name is not UTF-8; rename it' : reason;
  return new TaskdError(errorCode, `${what}: ${why}`, { cause });
}

/** Returns a function to await between steps of synchronous work. It yields to the event loop every `turnMs`. */
export function pacer(): () => Promise<void> | undefined {
  let beganMs = performanceNow();
  return () => {
    if (performanceNow() - beganMs < turnMs) return undefined;
    return nextTurn().then(() => {
      beganMs = performanceNow();
    });
  };
}

export const absolutePath = (path: string): string => resolve(path);
export const pathExists = (path: string): boolean => fs.existsSync(path);

/**
 * Lists `root` itself, and then its contents, recursively. Entries are sorted by name, and a folder comes before its
 * contents. If `root` is a link, it is followed. Links inside `root` are listed, but not followed. Rejects with
 * TOO_LARGE if `root` contains more than `entriesMax` entries. Leaves out unfinished downloads of `root` itself.
 */
export async function scan(root: string, entriesMax: number): Promise<LocalEntry[]> {
  const entries: LocalEntry[] = [];
  const pause = pacer();
  const newMs = Date.now() - racyMs;
  const pending = [''];
  for (let path = pending.pop(); path !== undefined; path = pending.pop()) {
    const full = path === '' ? root : `${root}/${path}`;
    try {
      const stats = path === '' ? fs.statSync(full) : fs.lstatSync(full);
      if (stats.isFile()) {
        const { size, mtimeMs, ctimeMs, ino, mode } = stats;
        const stamp = ctimeMs > newMs ? '' : `${size} ${mtimeMs} ${ctimeMs} ${ino}`;
        entries.push({ path, kind: (mode & 0o100) === 0 ? 'file' : 'executable', size, stamp, target: '' });
      } else if (stats.isSymbolicLink()) {
        const target = fs.readlinkSync(full, 'buffer');
        if (!isUtf8(target))
          throw new TaskdError(ErrorCode.INVALID, `the target of the link ${full} is not UTF-8: rename it`);
        entries.push({ path, kind: 'link', size: 0, stamp: '', target: withSlashes(target.toString()) });
      } else if (stats.isDirectory()) {
        entries.push({ path, kind: 'folder', size: 0, stamp: '', target: '' });
        const names = path === '' ? namesWithoutStaged(full) : fs.readdirSync(full);
        for (const name of names.sort().reverse()) pending.push(path === '' ? name : `${path}/${name}`);
      } else {
        throw new TaskdError(ErrorCode.INVALID, `${full} is a pipe, a socket or a device: only files can be stored`);
      }
    } catch (error) {
      throw explained(`${full} can't be read`, error);
    }
    if (entries.length + pending.length > entriesMax + 1) {
      throw new TaskdError(ErrorCode.TOO_LARGE, `${root} has more than ${entriesMax} entries: store it as an archive`);
    }
    if (entries.length % 64 === 0) await pause();
  }
  return entries;
}

/** Reads `length` bytes at `offset`. Returns fewer bytes if the file is too short. */
export async function readRange(path: string, offset: number, length: number): Promise<Uint8Array> {
  const bytes = Buffer.allocUnsafe(length);
  try {
    if (length <= smallBytes) {
      const fd = fs.openSync(path, 'r');
      try {
        return bytes.subarray(0, fs.readSync(fd, bytes, 0, length, offset));
      } finally {
        fs.closeSync(fd);
      }
    }
    const handle = await fs.promises.open(path, 'r');
    return bytes.subarray(0, (await handle.read(bytes, 0, length, offset).finally(() => handle.close())).bytesRead);
  } catch (error) {
    throw explained(`${path} can't be read`, error);
  }
}

/** Returns the digest of the first `size` bytes of a file. */
export async function digestOfFile(path: string, size: number): Promise<Uint8Array> {
  if (size <= stepBytes) return digestOf(await readRange(path, 0, size));
  const hasher = newHasher();
  for (let at = 0; at < size; at += stepBytes) hasher.update(await readRange(path, at, Math.min(stepBytes, size - at)));
  return hasher.digest();
}

/** Returns the content of a text file, or undefined if it can't be read. */
export function readTextIfAny(path: string): Promise<string | undefined> {
  return fs.promises.readFile(path, 'utf8').catch(() => undefined);
}

const stagedPrefixOf = (target: string): string => `.${basename(target).slice(0, 60)}.`;

/** Lists a folder, except for the temporary folders in which a `Staged` builds, or was building, its content. */
function namesWithoutStaged(folder: string): string[] {
  const prefix = stagedPrefixOf(folder);
  const isStaged = (name: string): boolean =>
    name.startsWith(prefix) && /^[0-9a-f]{12}\.part$/.test(name.slice(prefix.length));
  return fs.readdirSync(folder).filter((name) => !isStaged(name));
}

/** Throws ENOTEMPTY if the folder has content. Does nothing if it is missing. */
function removeEmptyFolder(folder: string): void {
  try {
    fs.rmdirSync(folder);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}

/**
 * A file or folder that is built under a temporary name, so that incomplete content never appears at the target path.
 *
 * The methods' `path` parameters are relative to this file or folder. The empty path means the file or folder itself.
 */
export class Staged {
  readonly #target: string;
  readonly #temporary: string;
  readonly #replaced: fs.Stats | undefined;
  /** True if the target is an existing empty folder that must be filled in place, instead of being replaced. */
  readonly #isInside: boolean;
  /** True once the first entry is in the target. */
  #hasMoved = false;

  constructor(target: string) {
    this.#target = target;
    this.#replaced = pathExists(target) ? fs.statSync(target) : undefined;
    // Fill a mount point in place, because a rename can't replace it. Do the same for the working directory, because
    // replacing it would leave the user's shell in a deleted folder.
    this.#isInside =
      this.#replaced?.isDirectory() === true &&
      (target === realPath(process.cwd()) || this.#replaced.dev !== fs.statSync(dirname(target)).dev);
    this.#temporary = join(
      this.#isInside ? target : dirname(target),
      `${stagedPrefixOf(target)}${randomBytes(6).toString('hex')}.part`,
    );
    // Windows refuses `mkdir` for the root of a drive, even with `recursive`.
    if (!pathExists(dirname(target))) this.#guard(() => fs.mkdirSync(dirname(target), { recursive: true }));
  }

  /** Creates an empty folder. Its parent must exist. */
  makeFolder(path: string): void {
    this.#add(path, (full) => fs.mkdirSync(full));
  }

  link(path: string, target: string): void {
    this.#add(path, (full) => fs.symlinkSync(target, full));
  }

  create(path: string, bytes: Uint8Array, isExecutable = false): void {
    const options = { flag: 'wx', mode: isExecutable ? 0o777 : 0o666 };
    this.#add(path, (full) => fs.writeFileSync(full, bytes, options));
  }

  async append(path: string, bytes: Uint8Array): Promise<void> {
    await fs.promises.appendFile(this.#pathOf(path), bytes).catch((error: unknown) => {
      throw explained(`${this.#target} can't be written`, error);
    });
  }

  /** Moves the staged content to the target path. Returns false if a non-empty folder is already there. */
  async publish(): Promise<boolean> {
    try {
      return await retryWhileBusy(() => this.#move());
    } catch (error) {
      if (['ENOTEMPTY', 'EEXIST'].includes((error as NodeJS.ErrnoException).code ?? '')) return false;
      throw explained(`${this.#target} can't be written`, error);
    }
  }

  /** Deletes what was not published. */
  discard(): Promise<void> {
    return fs.promises.rm(this.#temporary, { recursive: true, force: true, ...busyRetries });
  }

  /** Synchronous, so that two downloads in one process can't both fill a folder. Can be repeated after a failure. */
  #move(): boolean {
    if (this.#isInside && !this.#hasMoved && namesWithoutStaged(this.#target).length > 0) return false;
    if (this.#replaced !== undefined) fs.chmodSync(this.#temporary, this.#replaced.mode);
    // On Windows, a rename doesn't replace even an empty folder.
    if (isWindows && !this.#isInside && fs.statSync(this.#temporary).isDirectory()) removeEmptyFolder(this.#target);
    for (const name of this.#isInside ? fs.readdirSync(this.#temporary) : ['']) {
      fs.renameSync(join(this.#temporary, name), join(this.#target, name));
      this.#hasMoved = true;
    }
    return true;
  }

  #pathOf(path: string): string {
    // A backslash could lead out of the folder, and a colon would write a hidden stream of another file.
    // biome-ignore lint/suspicious/noControlCharactersInRegex: Windows forbids control characters
    const forbidden = isWindows ? /[\\:*?"<>|\u0000-\u001f]/.exec(path) : null;
    if (forbidden === null) return join(this.#temporary, path);
    throw this.#unfit(`the name ${path} contains ${forbidden[0]}, which Windows forbids; store it under another name`);
  }

  /** Creates an entry. Explains the failures of entries that were stored on another system. */
  #add(path: string, create: (full: string) => void): void {
    try {
      create(this.#pathOf(path));
    } catch (error) {
      const { code, syscall } = error as NodeJS.ErrnoException;
      if (code === 'EEXIST') {
        throw this.#unfit(`this file system takes ${path} and another name for the same, as with a and A; rename one`);
      }
      if (isWindows && code === 'EPERM' && syscall === 'symlink') {
        throw this.#unfit(`${path} is a symbolic link; turn on Windows' Developer Mode, or store a copy in its place`);
      }
      throw explained(`${this.#target} can't be written`, error);
    }
  }

  #unfit(why: string): TaskdError {
    return new TaskdError(ErrorCode.INVALID, `${this.#target} can't be written: ${why}`);
  }

  #guard(work: () => unknown): void {
    try {
      work();
    } catch (error) {
      throw explained(`${this.#target} can't be written`, error);
    }
  }
}
