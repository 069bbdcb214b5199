import { BoundedMap } from '../../../base/bounded-map.js';

/** A deleted name is forgotten once no client has asked for it for this long. */
export const deletedNameKeptMs = 30_000;
/** Limit on the names kept. Above it, the least recently requested name is evicted. */
const namesMax = 1_000;

/**
 * Remembers the names of recently deleted topics, and blocks their automatic creation. Otherwise, a producer that is
 * still sending would create its topic again right after the deletion. The block ends once no client has asked for the
 * name for `deletedNameKeptMs`. Creating the topic explicitly is never blocked. Callers pass in the current time.
 */
export class DeletedNames {
  /** By name: when the topic was deleted, or when a client last asked for it. The oldest time comes first. */
  readonly #requestedMs = new BoundedMap<string, number>(namesMax, 'drop oldest');

  deleted(name: string, nowMs: number): void {
    this.#requestedMs.setNewest(name, nowMs);
  }

  /** Forgets the name, because the topic was created again. */
  created(name: string): void {
    this.#requestedMs.delete(name);
  }

  /**
   * True if the topic must not be created automatically. The call counts as a request for the name, so a name that is
   * still blocked stays blocked for another `deletedNameKeptMs`.
   */
  isKept(name: string, nowMs: number): boolean {
    const requestedMs = this.#requestedMs.get(name);
    if (requestedMs === undefined) return false;
    if (nowMs - requestedMs >= deletedNameKeptMs) this.#requestedMs.delete(name);
    else this.#requestedMs.setNewest(name, nowMs);
    return this.#requestedMs.has(name);
  }
}
