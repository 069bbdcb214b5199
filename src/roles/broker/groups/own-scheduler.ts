/** Shards leave a running owner only after this long, so that they don't follow a leadership that changes again. */
const settleMs = 3_000;

/** A member that should get partitions whatever its load. */
export interface Preference {
  readonly memberId: string;
  /** If false, it gets only the partitions that have no member. */
  readonly takesAll: boolean;
  /** The id of the member to which an operator has moved a partition, by its key. It stays with that member. */
  readonly movedByHand: Map<number, string>;
}

/**
 * Prefers the scheduler in the leading broker's process for all shards, because it reaches their logs without the
 * network.
 */
export class OwnScheduler {
  preference: Preference | undefined;
  readonly #memberId: () => string | undefined;
  readonly #movedByHand = new Map<number, string>();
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
    const takesAll = memberId === before?.memberId;
    this.preference = memberId === undefined ? undefined : { memberId, takesAll, movedByHand: this.#movedByHand };
    return true;
  }
}
