/**
 * A step or a call that declares an undo has a *mark* in its run's journal. The marks say which work is still to be undone,
 * and which work may exist although no result tells of it. The scheduler and the workers keep them with this class.
 *
 * ```
 * IDLE ─MARK─▶ TRYING ─RESULT─▶ DONE ─its undo succeeds─▶ UNDONE
 *   ▲             │              └─its undo fails for good─▶ UNDO_FAILED ─a replay─▶ DONE
 *   └─────────────┘ UNMARK, RETRY, FAILURE, or the end of the lease
 * ```
 */
import { taskd } from '../net/wire/generated/messages.js';

const { StepKind } = taskd;

/** Checkpoints have these numbers. */
export const MarkState = { IDLE: 0, TRYING: 1, DONE: 2, UNDONE: 3, UNDO_FAILED: 4 } as const;

export interface Mark {
  /** The id of the step's first entry. */
  readonly id: number;
  readonly name: string;
  state: number;
  /** A try or a child may have had its effect, and no result has come. An open call counts as such. */
  isUnknown: boolean;
  /** The number of tries that have timed out, and whose functions are not known to have ended. See `Step.is_late`. */
  lateTries: number;
  /** With UNDO_FAILED: the id of the undo's FAILURE. Otherwise 0. */
  failedUndo: number;
}

/** What a caller learns from the end of its child. */
export interface ChildEnd {
  /** 'unknown': the child may have had its effect. 'incomplete': it has not undone all that it should have. */
  readonly outcome: 'succeeded' | 'failed' | 'unknown' | 'incomplete';
  /** It leaves the work of steps that have an undo, its own or those of its children. */
  readonly hasUndos?: boolean;
  /** It has succeeded, but a try that it has given up may still have its effect, even after an undo of its call. */
  readonly hasLateTry?: boolean;
}

/** How messages describe a `ChildEnd`. */
interface EndFlags {
  readonly isUnknown?: boolean | null;
  readonly isUndoIncomplete?: boolean | null;
  readonly hasUndos?: boolean | null;
}

export function childEndOf({ isUnknown, isUndoIncomplete, hasUndos }: EndFlags, hasSucceeded = false): ChildEnd {
  const outcome = hasSucceeded ? 'succeeded' : isUndoIncomplete ? 'incomplete' : isUnknown ? 'unknown' : 'failed';
  return { outcome, hasUndos: hasUndos ?? false, hasLateTry: hasSucceeded && isUnknown === true };
}

export const flagsOf = (end: ChildEnd | undefined): EndFlags => ({
  ...((end?.outcome === 'incomplete' || end?.outcome === 'unknown' || end?.hasLateTry) && { isUnknown: true }),
  ...(end?.outcome === 'incomplete' && { isUndoIncomplete: true }),
  ...(end?.hasUndos && { hasUndos: true }),
});

/** How many steps of each kind `Marks.left` names. */
const namesShownMax = 10;

export const isMarking = ({ kind, hasUndo }: taskd.Step.$Properties): boolean =>
  kind === StepKind.STEP_KIND_MARK || (kind === StepKind.STEP_KIND_CALL && hasUndo === true);

export class Marks {
  /** A mark moves to the end when its step succeeds. */
  readonly #byId = new Map<number, Mark>();
  readonly #byName = new Map<string, Mark>();

  constructor(marks: Iterable<Mark> = []) {
    for (const mark of marks) this.#add(mark);
  }

  get size(): number {
    return this.#byId.size;
  }

  has(nameOrId: string | number): boolean {
    return typeof nameOrId === 'string' ? this.#byName.has(nameOrId) : this.#byId.has(nameOrId);
  }

  of(name: string): Readonly<Mark> | undefined {
    return this.#byName.get(name);
  }

  values(): IterableIterator<Readonly<Mark>> {
    return this.#byId.values();
  }

  /** Call this for each entry that a worker has stored. */
  stored(step: taskd.Step.$Properties, id: number): void {
    const { kind, undoes } = step;
    if (kind === StepKind.STEP_KIND_CANCEL) return;
    if (undoes != null) {
      const mark = this.#byId.get(undoes);
      if (mark?.state !== MarkState.DONE) return;
      if (kind === StepKind.STEP_KIND_RESULT) mark.state = MarkState.UNDONE;
      if (kind === StepKind.STEP_KIND_FAILURE) Object.assign(mark, { state: MarkState.UNDO_FAILED, failedUndo: id });
      return;
    }
    const name = step.name!;
    const mark = this.#byName.get(name) ?? (isMarking(step) ? this.#add(newMark(id, name, false)) : undefined);
    if (mark === undefined) return;
    mark.lateTries = Math.max(0, mark.lateTries + (step.endsLateTry ? -1 : step.isLate ? 1 : 0));
    // A cancel says nothing about the try before it.
    if (mark.state > MarkState.TRYING || step.isCancel || step.endsLateTry) return;
    if (kind === StepKind.STEP_KIND_RESULT) this.#succeed(mark);
    else {
      const isTry = kind === StepKind.STEP_KIND_MARK;
      mark.isUnknown ||= step.isUnknown || (isTry ? mark.state === MarkState.TRYING : isMarking(step));
      mark.state = isTry ? MarkState.TRYING : MarkState.IDLE;
    }
  }

  /** `call` is the id of any call of the run. With its `name`, it gets a mark if the child has left work behind. */
  childEnded(call: number, { outcome: end, hasLateTry }: ChildEnd, name?: string): void {
    if (end === 'incomplete' && name !== undefined && !this.#byId.has(call) && !this.has(name))
      this.#add(newMark(call, name, true));
    const mark = this.#byId.get(call);
    if (mark === undefined || mark.state > MarkState.TRYING) return;
    if (hasLateTry) mark.lateTries++;
    if (end === 'succeeded') this.#succeed(mark);
    else mark.isUnknown = end !== 'failed';
  }

  /** The outcomes of the tries that were under way will never be stored. */
  leaseEnded(): void {
    for (const mark of this.#byId.values()) {
      if (mark.state === MarkState.TRYING) Object.assign(mark, { state: MarkState.IDLE, isUnknown: true });
    }
  }

  /** The marks in this state. Those of steps that have succeeded are in the order of their results. */
  withState(state: number): Readonly<Mark>[] {
    return [...this.#byId.values()].filter((mark) => mark.state === state);
  }

  /** True if a step has succeeded, and is not undone. */
  get hasWork(): boolean {
    return [...this.#byId.values()].some(({ state }) => state === MarkState.DONE || state === MarkState.UNDO_FAILED);
  }

  /** The marks of the steps that may have had an effect without a result. */
  get unknown(): Readonly<Mark>[] {
    return [...this.#byId.values()].filter(
      ({ state, isUnknown, lateTries }) => isUnknown || lateTries > 0 || state === MarkState.TRYING,
    );
  }

  get hasLateTry(): boolean {
    return [...this.#byId.values()].some(({ lateTries }) => lateTries > 0);
  }

  /** Lets the undos that have failed be tried again. Returns the ids of their failures, which the journal must drop. */
  reopenFailed(): number[] {
    return this.withState(MarkState.UNDO_FAILED).map((mark) => {
      const { failedUndo } = mark;
      Object.assign(mark, { state: MarkState.DONE, failedUndo: 0 });
      return failedUndo;
    });
  }

  drop(isDropped: (id: number) => boolean): void {
    for (const { id, name } of this.#byId.values()) {
      if (!isDropped(id)) continue;
      this.#byId.delete(id);
      this.#byName.delete(name);
    }
  }

  /**
   * Names the work that a run leaves behind if it ends now without success, or returns ''. `hasTried`: an execution has
   * undone all that it could reach. `undoError` is that of the last undo that has failed.
   */
  left(hasTried: boolean, undoError = ''): string {
    const done = this.withState(MarkState.DONE);
    const cause = undoError && ` (${undoError})`;
    return [
      named(this.withState(MarkState.UNDO_FAILED), (names) => `the undo of ${names} has failed${cause}`),
      named(done, (names) => (hasTried ? `the code no longer reaches the undo of ${names}` : `not undone: ${names}`)),
      named(this.unknown, (names) => `the outcome of ${names} is unknown`),
    ]
      .filter((text) => text !== '')
      .join('; ');
  }

  #add(mark: Mark): Mark {
    this.#byId.set(mark.id, mark);
    this.#byName.set(mark.name, mark);
    return mark;
  }

  #succeed(mark: Mark): void {
    Object.assign(mark, { state: MarkState.DONE, isUnknown: false });
    this.#byId.delete(mark.id);
    this.#byId.set(mark.id, mark);
  }
}

function newMark(id: number, name: string, isUnknown: boolean): Mark {
  return { id, name, state: MarkState.IDLE, isUnknown, lateTries: 0, failedUndo: 0 };
}

/** Returns the sentence about these steps, or '' if there are none. */
export function named(marks: readonly { readonly name: string }[], sentence: (names: string) => string): string {
  if (marks.length === 0) return '';
  const names = marks.slice(0, namesShownMax).map(({ name }) => JSON.stringify(name));
  return sentence(names.join(', ') + (marks.length > namesShownMax ? ` and ${marks.length - namesShownMax} more` : ''));
}

/** The `error` of a run whose undoing is incomplete. The new part comes first, because lists show only the first line. */
export function incompleteUndoError(left: string, error: string): string {
  return `the undoing is incomplete${left && `: ${left}`}${error && `. The run's own error: ${error}`}`;
}
