import type { Piece, Place, Started } from './consume-checks.js';

/** What one member has done with one key since the partition was assigned to it. */
interface Tenure {
  /** The offset of the last record whose first attempt has started. */
  latest: number;
  /** The records that have started and are not settled, by offset, each with the number of its failed attempts. */
  readonly open: Map<number, number>;
}

/**
 * Checks the order by key for a group that retries in place. A record is *settled* once it has succeeded or its last
 * attempt has failed.
 * - A member starts the records of a key in offset order, and skips only those that any member has settled.
 * - A member has at most `limit` unsettled records of a key, and starts no further one while one of them has failed.
 * - A member numbers the attempts of a record 1, 2, 3. It may continue the count of an earlier member.
 * - An offset is committed only after all records below it are settled.
 */
export class KeyOrderChecks {
  readonly #tries: number;
  readonly #limit: number;
  readonly #fail: (error: Error) => void;
  /** By partition and key: the offsets of the records that are known to be stored. */
  readonly #stored = new Map<number, Map<string, Set<number>>>();
  readonly #settled = new Set<string>();
  /** By partition and offset: the highest attempt that has failed in any member. */
  readonly #failed = new Map<string, number>();
  /** By partition and member, then by key. */
  readonly #tenures = new Map<string, Map<string, Tenure>>();

  constructor(tries: number, limit: number, fail: (error: Error) => void) {
    this.#tries = tries;
    this.#limit = limit;
    this.#fail = fail;
  }

  stored({ key }: Piece, { partition, offset }: Place): void {
    const keys = this.#stored.get(partition) ?? new Map<string, Set<number>>();
    this.#stored.set(partition, keys.set(key, (keys.get(key) ?? new Set<number>()).add(offset)));
  }

  assigned(partition: number, member: string): void {
    this.#tenures.set(`${partition}/${member}`, new Map());
  }

  started(call: Started): void {
    const { piece, partition, offset, attempt, member } = call;
    this.stored(piece, call);
    const tenure = this.#tenureOf(call);
    const isFirst = attempt === 1 || !tenure.open.has(offset);
    const problem = isFirst ? this.#firstAttemptProblem(call, tenure) : this.#retryProblem(call, tenure);
    if (problem !== undefined) {
      const what = `${piece.id} (${partition}:${offset}, key ${piece.key}, try ${attempt})`;
      this.#fail(new Error(`${member} begins ${what} ${problem}`));
    }
    if (!isFirst) return;
    tenure.latest = offset;
    tenure.open.set(offset, 0);
  }

  ended(call: Started, how: 'done' | 'failed' | 'stopped'): void {
    if (how === 'stopped') return;
    const { partition, offset, attempt } = call;
    const { open } = this.#tenureOf(call);
    const place = `${partition}:${offset}`;
    if (how === 'failed') this.#failed.set(place, Math.max(attempt, this.#failed.get(place) ?? 0));
    if (how === 'failed' && attempt < this.#tries) {
      open.set(offset, attempt);
      return;
    }
    open.delete(offset);
    this.#settled.add(place);
  }

  committed(partition: number, end: number): void {
    for (const [key, offsets] of this.#stored.get(partition) ?? []) {
      for (const offset of offsets) {
        if (offset >= end || this.#settled.has(`${partition}:${offset}`)) continue;
        this.#fail(new Error(`partition ${partition} is committed up to ${end}, but ${offset} of ${key} is unsettled`));
      }
    }
  }

  #firstAttemptProblem({ piece, partition, offset, attempt }: Started, { latest, open }: Tenure): string | undefined {
    if (attempt - 1 > (this.#failed.get(`${partition}:${offset}`) ?? 0)) return 'although fewer attempts have failed';
    if (offset <= latest) return `after the record at ${latest}`;
    for (const [other, failures] of open) if (failures > 0) return `while the failed record at ${other} is unsettled`;
    if (open.size >= this.#limit) return `while ${open.size} records of its key are unsettled`;
    for (const other of this.#stored.get(partition)!.get(piece.key)!) {
      if (other >= offset || other <= latest) continue;
      if (!this.#settled.has(`${partition}:${other}`)) return `and skips the record at ${other}`;
    }
    return undefined;
  }

  #retryProblem({ offset, attempt }: Started, { open }: Tenure): string | undefined {
    const failures = open.get(offset) ?? 0;
    return failures === attempt - 1 ? undefined : `after ${failures} failed attempts`;
  }

  #tenureOf({ piece, partition, member }: Started): Tenure {
    const keys = this.#tenures.get(`${partition}/${member}`)!;
    const tenure = keys.get(piece.key) ?? { latest: -1, open: new Map<number, number>() };
    keys.set(piece.key, tenure);
    return tenure;
  }
}
