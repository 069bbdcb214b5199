/** Preloaded into the quick suite in Wine. It works around those of wine-faults.ts that would fail many tests. */
import fs from 'node:fs';

const { TCP } = (process as unknown as { binding(name: string): { TCP: { prototype: object } } }).binding('tcp_wrap');
Object.assign(TCP.prototype, { setKeepAlive: () => 0 });

// Node.js reports the same on a file system that has no creation times.
const { statSync } = fs;
Object.assign(fs, {
  statSync(path: fs.PathLike, options?: fs.StatSyncOptions) {
    const stats = statSync(path, options);
    return stats && Object.assign(stats, { birthtimeMs: stats.ctimeMs });
  },
});
