import { writeSync } from 'node:fs';
import { isatty, WriteStream } from 'node:tty';

const consoles = new Map<number, WriteStream>();

/**
 * Like `writeSync`, for UTF-8 text that may go to a terminal. A Windows console decodes raw bytes with its code page,
 * which garbles letters outside ASCII. Node.js's terminal stream converts them, and handles colour codes too.
 */
export function writeOutput(fd: number, bytes: Uint8Array): number {
  if (process.platform !== 'win32' || !isatty(fd)) return writeSync(fd, bytes);
  // A write fails only when the console has closed, and then the text has no reader.
  const stream = consoles.get(fd) ?? new WriteStream(fd).on('error', () => {});
  consoles.set(fd, stream);
  stream.write(bytes);
  return bytes.length;
}
