import { Console } from 'node:console';
import { isMainThread } from 'node:worker_threads';
import { isNodeJs } from './engine.js';
import { writeOutput } from './write-output.js';

type Write = typeof process.stdout.write;
export type OnOutput = (stream: 'stdout' | 'stderr', text: string) => void;

/** In a child process that `SideScript` started, these file descriptors are the parent's stdout and stderr. */
const parentFds = { stdout: 4, stderr: 5 };

/**
 * Passes everything written to `process.stdout` and `process.stderr` to `onText`, including `console` output. The text
 * still appears in the parent's output. Call this in a thread or child process that `SideScript` started.
 *
 * In a child process, the text is written to `parentFds` instead of descriptors 1 and 2. The parent captures
 * descriptors 1 and 2 itself (see `SideScriptOptions.onOutput`). Text written to them would be captured twice: once by
 * the parent, and once by `onText`. Under Bun and Deno, the parent captures all text: Deno can't pass `parentFds`.
 *
 * Calls `onEnd` if one of the streams is ended, as `pipeline` does. It can't be opened again.
 */
export function watchOutput(onText: OnOutput, onEnd: () => void): void {
  // Deno's own console bypasses these streams.
  if (!isNodeJs && !isMainThread) Object.assign(console, new Console(process.stdout, process.stderr));
  for (const name of ['stdout', 'stderr'] as const) {
    const stream = process[name];
    const write = stream.write.bind(stream) as (...parameters: unknown[]) => boolean;
    const decoder = new TextDecoder();
    stream.write = ((chunk: unknown, ...others: unknown[]): boolean => {
      if (!isNodeJs && isMainThread) return write(chunk, ...others);
      if (typeof chunk === 'string') onText(name, chunk);
      // A chunk may end in the middle of a character.
      else if (chunk instanceof Uint8Array) onText(name, decoder.decode(chunk, { stream: true }));
      if (!isMainThread) return write(chunk, ...others);
      const encoding = others.find((each) => typeof each === 'string') as BufferEncoding | undefined;
      writeAll(parentFds[name], Buffer.from(chunk as string, encoding));
      const done = others.at(-1);
      if (typeof done === 'function') process.nextTick(done);
      return true;
    }) as Write;
    const end = stream.end.bind(stream) as (...parameters: unknown[]) => never;
    stream.end = (...parameters: unknown[]): never => {
      onEnd();
      return end(...parameters);
    };
  }
  if (isMainThread) return;
  // A thread's uncaught exception is not written to the thread's `process.stderr`, so pass it to `onText` here.
  process.on('uncaughtExceptionMonitor', (error: unknown) => {
    onText('stderr', `${error instanceof Error ? (error.stack ?? error.message) : String(error)}\n`);
  });
}

/** Blocks while a pipe is full, as `process.stdout` does. Drops the bytes if the output is closed. */
function writeAll(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeOutput(fd, bytes.subarray(at));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    }
  }
}
