/**
 * Reads log files that other programs write, rename, truncate and compress. Plain files are read synchronously, because
 * their new bytes are almost always in the page cache. Errors from Node.js are passed on unchanged.
 */
import fs from 'node:fs';
import { dirname, resolve } from 'node:path';
import { createGunzip } from 'node:zlib';
import { withSlashes } from './slashes.js';

/** Number of bytes that `GzipSummary` keeps from each end of the decompressed content. */
const endBytes = 512;
const blockBytes = 4_096;
const nothing = Buffer.alloc(0);

export interface FileInfo {
  readonly path: string;
  readonly device: string;
  readonly inode: string;
  readonly size: number;
  readonly modifiedMs: number;
  /** When the file was created. 0 if that is unknown. */
  readonly bornMs: number;
}

/** The content of an open file. For a gzip file, positions and sizes are those after decompression. */
export interface LogFile {
  /** Reads `length` bytes from `position`. Returns fewer bytes if the file ends before that. */
  read(position: number, length: number): Promise<Buffer>;
  state(): { readonly size: number; readonly modifiedMs: number; readonly isDeleted: boolean };
  /**
   * Returns the position of the first non-NUL byte, or the file size if there is none. A file can begin with NULs after
   * a truncation: a program that opened it without O_APPEND continues to write at its old position, which leaves a
   * hole.
   */
  start(): number;
  close(): void;
}

const isAbsent = (error: unknown): boolean =>
  ['ENOENT', 'ENOTDIR', 'ESTALE'].includes((error as NodeJS.ErrnoException).code ?? '');

function unlessAbsent<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (isAbsent(error)) return undefined;
    throw error;
  }
}

function inodeOf({ ino }: fs.Stats, exact: () => fs.BigIntStats): string {
  return String(Number.isSafeInteger(ino) ? ino : exact().ino);
}

/** True if the system reports real creation times. Without statx(2), Node.js reports ctime as `birthtime`. */
let hasBirthTimes: boolean | undefined;
const differsInBirth = ({ birthtimeMs, ctimeMs }: fs.Stats): boolean => birthtimeMs !== ctimeMs;

/** Returns a file's metadata, or undefined if there is no regular file at `path`. Follows links. */
export function fileInfo(path: string): FileInfo | undefined {
  return unlessAbsent(() => {
    const stats = fs.statSync(path, { throwIfNoEntry: false });
    if (stats?.isFile() !== true) return undefined;
    const inode = inodeOf(stats, () => fs.statSync(path, { bigint: true }));
    hasBirthTimes ??= ['/', process.execPath].some((each) => differsInBirth(fs.statSync(each)));
    hasBirthTimes ||= differsInBirth(stats);
    const bornMs = hasBirthTimes ? stats.birthtimeMs : 0;
    return { path, device: String(stats.dev), inode, size: stats.size, modifiedMs: stats.mtimeMs, bornMs };
  });
}

export interface Listed {
  readonly name: string;
  readonly kind: 'folder' | 'link' | 'other';
}

/** Lists the entries of a folder. Returns an empty array if the path is missing or is not a folder. */
export function listFolder(folder: string): Listed[] {
  return (unlessAbsent(() => fs.readdirSync(folder, { withFileTypes: true })) ?? []).map((entry) => ({
    name: entry.name,
    kind: entry.isDirectory() ? 'folder' : entry.isSymbolicLink() ? 'link' : 'other',
  }));
}

/** Returns the path with all links resolved, or the path itself if it doesn't exist. */
export const realPath = (path: string): string => unlessAbsent(() => fs.realpathSync.native(path)) ?? path;

/** Returns the path that a link leads to, even if no file is there at the moment. */
export function linkTarget(link: string): string | undefined {
  try {
    return withSlashes(realPath(resolve(realPath(dirname(link)), fs.readlinkSync(link))));
  } catch {
    // Ignore the error here, because `fileInfo` reports it.
    return undefined;
  }
}

/** Opens `path` and returns the file descriptor. Returns undefined if the path no longer names this inode. */
function openInode({ path, inode }: Pick<FileInfo, 'path' | 'inode'>): number | undefined {
  // If the file was replaced by a named pipe, opening it without O_NONBLOCK would block.
  const fd = unlessAbsent(() => fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK));
  if (fd === undefined || inodeOf(fs.fstatSync(fd), () => fs.fstatSync(fd, { bigint: true })) === inode) return fd;
  fs.closeSync(fd);
  return undefined;
}

function readAt(fd: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length);
  return bytes.subarray(0, length === 0 ? 0 : (unlessAbsent(() => fs.readSync(fd, bytes, 0, length, position)) ?? 0));
}

const firstNonZero = (bytes: Buffer): number => bytes.findIndex((byte) => byte !== 0);

/** Opens an uncompressed file. Returns undefined if the path no longer names this inode. */
export function openPlain(info: Pick<FileInfo, 'path' | 'inode'>): LogFile | undefined {
  const fd = openInode(info);
  if (fd === undefined) return undefined;
  const state = (): ReturnType<LogFile['state']> => {
    const { size = 0, mtimeMs = 0, nlink = 0 } = unlessAbsent(() => fs.fstatSync(fd)) ?? {};
    return { size, modifiedMs: mtimeMs, isDeleted: nlink === 0 };
  };
  const start = (): number => {
    const { size } = state();
    const inBlock = (block: number): number => firstNonZero(readAt(fd, block * blockBytes, blockBytes));
    let low = 0;
    for (let high = inBlock(0) >= 0 ? 0 : Math.ceil(size / blockBytes); low < high;) {
      const middle = Math.floor((low + high) / 2);
      if (inBlock(middle) < 0) low = middle + 1;
      else high = middle;
    }
    return inBlock(low) < 0 ? size : low * blockBytes + inBlock(low);
  };
  return {
    read: async (position, length) => readAt(fd, position, length),
    state,
    start,
    close: () => fs.closeSync(fd),
  };
}

/** The result of decompressing a whole gzip file once. */
export interface GzipSummary {
  readonly size: number;
  /** Position of the first non-NUL byte, or `size` if there is none. */
  readonly start: number;
  /** The first bytes of the decompressed content, beginning at `start`. */
  readonly first: Buffer;
  /** The last bytes of the decompressed content. */
  readonly last: Buffer;
}

async function* gunzipped(fd: number): AsyncGenerator<Buffer, void> {
  const gunzip = createGunzip({ chunkSize: 256 * 1024 });
  let position = 0;
  const feed = (): void => {
    if (gunzip.destroyed) return;
    try {
      const bytes = readAt(fd, position, 64 * 1024);
      position += bytes.length;
      if (bytes.length === 0) gunzip.end();
      else gunzip.write(bytes, feed);
    } catch (error) {
      gunzip.destroy(error as Error);
    }
  };
  feed();
  yield* gunzip;
}

/**
 * Decompresses a whole gzip file to compute its summary. Returns 'incomplete' if the file ends early or is damaged, and
 * undefined if the path no longer names this inode.
 */
export async function summarizeGzip(
  info: Pick<FileInfo, 'path' | 'inode'>,
): Promise<GzipSummary | 'incomplete' | undefined> {
  const fd = openInode(info);
  if (fd === undefined) return undefined;
  const summary = { size: 0, start: 0, first: nothing, last: nothing };
  try {
    for await (const chunk of gunzipped(fd)) {
      if (summary.first.length < endBytes) {
        const skipped = summary.first.length > 0 ? 0 : firstNonZero(chunk);
        summary.start += skipped < 0 ? chunk.length : skipped;
        if (skipped >= 0) summary.first = Buffer.concat([summary.first, chunk.subarray(skipped, skipped + endBytes)]);
      }
      summary.last = Buffer.concat([summary.last, chunk.subarray(-endBytes)]).subarray(-endBytes);
      summary.size += chunk.length;
    }
    return summary;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code?.startsWith('Z_') === true) return 'incomplete';
    throw error;
  } finally {
    fs.closeSync(fd);
  }
}

/**
 * Opens a gzip file. Reads are fast if each is at a later position than the one before, or if `summary` already has the
 * bytes (those near either end of the file). Any other read decompresses the file from its start again. Returns
 * undefined if the path no longer names this inode.
 */
export function openGzip(info: Pick<FileInfo, 'path' | 'inode'>, summary: GzipSummary): LogFile | undefined {
  const fd = openInode(info);
  if (fd === undefined) return undefined;
  const { size, start, first, last } = summary;
  let chunks: AsyncGenerator<Buffer, void> | undefined;
  let window: Buffer = nothing;
  let windowStart = 0;
  const read = async (position: number, length: number): Promise<Buffer> => {
    const end = Math.min(size, position + length);
    if (position >= end) return nothing;
    if (position >= start && end <= start + first.length) return first.subarray(position - start, end - start);
    if (position >= size - last.length) return last.subarray(position - size + last.length, end - size + last.length);
    if (chunks === undefined || position < windowStart) {
      await chunks?.return();
      [chunks, window, windowStart] = [gunzipped(fd), nothing, 0];
    }
    let parts = [window];
    for (let have = windowStart + window.length; have < end;) {
      if (have <= position) [parts, windowStart] = [[], have];
      const { value } = await chunks.next();
      if (value === undefined) break;
      parts.push(value);
      have += value.length;
    }
    window = (parts.length === 1 ? parts[0]! : Buffer.concat(parts)).subarray(position - windowStart);
    windowStart = position;
    return window.subarray(0, end - position);
  };
  const state = (): ReturnType<LogFile['state']> => {
    const { mtimeMs, nlink } = fs.fstatSync(fd);
    return { size, modifiedMs: mtimeMs, isDeleted: nlink === 0 };
  };
  // End the stream before closing `fd`, because the stream reads ahead from `fd` in the background.
  const close = (): void => void Promise.resolve(chunks?.return()).finally(() => fs.closeSync(fd));
  return { read, state, start: () => start, close };
}
