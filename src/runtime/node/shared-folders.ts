/**
 * File system operations with workarounds for folders that a host shares with Docker Desktop or a virtual machine
 * (virtiofs and other FUSE file systems). They work on ordinary file systems too.
 */
import * as fs from 'node:fs';

/** Error codes that mean the file system doesn't support an operation. */
export const unsupported: ReadonlySet<string> = new Set(['EINVAL', 'EBADF', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP']);

/**
 * Syncs a folder's entries to disk. Does nothing if the file system can't sync folders, since there is then no way to
 * make a new entry durable.
 */
export async function syncFolder(folder: string): Promise<void> {
  const handle = await fs.promises.open(folder, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
  try {
    // Windows refuses to flush a handle that is open only for reading. NTFS journals a folder's entries itself.
    if (process.platform !== 'win32') await handle.sync();
  } catch (error) {
    if (!unsupported.has((error as NodeJS.ErrnoException).code ?? '')) throw error;
  } finally {
    await handle.close();
  }
}

/**
 * The unit in which statfs counts disk space, in bytes. `bsize` is only the preferred I/O size: in a shared folder it can
 * be 256 times as large.
 */
export function blockBytes({ frsize, bsize }: fs.StatsFs): number {
  return frsize || bsize;
}
