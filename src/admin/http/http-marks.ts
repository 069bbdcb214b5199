import { isMarking, MarkState, Marks } from '../../model/marks.js';
import { isMarkEntry, lateTryEnd } from '../../model/step-kinds.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Step } from '../../worker/steps/journal-link.js';
import { undoName } from '../../worker/steps/step-keys.js';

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

interface MarkedStep {
  readonly name: string;
  /** The id of its first entry. */
  readonly id: number;
  /** The idempotency key of its first try. Undefined for a call. */
  readonly key: string | undefined;
  /** The index of the last entry about its tries, and whether that is a MARK. */
  lastIndex: number;
  isMarked: boolean;
}

/** The marks in the journal of one execution by an HTTP worker, and the marked tries of that execution. */
export class HttpMarks {
  readonly #ledger = new Marks();
  readonly #byName = new Map<string, MarkedStep>();
  readonly #byUndoName = new Map<string, MarkedStep>();
  /** The MARK and UNMARK entries, by id. */
  readonly #entries = new Map<number, Step>();
  /** The steps with a try that this execution has marked, and has not ended. */
  readonly #trying = new Set<string>();
  /** The steps with a try in this execution whose outcome is unknown. */
  readonly #unknown = new Set<string>();
  /** The steps with late tries in this execution, and the number of these. See `Step.is_late`. */
  readonly #late = new Map<string, number>();
  /** The index of the latest entry with `Step.ends_late_try`. */
  lateEndIndex = -1;

  /** Call this for each entry of the journal, in order. `isOwn`: this execution has stored it. */
  note(id: number, step: Step, index: number, isOwn: boolean): void {
    if (step.closes != null) {
      if (step.kind === StepKind.STEP_KIND_RESULT) this.#ledger.childEnded(step.closes, { outcome: 'succeeded' });
      return;
    }
    const name = step.name!;
    if (isMarking(step) && !this.#byName.has(name)) {
      const marked = { name, id, key: step.idempotencyKey || undefined, lastIndex: index, isMarked: false };
      this.#byName.set(name, marked);
      this.#byUndoName.set(undoName(name), marked);
    }
    this.#ledger.stored(step, id);
    if (isMarkEntry(step)) this.#entries.set(id, step);
    const marked = this.#byName.get(name);
    if (marked === undefined || step.isCancel) return;
    if (isOwn && (step.isLate || step.endsLateTry)) this.#countLate(name, step.isLate ? 1 : -1);
    if (step.endsLateTry) {
      this.lateEndIndex = index;
      return;
    }
    marked.lastIndex = index;
    marked.isMarked = step.kind === StepKind.STEP_KIND_MARK;
    if (!marked.isMarked) this.#trying.delete(name);
  }

  #countLate(name: string, change: number): void {
    const count = (this.#late.get(name) ?? 0) + change;
    if (count > 0) this.#late.set(name, count);
    else this.#late.delete(name);
  }

  /** True if the function of a late try of this step still executes. Without `name`, of any step. */
  hasLateTry(name?: string): boolean {
    return name === undefined ? this.#late.size > 0 : this.#late.has(name);
  }

  of(name: string): Readonly<MarkedStep> | undefined {
    return this.#byName.get(name);
  }

  /** The step that the undo with this name is for. */
  undoneBy(name: string): Readonly<MarkedStep> | undefined {
    return this.#byUndoName.get(name);
  }

  entry(id: number): Step | undefined {
    return this.#entries.get(id);
  }

  /** In the order in which they must be executed. */
  get undos(): OpenUndo[] {
    return this.#ledger
      .withState(MarkState.DONE)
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
    if (!this.#byName.get(name)?.isMarked) return undefined;
    if (end !== 'no effect') this.#unknown.add(name);
    const unmark = { kind: StepKind.STEP_KIND_UNMARK, name };
    if (end === 'late') return { ...unmark, isUnknown: true, isLate: true };
    return this.#unknown.has(name) ? undefined : unmark;
  }

  /** Adds what the marks say about an entry that the worker stores for a step. */
  completed({ isUnknown, isLate, ...step }: Step): Step {
    const undone = this.#byUndoName.get(step.name!);
    if (undone !== undefined) return { ...step, value: null, undoes: undone.id };
    if (isLate && this.#byName.get(step.name!)?.isMarked) return { ...step, isUnknown: true, isLate };
    const mayHaveWorked = (isUnknown && this.#byName.has(step.name!)) || this.#unknown.has(step.name!);
    return mayHaveWorked && step.kind !== StepKind.STEP_KIND_RESULT ? { ...step, isUnknown: true } : step;
  }
}
