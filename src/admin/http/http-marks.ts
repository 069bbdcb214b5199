import type { Step } from '../../model/journal/entry.js';
import type { JournalReader } from '../../model/journal/journal-reader.js';
import type { StoredStep } from '../../model/journal/stored-step.js';
import { isMarking, MarkState } from '../../model/marks.js';
import { undoName } from '../../model/step-keys.js';
import { lateTryEnd } from '../../model/step-kinds.js';
import { taskd } from '../../net/wire/generated/messages.js';

const { StepKind } = taskd;

/** An undo that has no outcome yet. `name` is its own name as a step. */
export interface OpenUndo {
  readonly step: string;
  readonly name: string;
}

/**
 * How a marked try has ended without a stored outcome. 'late': it has timed out, and its function still executes.
 * 'late try ended': the function of such a try has ended.
 */
export type TryEnd = 'no effect' | 'unknown' | 'late' | 'late try ended';

/** The marked tries of one execution by an HTTP worker, and the undos that it must execute. */
export class HttpMarks {
  readonly #journal: JournalReader;
  readonly #byUndoName = new Map<string, StoredStep>();
  /** For each step with an undo: the index of the last entry about its tries. */
  readonly #lastIndexes = new Map<string, number>();
  /** The steps with a try that this execution has marked, and has not ended. */
  readonly #trying = new Set<string>();
  /** The steps with a try in this execution whose outcome is unknown. */
  readonly #unknown = new Set<string>();
  /** The steps with late tries in this execution, and the number of these. See `Step.is_late`. */
  readonly #late = new Map<string, number>();
  /** The index of the latest entry with `Step.ends_late_try`. */
  lateEndIndex = -1;

  constructor(journal: JournalReader) {
    this.#journal = journal;
  }

  /** Call this for each entry that the journal has got. `isOwn`: this execution has stored it. */
  note(step: Step, index: number, isOwn: boolean): void {
    const stored = step.closes == null ? this.#journal.steps.get(step.name!) : undefined;
    if (!stored?.hasUndo || step.isCancel || step.kind === StepKind.STEP_KIND_CANCEL) return;
    const { name } = stored;
    if (isMarking(step) && !this.#lastIndexes.has(name)) this.#byUndoName.set(undoName(name), stored);
    if (isOwn && (step.isLate || step.endsLateTry)) this.#countLate(name, step.isLate ? 1 : -1);
    if (step.endsLateTry) this.lateEndIndex = index;
    else this.#lastIndexes.set(name, index);
    if (step.kind !== StepKind.STEP_KIND_MARK && !step.endsLateTry) this.#trying.delete(name);
  }

  #countLate(name: string, change: number): void {
    const count = (this.#late.get(name) ?? 0) + change;
    if (count > 0) this.#late.set(name, count);
    else this.#late.delete(name);
  }

  /** True if the function of a late try still executes. */
  get hasLateTry(): boolean {
    return this.#late.size > 0;
  }

  lastIndexOf(name: string): number {
    return this.#lastIndexes.get(name)!;
  }

  /** The step that the undo with this name is for. */
  undoneBy(name: string): StoredStep | undefined {
    return this.#byUndoName.get(name);
  }

  /** True if the step's latest try has a mark, and no entry that ends it. */
  #isMarked(name: string): boolean {
    return this.#journal.marks?.of(name)?.state === MarkState.TRYING;
  }

  /** In the order in which they must be executed. */
  get undos(): OpenUndo[] {
    return (this.#journal.marks?.withState(MarkState.DONE) ?? [])
      .map(({ name }) => ({ step: name, name: undoName(name) }))
      .reverse();
  }

  isTrying(name: string): boolean {
    return this.#trying.has(name);
  }

  tryBegins(name: string): void {
    this.#trying.add(name);
  }

  /** Returns the UNMARK to store, if the try needs one. */
  tryEnds(name: string, end: TryEnd): Step | undefined {
    if (end === 'late try ended') return this.#late.has(name) ? lateTryEnd(name) : undefined;
    this.#trying.delete(name);
    if (!this.#isMarked(name)) return undefined;
    if (end !== 'no effect') this.#unknown.add(name);
    const unmark = { kind: StepKind.STEP_KIND_UNMARK, name };
    if (end === 'late') return { ...unmark, isUnknown: true, isLate: true };
    return this.#unknown.has(name) ? undefined : unmark;
  }

  /** Adds what the marks say about an entry that the worker stores for a step. */
  completed({ isUnknown, isLate, ...step }: Step): Step {
    const undone = this.#byUndoName.get(step.name!);
    if (undone !== undefined) return { ...step, value: null, undoes: undone.firstId };
    if (isLate && this.#isMarked(step.name!)) return { ...step, isUnknown: true, isLate };
    const mayHaveWorked = (isUnknown && this.#lastIndexes.has(step.name!)) || this.#unknown.has(step.name!);
    return mayHaveWorked && step.kind !== StepKind.STEP_KIND_RESULT ? { ...step, isUnknown: true } : step;
  }
}
