import type { Clock, Timer } from '../../../runtime/clock.js';
import type { FileHandle, Files } from '../../../runtime/files.js';
import { stopping } from '../artifacts/artifact-log.js';

/**
 * A cancellation scope for background work. `end` rejects all pending `wait` calls, then waits for the disk operations
 * that were started with `run`.
 */
export class Lifetime {
  readonly #clock: Clock;
  readonly #interrupts = new Set<() => void>();
  readonly #running = new Set<Promise<unknown>>();
  #isEnded = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Returns a promise that settles like `promise`, but rejects with DRAINING as soon as the lifetime ends. */
  wait<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const interrupt = (): void => reject(stopping());
      if (this.#isEnded) interrupt();
      else this.#interrupts.add(interrupt);
      promise.then(resolve, reject).finally(() => this.#interrupts.delete(interrupt));
    });
  }

  /** Waits at most `ms` for `promise`. Resolves with false if it is still pending then. */
  waitAtMost(ms: number, promise: Promise<unknown>): Promise<boolean> {
    let timer: Timer | undefined;
    const first = new Promise<boolean>((resolve, reject) => {
      timer = this.#clock.timer(ms, () => resolve(false));
      promise.then(() => resolve(true), reject);
    });
    return this.wait(first).finally(() => timer?.cancel());
  }

  async pause(ms: number): Promise<void> {
    await this.waitAtMost(ms, new Promise(() => {}));
  }

  /** Runs `work`, and makes `end` wait for it. If the lifetime has already ended, rejects with DRAINING instead. */
  run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isEnded) return Promise.reject(stopping());
    const running = work().finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }

  /** Wraps `files` so that all modifying operations reject once the lifetime has ended. */
  guard(files: Files): Files {
    const guardHandle = (handle: FileHandle): FileHandle => ({
      isThrough: handle.isThrough,
      read: (into, position) => handle.read(into, position),
      write: (chunks, position) => this.run(() => handle.write(chunks, position)),
      dataSync: () => this.run(() => handle.dataSync()),
      truncate: (length) => this.run(() => handle.truncate(length)),
      size: () => handle.size(),
      close: () => handle.close(),
    });
    return {
      get backgroundReads() {
        return files.backgroundReads;
      },
      open: (path, mode) =>
        mode === 'read' || mode === 'background'
          ? files.open(path, mode)
          : this.run(() => files.open(path, mode)).then(guardHandle),
      list: (folder) => files.list(folder),
      exists: (path) => files.exists(path),
      makeFolder: (path) => this.run(() => files.makeFolder(path)),
      rename: (from, to) => this.run(() => files.rename(from, to)),
      remove: (path) => this.run(() => files.remove(path)),
      removeFolder: (path) => this.run(() => files.removeFolder(path)),
      syncFolder: (folder) => files.syncFolder(folder),
      lock: (folder) => files.lock(folder),
      space: (path) => files.space(path),
      folderBytes: (folder, bytesMax) => files.folderBytes(folder, bytesMax),
    };
  }

  async end(): Promise<void> {
    this.#isEnded = true;
    for (const interrupt of this.#interrupts) interrupt();
    this.#interrupts.clear();
    await Promise.allSettled(this.#running);
  }
}
