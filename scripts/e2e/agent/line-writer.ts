/**
 * `line-writer PATH RATE FLAGS`: writes numbered lines of 100 bytes, like a server. Opens the file again on SIGHUP. On
 * SIGTERM, prints the number of lines and exits. FLAGS is `a`, or `w` for a writer without O_APPEND.
 */
import { closeSync, openSync, writeSync } from 'node:fs';

const [path, rate, flags] = process.argv.slice(2) as [string, string, string];
let fd = openSync(path, flags);
let count = 0;
const beganMs = performance.now();

const timer = setInterval(() => {
  let text = '';
  for (const due = ((performance.now() - beganMs) * Number(rate)) / 1_000; count < due; count++) {
    text += `${String(count).padEnd(99, ' GET /orders 200')}\n`;
  }
  writeSync(fd, text);
}, 2);

process.on('SIGHUP', () => {
  closeSync(fd);
  fd = openSync(path, 'a');
});
process.on('SIGTERM', () => {
  clearInterval(timer);
  process.stdout.write(`wrote ${count}\n`);
});
process.stdout.write('writing\n');
