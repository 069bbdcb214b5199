/** Reads the free space of the data folder's file system, and measures how long a write takes to become durable. */

import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { promisify } from 'node:util';
import { NodeClock } from '../../../runtime/node/node-clock.js';
import { NodeFiles } from '../../../runtime/node/node-files.js';
import { blockBytes } from '../../../runtime/node/shared-folders.js';
import { orAfter } from '../../../runtime/waiting.js';
import { defaultMinFreeBytes } from '../../../storage/log/min-free.js';
import type { DiskProblem, DiskReading, SyncReading } from './readings.js';

/**
 * Size of one test write. The probe makes one write at a time, and writes at most 200 KiB in total, so that it doesn't
 * slow down a server on the same disk.
 */
const writeBytes = 4_096;
const writesMax = 50;
/**
 * Minimum number of writes, needed for a median. The probe makes this many even if that takes longer than `sampleMs`.
 */
const writesMin = 5;
/** The file system counts as stalled if the probe overruns its planned duration (`sampleMs`) by this much. */
const stallMs = 15_000;

/** Linux's numbers for file system types, as statfs(2) reports them. */
const fileSystems: ReadonlyMap<number, string> = new Map([
  [0xef53, 'ext2/3/4'],
  [0x5846_5342, 'xfs'],
  [0x9123_683e, 'btrfs'],
  [0x2fc1_2fc1, 'zfs'],
  [0x0102_1994, 'tmpfs'],
  [0x8584_58f6, 'ramfs'],
  [0x794c_7630, 'overlay'],
  [0x6969, 'nfs'],
  [0x6573_5546, 'fuse'],
  [0x0102_1997, '9p'],
]);

/**
 * Linux's flag for creating a file without a name. Such a file disappears when the process ends, even by `kill -9`.
 * Node.js has no constant for the flag.
 */
const O_TMPFILE = 0o20_000_000 | fs.constants.O_DIRECTORY;
/**
 * File systems on which the probe uses an unnamed file. On other file systems, it uses a named file, because an unnamed
 * one can distort the result. For example, btrfs skips most of the work of a sync for an unnamed file, so the disk
 * would look faster than it is.
 */
const withUnnamedFile: ReadonlySet<string | undefined> = new Set(['ext2/3/4', 'xfs']);
/** O_DSYNC makes each write wait until its data is durable. taskd's logs use the same flag. */
const writeFlags = fs.constants.O_WRONLY | fs.constants.O_DSYNC;
const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;

export async function readDisk(dataFolder: string, sampleMs: number): Promise<DiskReading | DiskProblem> {
  const waitedMs = sampleMs + stallMs;
  const reading = examine(dataFolder, sampleMs).catch(
    (error): DiskProblem => ({ state: 'unreadable', error: codeOf(error) }),
  );
  return orAfter(new NodeClock(), waitedMs, reading, (): DiskProblem => ({ state: 'stalled', waitedMs }));
}

async function examine(dataFolder: string, sampleMs: number): Promise<DiskReading | DiskProblem> {
  const folder = await nearestFolder(dataFolder);
  if (typeof folder !== 'string') return folder;
  const stat = await fs.promises.statfs(folder);
  const unit = blockBytes(stat);
  const fileSystem = process.platform === 'linux' ? fileSystems.get(stat.type) : undefined;
  const isMemory = fileSystem === 'tmpfs' || fileSystem === 'ramfs';
  const totalBytes = stat.blocks * unit;
  const bytesMax = defaultMinFreeBytes(totalBytes, Number.POSITIVE_INFINITY);
  // A folder that takes long to measure counts as large.
  const size = orAfter(new NodeClock(), stallMs / 3, new NodeFiles().folderBytes(dataFolder, bytesMax), () => bytesMax);
  return {
    state: 'found',
    folder,
    fileSystem,
    freeBytes: stat.bavail * unit,
    totalBytes,
    folderBytes: await size,
    freeInodes: stat.ffree,
    totalInodes: stat.files,
    sync: isMemory ? undefined : await measureSyncs(folder, fileSystem, sampleMs),
  };
}

/**
 * Finds the folder `path` or, if it doesn't exist, its nearest existing parent. If access is denied, rejects instead of
 * trying the parent, because the parent could be on another disk.
 */
async function nearestFolder(path: string): Promise<string | DiskProblem> {
  try {
    return (await fs.promises.stat(path)).isDirectory() ? path : { state: 'not-a-folder', path };
  } catch (error) {
    if (!['ENOENT', 'ENOTDIR', 'ELOOP'].includes(codeOf(error)) || dirname(path) === path) throw error;
    const link = await fs.promises.lstat(path).catch(() => undefined);
    return link === undefined ? nearestFolder(dirname(path)) : { state: 'broken-link', path };
  }
}

/** Measures how long durable appends to a temporary file in `folder` take. The appends are spread over `sampleMs`. */
export async function measureSyncs(
  folder: string,
  fileSystem: string | undefined,
  sampleMs: number,
): Promise<SyncReading> {
  try {
    const file = (withUnnamedFile.has(fileSystem) ? unnamedFile(folder) : undefined) ?? namedFile(folder);
    try {
      return { timesMs: await timeWrites(file.fd, sampleMs) };
    } finally {
      file.remove();
    }
  } catch (error) {
    return { error: codeOf(error) };
  }
}

async function timeWrites(fd: number, sampleMs: number): Promise<number[]> {
  const timesMs: number[] = [];
  const endMs = performance.now() + sampleMs;
  while (timesMs.length < writesMin || (timesMs.length < writesMax && performance.now() < endMs)) {
    // Random bytes, because a file system with compression doesn't store zeros.
    const bytes = randomBytes(writeBytes);
    const startMs = performance.now();
    await promisify(fs.write)(fd, bytes);
    timesMs.push(performance.now() - startMs);
    await wait(Math.max(0, sampleMs / writesMax - timesMs.at(-1)!));
  }
  return timesMs;
}

interface TemporaryFile {
  readonly fd: number;
  remove(): void;
}

/** Returns undefined on any error. The caller then tries a named file, and reports the error if that fails too. */
function unnamedFile(folder: string): TemporaryFile | undefined {
  try {
    const fd = fs.openSync(folder, writeFlags | O_TMPFILE, 0o600);
    return { fd, remove: () => fs.closeSync(fd) };
  } catch {
    return undefined;
  }
}

/**
 * Creates a temporary file that is removed even if a signal or an error ends the process. If the file were left in an
 * otherwise empty folder, taskd would refuse to use that folder as a new data folder.
 */
function namedFile(folder: string): TemporaryFile {
  const path = join(folder, `.taskd-doctor-${randomBytes(6).toString('hex')}`);
  const unlink = (): void => fs.rmSync(path, { force: true });
  const stop = (signal: NodeJS.Signals): void => {
    unlink();
    stopListening();
    process.kill(process.pid, signal);
  };
  const stopListening = (): void => {
    for (const signal of stopSignals) process.off(signal, stop);
    process.off('exit', unlink);
  };
  // Install the cleanup handlers first, and open synchronously, so that the file never exists without the handlers.
  for (const signal of stopSignals) process.on(signal, stop);
  process.on('exit', unlink);
  try {
    const fd = fs.openSync(path, writeFlags | fs.constants.O_CREAT | fs.constants.O_EXCL, 0o600);
    return {
      fd,
      remove() {
        try {
          fs.closeSync(fd);
        } finally {
          unlink();
          stopListening();
        }
      },
    };
  } catch (error) {
    stopListening();
    throw error;
  }
}

function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? String(error);
}
