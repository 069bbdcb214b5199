/**
 * The entries that are on their way between an execution and its journal. The answer to a store can overtake entries that
 * the scheduler has added, so this passes all entries on in the journal's order.
 */
import type { JournalEntry, Step } from '../../../model/journal/entry.js';
import { isTimeName } from '../../../model/step-keys.js';

export class JournalFeed {
  /** The number of entries that were passed on. */
  known = 0;
  /** How many of these workers have stored. */
  storedCount = 0;
  /** The steps to store, oldest first. Those of the request in progress stay here until it is answered. */
  outbox: Step[] = [];
  readonly #apply: (entry: JournalEntry, index: number) => void;
  #length: number;
  /** Entries that follow a gap, by index. Undefined until there is one. */
  #early: Map<number, JournalEntry> | undefined;
  /** How many of these this execution has stored. */
  #earlyOwn = 0;

  /** `length` is that of the journal at the dispatch. */
  constructor(length: number, apply: (entry: JournalEntry, index: number) => void) {
    this.#length = length;
    this.#apply = apply;
  }

  /** True if the journal has entries that are not known. */
  get isBehind(): boolean {
    return this.known < this.#length;
  }

  /** True until all steps of the outbox have come back as entries. */
  get isStoring(): boolean {
    return this.outbox.length + this.#earlyOwn > 0;
  }

  /** The first steps of the outbox are on disk. */
  stored(indexes: readonly number[], ids: readonly number[], length: number): void {
    const steps = this.outbox.splice(0, indexes.length);
    // Only a read tells when an entry was appended.
    for (const [i, step] of steps.entries()) if (!isTimeName(step.name)) this.#add(indexes[i]!, { id: ids[i]!, step });
    this.#length = Math.max(this.#length, length);
  }

  read(from: number, entries: readonly JournalEntry[], length: number): void {
    for (const [i, entry] of entries.entries()) this.#add(from + i, entry);
    this.#length = Math.max(this.#length, length);
  }

  /** True if an entry with this name follows a gap. */
  isStoredEarly(name: string): boolean {
    return [...(this.#early?.values() ?? [])].some(({ step }) => step.name === name);
  }

  #add(index: number, entry: JournalEntry): void {
    if (index < this.known || this.#early?.has(index)) return;
    if (index > this.known) {
      (this.#early ??= new Map()).set(index, entry);
      if (entry.id !== 0) this.#earlyOwn++;
      return;
    }
    for (let next: JournalEntry | undefined = entry; next !== undefined; next = this.#early?.get(this.known)) {
      if (this.#early?.delete(this.known) && next.id !== 0) this.#earlyOwn--;
      if (next.id !== 0) this.storedCount++;
      this.#apply(next, this.known++);
    }
  }
}
