/**
 * Finds the entries of waits for signals, of statuses and of times. The code doesn't name these, and a deploy may widen a wait or
 * remove a status, so their numbers alone don't tell which entry is meant.
 */
import { addressOf } from '../../../model/event-order.js';
import type { JournalReader } from '../../../model/journal/journal-reader.js';
import type { AwaitedSignals, StoredStep } from '../../../model/journal/stored-step.js';
import type { Trail } from '../../../model/journal/trail.js';
import { isRemoved, isStepRemoved, type Removed } from '../../../model/removed.js';
import { isTimeName, listWaitName, statusName, timeName, waitName } from '../../../model/step-keys.js';

interface StoredWait {
  readonly name: string;
  readonly signals: readonly string[];
  readonly about: string;
  readonly index: number;
  /** False if a library of 0.5.0 has stored it, which went only by its name. */
  readonly isFoundBySignal: boolean;
  /** True if it began after the run's cancel. */
  readonly isAfterCancel: boolean;
  /** The signal that it has taken, if the task lists that as removed. */
  readonly removedSignal: string | undefined;
}

interface StoredStatus {
  readonly index: number;
  readonly value: Uint8Array;
}

export class NumberedEntries {
  /** The unmatched ones, by name. */
  readonly #waits = new Map<string, StoredWait>();
  /** By the signal's address, oldest first. Each list has the index of its first wait that may be unmatched. */
  readonly #bySignal = new Map<string, { readonly waits: StoredWait[]; first: number }>();
  /** The unmatched ones by name, oldest first. */
  readonly #statuses = new Map<string, StoredStatus>();
  /** The names of the stored waits, statuses and times, and those that were given out. */
  readonly #taken = new Set<string>();
  /** The last number in the name of a new wait: by its signal, or by '' for lists. */
  readonly #waitNumbers = new Map<string, number>();
  #statusNumber = 0;
  /** The unmatched times, oldest first, by `Step.after_step`. */
  readonly #timesAfter = new Map<string, StoredStep[]>();
  /** Those for which that is not known, or is removed. */
  readonly #looseTimes: StoredStep[] = [];
  readonly #removed: Removed | undefined;
  #timeNumber = 0;

  /** Looks at the first `length` entries, which earlier executions have stored. */
  constructor(journal: JournalReader, length: number, removed: Removed | undefined) {
    this.#removed = removed;
    for (const stored of journal.steps.values()) {
      const { name, firstIndex: index, signals } = stored;
      if (index >= length) break;
      if (stored.isStatus) this.#statuses.set(name, { index, value: stored.outcome!.value ?? new Uint8Array(0) });
      else if (isTimeName(name)) this.#addTime(stored, journal);
      else if (signals !== undefined) this.#addWait(stored, signals, journal.cancelId);
      else continue;
      this.#taken.add(name);
    }
  }

  #addTime(time: StoredStep, { steps }: JournalReader): void {
    const after = time.outcome?.afterStep;
    const step = after ? steps.get(after) : undefined;
    if (after == null || (step !== undefined && isStepRemoved(this.#removed, step))) this.#looseTimes.push(time);
    else if (this.#timesAfter.get(after)?.push(time) === undefined) this.#timesAfter.set(after, [time]);
  }

  #addWait(
    { name, firstId, firstIndex: index, isChecked, isCatchUp, takenSignal }: StoredStep,
    { names: signals, about }: AwaitedSignals,
    cancelId: number,
  ): void {
    const isAfterCancel = cancelId !== 0 && firstId > cancelId;
    const wait = {
      name,
      signals,
      about,
      index,
      isAfterCancel,
      removedSignal: takenSignal !== undefined && isRemoved(this.#removed, takenSignal) ? takenSignal : undefined,
      isFoundBySignal: isChecked || isCatchUp || isAfterCancel,
    };
    this.#waits.set(name, wait);
    for (const address of signals.map((signal) => addressOf(signal, wait.about))) {
      if (this.#bySignal.get(address)?.waits.push(wait) === undefined)
        this.#bySignal.set(address, { waits: [wait], first: 0 });
    }
  }

  /**
   * The oldest unmatched wait that has this `about` and shares one of the signals, or else a free name. `number` counts
   * the execution's waits for this single signal, or those with a list. A cancellable wait can't have begun after the cancel.
   */
  wait(signals: string | readonly string[], about: string, number: number, isCancellable: boolean): string {
    const names = [signals].flat();
    const nameAt = (at: number): string => (typeof signals === 'string' ? waitName(signals, at) : listWaitName(at));
    const named = this.#waits.get(nameAt(number));
    const isOldRule =
      named?.isFoundBySignal === false && named.about === about && named.signals.some((each) => names.includes(each));
    const stored = isOldRule ? named : this.#oldest(names, about);
    if (stored !== undefined && !(isCancellable && stored.isAfterCancel)) {
      this.#waits.delete(stored.name);
      return stored.name;
    }
    const key = typeof signals === 'string' ? signals : '';
    let free = Math.max(number, (this.#waitNumbers.get(key) ?? 0) + 1);
    while (this.#taken.has(nameAt(free))) free++;
    this.#waitNumbers.set(key, free);
    return nameAt(free);
  }

  #oldest(names: readonly string[], about: string): StoredWait | undefined {
    const isOver = ({ name, removedSignal }: StoredWait): boolean =>
      !this.#waits.has(name) || (removedSignal !== undefined && !names.includes(removedSignal));
    let oldest: StoredWait | undefined;
    for (const name of names) {
      const list = this.#bySignal.get(addressOf(name, about));
      if (list === undefined) continue;
      while (list.first < list.waits.length && isOver(list.waits[list.first]!)) list.first++;
      const wait = list.waits[list.first];
      if (wait !== undefined && wait.index < (oldest?.index ?? Number.POSITIVE_INFINITY)) oldest = wait;
    }
    return oldest;
  }

  /**
   * The name of the next status. It skips those that were stored before the code's `latest` outcome, since they belong to
   * calls that are gone. After work outside steps, outcomes may have overtaken the call, so its `value` decides first.
   */
  status(latest: number, value: Uint8Array, isPrompt: boolean): string {
    const name = (isPrompt ? undefined : this.#statusWith(value)) ?? this.#nextStatus(latest);
    this.#statuses.delete(name);
    return name;
  }

  /**
   * The name of the next time: a stored one that has followed the same outcome, or else a free one. After work outside steps,
   * outcomes may have overtaken the call, so it may belong to any that the code has got.
   */
  time({ latest, latestName, visits }: Pick<Trail, 'latest' | 'latestName' | 'visits'>, isPrompt: boolean): string {
    let stored = this.#timesAfter.get(latestName)?.shift();
    const loose = stored ? -1 : this.#looseTimes.findIndex(({ firstIndex }) => !isPrompt || firstIndex >= latest);
    if (loose >= 0) [stored] = this.#looseTimes.splice(loose, 1);
    if (!isPrompt)
      for (const [after, times] of this.#timesAfter)
        if (!after || visits.get(after)?.asksBefore) stored ??= times.shift();
    if (stored !== undefined) return stored.name;
    while (this.#taken.has(timeName(++this.#timeNumber)));
    return timeName(this.#timeNumber);
  }

  #statusWith(value: Uint8Array): string | undefined {
    for (const [name, stored] of this.#statuses) if (Buffer.compare(stored.value, value) === 0) return name;
    return undefined;
  }

  #nextStatus(latest: number): string {
    for (;;) {
      const name = statusName(++this.#statusNumber);
      if (!this.#taken.has(name) || (this.#statuses.get(name)?.index ?? -1) > latest) return name;
    }
  }
}
