/** Shards leave a running owner only after this long, so that they don't follow a leadership that changes again. */
const settleMs = 3_000;

/** A member that should get partitions whatever its load. */
export interface Preference {
  readonly memberId: string;
  /** If false, it gets only the partitions that have no member. */
  readonly takesAll: boolean;
}

/**
 * Prefers the scheduler in the leading broker's process for all shards, because it reaches their logs without the
 * network.
 */
export class OwnScheduler {
  preference: Preference | undefined;
  readonly #memberId: () => string | undefined;
  #sinceMs = 0;

  /** See `BrokerOptions.ownScheduler`. */
  constructor(memberId: () => string | undefined) {
    this.#memberId = memberId;
  }

  /** Call this regularly. Returns true if `preference` has changed. */
  update(nowMs: number): boolean {
    const before = this.preference;
    const memberId = this.#memberId();
    if (memberId !== before?.memberId) this.#sinceMs = nowMs;
    else if (before === undefined || before.takesAll || nowMs - this.#sinceMs < settleMs) return false;
    this.preference = memberId === undefined ? undefined : { memberId, takesAll: memberId === before?.memberId };
    return true;
  }
}
