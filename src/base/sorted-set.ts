/** A chunk is split when it has more keys than this. */
const chunkKeysMax = 512;

/**
 * A set of numbers or strings in ascending order, for lists that are read in pages. The keys are stored in sorted
 * chunks, so a change moves only the keys of one chunk. Don't change the set while iterating over it.
 */
export class SortedSet<K extends number | string> {
  /** No chunk is empty. */
  readonly #chunks: K[][] = [];

  add(key: K): void {
    const at = this.#chunkOf(key);
    const chunk = this.#chunks[at];
    if (chunk === undefined) {
      this.#chunks.push([key]);
      return;
    }
    const position = countBelow(chunk, key);
    if (chunk[position] === key) return;
    chunk.splice(position, 0, key);
    if (chunk.length > chunkKeysMax) this.#chunks.splice(at + 1, 0, chunk.splice(chunkKeysMax / 2));
  }

  delete(key: K): void {
    const at = this.#chunkOf(key);
    const chunk = this.#chunks[at] ?? [];
    const position = countBelow(chunk, key);
    if (chunk[position] !== key) return;
    chunk.splice(position, 1);
    if (chunk.length === 0) this.#chunks.splice(at, 1);
  }

  /** Yields the keys above `key`, lowest first. */
  *above(key: K): Generator<K, undefined> {
    for (let at = this.#chunkOf(key); at < this.#chunks.length; at++) {
      for (const each of this.#chunks[at]!) if (each > key) yield each;
    }
  }

  /** Yields the keys below `key`, highest first. */
  *below(key: K): Generator<K, undefined> {
    for (let at = this.#chunkOf(key); at >= 0; at--) {
      const chunk = this.#chunks[at] ?? [];
      for (let i = countBelow(chunk, key) - 1; i >= 0; i--) yield chunk[i]!;
    }
  }

  /** Returns the index of the last chunk that begins at or below `key`, or 0. */
  #chunkOf(key: K): number {
    let low = 0;
    let high = this.#chunks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if (this.#chunks[middle]![0]! <= key) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

function countBelow<K>(sorted: readonly K[], key: K): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (sorted[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
