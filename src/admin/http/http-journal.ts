/** Stores and reads the entries of one execution by an HTTP worker. Its caller makes one call at a time. */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { JournalEntry, Step } from '../../model/journal/entry.js';
import { isTimeName } from '../../model/step-keys.js';
import { beginsWait, isMarkEntry } from '../../model/step-kinds.js';
import type { JournalLink, Refusal } from '../../worker/steps/journal-link.js';

export type HttpLink = Pick<JournalLink, 'store' | 'read' | 'load'>;

/** Enough of an entry to tell whether it is the one that a request has stored. */
const labelOf = (step: Step): string => (isMarkEntry(step) ? `${step.kind}:${step.name}` : `:${step.name}`);

export class HttpJournal {
  /** True once a wait was left to the next execution: see `StoreAnswer.defersWaits`. So are all later ones. */
  defersWaits = false;
  /** A step with a larger value is read back after it was stored, so that a stand-in replaces the value. */
  heldBytesMax: number = Number.POSITIVE_INFINITY;
  readonly #link: HttpLink;
  readonly #mustSuspend: () => void;
  readonly #add: (entry: JournalEntry) => void;
  #length = 0;
  /** Only if the execution began at another server: the labels of the entries, by id. */
  #inherited: Map<number, string> | undefined;

  /** `mustSuspend` is called for each answer with `StoreAnswer.isDraining`. `add` gets each entry once, in order. */
  constructor(link: HttpLink, mustSuspend: () => void, add: (entry: JournalEntry) => void) {
    this.#link = link;
    this.#mustSuspend = mustSuspend;
    this.#add = add;
  }

  /** Call this before the first read if the execution began at another server. */
  inherit(): void {
    this.#inherited = new Map();
  }

  async store(...given: Step[]): Promise<void> {
    let steps = given;
    for (;;) {
      if (this.defersWaits) steps = steps.filter((each) => !beginsWait(each));
      if (steps.length === 0) return;
      const { ids, length, refusal, isDraining, defersWaits } = await this.#link.store(steps);
      if (defersWaits) this.defersWaits = true;
      if (isDraining) this.#mustSuspend();
      if (ids.length > 0 && refusal?.code !== ErrorCode.CONFLICT) await this.#noteStored(steps, ids, length);
      if (refusal !== undefined) throw refused(refusal);
      // An earlier server's last steps may have taken these places in the lease's sequence.
      const isOther = (step: Step, i: number): boolean =>
        (this.#inherited?.get(ids[i]!) ?? labelOf(step)) !== labelOf(step);
      steps = steps.filter((each, i) => i >= ids.length || isOther(each, i));
    }
  }

  /** `ids` are those of the first `steps`, and `length` is that of the journal. Reads only what isn't known here. */
  #noteStored(steps: readonly Step[], ids: readonly number[], length: number): Promise<void> {
    const isHeld = (step: Step): boolean =>
      step.child == null && !isTimeName(step.name) && (step.value?.length ?? 0) <= this.heldBytesMax;
    if (!this.#inherited && length === this.#length + ids.length && ids.every((_, i) => isHeld(steps[i]!))) {
      for (const [i, id] of ids.entries()) this.#note({ id, step: steps[i]! });
    }
    return this.readTo(length);
  }

  async readTo(length: number): Promise<void> {
    while (this.#length < length) {
      const { entries, refusal } = await this.#link.read(this.#length);
      if (refusal !== undefined) throw refused(refusal);
      for (const entry of entries) this.#note(entry);
    }
  }

  /** Resolves with the journal's length once it has grown, or earlier. May overlap with the other calls. */
  async watch(): Promise<number> {
    const { length, refusal } = await this.#link.read(this.#length);
    if (refusal !== undefined) throw refused(refusal);
    return length;
  }

  #note(entry: JournalEntry): void {
    this.#length++;
    if (entry.id !== 0) this.#inherited?.set(entry.id, labelOf(entry.step));
    this.#add(entry);
  }
}

/** For an HTTP worker, a lease that has ended is NOT_FOUND. */
export function refused({ code, message }: Refusal): TaskdError {
  return new TaskdError(code === ErrorCode.CONFLICT ? ErrorCode.NOT_FOUND : code, message);
}
