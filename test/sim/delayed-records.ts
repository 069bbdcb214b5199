const Outcome = { OPEN: 0, STORED: 1, UNKNOWN: 2, REFUSED: 3 } as const;
const Cancel = { ASKED: 1, PROMISED: 2 } as const;

/**
 * A record may be delivered out of order if it is more than `orderedLateMs` late, or if the broker had less than
 * `orderedLeadMs` to move it to the last level. That time begins with the send, or with the end of an outage.
 */
const orderedLeadMs = 500;
const orderedLateMs = 20;

/** Where a record was read. */
export type Place = 'target' | 'dead letters';

export interface SentRecord {
  readonly id: number;
  readonly dueMs: number;
  readonly sentMs: number;
  /** True if the record's target topic will be deleted. */
  readonly isDoomed: boolean;
}

/**
 * Checker of the world `delay`: each stored record is delivered once, never early, and not after its cancel was
 * acknowledged. Within a partition, records arrive in the order of their due times, unless they are late. It uses
 * arrays, so that a million records need little memory compared with the broker under test.
 */
export class DelayedRecords {
  readonly #fail: (error: Error) => void;
  readonly #due: Float64Array;
  readonly #sent: Float64Array;
  readonly #stored: Float64Array;
  readonly #outcome: Uint8Array;
  readonly #delivered: Uint8Array;
  readonly #cancelled: Uint8Array;
  readonly #doomed: Uint8Array;
  /** Maximum lateness of a delivery, not counting the time while the broker is down. */
  allowedLateMs = 3_000;
  /** When the broker was last started. */
  startedMs = 0;
  /** The topic `doomed` is deleted by this time. */
  deletedToMs: number = Number.POSITIVE_INFINITY;
  stored = 0;
  unknown = 0;
  refused = 0;
  delivered = 0;
  cancelled = 0;
  deadLetters = 0;
  overtaken = 0;
  lateMsMax = 0;

  constructor(count: number, fail: (error: Error) => void) {
    this.#fail = fail;
    this.#due = new Float64Array(count);
    this.#sent = new Float64Array(count);
    this.#stored = new Float64Array(count).fill(Number.POSITIVE_INFINITY);
    this.#outcome = new Uint8Array(count);
    this.#delivered = new Uint8Array(count);
    this.#cancelled = new Uint8Array(count);
    this.#doomed = new Uint8Array(count);
  }

  sending({ id, dueMs, sentMs, isDoomed }: SentRecord): void {
    this.#due[id] = dueMs;
    this.#sent[id] = sentMs;
    this.#doomed[id] = isDoomed ? 1 : 0;
  }

  wasStored(id: number, appendMs: number): void {
    this.#stored[id] = appendMs;
    this.#outcome[id] = Outcome.STORED;
    this.stored++;
  }

  wasNotStored(id: number, isUnknown: boolean): void {
    this.#outcome[id] = isUnknown ? Outcome.UNKNOWN : Outcome.REFUSED;
    if (isUnknown) this.unknown++;
    else this.refused++;
  }

  dueOf(id: number): number {
    return this.#due[id]!;
  }

  /**
   * A cancel was requested, so the record may be missing from now on. This holds even if the cancel then fails with
   * NOT_FOUND, because the answer to an earlier, successful attempt may have been lost.
   */
  cancelling(id: number): void {
    this.#cancelled[id] = Cancel.ASKED;
  }

  /** The cancel was acknowledged, so the record must not be delivered. */
  wasCancelled(id: number): void {
    this.cancelled++;
    this.#cancelled[id] = Cancel.PROMISED;
    if (this.#delivered[id]! > 0) this.#wrong(id, 'was delivered, but its cancel was acknowledged afterwards');
  }

  /**
   * Returns a function that checks the records of one partition. Call it for each record, from the partition's start.
   */
  reading(place: Place): (id: number, appendMs: number) => void {
    let latestMs = 0;
    return (id, appendMs) => {
      const dueMs = this.#due[id];
      if (dueMs === undefined || dueMs === 0) return this.#wrong(id, 'was delivered but never sent');
      this.#delivered[id]!++;
      this.delivered++;
      if (place === 'dead letters') this.deadLetters++;
      if (this.#delivered[id]! > 1) this.#wrong(id, 'was delivered twice');
      if (appendMs < dueMs) this.#wrong(id, `was delivered ${dueMs - appendMs} ms early`);
      if (this.#cancelled[id] === Cancel.PROMISED)
        this.#wrong(id, 'was delivered although its cancel was acknowledged');
      if (this.#outcome[id] === Outcome.REFUSED) this.#wrong(id, 'was delivered although it was refused');
      if (place === 'dead letters') {
        if (this.#doomed[id] === 0) this.#wrong(id, 'is a dead letter although its target exists');
        return;
      }
      const lateMs = appendMs - dueMs;
      const since = appendMs - Math.max(dueMs, this.#stored[id]!, this.startedMs);
      if (since > this.allowedLateMs)
        this.#wrong(id, `was delivered ${lateMs} ms late, and the broker was running for ${since} ms of that time`);
      if (lateMs > this.lateMsMax) this.lateMsMax = lateMs;
      if (dueMs < latestMs) {
        this.overtaken++;
        const fromMs = Math.max(this.#sent[id]!, this.startedMs <= appendMs ? this.startedMs : 0);
        const isLate = lateMs > orderedLateMs || dueMs - fromMs < orderedLeadMs;
        if (!isLate)
          this.#wrong(id, `was delivered ${lateMs} ms late, after a record that was due ${latestMs - dueMs} ms later`);
      }
      latestMs = Math.max(latestMs, dueMs);
    };
  }

  /** True when no record is missing. */
  isComplete(): boolean {
    return this.#missing() === undefined;
  }

  /** Call this when every record must have been delivered. */
  finish(): void {
    const missing = this.#missing();
    if (missing !== undefined) this.#wrong(missing, 'was stored but never delivered');
  }

  #missing(): number | undefined {
    for (let id = 0; id < this.#due.length; id++) {
      const outcome = this.#outcome[id];
      if (outcome === Outcome.OPEN) return id;
      if (outcome !== Outcome.STORED || this.#delivered[id] === 1 || this.#cancelled[id] !== 0) continue;
      // Records that were delivered to the doomed topic before its deletion were deleted with it.
      if (this.#doomed[id] === 1 && this.#due[id]! <= this.deletedToMs) continue;
      return id;
    }
    return undefined;
  }

  #wrong(id: number, what: string): void {
    const dueMs = this.#due[id];
    this.#fail(new Error(`record ${id}, sent at ${this.#sent[id]} and due at ${dueMs}, ${what}`));
  }
}
