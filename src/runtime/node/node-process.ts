import { closeSync, fstatSync, openSync } from 'node:fs';
import { devNull, hostname } from 'node:os';
import type { Process } from '../process.js';

export class NodeProcess implements Process {
  readonly pid: number = process.pid;
  readonly hostName: string = hostname();

  residentBytes(): number {
    return process.memoryUsage.rss();
  }

  busyMs(): number {
    return performance.eventLoopUtilization().active;
  }

  onStop(callback: (signal: string) => void): void {
    process.on('SIGTERM', callback);
    process.on('SIGINT', callback);
  }

  exit(code: number): never {
    // At exit, the koffi library syncs stdout and stderr, and hangs if the sync fails, for example on a broken disk. So
    // redirect both to the null device. This exit listener runs last, after all log lines have been written.
    process.once('exit', () => {
      for (const fd of [1, 2]) discard(fd);
    });
    process.exit(code);
  }
}

/** If `fd` is a file, redirects it to the null device. This works because `open` reuses the lowest free descriptor. */
function discard(fd: number): void {
  try {
    if (!fstatSync(fd).isFile()) return;
    closeSync(fd);
  } catch {
    // Linux closes the descriptor even if it reports an error.
  }
  openSync(devNull, 'w');
}
