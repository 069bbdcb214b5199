/**
 * A map in the order of insertion, for keys that are offsets. Most suspended runs have one open wait, and a `Map` for it
 * would be a fifth of their memory. So a `Map` is made only for the second key.
 */
export class SmallMap<V> {
  #key = -1;
  #value: V | undefined;
  #map: Map<number, V> | undefined;

  get size(): number {
    return this.#map?.size ?? (this.#value === undefined ? 0 : 1);
  }

  get(key: number): V | undefined {
    return key === this.#key ? this.#value : this.#map?.get(key);
  }

  has(key: number): boolean {
    return this.get(key) !== undefined;
  }

  set(key: number, value: V): void {
    if (this.#value !== undefined) {
      this.#map = new Map([[this.#key, this.#value]]);
      this.#clearOnly();
    }
    if (this.#map !== undefined) this.#map.set(key, value);
    else {
      this.#key = key;
      this.#value = value;
    }
  }

  delete(key: number): boolean {
    if (this.#map !== undefined) return this.#map.delete(key);
    if (!this.has(key)) return false;
    this.#clearOnly();
    return true;
  }

  keys(): Iterable<number> {
    return this.#map?.keys() ?? (this.#value === undefined ? [] : [this.#key]);
  }

  values(): Iterable<V> {
    return this.#map?.values() ?? (this.#value === undefined ? [] : [this.#value]);
  }

  #clearOnly(): void {
    this.#key = -1;
    this.#value = undefined;
  }
}
