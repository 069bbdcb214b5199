/**
 * Tells from a few runs that a worker is unlikely to fit others, although their names differ, as names with ids do.
 *
 * The *pattern* of some names keeps the words that several of the runs tried on that worker have shared, and has a gap for each
 * other word. Runs with a pattern are *unlikely* once `missesMax` of them have not fitted the worker, unless one has.
 */
import type { Session } from '../sessions/session.js';

const missesMax = 8;
/** How many of a worker's latest tries count, for each processor. */
const triesMax = 256;

export type Words = readonly string[];

export const wordsOf = (names: readonly string[]): Words =>
  names.flatMap((name) => [...(name.match(/[\p{L}\p{N}]+/gu) ?? []), '\n']);

/** Runs of one processor with the same names. */
export interface Alike {
  readonly processor: string;
  readonly words: Words;
}

class Tries {
  readonly #tries: { readonly words: Words; readonly fits: boolean }[] = [];
  /** In how many tries each word is. */
  readonly #counts = new Map<string, number>();
  /** By pattern. Undefined after a change. */
  #misses: Map<string, number> | undefined;

  add(words: Words, fits: boolean): void {
    this.#count(words, 1);
    if (this.#tries.push({ words, fits }) > triesMax) this.#count(this.#tries.shift()!.words, -1);
    this.#misses = undefined;
  }

  isUnlikely(words: Words): boolean {
    if (this.#tries.length < missesMax) return false;
    if (this.#misses === undefined) {
      this.#misses = new Map();
      for (const each of this.#tries) {
        const pattern = this.#patternOf(each.words);
        this.#misses.set(pattern, (this.#misses.get(pattern) ?? 0) + (each.fits ? -triesMax : 1));
      }
    }
    return (this.#misses.get(this.#patternOf(words)) ?? 0) >= missesMax;
  }

  #count(words: Words, change: 1 | -1): void {
    for (const word of new Set(words)) {
      const count = (this.#counts.get(word) ?? 0) + change;
      if (count === 0) this.#counts.delete(word);
      else this.#counts.set(word, count);
    }
  }

  #patternOf(words: Words): string {
    return words.map((word) => ((this.#counts.get(word) ?? 0) > 1 ? word : '')).join(' ');
  }
}

export class Misfits {
  /** By processor. */
  readonly #bySession = new WeakMap<Session, Map<string, Tries>>();

  tried(session: Session, { processor, words }: Alike, fits: boolean): void {
    const byProcessor = this.#bySession.get(session) ?? new Map<string, Tries>();
    const tries = byProcessor.get(processor) ?? new Tries();
    this.#bySession.set(session, byProcessor.set(processor, tries));
    tries.add(words, fits);
  }

  isUnlikely(session: Session, { processor, words }: Alike): boolean {
    return this.#bySession.get(session)?.get(processor)?.isUnlikely(words) ?? false;
  }
}
