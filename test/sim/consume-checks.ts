import type { KeyOrderChecks } from './consume-key-order.js';

/** The content of a record. It tells the handler how to behave. */
export interface Piece {
  readonly id: string;
  readonly key: string;
  /**
   * Number of attempts that fail before one succeeds. If no attempt remains after them, the record must become a dead
   * letter.
   */
  readonly failures: number;
}

export interface Place {
  readonly partition: number;
  readonly offset: number;
}

/** One call of a handler. */
export interface Started extends Place {
  readonly piece: Piece;
  readonly attempt: number;
  /** The member's name, and how often its process had been started. */
  readonly member: string;
  /** True as long as the member's process runs and the handler's signal isn't aborted. */
  isGoodFor(): boolean;
}

/**
 * Checks these rules for the consumers of a group:
 * - Every acknowledged record is handled successfully at least once, or becomes a dead letter.
 * - An offset is committed only after its record was handled or stored in a retry topic.
 * - Records with the same key are handled in order. Within a member, they are handled one at a time.
 * - After a partition has moved, and its new member has started to handle a record, the previous member starts no more
 *   records of the partition.
 * - Without pauses and lost connections, two members never handle the same partition at the same time.
 *
 * If records are retried in place, `KeyOrderChecks` adds stricter rules.
 */
export class ConsumeChecks {
  /** True in a world without pauses and lost connections. */
  isCalm = false;
  readonly #fail: (error: Error) => void;
  readonly #tries: number;
  readonly #keyOrder: KeyOrderChecks | undefined;
  readonly #sent = new Map<string, Piece & Place>();
  readonly #done = new Set<string>();
  readonly #finished = new Set<string>();
  readonly #begun = new Set<string>();
  /** The highest offset whose handling has started, by partition and key. */
  readonly #latest = new Map<string, number>();
  readonly #running = new Set<Started>();
  /** Counts the events, to tell which of two came first. */
  #moment = 0;
  /** The `#moment` of the latest assignment, by partition and member. */
  readonly #assigned = new Map<string, number>();
  /** By partition: the members that have handled its records, each with the `#moment` of its last start. */
  readonly #handlers = new Map<number, Map<string, number>>();
  handled = 0;
  retriesInPlace = 0;

  /** A record becomes a dead letter after `tries` failed attempts. */
  constructor(tries: number, fail: (error: Error) => void, keyOrder?: KeyOrderChecks) {
    this.#keyOrder = keyOrder;
    this.#tries = tries;
    this.#fail = fail;
  }

  get sentCount(): number {
    return this.#sent.size;
  }

  acknowledged(piece: Piece, place: Place): void {
    this.#sent.set(piece.id, { ...piece, ...place });
    this.#keyOrder?.stored(piece, place);
  }

  /** Acknowledged records that should succeed and haven't yet. */
  pending(): string[] {
    const open = [...this.#sent.values()].filter((each) => each.failures < this.#tries && !this.#done.has(each.id));
    return open.map(({ id, partition, offset }) => `${id} (${partition}:${offset})`);
  }

  assigned(partition: number, member: string): void {
    this.#assigned.set(`${partition}/${member}`, ++this.#moment);
    this.#keyOrder?.assigned(partition, member);
  }

  started(call: Started): void {
    const { piece, partition, offset, attempt, member } = call;
    const what = `${piece.id} (${partition}:${offset}, try ${attempt})`;
    if (attempt > this.#tries) this.#fail(new Error(`${what}: there are only ${this.#tries} tries`));
    this.#keyOrder?.started(call);
    if (attempt > 1 && this.#keyOrder !== undefined) this.retriesInPlace++;
    // A retry topic delivers later attempts, and its partitions are assigned separately.
    const isFromRetryTopic = (each: Started): boolean => each.attempt > 1 && this.#keyOrder === undefined;
    for (const other of this.#running) {
      if (!other.isGoodFor()) {
        this.#running.delete(other);
        continue;
      }
      if (other.partition !== partition || isFromRetryTopic(call) || isFromRetryTopic(other)) continue;
      const whom = `${other.piece.id} (${other.partition}:${other.offset})`;
      if (other.member !== member) {
        if (this.isCalm) this.#fail(new Error(`${member} begins ${what} while ${other.member} handles ${whom}`));
      } else if (other.piece.key === piece.key && this.#keyOrder === undefined)
        this.#fail(new Error(`${what} begins while ${whom}, which has the same key, is still handled`));
    }
    this.#running.add(call);
    this.handled++;
    if (isFromRetryTopic(call)) return;
    this.#checkOwner(call, what);
    const place = `${partition}:${offset}`;
    if (this.#begun.has(place)) return;
    this.#begun.add(place);
    const line = `${partition}/${piece.key}`;
    const latest = this.#latest.get(line) ?? -1;
    if (offset < latest)
      this.#fail(new Error(`${what} begins after a later record of the same key, at offset ${latest}`));
    this.#latest.set(line, offset);
  }

  /** After a partition's new member has started to handle a record, the previous member must not start another one. */
  #checkOwner({ partition, member }: Started, what: string): void {
    const handlers = this.#handlers.get(partition) ?? new Map<string, number>();
    this.#handlers.set(partition, handlers);
    const assigned = this.#assigned.get(`${partition}/${member}`) ?? 0;
    for (const [other, moment] of handlers) {
      if (other === member || moment < assigned) continue;
      this.#fail(
        new Error(`${member} begins ${what}, although the partition has moved to ${other}, which already handles it`),
      );
    }
    handlers.set(member, ++this.#moment);
  }

  /** A handler has ended. With `stopped`, it ended because its signal was aborted. */
  ended(call: Started, how: 'done' | 'failed' | 'stopped'): void {
    this.#running.delete(call);
    this.#keyOrder?.ended(call, how);
    if (how === 'done') this.#done.add(call.piece.id);
    if (how !== 'stopped' && call.attempt === 1) this.#finished.add(`${call.partition}:${call.offset}`);
  }

  /** Checks that all records below a committed offset were handled. */
  committed(partition: number, offset: number): void {
    this.#keyOrder?.committed(partition, offset);
    for (const each of this.#sent.values()) {
      if (each.partition !== partition || each.offset >= offset) continue;
      if (this.#finished.has(`${partition}:${each.offset}`)) continue;
      this.#fail(
        new Error(
          `partition ${partition} is committed up to ${offset}, but ${each.id} at ${each.offset} was not handled`,
        ),
      );
    }
  }

  /** Records that must become dead letters and are not in this list. */
  notDead(ids: ReadonlySet<string>): string[] {
    const hopeless = [...this.#sent.values()].filter(({ failures }) => failures >= this.#tries);
    return hopeless.map(({ id }) => id).filter((id) => !ids.has(id));
  }
}
