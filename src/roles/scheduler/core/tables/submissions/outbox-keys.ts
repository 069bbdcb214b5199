import type { taskd } from '../../../../../net/wire/generated/messages.js';

// Never change these limits: replay depends on them.
const keyLengthMax = 64;
/** A relay holds one batch at a time. Keys pile up only if their rows vanish from the database before the release. */
export const heldKeysMax = 100_000;
export const pastKeysMax = 4_096;

const fullProblem = `the app has ${heldKeysMax} outbox rows that were submitted but never released: start the relays of its other databases, or remove the app`;

interface PastKey {
  /** The record that released or refused the row. */
  readonly offset: number;
  /** Empty if the row was released. */
  readonly refusal: string;
}

/**
 * The keys of one app's outbox rows, which make each row count once. proto/outbox.proto has the relay's side.
 *
 * A key is *held* from the row's submission until its release. After that, only a relay that read the row earlier can
 * submit it again, for example one that was paused. It is stopped by the list of *past* keys or, once the key has left
 * that list, by `#readAtMin`.
 */
export class OutboxKeys {
  /** The offset of each key's RunSubmit. */
  readonly #held = new Map<string, number>();
  /** Oldest first. */
  readonly #past = new Map<string, PastKey>();
  /** The offset after the newest release that `#past` has dropped. */
  #readAtMin = 0;

  /** Holds the row's key. Returns false if its RunSubmit at `offset` must have no effect. */
  take({ key, readAt, after }: taskd.OutboxRow, offset: number): boolean {
    if (key === '' || key.length > keyLengthMax || readAt < this.#readAtMin) return false;
    if (this.#held.has(key) || this.#past.get(key)?.refusal === '') return false;
    if (after !== '' && !this.#held.has(after) && !this.#past.has(after)) return false;
    if (this.#held.size >= heldKeysMax) {
      this.refuse(key, offset, fullProblem);
      return false;
    }
    this.#past.delete(key);
    this.#held.set(key, offset);
    return true;
  }

  /** The row's run will never start, so the row may be submitted again. */
  refuse(key: string, offset: number, refusal: string): void {
    this.#retire(key, { offset, refusal });
  }

  /** Returns true if one of the keys was held. */
  release(keys: Iterable<string>, offset: number): boolean {
    const { size } = this.#held;
    for (const key of keys) if (this.#held.has(key)) this.#retire(key, { offset, refusal: '' });
    return this.#held.size < size;
  }

  /** The reason for a refusal may quote the run's settings. */
  dropRefusals(isChosen: (run: number) => boolean): void {
    for (const [key, { offset, refusal }] of this.#past) {
      if (refusal !== '' && isChosen(offset)) this.#past.set(key, { offset, refusal: 'the run was refused' });
    }
  }

  releaseAll(offset: number): void {
    this.release(this.#held.keys(), offset);
  }

  /** Ignores refusals before `readAt`, and records from `committedEnd` on. */
  outcome(key: string, readAt: number, committedEnd: number): taskd.OutboxOutcome.$Properties {
    const heldAt = this.#held.get(key);
    if (heldAt !== undefined) return { isTaken: heldAt < committedEnd };
    const past = this.#past.get(key);
    if (past?.refusal === '') return { isTaken: true };
    return past !== undefined && past.offset >= readAt && past.offset < committedEnd ? { refusal: past.refusal } : {};
  }

  saved(): taskd.SavedOutbox.$Properties {
    return {
      held: Array.from(this.#held, ([key, offset]) => ({ key, offset })),
      past: Array.from(this.#past, ([key, past]) => ({ key, ...past })),
      readAtMin: this.#readAtMin,
    };
  }

  static restored(saved: taskd.SavedOutbox): OutboxKeys {
    const keys = new OutboxKeys();
    for (const { key, offset } of saved.held as taskd.SavedOutboxKey[]) keys.#held.set(key, offset);
    for (const { key, offset, refusal } of saved.past as taskd.SavedOutboxKey[])
      keys.#past.set(key, { offset, refusal });
    keys.#readAtMin = saved.readAtMin;
    return keys;
  }

  #retire(key: string, past: PastKey): void {
    this.#held.delete(key);
    this.#past.delete(key);
    if (this.#past.set(key, past).size <= pastKeysMax) return;
    const [oldest, { offset, refusal }] = this.#past.entries().next().value!;
    this.#past.delete(oldest);
    if (refusal === '') this.#readAtMin = offset + 1;
  }
}
