/** Turns the entries of a run's journal into its steps, for workers, for the HTTP API and for the list that users see. */
import { taskd } from '../../net/wire/generated/messages.js';
import { childEndOf, isMarking, Marks } from '../marks.js';
import { hasTimeLimit } from '../widening.js';
import type { JournalEntry } from './entry.js';
import { StoredStep } from './stored-step.js';

const { StepKind } = taskd;

export class JournalReader {
  /** The number of entries that were added. */
  length = 0;
  /** By name, in the order of their first entries. */
  readonly steps: Map<string, StoredStep> = new Map();
  /** Those whose state is 'open'. */
  readonly open: Set<StoredStep> = new Set();
  /** Undefined until a step or call declares an undo. */
  marks: Marks | undefined;
  /** The id of the first entry with the run's cancel, or 0. */
  cancelId = 0;
  hasSignalWaits = false;
  /** True once a sleep, or a wait with a time limit, has begun. */
  hasTimers = false;
  /** By the ids that other entries can name: those of marks, and of entries that open a wait. */
  readonly #byId = new Map<number, StoredStep>();
  #hasUndos = false;

  withId(id: number | undefined): StoredStep | undefined {
    return id === undefined ? undefined : this.#byId.get(id);
  }

  /**
   * True if a library of 0.5.0 began this flow, before its journal had `length` entries. Such a flow keeps two old rules: its
   * `restart` cancels its children, and a timer that has lost a race comes all the same.
   */
  hasOldRules(length: number): boolean {
    for (const { state, firstIndex, isCatchUp, isChecked } of this.steps.values())
      if (state !== 'marked' && !isCatchUp) return firstIndex < length && !isChecked;
    return false;
  }

  /** Takes the next entry. Returns its step, or undefined if the entry changes no step's state. */
  add(entry: JournalEntry): StoredStep | undefined {
    const { id, step } = entry;
    const index = this.length++;
    if (step.kind === StepKind.STEP_KIND_CANCEL) {
      const cancelled = this.#byId.get(step.cancels!);
      if (cancelled?.kind === 'call') cancelled.isCancelAsked = true;
      return undefined;
    }
    const stored = this.#stepOf(entry, index);
    if (stored === undefined) return undefined;
    this.#mark(stored, entry);
    if (step.endsLateTry) return undefined;
    stored.add(entry, index);
    if ((stored.state === 'open' && stored.waitId === id) || isMarking(step)) this.#byId.set(id, stored);
    if (stored.state === 'open') this.#opened(stored);
    else if (this.open.size > 0) this.open.delete(stored);
    if (stored.state === 'cancelled') this.cancelId ||= id;
    this.hasSignalWaits ||= stored.kind === 'waitFor';
    return stored;
  }

  #stepOf(entry: JournalEntry, index: number): StoredStep | undefined {
    const { closes, isCancel, name } = entry.step;
    // Only a worker's cancel both closes a wait and names its step.
    if (closes != null && !(isCancel && name)) return this.#byId.get(closes);
    let stored = this.steps.get(name!);
    if (stored === undefined) this.steps.set(name!, (stored = new StoredStep(entry, index)));
    return stored;
  }

  #opened(stored: StoredStep): void {
    this.open.add(stored);
    this.hasTimers ||= stored.kind !== 'step' && hasTimeLimit(stored.opening!);
  }

  #mark({ kind }: StoredStep, { id, step }: JournalEntry): void {
    if (isMarking(step)) this.marks ??= new Marks();
    if (this.marks === undefined) return;
    // The undos begin only when no marked try executes any more.
    if (step.undoes != null && !this.#hasUndos) this.marks.leaseEnded();
    this.#hasUndos ||= step.undoes != null;
    if (step.closes == null) this.marks.stored(step, id);
    else if (kind === 'call' && !step.isCancel)
      this.marks.childEnded(step.closes, childEndOf(step, step.kind === StepKind.STEP_KIND_RESULT));
  }
}
