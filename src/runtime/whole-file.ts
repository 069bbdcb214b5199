/** Operations on whole files. After a crash, a replaced file has either its old content or the new one. */

import { dirname, isAbsolute, sep } from 'node:path';
import type { Hasher } from '../base/digest.js';
import type { FileHandle } from './files.js';
import { FileError, type Files } from './files.js';

/**
 * Replaces the content of `path` with `parts`, or creates the file. Resolves once both the content and the directory
 * entry are durable. After a rejection, the file has either the old or the new content. Don't run two calls for the
 * same path at the same time.
 */
export async function replaceFile(files: Files, path: string, ...parts: readonly Uint8Array[]): Promise<void> {
  const fresh = `${path}.new`;
  if (await files.exists(fresh)) await files.remove(fresh);
  try {
    const handle = await files.open(fresh, 'create');
    try {
      await handle.write(parts, 0);
      await handle.dataSync();
    } finally {
      await handle.close();
    }
  } catch (error) {
    // Remove the partial file, to free its space in case the disk is full.
    await files.remove(fresh).catch(() => {});
    throw error;
  }
  await files.rename(fresh, path);
  await files.syncFolder(parentOf(path));
}

/** Reads at most `bytesMax` bytes of a file. Returns undefined if the file doesn't exist. */
export async function readFile(files: Files, path: string, bytesMax: number): Promise<Uint8Array | undefined> {
  let handle: Awaited<ReturnType<Files['open']>>;
  try {
    handle = await files.open(path, 'read');
  } catch (error) {
    if (error instanceof FileError && error.code === 'ENOENT') return undefined;
    throw error;
  }
  try {
    const bytes = Buffer.allocUnsafeSlow(Math.min(bytesMax, await handle.size()));
    return bytes.subarray(0, await handle.read(bytes, 0));
  } finally {
    await handle.close();
  }
}

/**
 * Makes a new folder durable, by syncing every folder above it. The direct parent isn't enough, as it may be new too.
 */
export async function syncParents(files: Files, folder: string): Promise<void> {
  for (let at = folder; at !== parentOf(at);) {
    at = parentOf(at);
    try {
      await files.syncFolder(at);
    } catch (error) {
      // Stop at an inaccessible or read-only folder. taskd can't have created anything in it, so neither it nor its
      // parents need a sync.
      if (error instanceof FileError && (error.code === 'EACCES' || error.code === 'EROFS')) return;
      throw error;
    }
  }
}

/**
 * Creates a folder inside a data folder. Never creates the parent of `folder`, and rejects with ENOENT if it is
 * missing. A missing parent suggests that the data folder was moved or deleted. Recreating the data folder at its old
 * path would be unsafe: data written there would be missing after the next start.
 */
export async function makeSubfolder(files: Files, folder: string): Promise<void> {
  if (!(await files.exists(parentOf(folder)))) throw new FileError('ENOENT', parentOf(folder));
  await files.makeFolder(folder);
}

/** A root, such as `/` or `C:\`, is its own parent. */
export function parentOf(path: string): string {
  return dirname(path);
}

/** True if `path` is absolute on this system and can name a file. */
export function isFilePath(path: string): boolean {
  return isAbsolute(path) && !path.endsWith('/') && !path.endsWith(sep) && !path.includes('\0');
}

const hashStepBytes = 1024 * 1024;

/** Reads a whole file into `hasher`, and returns its size. */
export async function hashFile(handle: FileHandle, hasher: Hasher): Promise<number> {
  const buffer = Buffer.allocUnsafeSlow(Math.min(hashStepBytes, (await handle.size()) + 1));
  for (let size = 0; ;) {
    const count = await handle.read(buffer, size);
    hasher.update(buffer.subarray(0, count));
    size += count;
    if (count < buffer.length) return size;
  }
}
