/**
 * A set of connections (*items*), grouped by remote host. Servers use it to keep one host from using up a connection
 * limit that all hosts share. All IPv6 addresses with the same first 64 bits count as one host, because a single
 * machine can use all of them.
 */
export class ByHost<T> {
  readonly #items = new Map<string, Set<T>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Adds an item, and returns the number of items that its host now has. */
  add(host: string, item: T): number {
    const key = networkOf(host);
    let items = this.#items.get(key);
    if (items === undefined) {
      items = new Set();
      this.#items.set(key, items);
    }
    if (!items.has(item)) this.#size++;
    items.add(item);
    return items.size;
  }

  delete(host: string, item: T): void {
    const key = networkOf(host);
    const items = this.#items.get(key);
    if (items?.delete(item) !== true) return;
    this.#size--;
    if (items.size === 0) this.#items.delete(key);
  }

  /**
   * Returns the oldest item of the host with the most items, without removing it. The caller evicts this item when it
   * has too many connections.
   */
  surplus(): T | undefined {
    let most: Set<T> | undefined;
    for (const items of this.#items.values()) if (items.size > (most?.size ?? 0)) most = items;
    return most?.values().next().value;
  }

  /** Removes and returns the oldest item of the next host, round-robin. */
  shift(): T | undefined {
    const [first] = this.#items;
    if (first === undefined) return undefined;
    const [key, items] = first;
    const [item] = items;
    items.delete(item!);
    this.#size--;
    this.#items.delete(key);
    if (items.size > 0) this.#items.set(key, items);
    return item;
  }

  *[Symbol.iterator](): Generator<T> {
    for (const items of this.#items.values()) yield* items;
  }
}

/** The key under which an address counts: an IPv4 address, or the first 64 bits of an IPv6 address. */
export function networkOf(host: string): string {
  if (!host.includes(':')) return host;
  if (host.startsWith('::ffff:') && host.includes('.')) return host.slice('::ffff:'.length);
  return ipv6Groups(host).slice(0, 4).join(':');
}

/** The eight groups of an IPv6 address, with `::` written out. */
export function ipv6Groups(host: string): string[] {
  const [head = '', tail] = host.split('::');
  const groups = head === '' ? [] : head.split(':');
  if (tail !== undefined) {
    const after = tail === '' ? [] : tail.split(':');
    while (groups.length + after.length < 8) groups.push('0');
    groups.push(...after);
  }
  return groups;
}
