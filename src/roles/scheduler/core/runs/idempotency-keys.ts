import type { taskd } from '../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../checkpoints/packed-numbers.js';
import type { RunTable } from './run-table.js';

/**
 * Maximum number of keys per app. Never change it. Replay refuses a run whose key would exceed this limit, so another
 * limit would change the meaning of old logs.
 */
export const idempotencyKeysMax = 2_000_000;
/**
 * Minimum number of recent duplicates that `Duplicates` remembers. A client whose request was a duplicate uses them to
 * look up the original run.
 */
const duplicatesMin = 200_000;
/** Number of keys in one message of a checkpoint. */
const savedKeysMax = 8_192;

interface Holder {
  readonly run: number;
  /**
   * The run holds the key at least until this time, which is compared with the append times of records. It is the
   * append time of the run's RunSubmit plus the key's *period* (`RunSubmit.idempotency_ms`). If the period is 0, this
   * field is 0 too.
   */
  readonly untilMs: number;
}

/** The idempotency keys of one app. A key becomes free once its run has ended and the key's period has expired. */
export class IdempotencyKeys {
  readonly #runs: RunTable;
  readonly #holders = new Map<string, Holder>();
  /** The position in `#holders` at which `add` continues to look for expired keys. */
  #cursor: Iterator<[string, Holder]> = this.#holders.entries();
  /** Number of keys before `#cursor`. A checkpoint saves this number to restore the cursor's position. */
  #passed = 0;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  get size(): number {
    return this.#holders.size;
  }

  /** Returns the id of the run that holds the key at the append time `atMs`. */
  find(key: string, atMs: number): number | undefined {
    const holder = this.#holders.get(key);
    return holder !== undefined && this.#holds(holder, atMs) ? holder.run : undefined;
  }

  /** Returns the id of the unfinished run that holds the key. */
  findLive(key: string): number | undefined {
    return this.find(key, Number.POSITIVE_INFINITY);
  }

  /** Gives a key that no unfinished run holds to the replay `run`. The key's period continues, if it has one. */
  handOver(key: string, run: number, appendMs: number): void {
    const holder = this.#holders.get(key);
    if (holder === undefined) this.add(key, run, appendMs, 0);
    else this.#holders.set(key, { run, untilMs: holder.untilMs });
  }

  /** Gives a free key to a run. Returns false if the app has too many keys. */
  add(key: string, run: number, appendMs: number, periodMs: number): boolean {
    // Sweep a few expired keys. Doing this during replay, not on a timer, keeps the keys identical in every process.
    for (let i = 0; i < 4; i++) {
      const { done, value } = this.#cursor.next() as IteratorResult<[string, Holder], undefined>;
      if (done) {
        this.#cursor = this.#holders.entries();
        this.#passed = 0;
      } else if (this.#holds(value[1], appendMs)) this.#passed++;
      else this.#holders.delete(value[0]);
    }
    if (this.#holders.size >= idempotencyKeysMax) return false;
    this.#holders.set(key, { run, untilMs: periodMs === 0 ? 0 : appendMs + periodMs });
    return true;
  }

  *saved(appId: number): Generator<taskd.SavedIdempotencyKeys.$Properties> {
    const allKeys = [...this.#holders.keys()];
    const allHolders = [...this.#holders.values()];
    for (let end = savedKeysMax; end - savedKeysMax < allKeys.length; end += savedKeysMax) {
      const holders = allHolders.slice(end - savedKeysMax, end);
      yield {
        appId,
        keys: allKeys.slice(end - savedKeysMax, end),
        runs: packNumbers(holders.map(({ run }) => run)),
        untilMs: packNumbers(holders.map(({ untilMs }) => untilMs)),
        passed: end >= allKeys.length ? this.#passed : 0,
      };
    }
  }

  restore(saved: taskd.SavedIdempotencyKeys): void {
    const runs = unpackNumbers(saved.runs);
    const untilMs = unpackNumbers(saved.untilMs);
    for (const [i, key] of saved.keys.entries()) this.#holders.set(key, { run: runs[i]!, untilMs: untilMs[i]! });
    for (; this.#passed < saved.passed; this.#passed++) this.#cursor.next();
  }

  #holds({ run, untilMs }: Holder, atMs: number): boolean {
    if (atMs < untilMs) return true;
    const row = this.#runs.find(run);
    return row !== 0 && this.#runs.isLive(row);
  }
}

/**
 * Maps the offset of each recent duplicate record to the id of the original run. A *duplicate* is a request that
 * created no run, because an equivalent run exists. Either that run has the same idempotency key, or the request is a
 * backfill of that run's fire.
 */
export class Duplicates {
  #newer = new Map<number, number>();
  #older = new Map<number, number>();

  add(offset: number, run: number): void {
    if (this.#newer.set(offset, run).size < duplicatesMin) return;
    this.#older = this.#newer;
    this.#newer = new Map();
  }

  /** Oldest first. */
  entries(): [offset: number, run: number][] {
    return [...this.#older, ...this.#newer];
  }

  find(offset: number): number | undefined {
    return this.#newer.get(offset) ?? this.#older.get(offset);
  }
}
