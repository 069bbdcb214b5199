/**
 * Runs in Wine, and gives its argument to cmd.exe. Node.js can't make streams of the handles that come from Linux, so
 * the command gets pipes of Windows, and this copies their bytes.
 */
import { spawn } from 'node:child_process';
import { writeSync } from 'node:fs';

// Closing any pipe reads this property, which would make such a stream.
Object.defineProperty(process, 'stderr', { value: undefined });

const child = spawn(process.argv[2]!, { shell: true, stdio: ['ignore', 'pipe', 'pipe'] });
for (const stream of [child.stdout, child.stderr]) {
  stream.on('data', (bytes: Buffer) => {
    for (let at = 0; at < bytes.length;) at += writeSync(1, bytes, at);
  });
}
// Linux would keep only the lowest byte of an exit code.
child.on('close', (code) => process.exit(code === 0 ? 0 : 1));
