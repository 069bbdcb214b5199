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
    // The library koffi syncs both outputs at the exit, and hangs if that fails, as it does on a broken disk. This
    // listener is the last one, so all log lines are written by then.
    process.once('exit', () => {
      for (const fd of [1, 2]) discard(fd);
    });
    process.exit(code);
  }
}

/** If the descriptor is a file, replaces it by the null device. A new descriptor gets the lowest free number. */
function discard(fd: number): void {
  try {
    if (!fstatSync(fd).isFile()) return;
    closeSync(fd);
  } catch {
    // Linux closes the descriptor even if it reports an error.
  }
  openSync(devNull, 'w');
}
