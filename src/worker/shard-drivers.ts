import type { OwnerLink } from './owner-link.js';

/** What `ShardDrivers` needs of a `LeaseDriver`. */
interface Driver {
  readonly session: { rest(isResting: boolean): void };
  start(): void;
  leave(): void;
}

/**
 * The `LeaseDriver`s of one worker: one for the app's home shard, and one for each extra shard of a split app. Lease
 * tokens, epochs and run ids are offsets in one shard's log, so each driver has its own leases and session. All drivers
 * share the worker's slots (one slot runs one attempt at a time).
 *
 * Drivers are never removed. When a shard no longer needs this worker, the shard's driver only closes its session. The
 * driver must remember which of its reports were acknowledged. Otherwise a later session could receive a lease that
 * this worker has already executed.
 */
export class ShardDrivers<D extends Driver> {
  /** All drivers, beginning with the driver of the home shard. */
  readonly all: D[];
  readonly home: D;
  /** True once the owner of the home shard has listed the extra shards. */
  areKnown = false;
  readonly #link: OwnerLink;
  readonly #create: (shards: ShardDrivers<D>, link: OwnerLink) => D;
  readonly #extra = new Map<number, D>();
  #wanted: readonly (D | undefined)[] = [];

  constructor(link: OwnerLink, create: (shards: ShardDrivers<D>, link: OwnerLink) => D) {
    this.home = create(this, link);
    this.all = [this.home];
    this.#link = link;
    this.#create = create;
  }

  of(shard: number): D {
    return this.#extra.get(shard) ?? this.home;
  }

  get isSplit(): boolean {
    return this.#wanted.length > 0;
  }

  get extra(): D[] {
    return this.all.slice(1);
  }

  /**
   * True if the driver's shard can have runs for this worker. That applies to the home shard, and to the shards in the
   * latest list passed to `follow`.
   */
  isWanted(driver: D): boolean {
    return driver === this.home || this.#wanted.includes(driver);
  }

  /** Starts a driver for each new extra shard. Call this with the list sent by the owner of the home shard. */
  follow(shards: readonly number[]): void {
    for (const shard of shards) {
      if (this.#extra.has(shard)) continue;
      const driver = this.#create(this, linkTo(this.#link, shard));
      this.#extra.set(shard, driver);
      this.all.push(driver);
      driver.start();
    }
    this.#wanted = shards.map((shard) => this.#extra.get(shard));
  }

  /** Leaves all shards, because the process that has the home shard's session needs those of the extra shards too. */
  standBy(): void {
    this.follow([]);
    for (const driver of this.extra) driver.session.rest(true);
    for (const driver of this.all) driver.leave();
  }

  /**
   * Call this when `driver` has freed a slot. Calls `offer` for each driver in turn. `driver` comes last, so that it
   * can't starve the others.
   */
  inTurnAfter(driver: D, offer: (driver: D) => void): void {
    const { all } = this;
    const at = all.indexOf(driver);
    for (let i = 1; i <= all.length; i++) offer(all[(at + i) % all.length]!);
  }
}

/** Returns a link to an extra shard. The new link shares the connections of `link`, so its `close` does nothing. */
function linkTo(link: OwnerLink, shard: number): OwnerLink {
  return {
    payloads: link.payloads,
    locate: (silent) => link.locate(silent, shard),
    dial: (owner) => link.dial(owner),
    append: (location, records, mark) => link.append(location, records, mark),
    watch: (location, session, memory) => link.watch(location, session, memory),
    close: () => Promise.resolve(),
  };
}
