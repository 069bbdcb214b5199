import { isAmple, type MemoryLimited } from '../../base/pool-sizes.js';
import type { Clock } from '../../runtime/clock.js';

const cacheBytesMax: number = 64 * 1024 * 1024;
/** About the memory of a value's key and buffer. */
const entryBytes = 256;

type Key = string | number;

/** By the clock, which stands for a process. */
const caches = new WeakMap<Clock, ValueCache>();

/**
 * Keeps values of journals, in groups. The group that was used longest ago makes room first. A group never makes room for
 * itself: each execution reads its journal from the start, so it would drop each value just before it is needed.
 */
export class ValueCache {
  readonly #bytesMax: number;
  /** The latest used is last. */
  readonly #groups = new Map<unknown, Map<Key, Uint8Array>>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The cache that all workers of a process share. A server without ample memory keeps nothing. */
  static of(runtime: MemoryLimited & { readonly clock: Clock }): ValueCache {
    let cache = caches.get(runtime.clock);
    if (cache === undefined) caches.set(runtime.clock, (cache = new ValueCache(isAmple(runtime) ? cacheBytesMax : 0)));
    return cache;
  }

  get isEmpty(): boolean {
    return this.#groups.size === 0;
  }

  has(group: unknown, key: Key): boolean {
    return this.#groups.get(group)?.has(key) === true;
  }

  /** Returns a copy, which the caller may change. */
  get(group: unknown, key: Key): Uint8Array | undefined {
    const value = this.#used(group)?.get(key);
    return value && Buffer.from(value);
  }

  /** Removes a value, and returns it. */
  take(group: unknown, key: Key): Uint8Array | undefined {
    const value = this.#used(group)?.get(key);
    if (value !== undefined) this.#delete(group, key);
    return value;
  }

  /** Keeps a copy, if there is room. */
  put(group: unknown, key: Key, value: Uint8Array): void {
    const values = this.#used(group) ?? new Map<Key, Uint8Array>();
    const bytes = value.length + entryBytes;
    if (values.has(key) || bytes > this.#bytesMax) return;
    while (this.#bytes + bytes > this.#bytesMax) {
      const [oldest, theirs] = this.#groups.entries().next().value!;
      if (oldest === group) return;
      this.#delete(oldest, theirs.keys().next().value!);
    }
    this.#bytes += bytes;
    this.#groups.set(group, values.set(key, Buffer.from(value)));
  }

  drop(group: unknown): void {
    for (const key of this.#groups.get(group)?.keys() ?? []) this.#delete(group, key);
  }

  #used(group: unknown): Map<Key, Uint8Array> | undefined {
    const values = this.#groups.get(group);
    if (this.#groups.delete(group)) this.#groups.set(group, values!);
    return values;
  }

  #delete(group: unknown, key: Key): void {
    const values = this.#groups.get(group)!;
    this.#bytes -= values.get(key)!.length + entryBytes;
    values.delete(key);
    if (values.size === 0) this.#groups.delete(group);
  }
}
