/**
 * Bounds the memory of the values that one execution reads. The execution needs all entries before it begins, but each value
 * only when its code gets it. So artifacts, and all values after the first `givenBytesMax`, are *left out* of their entries.
 *
 * The cache has two groups for a run. The attempt's has values that were left out, until they are loaded. The run's has
 * artifacts by their digests, for its later executions. Only an entry that the owner has just sent leads to one of these, so
 * the cache can't bring back what was erased, restarted or replayed.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { attached } from '../../model/values/detached.js';
import { isLoadable, type JournalEntry, placeOfValue, type Step, type ValuePlace } from './journal-link.js';
import type { ValueCache } from './value-cache.js';

export const givenBytesMax: number = 1024 * 1024;
/** Artifacts are loaded ahead up to this count, and up to this size if none is larger than the largest so far. */
const aheadCountMax = 8;
const aheadBytesMax = 4 * 1024 * 1024;

export interface ValueSource {
  /** Reads entries again, from this index on. */
  entries(from: number, isOneEnough: boolean): Promise<readonly JournalEntry[]>;
  artifact(digest: string, app: string | undefined): Promise<Uint8Array>;
  /** Gets each entry that was in an artifact, with its whole value. */
  loaded(step: Step): void;
  /** False once the attempt has ended. Nothing would remove what it then adds to the cache. */
  isRunning(): boolean;
}

interface LeftArtifact {
  readonly step: Step;
  next?: LeftArtifact;
}

export class JournalValues {
  readonly #source: ValueSource;
  readonly #cache: ValueCache;
  readonly #attempt: object;
  readonly #run: string | undefined;
  #givenBytes = 0;
  /** The entries below this index were read. */
  #length = 0;
  /** By index. */
  readonly #artifacts = new Map<number, LeftArtifact>();
  #lastArtifact: LeftArtifact | undefined;
  /** The artifact that is loaded next, if the code follows the journal. */
  #expected: LeftArtifact | undefined;
  readonly #ahead = new Map<LeftArtifact, Promise<Uint8Array>>();
  #largestBytes = 1;
  /** The unused values of the latest page that was read again, by index, and how many it had. */
  #page = new Map<number, JournalEntry>();
  #pageSize = 0;

  /** `attempt` and `run` are the groups in the cache. Without `run`, artifacts are not kept. */
  constructor(source: ValueSource, cache: ValueCache, attempt: object, run: string | undefined) {
    this.#source = source;
    this.#cache = cache;
    this.#attempt = attempt;
    this.#run = run;
  }

  /** Returns the entry as the execution gets it. */
  given(entry: JournalEntry, index: number): JournalEntry {
    const { step } = entry;
    const isNew = index >= this.#length;
    if (isNew) this.#length = index + 1;
    if (!isLoadable(step)) return entry;
    if (!step.valueArtifact) {
      if ((this.#givenBytes += step.value!.length) <= givenBytesMax) return entry;
      if (step.repliesTo == null) this.#keep(this.#attempt, index, step.value!);
    } else if (isNew && step.repliesTo == null) this.#noteArtifact({ step }, index);
    return { ...entry, step: { ...step, value: null }, leftOut: placeOfValue(entry, index) };
  }

  #noteArtifact(left: LeftArtifact, index: number): void {
    this.#artifacts.set(index, left);
    if (this.#lastArtifact !== undefined) this.#lastArtifact.next = left;
    this.#lastArtifact = left;
    this.#expected ??= left;
  }

  /** The execution has stored this artifact. */
  stored(digest: string, body: Uint8Array): void {
    if (this.#run !== undefined) this.#keep(this.#run, digest, body);
  }

  #keep(group: unknown, key: string | number, value: Uint8Array): void {
    if (this.#source.isRunning()) this.#cache.put(group, key, value);
  }

  /** Also works for a value that was not left out, or was loaded before. */
  async load(place: ValuePlace): Promise<Uint8Array> {
    const left = this.#artifacts.get(place.index);
    const kept = left === undefined ? this.#cache.take(this.#attempt, place.index) : undefined;
    if (kept !== undefined) return kept;
    const { step } = left ?? (await this.#readAgain(place));
    if (!step.valueArtifact) return step.value!;
    const value = attached(await (left === undefined ? this.#body(step) : this.#bodyInOrder(left)), step.value);
    this.#source.loaded({ ...step, value });
    return value;
  }

  async #readAgain({ index, id }: ValuePlace): Promise<JournalEntry> {
    let entry = this.#page.get(index);
    this.#page.delete(index);
    if (entry === undefined) {
      // Code that doesn't follow the journal would need a page for each value.
      const isOneEnough = 2 * this.#page.size > this.#pageSize;
      const entries = await this.#source.entries(index, isOneEnough);
      entry = entries[0];
      if (!isOneEnough) this.#keepPage(index, entries);
    }
    if (entry !== undefined && isLoadable(entry.step) && placeOfValue(entry, index).id === id) return entry;
    throw new TaskdError(ErrorCode.CONFLICT, 'the run has ended, or has begun again, since this attempt got it');
  }

  #keepPage(from: number, entries: readonly JournalEntry[]): void {
    const isNeeded = ([index, { step }]: readonly [number, JournalEntry]): boolean =>
      index > from && isLoadable(step) && !step.valueArtifact && step.repliesTo == null;
    const needed = entries.map((entry, i) => [from + i, entry] as const).filter(isNeeded);
    this.#page = new Map(needed.filter(([index]) => !this.#cache.has(this.#attempt, index)));
    this.#pageSize = this.#page.size;
  }

  async #bodyInOrder(left: LeftArtifact): Promise<Uint8Array> {
    const isExpected = left === this.#expected;
    const loading = this.#ahead.get(left) ?? this.#body(left.step);
    this.#expected = left.next;
    this.#ahead.delete(left);
    if (!isExpected) this.#ahead.clear();
    const body = await loading;
    this.#largestBytes = Math.max(this.#largestBytes, body.length);
    if (isExpected) this.#loadAhead(left.next);
    return body;
  }

  /** Begins several loads at once, so that their requests share a write. */
  #loadAhead(first: LeftArtifact | undefined): void {
    let count = Math.min(aheadCountMax, Math.floor(aheadBytesMax / this.#largestBytes));
    if (2 * this.#ahead.size > count) return;
    for (let left = first; left !== undefined && count-- > 0; left = left.next) {
      if (this.#ahead.has(left) || this.#cache.has(this.#run, left.step.valueArtifact!)) continue;
      const loading = this.#body(left.step);
      // The failure counts only if the code comes to this value.
      loading.catch(() => {});
      this.#ahead.set(left, loading);
    }
  }

  async #body({ valueArtifact, app }: Step): Promise<Uint8Array> {
    const kept = this.#cache.get(this.#run, valueArtifact!);
    if (kept !== undefined) return kept;
    const body = await this.#source.artifact(valueArtifact!, app || undefined);
    this.stored(valueArtifact!, body);
    return body;
  }
}
