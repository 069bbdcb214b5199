const none: ReadonlySet<never> = new Set();

/** A map with several values for each key, in the order in which they were added. */
export class SetMap<K, V> {
  readonly #sets = new Map<K, Set<V>>();

  /** The number of keys that have a value. */
  get size(): number {
    return this.#sets.size;
  }

  has(key: K): boolean {
    return this.#sets.has(key);
  }

  get(key: K): ReadonlySet<V> {
    return this.#sets.get(key) ?? none;
  }

  [Symbol.iterator](): Iterator<[K, ReadonlySet<V>]> {
    return this.#sets.entries();
  }

  add(key: K, value: V): void {
    this.#sets.set(key, (this.#sets.get(key) ?? new Set<V>()).add(value));
  }

  delete(key: K, value: V): void {
    const set = this.#sets.get(key);
    if (set?.delete(value) && set.size === 0) this.#sets.delete(key);
  }
}
