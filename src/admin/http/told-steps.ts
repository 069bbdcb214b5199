/** Gives the steps of a journal the form in which an HTTP worker gets them, and knows which of them that worker has heard of. */
import type { JournalEntry, Step, ValuePlace } from '../../model/journal/entry.js';
import type { JournalReader } from '../../model/journal/journal-reader.js';
import { type ListedStep, listedStep } from '../../model/journal/listed-step.js';
import type { StoredStep } from '../../model/journal/stored-step.js';
import { stepKey } from '../../model/step-keys.js';
import { hasTimeLimit, mayWiden, needsTimeLimit } from '../../model/widening.js';
import { isLoadable, type JournalStart, placeOfValue } from '../../worker/steps/journal-link.js';

export interface ToldStep extends ListedStep {
  /** An earlier execution has got the step in this state. */
  readonly isSeen: boolean;
  /** The index of its last entry, and its place among the outcomes. Absent if it has no entry. */
  readonly order?: { readonly index: number; readonly place: number };
  /** A wait with a list has `signals`. It has a `signal` once one has closed it. */
  readonly wait?: {
    readonly signal?: string;
    readonly signals?: string[];
    readonly number: number;
    readonly addedSignals?: string[];
    readonly addedSignal?: string;
  };
  /** Set if the code may add signals or a time limit to this wait. */
  readonly widening?: { readonly mayWiden: true; readonly hasTimeLimit: boolean };
  /** The code has cancelled it. */
  readonly isOwnCancel?: true;
  /** For a wait that has taken a signal, or has timed out: code that lacks this must suspend the run with a mismatch. */
  readonly mustFit?: true;
  /** As in its first entry. `isAside` is the API's name for `Step.is_catch_up`. */
  readonly checks?: { readonly isChecked: true } | { readonly isAside: true };
  /** For a reply: the name of its wait. */
  readonly repliesTo?: string;
  /** For an undo: the name of its step. */
  readonly undoes?: string;
  /** Set if its value can be loaded. `isLeftOut`: `outcome` lacks it. */
  readonly loadable?: { readonly place: ValuePlace; readonly isLeftOut: boolean };
  /** The entry that has the error of a failed step or call. */
  readonly failure?: Step;
  /** Set for a step with a failed try. `isDue`: the next try may begin. */
  readonly retry?: { readonly tries: number; readonly isDue: boolean; readonly idempotencyKey: string };
}

export class ToldSteps {
  readonly #journal: JournalReader;
  readonly #start: JournalStart;
  readonly #loadsValues: boolean;
  readonly #checks: boolean;
  /** For the steps whose values can be loaded. A value is dropped when the worker gets it. */
  readonly #loadable = new Map<StoredStep, NonNullable<ToldStep['loadable']>>();
  /** The step whose state each entry has changed, by index. */
  readonly #changed: (StoredStep | undefined)[] = [];
  /** The steps that were waiting when the worker last heard of them. */
  readonly #awaited = new Set<StoredStep>();
  /** The steps that have changed since the worker last heard of them. */
  readonly #untold = new Set<StoredStep>();
  /** The indexes of the entries that have ended waits since a worker last stored one. */
  #closings: number[] = [];
  /** The index of the last entry that an earlier execution has stored. */
  #lastStored = -1;
  /**
   * The places of such entries, if the next worker did not keep their order. Its code may have chosen any of them as the
   * winner of a race, and makes the same choice again only if it gets them together. So they share a place.
   */
  readonly #sharedPlaces = new Map<number, number>();

  /** `checks`: the worker holds back what doesn't fit the run. */
  constructor(journal: JournalReader, start: JournalStart, how: { loadsValues: boolean; checks: boolean }) {
    this.#journal = journal;
    this.#start = start;
    this.#loadsValues = how.loadsValues;
    this.#checks = how.checks;
  }

  /** This entry has given the step its state. */
  changed(stored: StoredStep, entry: JournalEntry): void {
    const { id, step, leftOut } = entry;
    const index = stored.lastIndex;
    this.#changed[index] = stored;
    this.#untold.add(stored);
    if (id !== 0 && index < this.#start.length) this.#lastStored = index;
    if (id === 0) this.#closings.push(index);
    else if (!step.isCancel) {
      if (!step.inOrder) for (const each of this.#closings) this.#sharedPlaces.set(each, index);
      this.#closings = [];
    }
    if (this.#loadsValues && (leftOut !== undefined || isLoadable(step)))
      this.#loadable.set(stored, { place: placeOfValue(entry, index), isLeftOut: leftOut !== undefined });
  }

  /** The steps that have changed from this index on, in the order of their last entries. */
  changedSince(from: number): StoredStep[] {
    return this.#changed.slice(from).filter((each, i): each is StoredStep => each?.lastIndex === from + i);
  }

  isUntold(stored: StoredStep): boolean {
    return this.#untold.has(stored);
  }

  /** Like `find`, for a step that is about to be sent to the worker. */
  tell(stored: StoredStep): ToldStep {
    const told = this.find(stored);
    this.#untold.delete(stored);
    if (stored.hasEnded) this.#awaited.delete(stored);
    else this.#awaited.add(stored);
    if (told.loadable?.isLeftOut === false) {
      stored.dropValue();
      this.#loadable.set(stored, { ...told.loadable, isLeftOut: true });
    }
    return told;
  }

  /** The worker says that it knows this many entries. */
  knows(entries: number): void {
    for (const stored of this.#untold) if (stored.lastIndex < entries) this.#untold.delete(stored);
  }

  /** The number of entries before the first that the worker has missed. */
  get known(): number {
    return this.#untold.values().reduce((known, { lastIndex }) => Math.min(known, lastIndex), this.#journal.length);
  }

  /** True if the worker has heard of a step that is waiting. */
  get isAwaiting(): boolean {
    return this.#awaited.size > 0;
  }

  isSeen({ firstIndex, lastIndex, startedMs, lastMs, hasClosed }: StoredStep): boolean {
    const { seenEntries = 0, answeredEntries = 0 } = this.#start;
    // A wait for a signal that is in the inbox ends with the record that opens it.
    const isAnswer = !hasClosed || (lastIndex === firstIndex + 1 && lastMs === startedMs);
    return lastIndex < seenEntries || (isAnswer && lastIndex < answeredEntries);
  }

  /** A step keeps the key of its first try. */
  keyOf(name: string): string {
    return this.#journal.steps.get(name)?.key || stepKey(this.#start, name);
  }

  find(stored: StoredStep): ToldStep {
    const { name, state, lastIndex: index } = stored;
    const listed = listedStep(this.#journal, stored);
    const { undoes } = listed.step;
    const loadable = this.#loadable.get(stored);
    const isDue = state === 'try due';
    const { seenEntries = 0, checkedFrom = 0 } = this.#start;
    const isWidenable =
      this.#checks && this.#start.mayWiden && mayWiden(stored, Math.max(seenEntries, this.#lastStored));
    const mustFit = this.#checks && (stored.hasSignal || needsTimeLimit(stored)) && stored.firstId >= checkedFrom;
    return {
      ...listed,
      isSeen: this.isSeen(stored),
      order: { index, place: this.#sharedPlaces.get(index) ?? stored.place },
      ...(stored.isCatchUp ? { checks: { isAside: true } } : stored.isChecked && { checks: { isChecked: true } }),
      ...(mustFit && { mustFit }),
      ...(isWidenable && { widening: { mayWiden: true, hasTimeLimit: hasTimeLimit(stored.opening!) } }),
      ...(loadable && { loadable }),
      ...(state === 'cancelled by its code' && { isOwnCancel: true }),
      ...(stored.signals && { wait: waitOf(stored) }),
      ...(stored.repliesTo !== undefined && { repliesTo: this.#journal.withId(stored.repliesTo)!.name }),
      ...(undoes !== undefined && { undoes }),
      ...(stored.failedTries > 0 && { retry: { tries: stored.tries, isDue, idempotencyKey: this.keyOf(name) } }),
      ...(listed.step.state === 'failed' && { failure: stored.outcome! }),
    };
  }
}

function waitOf({ name, signals, opening, takenSignal }: StoredStep): NonNullable<ToldStep['wait']> {
  const added = opening?.widening?.names ?? [];
  const names = signals!.names.filter((each) => !added.includes(each));
  const isAdded = takenSignal !== undefined && added.includes(takenSignal);
  const additions = added.length > 0 && { addedSignals: added, ...(isAdded && { addedSignal: takenSignal }) };
  const number = Number(/ #(\d+)$/.exec(name)?.[1] ?? 1);
  if (!signals!.isList) return { signal: names[0]!, number: names[0] === name ? 1 : number, ...additions };
  return { signals: names, number, ...(takenSignal && { signal: takenSignal }), ...additions };
}
