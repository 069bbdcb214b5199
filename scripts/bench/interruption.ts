/** Turns Ctrl-C into a rejection of the benchmark's waits, so that its `finally` blocks remove what it made. */
import { setMaxListeners } from 'node:events';
import { constants } from 'node:os';

export const endingSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
const cleanUpMsMax = 60_000;

const controller = new AbortController();
export const interruption: AbortSignal = controller.signal;
setMaxListeners(0, interruption);

/** From now on, a signal aborts `interruption` and sets the exit code. So does a parent that closes the IPC channel. */
export function catchInterruptions(): void {
  const interrupt = (signal: (typeof endingSignals)[number]): void => {
    // One Ctrl-C can arrive twice: from the terminal, and from npm.
    if (interruption.aborted) return;
    process.exitCode = 128 + constants.signals[signal];
    controller.abort(new Error('interrupted'));
    setTimeout(() => {
      process.stderr.write(`bench: gave up cleaning up after ${cleanUpMsMax / 1_000} s\n`);
      process.exit();
    }, cleanUpMsMax);
  };
  for (const signal of endingSignals) process.on(signal, interrupt);
  process.on('disconnect', () => interrupt('SIGHUP'));
  if (process.connected === false) interrupt('SIGHUP');
  // The terminal or the reader of a pipe may have ended too.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {});
}

/** Ends the benchmark's waits with `error`, as an interruption does. */
export function failBenchmark(error: Error): void {
  controller.abort(error);
}

/** Settles like `work`, but rejects at an interruption. The caller must then stop the work. */
export function interruptible<T>(work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const interrupted = (): void => reject(interruption.reason);
    if (interruption.aborted) interrupted();
    interruption.addEventListener('abort', interrupted);
    void work.then(resolve, reject).finally(() => interruption.removeEventListener('abort', interrupted));
  });
}
