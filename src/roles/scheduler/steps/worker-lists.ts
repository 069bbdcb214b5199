import type { Clock } from '../../../runtime/clock.js';
import type { SessionInfo } from '../core/owner/sessions/session.js';

/** The latest list that each worker has sent. A list is dropped unless it is renewed within `keptMs`. */
export class WorkerLists<T> {
  readonly #clock: Clock;
  readonly #keptMs: number;
  /** By app and worker, oldest first. */
  readonly #lists = new Map<string, { readonly items: readonly T[]; readonly heardMs: number }>();

  constructor(clock: Clock, keptMs: number) {
    this.#clock = clock;
    this.#keptMs = keptMs;
  }

  set({ appId, workerId }: SessionInfo, items: readonly T[]): void {
    const key = `${appId} ${workerId}`;
    this.#lists.delete(key);
    this.#dropOld();
    this.#lists.set(key, { items, heardMs: this.#clock.monotonicMs() });
  }

  all(): T[] {
    this.#dropOld();
    return [...this.#lists.values()].flatMap(({ items }) => items);
  }

  #dropOld(): void {
    for (const [key, { heardMs }] of this.#lists) {
      if (this.#clock.monotonicMs() - heardMs <= this.#keptMs) return;
      this.#lists.delete(key);
    }
  }
}
