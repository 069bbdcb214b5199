/** A key (bytes and a number) and the value that was created for it. */
interface Entry<T> {
  /** The bytes, one in each character. A Uint8Array would take about 200 bytes more. */
  readonly latin1: string;
  readonly extra: number;
  readonly hash: number;
  readonly value: T;
  references: number;
  /** Index of the next entry in the same bucket, or 0. */
  next: number;
}

/**
 * Interns keys: each distinct key gets a small integer index and a value, created on first use. A key is a byte range
 * plus a number, `extra`. Keys are compared as bytes, so lookups allocate no strings. Entries are reference-counted:
 * `intern` and `retain` add a reference, and the last `release` frees the entry and its index. Index 0 is never used.
 */
export class ByteInterner<T> {
  readonly #create: (bytes: Uint8Array, extra: number, index: number) => T;
  readonly #dispose: (value: T) => void;
  #entries: (Entry<T> | undefined)[] = [undefined];
  readonly #free: number[] = [];
  #buckets: Uint32Array = new Uint32Array(64);
  #size = 0;
  /**
   * Index of the entry that was found last. It is checked first, because neighbouring records in a log often have the
   * same key.
   */
  #last = 0;

  constructor(create: (bytes: Uint8Array, extra: number, index: number) => T, dispose: (value: T) => void = () => {}) {
    this.#create = create;
    this.#dispose = dispose;
  }

  get size(): number {
    return this.#size;
  }

  at(index: number): T {
    return this.#entries[index]!.value;
  }

  /** Returns the index of a key and adds a reference. Creates an entry if the key is new. */
  intern(source: Uint8Array, start: number, end: number, extra: number): number {
    const found = this.find(source, start, end, extra);
    if (found !== 0) {
      this.#entries[found]!.references++;
      return found;
    }
    // Not `slice`: for a Buffer it returns a view, which would keep the whole batch in memory.
    const bytes = new Uint8Array(source.subarray(start, end));
    const hash = hashOf(bytes, 0, bytes.length, extra);
    const index = this.#free.pop() ?? this.#entries.length;
    if (this.#size >= this.#buckets.length) this.#rehash(this.#buckets.length * 2);
    const bucket = hash & (this.#buckets.length - 1);
    const value = this.#create(bytes, extra, index);
    const latin1 = Buffer.from(bytes).toString('latin1');
    this.#entries[index] = { latin1, extra, hash, value, references: 1, next: this.#buckets[bucket]! };
    this.#buckets[bucket] = index;
    this.#size++;
    this.#last = index;
    return index;
  }

  /** Returns the index of a key, or 0 if it has no entry. Adds no reference. */
  find(source: Uint8Array, start: number, end: number, extra: number): number {
    if (this.#last !== 0 && isSame(this.#entries[this.#last]!, source, start, end, extra)) return this.#last;
    const hash = hashOf(source, start, end, extra);
    let index = this.#buckets[hash & (this.#buckets.length - 1)]!;
    while (index !== 0) {
      const entry = this.#entries[index]!;
      if (entry.hash === hash && isSame(entry, source, start, end, extra)) {
        this.#last = index;
        return index;
      }
      index = entry.next;
    }
    return 0;
  }

  retain(index: number): void {
    this.#entries[index]!.references++;
  }

  release(index: number): void {
    const entry = this.#entries[index]!;
    if (--entry.references > 0) return;
    const bucket = entry.hash & (this.#buckets.length - 1);
    if (this.#buckets[bucket] === index) {
      this.#buckets[bucket] = entry.next;
    } else {
      let before = this.#entries[this.#buckets[bucket]!]!;
      while (before.next !== index) before = this.#entries[before.next]!;
      before.next = entry.next;
    }
    this.#entries[index] = undefined;
    this.#free.push(index);
    this.#size--;
    if (this.#last === index) this.#last = 0;
    this.#dispose(entry.value);
  }

  *values(): IterableIterator<T> {
    for (const entry of this.#entries) if (entry !== undefined) yield entry.value;
  }

  *keys(): IterableIterator<{ readonly index: number; readonly bytes: Uint8Array; readonly extra: number }> {
    for (const [index, entry] of this.#entries.entries()) {
      if (entry !== undefined) yield { index, bytes: Buffer.from(entry.latin1, 'latin1'), extra: entry.extra };
    }
  }

  #rehash(buckets: number): void {
    this.#buckets = new Uint32Array(buckets);
    this.#entries.forEach((entry, index) => {
      if (entry === undefined) return;
      const bucket = entry.hash & (buckets - 1);
      entry.next = this.#buckets[bucket]!;
      this.#buckets[bucket] = index;
    });
  }
}

function isSame<T>(entry: Entry<T>, source: Uint8Array, start: number, end: number, extra: number): boolean {
  const { latin1 } = entry;
  if (entry.extra !== extra || latin1.length !== end - start) return false;
  for (let i = 0; i < latin1.length; i++) if (latin1.charCodeAt(i) !== source[start + i]) return false;
  return true;
}

/** FNV-1a hash of the bytes, seeded with `extra`. It has 30 bits, so that V8 stores it without allocating. */
function hashOf(source: Uint8Array, start: number, end: number, extra: number): number {
  let hash = 0x811c_9dc5 ^ (extra >>> 0) ^ Math.imul(Math.floor(extra / 2 ** 32), 0x9e37_79b1);
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ source[i]!, 0x0100_0193);
  return (hash ^ (hash >>> 15)) & 0x3fff_ffff;
}
