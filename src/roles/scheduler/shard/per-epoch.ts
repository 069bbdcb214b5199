import type { ShardDriver } from './shard-driver.js';

/**
 * What a service remembers as the owner of each shard. Each epoch begins with a new value, because the shard may have had
 * another owner in between. Get the value before an `await`, so that late work changes only that of its own epoch.
 */
export class PerEpoch<T> {
  readonly #create: (driver: ShardDriver) => T;
  readonly #latest = new WeakMap<ShardDriver, { readonly epoch: number; readonly value: T }>();

  constructor(create: (driver: ShardDriver) => T) {
    this.#create = create;
  }

  of(driver: ShardDriver): T {
    const { epoch } = driver.core;
    const known = this.#latest.get(driver);
    if (known?.epoch === epoch) return known.value;
    const value = this.#create(driver);
    this.#latest.set(driver, { epoch, value });
    return value;
  }

  /** Frees the value of a shard that this process doesn't own. */
  drop(driver: ShardDriver): void {
    this.#latest.delete(driver);
  }
}
