/**
 * Tells whether code fits the past of a run, so that a changed flow neither repeats its work nor ignores what is stored.
 *
 * A step, call, sleep or wait is *new* if the run has no entry for it, and doesn't list it as *under way*. An execution begins
 * nothing new, and doesn't return, until the code has asked for each stored step, call, sleep, wait and true patch. Code that
 * depends only on its arguments and outcomes is never held back. A step that has only failed tries is new again once an execution
 * has stored work without asking for it, since that code may have replaced it.
 *
 * The code need not ask for what its task lists as removed, or for a step that has only failed tries. What *catches up* is never
 * held back, and need not be asked for: see `isCatchUp`. passable-entries.ts has the rule of entries without `Step.is_required`.
 */
import { crc32 } from '../base/crc32.js';
import { taskd } from '../net/wire/generated/messages.js';
import type { JournalReader } from './journal/journal-reader.js';
import { PassableEntries } from './passable-entries.js';
import { isStepRemoved, nameToRemove, type Removed } from './removed.js';
import { isCatchUp, kindOfEntry } from './step-kinds.js';

const { StepKind } = taskd;

type Step = taskd.Step.$Properties;

/** See `JournalHead`. */
export interface CheckedPast {
  readonly checkedFrom?: number;
  readonly underWay?: readonly number[];
}

/** See `Step.under_way`. */
export const hashOfName = (name: string): number => crc32(Buffer.from(name));

/** The name under which code that has returned, or restarts, asks whether it may end. It gets no entry. */
export const returnName = 'taskd.return';

/** True if later code must ask for the name of this entry, if that is checked. */
function isWork(step: Step): boolean {
  const kind = kindOfEntry(step);
  if (kind === 'sleep' || kind === 'waitFor') return step.isRequired === true;
  return kind === 'call' || step.kind === StepKind.STEP_KIND_RESULT || step.kind === StepKind.STEP_KIND_FAILURE;
}

/** The mismatch of code that waits for `awaited` where the run has taken another signal. */
export function waitMismatch(awaited: readonly string[], taken: string): { step: string; missing: string } {
  return { step: `waitFor ${awaited.join(', ')}`, missing: taken };
}

/** For one execution. */
export class PastCheck {
  readonly #past: CheckedPast;
  readonly #journal: JournalReader;
  /** The names that the code has yet to ask for, oldest first. */
  readonly #unasked = new Set<string>();
  /** Undefined if all entries are required. */
  #passable: PassableEntries | undefined;
  /** The hashes of the names that the journal lists as under way. */
  readonly #listed = new Set<number>();
  /** The names that this execution has asked for, and that have neither an entry nor a place in its list. */
  readonly #unlisted = new Set<string>();
  /** The same for steps that have only failed tries. They need a place only in a list that begins after their first entry. */
  readonly #unlistedTries = new Set<string>();
  /** The index of the entry that has begun the journal's list. */
  #listIndex = -1;
  /** The same for the latest list with a required entry. Those of earlier rules lack the steps that have tries. */
  #wholeListIndex = -1;
  /** The new names that were asked for while a step was `missing`. */
  readonly #held = new Set<string>();
  #hasNew = false;
  /** True once this execution has begun its own list. */
  #hasList = false;
  #hasWork = false;

  constructor(past: CheckedPast, journal: JournalReader) {
    this.#past = past;
    this.#journal = journal;
  }

  /** Takes each entry that an earlier execution has stored, in order. */
  read(step: Step, id: number, index: number): void {
    if (step.beginsList) {
      this.#listed.clear();
      this.#listIndex = index;
    }
    if (step.isRequired) this.#wholeListIndex = this.#listIndex;
    for (const hash of step.underWay ?? []) this.#listed.add(hash);
    if (!step.isChecked || !isWork(step) || isCatchUp(step) || id < (this.#past.checkedFrom ?? 0)) return;
    this.#hasWork = true;
    this.#unasked.add(step.name!);
    if (!step.isRequired) (this.#passable ??= new PassableEntries()).add(step.name!, index);
  }

  /** Call this after the last `read`. */
  loaded(removed: Removed | undefined): void {
    for (const hash of this.#past.underWay ?? []) this.#listed.add(hash);
    if (removed === undefined) return;
    for (const name of this.#unasked)
      if (isStepRemoved(removed, this.#journal.steps.get(name)!)) this.#unasked.delete(name);
  }

  /** The code has come to this name. `mayBeNew`: it has no entry, and doesn't catch up. `latest` is the place of its latest outcome. */
  asked(name: string, mayBeNew: boolean, latest: number): void {
    if (this.#unasked.size > 0) this.#unasked.delete(name);
    const stored = mayBeNew ? undefined : this.#journal.steps.get(name);
    const hasOnlyTries = stored?.kind === 'step' && !stored.hasEnded && !stored.isCatchUp;
    if (hasOnlyTries) this.#unlistedTries.add(name);
    const isNewUnlessListed = mayBeNew || (hasOnlyTries && stored.firstIndex < this.#wholeListIndex);
    if (name === returnName) {
      if (this.wouldHoldReturn([], latest)) this.#held.add(returnName);
    } else if (isNewUnlessListed && this.#unasked.size > 0 && !this.#listed.has(hashOfName(name))) {
      if (!this.#hasNew) this.#passable?.passOver(this.#unasked, latest, 'begins');
      this.#hasNew = true;
      this.#held.add(name);
    } else if (mayBeNew) this.#unlisted.add(name);
    if (this.#unasked.size > 0 || this.#held.size === 0) return;
    for (const each of this.#held) this.#unlisted.add(each);
    this.#held.clear();
  }

  /** True if code that has also come to the names in `asked` may not return. A cancelled run checks nothing else. */
  wouldHoldReturn(asked: Iterable<string>, latest: number): boolean {
    for (const name of asked) this.#unasked.delete(name);
    this.#passable?.passOver(this.#unasked, latest, 'returns');
    return this.#unasked.size > 0;
  }

  get isHolding(): boolean {
    return this.#held.size > 0;
  }

  holds(name: string): boolean {
    return this.#held.has(name);
  }

  /** True if what is held waits for a request with this name. */
  misses(name: string): boolean {
    return this.isHolding && this.#unasked.has(name);
  }

  /** `fits`: nothing will be held any more. */
  get comparison(): { fits: boolean; held: string[]; missing: string[] } {
    return { fits: this.#unasked.size === 0, held: [...this.#held], missing: this.isHolding ? [...this.#unasked] : [] };
  }

  /** The first request that is held, and the first stored step that it waits for, as `removed` lists it. Only while `isHolding`. */
  get mismatch(): { step: string; missing: string; lackedClass?: string } {
    const missing = this.#journal.steps.get(this.#unasked.values().next().value!)!;
    return { step: this.#held.values().next().value!, missing: nameToRemove(missing) };
  }

  /** Completes an entry that is about to be stored, and that doesn't catch up. */
  storing(step: Step, isRequired: boolean): void {
    this.#unlisted.delete(step.name!);
    step.isChecked = true;
    if (isRequired) step.isRequired = true;
    if (!isWork(step)) {
      if (!this.#hasList && kindOfEntry(step) === 'step') this.#unlistedTries.add(step.name!);
      return;
    }
    this.#hasWork = true;
    this.#unlistedTries.delete(step.name!);
    this.#listTries();
    if (!this.#hasList) step.beginsList = this.#hasList = true;
    if (this.#unlisted.size === 0) return;
    step.underWay = Array.from(this.#unlisted, hashOfName);
    this.#unlisted.clear();
  }

  #listTries(): void {
    for (const name of this.#unlistedTries) if (!this.#held.has(name)) this.#unlisted.add(name);
    this.#unlistedTries.clear();
  }

  /** What the execution's report adds to the list, with the names whose entries a replay may drop. */
  leftUnderWay(redone: readonly string[] = []): number[] {
    if (!this.#hasWork) return [];
    if (this.#hasList) this.#listTries();
    const hashes = [...this.#unlisted, ...redone].map(hashOfName);
    return this.#hasList ? hashes : hashes.filter((hash) => !this.#listed.has(hash));
  }
}
