/**
 * Windows refuses to replace an open file, or to rename a folder that contains one. Readers, virus scanners and the
 * search indexer hold files only briefly, so a refused rename or removal is retried.
 */
import { setTimeout } from './real-timers.js';

/** Options for `fs.rm`. Each retry waits `retryDelay` ms longer than the one before. */
export const busyRetries: { readonly maxRetries: number; readonly retryDelay: number } = {
  maxRetries: process.platform === 'win32' ? 10 : 0,
  retryDelay: 50,
};

/** Calls `work`, and repeats it while it fails because a file is open. */
export async function retryWhileBusy<T>(work: () => T | Promise<T>): Promise<T> {
  for (let retry = 1; ; retry++) {
    try {
      return await work();
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (retry > busyRetries.maxRetries || (code !== 'EPERM' && code !== 'EBUSY')) throw error;
      await new Promise<void>((resolve) => setTimeout(resolve, retry * busyRetries.retryDelay));
    }
  }
}
