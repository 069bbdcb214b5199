/** An entry of a `Heap`. The heap maintains `index`. Initialize it to -1, which means "not in a heap". */
export interface HeapEntry {
  index: number;
}

/** A binary heap. Each entry knows its position, so adding, moving or removing any entry takes O(log n). */
export class Heap<T extends HeapEntry> {
  readonly #entries: T[] = [];
  readonly #isBefore: (a: T, b: T) => boolean;

  constructor(isBefore: (a: T, b: T) => boolean) {
    this.#isBefore = isBefore;
  }

  get size(): number {
    return this.#entries.length;
  }

  peek(): T | undefined {
    return this.#entries[0];
  }

  /** Returns all entries, not sorted. */
  entries(): IterableIterator<T> {
    return this.#entries.values();
  }

  /** `entry` must not be in a heap. */
  push(entry: T): void {
    this.#up(entry, this.#entries.push(entry) - 1);
  }

  pop(): T | undefined {
    const first = this.#entries[0];
    if (first !== undefined) this.remove(first);
    return first;
  }

  /** Call this right after changing what `isBefore` compares. Does nothing if the entry is not in the heap. */
  changed(entry: T): void {
    if (entry.index >= 0) this.#place(entry, entry.index);
  }

  /** Does nothing if the entry is not in the heap. */
  remove(entry: T): void {
    const at = entry.index;
    if (at < 0) return;
    entry.index = -1;
    const last = this.#entries.pop()!;
    if (last !== entry) this.#place(last, at);
  }

  #place(entry: T, at: number): void {
    if (at > 0 && this.#isBefore(entry, this.#entries[(at - 1) >> 1]!)) this.#up(entry, at);
    else this.#down(entry, at);
  }

  #up(entry: T, at: number): void {
    const entries = this.#entries;
    while (at > 0) {
      const parentAt = (at - 1) >> 1;
      const parent = entries[parentAt]!;
      if (!this.#isBefore(entry, parent)) break;
      entries[at] = parent;
      parent.index = at;
      at = parentAt;
    }
    entries[at] = entry;
    entry.index = at;
  }

  #down(entry: T, at: number): void {
    const entries = this.#entries;
    for (;;) {
      let childAt = 2 * at + 1;
      if (childAt >= entries.length) break;
      if (childAt + 1 < entries.length && this.#isBefore(entries[childAt + 1]!, entries[childAt]!)) childAt++;
      const child = entries[childAt]!;
      if (!this.#isBefore(child, entry)) break;
      entries[at] = child;
      child.index = at;
      at = childAt;
    }
    entries[at] = entry;
    entry.index = at;
  }
}
