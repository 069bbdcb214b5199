import { type ChildProcess, fork } from 'node:child_process';
import { interruptible } from './interruption.js';

/** A child process that generates load. It reports by messages and ends when this process ends. */
export class LoadProcess {
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  /** Resolves with the cause when the child has failed or ended. */
  readonly #over: Promise<Error>;

  constructor(script: string, args: readonly string[]) {
    const child = fork(script, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
    this.#child = child;
    this.#exited = new Promise((resolve) => child.once('exit', resolve).on('error', resolve));
    this.#over = new Promise((resolve) => {
      child.on('error', resolve);
      child.once('close', (code, signal) =>
        resolve(new Error(`a load process ended with ${signal ?? `code ${code}`}`)),
      );
      child.on('message', (message) => isFailure(message) && resolve(new Error(message.loadFailure)));
    });
  }

  /** The child's next message. Rejects if the child fails or ends first. */
  message<T>(): Promise<T> {
    return interruptible(
      new Promise((resolve, reject) => {
        void this.#over.then(reject);
        this.#child.once('message', (message) => isFailure(message) || resolve(message as T));
      }),
    );
  }

  /** Sends a message and resolves with the next message from the child. */
  ask<T>(message: string | object): Promise<T> {
    const answer = this.message<T>();
    // If the child has ended, `answer` rejects with the cause.
    this.#child.send(message, () => {});
    return answer;
  }

  /** Sends SIGTERM. On Windows, that gives the child no time to clean up. */
  stop(): void {
    this.#child.kill('SIGTERM');
  }

  /** Disconnects, and waits until the child has cleaned up and ended: see load-child.ts. */
  async close(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.#exited;
  }
}

function isFailure(message: unknown): message is { loadFailure: string } {
  return typeof message === 'object' && message !== null && 'loadFailure' in message;
}

/** Runs a load process, which calls `endWithParent`, until `work` ends. */
export async function withLoadProcess<T>(
  script: string,
  args: readonly (string | number)[],
  work: (load: LoadProcess) => Promise<T>,
): Promise<T> {
  const load = new LoadProcess(script, args.map(String));
  try {
    return await work(load);
  } finally {
    await load.close();
  }
}
