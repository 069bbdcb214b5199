/**
 * Writes log lines to standard output, and never blocks on a slow reader.
 *
 * ```
 * open ── the pipe or terminal is full ──► waiting: lines are kept in memory
 * waiting ──┬─ all lines written ──► open
 *           └─ too many lines ──► dropping ── all kept lines written ──► open, and `onDropped` is called
 * ```
 */
import * as fs from 'node:fs';
import { writeOutput } from './write-output.js';

const waitingBytesMax = 1024 * 1024;
/** Retry delay when the reader is slow. */
const slowRetryMs = 50;
/** Retry delay when writing fails, for example because the log is a file on a full disk. */
const failedRetryMs = 1_000;
/** Maximum time to wait for the reader at process exit. */
const flushMsMax = 500;

const sleeper = new Int32Array(new SharedArrayBuffer(4));

export class LogOutput {
  /** Called when lines can be written again after `count` lines were dropped. */
  onDropped: (count: number) => void = () => {};
  readonly #fd: number = openWithoutWaiting();
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #dropped = 0;
  #timer: NodeJS.Timeout | undefined;

  write(line: string): void {
    if (this.#dropped > 0 || this.#waitingBytes >= waitingBytesMax) {
      this.#dropped++;
      return;
    }
    const bytes = Buffer.from(line);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    if (this.#timer === undefined) this.#send();
  }

  /** Writes the buffered lines. Call this before the process exits. */
  flush(): void {
    const endMs = performance.now() + flushMsMax;
    while (this.#waitingBytes > 0 && this.#send() === 'EAGAIN' && performance.now() < endMs) {
      Atomics.wait(sleeper, 0, 0, 10);
    }
  }

  /** Writes as much as possible. If a write fails, schedules a retry and returns the error code. */
  #send(): string | undefined {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    try {
      for (let line = this.#waiting[0]; line !== undefined; line = this.#waiting[0]) {
        const count = writeOutput(this.#fd, line);
        this.#waitingBytes -= count;
        if (count < line.length) this.#waiting[0] = line.subarray(count);
        else this.#waiting.shift();
      }
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      this.#timer = setTimeout(() => this.#send(), code === 'EAGAIN' ? slowRetryMs : failedRetryMs).unref();
      return code;
    }
    const dropped = this.#dropped;
    this.#dropped = 0;
    if (dropped > 0) this.onDropped(dropped);
    return undefined;
  }
}

/**
 * Returns a non-blocking file descriptor for standard output. Other processes can share descriptor 1 and expect it to
 * block. So this function opens the output a second time if possible, instead of changing the mode of descriptor 1. If
 * the output is a regular file, descriptor 1 is used unchanged.
 */
function openWithoutWaiting(): number {
  // Windows has no such mode.
  if (process.platform === 'win32') return 1;
  if (fs.fstatSync(1).isFile()) return 1;
  try {
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = fs.constants;
    return fs.openSync('/proc/self/fd/1', O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    // Reopening fails if standard output is a socket or belongs to another user. Accessing `process.stdout` makes
    // Node.js switch sockets and pipes to non-blocking mode.
    void process.stdout;
    return 1;
  }
}
