/** Turns the entries of a run's journal into the steps that users see. See proto/steps.proto. */

import { isMarking } from '../../model/marks.js';
import { isMarkEntry } from '../../model/step-kinds.js';
import type { RunStep } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';

const { StepKind } = taskd;

type Draft = { -readonly [K in keyof RunStep]: RunStep[K] };

/** A step without its `value`. `outcome` is the entry that has the encoded value, if the step has succeeded. */
export interface ListedStep {
  readonly step: Draft;
  outcome: taskd.Step | undefined;
}

const waitKinds = new Map<taskd.StepKind, RunStep['kind']>([
  [StepKind.STEP_KIND_SLEEP, 'sleep'],
  [StepKind.STEP_KIND_WAIT, 'waitFor'],
  [StepKind.STEP_KIND_CALL, 'call'],
]);

/**
 * `isOver`: the run has ended for good, so its open waits count as cancelled. `isIdle`: no worker has the run, so a marked
 * try without an outcome will never get one.
 */
export function stepList(entries: readonly taskd.StepEntry[], isOver: boolean, isIdle: boolean = isOver): ListedStep[] {
  const byName = new Map<string, ListedStep>();
  const byId = new Map<number, ListedStep>();
  const tries = new MarkedTries();
  for (const entry of entries) {
    const stored = entry.step as taskd.Step;
    if (stored.kind === StepKind.STEP_KIND_CANCEL) continue;
    const listed = (stored.closes == null ? byName.get(stored.name) : byId.get(stored.closes)) ?? begun(entry, stored);
    byName.set(listed.step.name, listed);
    if (stored.closes == null) byId.set(entry.id, listed);
    if (!isMarkEntry(stored)) apply(listed, entry, stored);
    tries.note(listed.step, stored, stored.undoes == null ? undefined : byId.get(stored.undoes)?.step);
  }
  if (isIdle) tries.lose();
  tries.end();
  const list = [...byName.values()].filter(({ step }) => tries.isListed(step));
  for (const { step } of list) {
    if (isOver && step.state === 'waiting') step.state = 'cancelled';
    if (step.state !== 'waiting') delete step.dueMs;
  }
  return list;
}

/** Sets the fields of steps that are about undoing. It follows the rules of `Marks` in model/marks.ts. */
class MarkedTries {
  /** The steps whose latest try has a mark and no outcome. */
  readonly #open = new Set<Draft>();
  /** A step is here once for each try whose function is not known to have ended. See `Step.is_late`. */
  readonly #late: Draft[] = [];

  /** `undone` is the step that the entry is an undo of. */
  note(step: Draft, stored: taskd.Step, undone: Draft | undefined): void {
    const isResult = stored.kind === StepKind.STEP_KIND_RESULT;
    if (undone !== undefined) {
      step.undoes = undone.name;
      if (isResult) undone.isUndone = true;
      // The undos begin after all marked tries have stopped.
      this.lose();
    }
    if (isMarking(stored)) step.hasUndo = true;
    if (step.hasUndo && stored.isLate) this.#late.push(step);
    if (stored.endsLateTry && this.#late.includes(step)) this.#late.splice(this.#late.indexOf(step), 1);
    if (!step.hasUndo || stored.isCancel || stored.endsLateTry || stored.kind === StepKind.STEP_KIND_DUE) return;
    const wasOpen = this.#open.delete(step);
    const isMark = stored.kind === StepKind.STEP_KIND_MARK;
    if (isMark) this.#open.add(step);
    if (isResult) delete step.isUnknown;
    else if (stored.isUnknown || (isMark && wasOpen)) step.isUnknown = true;
  }

  /** The open tries will get no outcome. */
  lose(): void {
    for (const step of this.#open) step.isUnknown = true;
    this.#open.clear();
  }

  /** Call this after the last entry. */
  end(): void {
    for (const step of this.#late) step.isUnknown = true;
  }

  /** False for a step that has only marks, and whose tries still execute or have had no effect. */
  isListed({ kind, state, tries, isUnknown }: Draft): boolean {
    return kind !== 'step' || state !== 'waiting' || tries !== undefined || isUnknown === true;
  }
}

function begun({ appendMs }: taskd.StepEntry, stored: taskd.Step): ListedStep {
  const kind = waitKinds.get(stored.isOwnCancel ? stored.insteadOf : stored.kind) ?? 'step';
  const step: Draft = { name: stored.name, kind, state: 'waiting', startedMs: appendMs - stored.ranMs };
  if (kind === 'call') step.child = { processor: stored.child?.processor ?? '' };
  if (stored.signalNames.length > 0) step.signals = stored.signalNames;
  if (stored.about !== '') step.about = stored.about;
  if (stored.isStatus || stored.repliesTo != null) step.role = stored.isStatus ? 'status' : 'reply';
  return { step, outcome: undefined };
}

function apply(listed: ListedStep, { appendMs, childRun }: taskd.StepEntry, stored: taskd.Step): void {
  const { step } = listed;
  const end = (state: RunStep['state']): void => {
    step.state = state;
    step.endedMs = appendMs;
  };
  if (step.child !== undefined && childRun !== '') step.child = { ...step.child, runId: childRun };
  if (step.kind === 'step' && stored.closes == null && !stored.isCancel && !(stored.isOwnCancel && stored.ranMs === 0))
    step.tries = (step.tries ?? 0) + 1;
  if (step.signals !== undefined && stored.kind === StepKind.STEP_KIND_SIGNAL) step.signal = stored.signalName;
  if (stored.error !== '') step.error = stored.error;
  const dueMs = stored.untilMs ?? (stored.delayMs == null ? undefined : appendMs + stored.delayMs);
  if (dueMs === undefined) delete step.dueMs;
  else step.dueMs = dueMs;
  switch (stored.kind) {
    case StepKind.STEP_KIND_RESULT:
    case StepKind.STEP_KIND_SIGNAL:
      listed.outcome = stored;
      end('succeeded');
      break;
    case StepKind.STEP_KIND_FAILURE:
      // A cancel has the copy of an error if the step went on, and then failed by itself.
      end(stored.isOwnCancel || (stored.isCancel && stored.errorCopy === '') ? 'cancelled' : 'failed');
      break;
    case StepKind.STEP_KIND_DUE:
      // A step whose next try is due stays `waiting` until that try is stored.
      if (step.kind !== 'step') end(step.kind === 'sleep' ? 'succeeded' : 'timed-out');
      break;
  }
}
