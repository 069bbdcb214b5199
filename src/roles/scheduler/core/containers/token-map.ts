const slotCount = 4096;

/**
 * A map of short-lived entries by lease token. Tokens are log offsets, so those in use at one time are mostly close
 * together, and their lowest bits can index an array. Only colliding entries go into a `Map`. A `Map` for all entries
 * would rebuild its table after every few hundred deletions.
 */
export class TokenMap<E extends { readonly token: number }> {
  /** Empty until the first `set`, so that an idle shard needs little memory. */
  #slots: (E | undefined)[] = [];
  readonly #displaced = new Map<number, E>();

  get(token: number): E | undefined {
    const entry = this.#slots[slotOf(token)];
    if (entry !== undefined && entry.token === token) return entry;
    return this.#displaced.size === 0 ? undefined : this.#displaced.get(token);
  }

  /** Adds the entry, or replaces the one with the same token. */
  set(entry: E): void {
    if (this.#slots.length === 0) this.#slots = new Array<E | undefined>(slotCount).fill(undefined);
    this.delete(entry.token);
    const slot = slotOf(entry.token);
    const other = this.#slots[slot];
    if (other !== undefined) this.#displaced.set(other.token, other);
    this.#slots[slot] = entry;
  }

  delete(token: number): void {
    const slot = slotOf(token);
    const entry = this.#slots[slot];
    if (entry !== undefined && entry.token === token) this.#slots[slot] = undefined;
    else if (this.#displaced.size > 0) this.#displaced.delete(token);
  }
}

const slotOf = (token: number): number => token & (slotCount - 1);
