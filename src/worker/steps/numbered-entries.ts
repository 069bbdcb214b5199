/**
 * Finds the entries of waits for signals and of statuses. The code doesn't name these, and a deploy may widen a wait or
 * remove a status, so their numbers alone don't tell which entry is meant.
 */
import { taskd } from '../../net/wire/generated/messages.js';
import type { Step } from './journal-link.js';
import { listWaitName, statusName, waitName } from './step-keys.js';

interface StoredWait {
  readonly name: string;
  readonly signals: readonly string[];
  readonly index: number;
  /** False if a library of 0.5.0 has stored it, which went only by its name. */
  readonly isFoundBySignal: boolean;
}

interface StoredStatus {
  readonly index: number;
  readonly value: Uint8Array;
}

export class NumberedEntries {
  /** The unclaimed ones, by name. */
  readonly #waits = new Map<string, StoredWait>();
  /** By signal, oldest first. Each list has the index of its first wait that may be unclaimed. */
  readonly #bySignal = new Map<string, { readonly waits: StoredWait[]; first: number }>();
  /** The unclaimed ones by name, oldest first. */
  readonly #statuses = new Map<string, StoredStatus>();
  /** The names of the stored waits and statuses, and those that were given out. */
  readonly #taken = new Set<string>();
  /** The last number in the name of a new wait: by its signal, or by '' for lists. */
  readonly #waitNumbers = new Map<string, number>();
  #statusNumber = 0;

  /** Takes each entry that an earlier execution has stored, in order. */
  read(step: Step, index: number): void {
    const name = step.name!;
    if (step.isStatus) this.#statuses.set(name, { index, value: step.value ?? new Uint8Array(0) });
    else if (step.kind !== taskd.StepKind.STEP_KIND_WAIT) return;
    this.#taken.add(name);
    if (step.isStatus) return;
    const signals = step.signalNames?.length ? step.signalNames : [step.signalName || name];
    const wait = { name, signals, index, isFoundBySignal: !!(step.isChecked || step.isAside) };
    this.#waits.set(name, wait);
    for (const signal of signals) {
      if (this.#bySignal.get(signal)?.waits.push(wait) === undefined)
        this.#bySignal.set(signal, { waits: [wait], first: 0 });
    }
  }

  /**
   * The oldest unclaimed wait that shares one of the signals, or else a free name. `number` counts the execution's waits for
   * this single signal, or those with a list.
   */
  wait(signals: string | readonly string[], number: number): { name: string; signals?: readonly string[] } {
    const names = [signals].flat();
    const nameAt = (at: number): string => (typeof signals === 'string' ? waitName(signals, at) : listWaitName(at));
    const named = this.#waits.get(nameAt(number));
    const isOldRule = named?.isFoundBySignal === false && named.signals.some((each) => names.includes(each));
    const stored = isOldRule ? named : this.#oldest(names);
    if (stored !== undefined) {
      this.#waits.delete(stored.name);
      return stored;
    }
    const key = typeof signals === 'string' ? signals : '';
    let free = Math.max(number, (this.#waitNumbers.get(key) ?? 0) + 1);
    while (this.#taken.has(nameAt(free))) free++;
    this.#waitNumbers.set(key, free);
    return { name: nameAt(free) };
  }

  #oldest(signals: readonly string[]): StoredWait | undefined {
    let oldest: StoredWait | undefined;
    for (const signal of signals) {
      const list = this.#bySignal.get(signal);
      if (list === undefined) continue;
      while (list.first < list.waits.length && !this.#waits.has(list.waits[list.first]!.name)) list.first++;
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
