import { eachBelow, isBreak, type Sliced } from '../../../../../base/sliced.js';
import { FieldReader, range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { ByteColumn, DoubleColumn, minusOnes, OptionalColumn, WordColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import { type FrozenKeys, KeyTable } from '../../containers/key-table.js';
import { isKeyHash, isKeyHashAt, keyHash } from '../../formats/key-hash.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import type { RunTable } from '../runs/run-table.js';

/**
 * Maximum number of keys per app before `replayRulesAdmission`. Never change it. Replay refuses a run whose key would
 * exceed this limit, so another limit would change the meaning of old logs.
 */
export const idempotencyKeysMax = 2_000_000;
/** Number of keys in one message of a checkpoint. */
const savedKeysMax = 2_048;
/** The scope of the processors' names. The scopes of apps count up from 0. */
const processorScope = 2 ** 32 - 1;

/** `hash` and `freeEnded` count this many keys that they leave alone as one step of their work. */
const skippedKeysMax = 64;

const keysTag = 2 * 8 + 2;

/** A `SavedIdempotencyKeys` whose keys stay in `bytes`. `bounds` has the start and the end of each. */
export interface DecodedKeys {
  readonly message: taskd.SavedIdempotencyKeys;
  readonly bytes: Uint8Array;
  readonly bounds: readonly number[];
}

type FrozenStore = Record<
  'run' | 'untilMs' | 'state' | 'fingerprint' | 'processor' | 'next',
  Pick<WordColumn, 'get'>
> & {
  readonly table: FrozenKeys;
};

/**
 * Stores the idempotency keys of all apps of a shard, and knows the key of each run. A key is stored once, for as long
 * as it is in its app's `IdempotencyKeys` or a run in memory has it. The public columns are indexed by a key's slot.
 */
export class IdempotencyStore {
  /** The id of the run that got the key last, or -1 if the key isn't in its app's list. */
  readonly run: DoubleColumn = new DoubleColumn(minusOnes);
  /**
   * The run holds the key at least until this time, which is compared with the append times of records. It is the
   * append time of the run's RunSubmit plus the key's *period* (`RunSubmit.idempotency_ms`). If the period is 0, this
   * time is 0 too.
   */
  readonly untilMs: DoubleColumn = new DoubleColumn();
  /**
   * The final state of `run`, which outlasts its row. 0 until it ends, and if it ended before `replayRulesTogether`. A key
   * that was freed has CANCELLED at once.
   */
  readonly state: ByteColumn = new ByteColumn();
  /** That of the submit which has brought the key: see fingerprint.ts. 0 once `run` has succeeded. */
  readonly fingerprint: WordColumn = new WordColumn();
  /** The slot in `table` with the name of the processor that `run` was submitted for, or 0 if that is unknown. */
  readonly #processor = new WordColumn();
  /** The next key in the app's list, or 0. */
  readonly next: WordColumn = new WordColumn();
  readonly table: KeyTable;
  readonly #slotByRow = new OptionalColumn();
  /** By the row of an unfinished run: the slots that it holds besides its own key's, such as those of skipped submissions. */
  readonly #otherSlots = new Map<number, number[]>();
  readonly #scopes = new Map<number, number>();
  /** By scope, for `restore`. */
  readonly #likelySlots: number[] = [];

  constructor(seed: number) {
    this.table = new KeyTable(seed, [this.run, this.untilMs, this.state, this.fingerprint, this.#processor, this.next]);
  }

  /** The app's scope in `table`. An app's id may have too many bits for that. */
  scopeOf(appId: number): number {
    let scope = this.#scopes.get(appId);
    if (scope === undefined) this.#scopes.set(appId, (scope = this.#scopes.size));
    return scope;
  }

  /** The processor of the run that has the key in `slot`. It outlasts the run's row. Empty if it is unknown. */
  processorOf(slot: number): string {
    const name = this.#processor.get(slot);
    return name === 0 ? '' : this.table.text(name);
  }

  /** For a key that has none yet. `name` is the slot of the processor's name. */
  restoreProcessor(slot: number, name: number): void {
    this.table.retain(name);
    this.#processor.set(slot, name);
  }

  /** Call this with an empty name before the key leaves its app's list. */
  setProcessor(slot: number, processor: string): void {
    const before = this.#processor.get(slot);
    const name = processor === '' ? 0 : this.table.intern(processorScope, processor);
    this.#processor.set(slot, name);
    if (before !== 0) this.table.release(before);
  }

  frozen(freeze: Freeze): FrozenStore {
    return {
      table: this.table.frozen(freeze),
      run: this.run.frozen(freeze),
      untilMs: this.untilMs.frozen(freeze),
      state: this.state.frozen(freeze),
      fingerprint: this.fingerprint.frozen(freeze),
      processor: this.#processor.frozen(freeze),
      next: this.next.frozen(freeze),
    };
  }

  /** `get` as it is now. */
  frozenKeys(freeze: Freeze): (row: number) => string | undefined {
    const table = this.table.frozen(freeze);
    const slotByRow = this.#slotByRow.frozen(freeze);
    return (row) => {
      const slot = slotByRow.get(row);
      return slot === undefined ? undefined : table.text(slot);
    };
  }

  /** Returns the key of the run in `row`. */
  get(row: number): string | undefined {
    const slot = this.#slotByRow.get(row);
    return slot === undefined ? undefined : this.table.text(slot);
  }

  /** For how long after its creation the run in `row` holds its key. Undefined if it has none, or has lost it. */
  periodMs(row: number, run: number, createdMs: number): number | undefined {
    const slot = this.#slotByRow.get(row);
    return slot === undefined || this.run.get(slot) !== run
      ? undefined
      : Math.max(0, this.untilMs.get(slot) - createdMs);
  }

  /** The run must have no key yet. */
  set(row: number, appId: number, key: string): void {
    this.#slotByRow.set(row, this.table.intern(this.scopeOf(appId), key));
  }

  /** Like `set`, for a key in UTF-8. Runs are restored by their ids, which is mostly the order of their app's list. */
  restore(row: number, appId: number, source: DataView, start: number, end: number): void {
    const scope = this.scopeOf(appId);
    const slot = this.table.internUtf8(scope, source, start, end, this.#likelySlots[scope] ?? 0);
    this.#likelySlots[scope] = this.next.get(slot);
    this.#slotByRow.set(row, slot);
  }

  /** Makes `ended` find this slot, which the unfinished run in `row` holds. */
  track(row: number, slot: number): void {
    if (this.#slotByRow.get(row) === slot) return;
    if (this.#otherSlots.get(row)?.push(slot) === undefined) this.#otherSlots.set(row, [slot]);
  }

  /** Stores `state` with each key that the run holds. */
  ended(row: number, run: number, state: number): void {
    const own = this.#slotByRow.get(row);
    if (own !== undefined) this.#end(own, run, state);
    if (this.#otherSlots.size === 0) return;
    for (const slot of this.#otherSlots.get(row) ?? []) this.#end(slot, run, state);
    this.#otherSlots.delete(row);
  }

  #end(slot: number, run: number, state: number): void {
    if (this.run.get(slot) !== run) return;
    this.state.set(slot, state);
    if (state === taskd.RunState.SUCCEEDED) this.fingerprint.set(slot, 0);
  }

  /** Frees the keys that the run in `row` holds. Once it has ended, this finds only its own. */
  free(row: number, run: number): void {
    for (const slot of [this.#slotByRow.get(row) ?? 0, ...(this.#otherSlots.get(row) ?? [])]) {
      if (slot === 0 || this.run.get(slot) !== run) continue;
      this.untilMs.set(slot, 0);
      this.state.set(slot, taskd.RunState.CANCELLED);
    }
    this.#otherSlots.delete(row);
  }

  /** Frees the keys of a run that has ended as CANCELLED. Only the keys still know their run, so this visits them all. */
  *freeEnded(appId: number, run: number): Sliced {
    const scope = this.scopeOf(appId);
    const end = this.table.slots + 1;
    yield* eachBelow(Math.ceil(end / skippedKeysMax), (index) => {
      for (let slot = index * skippedKeysMax; slot < Math.min(end, (index + 1) * skippedKeysMax); slot++) {
        if (this.run.get(slot) !== run || this.table.scopeOf(slot) !== scope) continue;
        if (this.state.get(slot) === taskd.RunState.CANCELLED) this.untilMs.set(slot, 0);
      }
    });
  }

  delete(row: number): void {
    const slot = this.#slotByRow.get(row);
    if (slot === undefined) return;
    this.#slotByRow.delete(row);
    this.table.release(slot);
  }
}

/**
 * The idempotency keys of one app, as a list in the order in which they were added. A key becomes free once its run has
 * ended and the key's period has expired, or when a client frees it.
 */
export class IdempotencyKeys {
  readonly #runs: RunTable;
  readonly #store: IdempotencyStore;
  readonly #scope: number;
  readonly #staysListed: (row: number) => boolean;
  #head = 0;
  #tail = 0;
  #size = 0;
  /** The slot after which `add` continues to look for expired keys, or 0 for the start of the list. */
  #cursor = 0;
  /** Number of keys up to `#cursor`. A checkpoint saves this number to restore the cursor's position. */
  #passed = 0;
  /** False if no key in the list is a hash, so that a search need not compute one. */
  #mayHaveHashes = false;

  /** `staysListed` chooses the ended runs whose free keys `lastRun` must still find. It gets 0 for a forgotten run. */
  constructor(runs: RunTable, store: IdempotencyStore, appId: number, staysListed = (_row: number): boolean => false) {
    this.#staysListed = staysListed;
    this.#runs = runs;
    this.#store = store;
    this.#scope = store.scopeOf(appId);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the id of the run that holds the key at the append time `atMs`. */
  find(key: string, atMs: number): number | undefined {
    const slot = this.#listed(key);
    return slot !== 0 && this.#isHeld(slot, atMs) ? this.#store.run.get(slot) : undefined;
  }

  /** Returns the id of the run that got the key last, also if the key is free. A free key is soon forgotten. */
  lastRun(key: string): number | undefined {
    const slot = this.#listed(key);
    return slot === 0 ? undefined : this.#store.run.get(slot);
  }

  /** See `IdempotencyStore.state`. The key must be in the list. */
  finalState(key: string): number {
    return this.#store.state.get(this.#listed(key));
  }

  /** See `IdempotencyStore.fingerprint`. The key must be in the list. */
  fingerprintOf(key: string): number {
    return this.#store.fingerprint.get(this.#listed(key));
  }

  /** See `IdempotencyStore.processorOf`. The key must be in the list. */
  processorOf(key: string): string {
    return this.#store.processorOf(this.#listed(key));
  }

  /** True if the list has only the hash of the key. */
  isHashed(key: string): boolean {
    return this.#slotOf(key) === 0 && this.#listed(key) !== 0;
  }

  /** Returns the id of the unfinished run that holds the key. */
  findLive(key: string): number | undefined {
    return this.find(key, Number.POSITIVE_INFINITY);
  }

  /** Gives a key that no unfinished run holds to the replay `run`. The key's period continues, if it has one. */
  handOver(key: string, run: number, appendMs: number, sizeMax?: number, processor?: string): void {
    const slot = this.#listed(key);
    if (slot === 0) this.add(key, run, appendMs, 0, sizeMax, processor);
    else this.#give(slot, run, 0);
  }

  /** Gives a free key to a run. Returns false if the app has `sizeMax` keys. */
  add(
    key: string,
    run: number,
    appendMs: number,
    periodMs: number,
    sizeMax: number = Number.POSITIVE_INFINITY,
    processor = '',
    fingerprint = 0,
  ): boolean {
    // Sweep a few expired keys. Doing this during replay, not on a timer, keeps the keys identical in every process.
    for (let i = 0; i < 4; i++) {
      const slot = this.#after(this.#cursor);
      if (slot === 0) this.#cursor = this.#passed = 0;
      else if (this.#isHeld(slot, appendMs) || this.#isKept(slot)) {
        this.#cursor = slot;
        this.#passed++;
      } else this.#removeAfter(this.#cursor);
    }
    if (this.size >= sizeMax) return false;
    this.#set(key, run, periodMs === 0 ? 0 : appendMs + periodMs, processor, fingerprint);
    return true;
  }

  /** Replaces the keys of the chosen runs by their hashes. Such a key still holds, and keeps its place in the list. */
  *hash(isChosen: (run: number) => boolean): Sliced {
    const { run } = this.#store;
    for (let before = 0, index = 0; this.#after(before) !== 0; index++) {
      const slot = this.#after((before = this.#skipUnchosen(before, isChosen)));
      if (slot === 0) return;
      if (isChosen(run.get(slot))) this.#hashAfter(before);
      before = this.#after(before);
      if (isBreak(index)) yield;
    }
  }

  /** Returns the slot before the next chosen key, or an earlier one. The shard stands still meanwhile, so this loop is tight. */
  #skipUnchosen(before: number, isChosen: (run: number) => boolean): number {
    const { run, next } = this.#store;
    let slot = this.#after(before);
    for (let left = skippedKeysMax; left > 0 && slot !== 0 && !isChosen(run.get(slot)); left--) {
      before = slot;
      slot = next.get(slot);
    }
    return before;
  }

  #hashAfter(before: number): void {
    const { table, run, untilMs, state, fingerprint } = this.#store;
    const slot = this.#after(before);
    const key = table.text(slot);
    if (isKeyHash(key)) return;
    const hash = keyHash(key);
    // A client may have used the hash itself as a key.
    if (this.#slotOf(hash) !== 0) return;
    const hashed = table.intern(this.#scope, hash);
    this.#give(hashed, run.get(slot), state.get(slot));
    untilMs.set(hashed, untilMs.get(slot));
    fingerprint.set(hashed, fingerprint.get(slot));
    this.#store.setProcessor(hashed, this.#store.processorOf(slot));
    this.#store.setProcessor(slot, '');
    this.#link(hashed, this.#after(slot));
    this.#link(before, hashed);
    if (this.#cursor === slot) this.#cursor = hashed;
    run.set(slot, -1);
    table.release(slot);
    this.#mayHaveHashes = true;
  }

  /** Call this before dropping the list. Otherwise its keys stay in the store. */
  *clear(): Sliced {
    this.#cursor = this.#passed = 0;
    yield* eachBelow(this.#size, () => this.#removeAfter(0));
  }

  /** The list as it is now. `store` must be frozen at the same moment. */
  saved(appId: number, store: FrozenStore): Iterable<taskd.SavedIdempotencyKeys.$Properties> {
    return savedKeys(store, appId, this.#head, this.#passed);
  }

  /** After the last call, the store's table needs `index`. */
  restore({ message, bytes, bounds }: DecodedKeys): void {
    const store = this.#store;
    const runs = unpackNumbers(message.runs);
    const untilMs = unpackNumbers(message.untilMs);
    const states = unpackNumbers(message.states);
    const numbers = unpackNumbers(message.processorNumbers);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const names = message.processors.map((name) => store.table.intern(processorScope, name));
    for (let i = 0; 2 * i < bounds.length; i++) {
      const start = bounds[2 * i]!;
      const end = bounds[2 * i + 1]!;
      const slot = store.table.append(this.#scope, view, start, end);
      this.#mayHaveHashes ||= isKeyHashAt(bytes, start, end);
      this.#append(slot);
      store.run.set(slot, runs[i]!);
      store.untilMs.set(slot, untilMs[i]!);
      if (i < states.length) store.state.set(slot, states[i]!);
      if (i < message.fingerprints.length) store.fingerprint.set(slot, message.fingerprints[i]!);
      if (i < numbers.length && numbers[i] !== 0) store.restoreProcessor(slot, names[numbers[i]! - 1]!);
    }
    for (const name of names) store.table.release(name);
    this.#passed = message.passed;
  }

  /** Call this when the runs are restored too. */
  *loaded(): Sliced {
    let slot = 0;
    yield* eachBelow(this.#size, (index) => {
      this.#track((slot = this.#after(slot)));
      if (index < this.#passed) this.#cursor = slot;
    });
  }

  #give(slot: number, run: number, state: number): void {
    this.#store.run.set(slot, run);
    this.#store.state.set(slot, state);
    this.#track(slot);
  }

  #track(slot: number): void {
    const row = this.#store.state.get(slot) === 0 ? this.#runs.find(this.#store.run.get(slot)) : 0;
    if (row !== 0 && this.#runs.isLive(row)) this.#store.track(row, slot);
  }

  /** Returns the slot of the key or of its hash, if one is in the list. Otherwise returns 0. */
  #listed(key: string): number {
    return this.#slotOf(key) || (this.#mayHaveHashes ? this.#slotOf(keyHash(key)) : 0);
  }

  #slotOf(key: string): number {
    const slot = this.#store.table.find(this.#scope, key);
    return slot !== 0 && this.#store.run.get(slot) >= 0 ? slot : 0;
  }

  /** A key that is in the list keeps its place. */
  #set(key: string, run: number, untilMs: number, processor: string, fingerprint: number): void {
    let slot = this.#listed(key);
    if (slot === 0) {
      slot = this.#store.table.intern(this.#scope, key);
      this.#append(slot);
    }
    this.#give(slot, run, 0);
    this.#store.untilMs.set(slot, untilMs);
    this.#store.fingerprint.set(slot, fingerprint);
    this.#store.setProcessor(slot, processor);
  }

  #append(slot: number): void {
    this.#link(this.#tail, slot);
    this.#link(slot, 0);
    this.#size++;
  }

  #removeAfter(before: number): void {
    const slot = this.#after(before);
    this.#link(before, this.#after(slot));
    this.#size--;
    this.#store.run.set(slot, -1);
    this.#store.setProcessor(slot, '');
    this.#store.table.release(slot);
  }

  #after(slot: number): number {
    return slot === 0 ? this.#head : this.#store.next.get(slot);
  }

  #link(slot: number, next: number): void {
    if (slot === 0) this.#head = next;
    else this.#store.next.set(slot, next);
    if (next === 0) this.#tail = slot;
  }

  #isKept(slot: number): boolean {
    const state = this.#store.state.get(slot);
    return state !== taskd.RunState.SUCCEEDED && this.#staysListed(this.#runs.find(this.#store.run.get(slot)));
  }

  #isHeld(slot: number, atMs: number): boolean {
    const untilMs = this.#store.untilMs.get(slot);
    if (atMs < untilMs) return true;
    if (this.#store.state.get(slot) !== 0) return false;
    const row = this.#runs.find(this.#store.run.get(slot));
    return row !== 0 && this.#runs.isLive(row);
  }
}

export function decodeKeys(bytes: Uint8Array): DecodedKeys {
  const [reader, key] = [new FieldReader(), range()];
  const bounds: number[] = [];
  const others: Uint8Array[] = [];
  for (reader.begin(bytes, 0, bytes.length); reader.hasMore;) {
    const start = reader.position;
    const tag = reader.number();
    if (tag === keysTag) {
      reader.range(key);
      bounds.push(key.start, key.end);
    } else {
      reader.skip(tag);
      others.push(bytes.subarray(start, reader.position));
    }
  }
  if (!reader.isWhole) throw new RangeError('a list of idempotency keys is cut off');
  return { message: taskd.SavedIdempotencyKeys.decode(Buffer.concat(others)), bytes, bounds };
}

function* savedKeys(
  store: FrozenStore,
  appId: number,
  head: number,
  passed: number,
): Generator<taskd.SavedIdempotencyKeys.$Properties> {
  const { table, run, untilMs, state } = store;
  for (let next = head; next !== 0;) {
    const slots: number[] = [];
    for (; next !== 0 && slots.length < savedKeysMax; next = store.next.get(next)) slots.push(next);
    const states = slots.map((slot) => state.get(slot));
    const fingerprints = slots.map((slot) => store.fingerprint.get(slot));
    yield {
      appId,
      keys: slots.map((slot) => table.text(slot)),
      runs: packNumbers(slots.map((slot) => run.get(slot))),
      untilMs: packNumbers(slots.map((slot) => untilMs.get(slot))),
      states: states.some((each) => each !== 0) ? packNumbers(states) : null,
      fingerprints: fingerprints.some((each) => each !== 0) ? fingerprints : null,
      ...savedProcessors(store, slots),
      passed: next === 0 ? passed : 0,
    };
  }
}

function savedProcessors({ table, processor }: FrozenStore, slots: number[]): taskd.SavedIdempotencyKeys.$Properties {
  const positions = new Map([[0, 0]]);
  const numbers = slots.map((slot) => {
    const name = processor.get(slot);
    if (!positions.has(name)) positions.set(name, positions.size);
    return positions.get(name)!;
  });
  const processors = [...positions.keys()].slice(1).map((name) => table.text(name));
  return processors.length === 0 ? {} : { processors, processorNumbers: packNumbers(numbers) };
}
