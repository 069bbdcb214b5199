/** Limits the memory that requests use for large payloads. Requests that don't fit wait, in their order. */
export class PayloadMemory {
  #freeBytes: number;
  readonly #waiting = new Set<{ readonly bytes: number; admit(): void }>();

  constructor(bytesMax: number) {
    this.#freeBytes = bytesMax;
  }

  /** Reserves `bytes` until `until` is aborted. A request that has a reservation must not wait for a second one. */
  reserve(bytes: number, until: AbortSignal): Promise<void> {
    return new Promise((admit, reject) => {
      until.throwIfAborted();
      const entry = { bytes, admit };
      this.#waiting.add(entry);
      until.addEventListener('abort', () => {
        if (this.#waiting.delete(entry)) reject(until.reason);
        else this.#freeBytes += bytes;
        this.#admit();
      });
      this.#admit();
    });
  }

  /** Reserves `bytes` while `work` runs. */
  async use<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    const done = new AbortController();
    await this.reserve(bytes, done.signal);
    return work().finally(() => done.abort());
  }

  #admit(): void {
    for (const entry of this.#waiting) {
      if (entry.bytes > this.#freeBytes) return;
      this.#freeBytes -= entry.bytes;
      this.#waiting.delete(entry);
      entry.admit();
    }
  }
}
