const pageOffsets = 65_536;

/**
 * A map for keys that are offsets, which must be added in ascending order. Its values keep that order. It has a `Map` for
 * each range of offsets, because a single one would rehash millions of entries at once.
 */
export class OffsetMap<V> {
  readonly #pages = new Map<number, Map<number, V>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(offset: number): V | undefined {
    return this.#pages.get(Math.floor(offset / pageOffsets))?.get(offset);
  }

  has(offset: number): boolean {
    return this.get(offset) !== undefined;
  }

  add(offset: number, value: V): void {
    const number = Math.floor(offset / pageOffsets);
    this.#pages.set(number, (this.#pages.get(number) ?? new Map<number, V>()).set(offset, value));
    this.#size++;
  }

  delete(offset: number): boolean {
    const number = Math.floor(offset / pageOffsets);
    const page = this.#pages.get(number);
    if (!page?.delete(offset)) return false;
    if (page.size === 0) this.#pages.delete(number);
    this.#size--;
    return true;
  }

  /** The map may change meanwhile. */
  *values(): Generator<V, undefined> {
    for (const page of this.#pages.values()) yield* page.values();
  }
}
