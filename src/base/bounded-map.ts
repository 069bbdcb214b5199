/** How a full map makes room: it drops the entry that was added first, or all entries before any `set`. */
export type WhenFull = 'drop oldest' | 'clear';

/** A `Map` with at most `sizeMax` entries. */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #sizeMax: number;
  readonly #whenFull: WhenFull;
  /** Its next key is the oldest. It is kept, because a new iterator must skip all that was deleted at the front. */
  #oldest: Iterator<K> | undefined;
  /** Deletions since `#oldest` has last moved. */
  #deletions = 0;

  constructor(sizeMax: number, whenFull: WhenFull) {
    super();
    this.#sizeMax = sizeMax;
    this.#whenFull = whenFull;
  }

  /** As in a `Map`, a key that exists keeps its place in the order. */
  override set(key: K, value: V): this {
    if (this.#whenFull === 'clear' && this.size >= this.#sizeMax) this.clear();
    super.set(key, value);
    if (this.size > this.#sizeMax) {
      this.#oldest ??= this.keys();
      this.#deletions = 0;
      super.delete(this.#oldest.next().value);
    }
    return this;
  }

  /** Like `set`, but a key that exists becomes the newest. */
  setNewest(key: K, value: V): void {
    this.delete(key);
    this.set(key, value);
  }

  override delete(key: K): boolean {
    // In V8, an iterator that doesn't move keeps each table alive that the map has used since.
    if (++this.#deletions > this.#sizeMax) this.#oldest = undefined;
    return super.delete(key);
  }

  override clear(): void {
    this.#oldest = undefined;
    super.clear();
  }
}
