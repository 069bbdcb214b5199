/** Which steps a journal accepts. The owner checks a step before it writes it, and replay checks it again. */

import { digestTextLength } from '../../../../../base/digest.js';
import { ErrorCode } from '../../../../../base/errors.js';
import { runArgumentsBytesMax } from '../../../../../base/limits.js';
import { isMarking } from '../../../../../model/marks.js';
import { signalAboutProblem } from '../../../../../model/policy-rules.js';
import { replayRulesConversations, replayRulesMailbox, replayRulesUndo } from '../../../../../model/replay-rules.js';
import {
  openWaitsMax,
  statusBytesMax,
  stepBytesMax,
  stepNameLengthMax,
  stepsMax,
  undoingStepsMax,
  waitNamesMax,
} from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadonlyJournal } from './journal.js';

const { StepKind } = taskd;

/** The latest time that a `Date` can hold. */
const timeMsMax = 8.64e15;
/** 100 years. */
const delayMsMax = 36_525 * 86_400_000;

export interface Refusal {
  readonly code: ErrorCode;
  readonly message: string;
}

/** What a run has used of its limits. */
export interface Usage {
  steps: number;
  bytes: number;
  waits: number;
  readonly compensates: boolean;
  readonly hasMarks: boolean;
}

export function usageOf(journal: ReadonlyJournal | undefined): Usage {
  const { steps = 0, bytes = 0, waits, compensatesSinceMs = 0, marks } = journal ?? {};
  return {
    steps,
    bytes,
    waits: waits?.size ?? 0,
    compensates: compensatesSinceMs !== 0,
    hasMarks: marks !== undefined,
  };
}

export const opensWait = (kind: taskd.StepKind): boolean =>
  kind >= StepKind.STEP_KIND_RETRY && kind <= StepKind.STEP_KIND_CALL;

/** Returns why the step can't be stored, or undefined. */
export function stepRefusal(step: taskd.Step, usage: Usage, rules: number): Refusal | undefined {
  const problem = formProblem(step, rules) || (rules >= replayRulesUndo ? undoProblem(step, usage) : '');
  if (problem !== '') return { code: ErrorCode.INVALID, message: problem };
  const refusal = rules >= replayRulesMailbox ? mailboxRefusal(step) : undefined;
  if (refusal !== undefined) return refusal;
  if (step.value.length > runArgumentsBytesMax) {
    const message = `the value of the step ${JSON.stringify(step.name)} has ${step.value.length} bytes, and at most ${runArgumentsBytesMax} are allowed: store it elsewhere, and return a reference`;
    return { code: ErrorCode.TOO_LARGE, message };
  }
  const limit = limitProblem(step, usage);
  if (limit === '') return undefined;
  return { code: ErrorCode.QUOTA, message: `the step ${JSON.stringify(step.name)} can't be stored, because ${limit}` };
}

function undoProblem(step: taskd.Step, { compensates, hasMarks }: Usage): string {
  if (compensates && isMarking(step))
    return `the step ${JSON.stringify(step.name)} has an undo, so it can't begin after the run was stopped`;
  return step.undoes == null || (compensates && hasMarks) ? '' : 'an undo can be stored only while its run is undone';
}

function mailboxRefusal({ signalNames, isStatus, value, valueArtifact }: taskd.Step): Refusal | undefined {
  if (signalNames.length > waitNamesMax || signalNames.some((name) => name === '' || name.length > stepNameLengthMax)) {
    const message = `a wait can have up to ${waitNamesMax} names of signals, each with 1 to ${stepNameLengthMax} characters`;
    return { code: ErrorCode.INVALID, message };
  }
  if (!isStatus || (value.length <= statusBytesMax && valueArtifact === '')) return undefined;
  const message = `a status can have at most ${statusBytesMax} bytes: keep a summary in it, and the rest elsewhere`;
  return { code: ErrorCode.TOO_LARGE, message };
}

function formProblem(
  { kind, name, signalName, about, valueArtifact, untilMs, delayMs, closes, isCancel }: taskd.Step,
  rules: number,
): string {
  if (name === '' || name.length > stepNameLengthMax) {
    return `a step's name must have 1 to ${stepNameLengthMax} characters, not ${name.length}`;
  }
  if (signalName.length > stepNameLengthMax) {
    return `a signal's name must have 1 to ${stepNameLengthMax} characters, not ${signalName.length}`;
  }
  const isMark = rules >= replayRulesUndo && (kind === StepKind.STEP_KIND_MARK || kind === StepKind.STEP_KIND_UNMARK);
  const isCancelEntry = rules >= replayRulesConversations && kind === StepKind.STEP_KIND_CANCEL;
  if (about && rules >= replayRulesConversations && signalAboutProblem(about)) return signalAboutProblem(about);
  if (!isMark && !isCancelEntry && (kind < StepKind.STEP_KIND_RESULT || kind > StepKind.STEP_KIND_CALL))
    return `a worker can't store a step of the kind ${kind}`;
  if (valueArtifact !== '' && valueArtifact.length !== digestTextLength)
    return `the artifact of the step ${JSON.stringify(name)} is no digest`;
  if (closes != null && !(kind === StepKind.STEP_KIND_FAILURE && isCancel))
    return 'a worker can close a wait only with the failure of a cancel';
  if ((untilMs ?? 0) > timeMsMax || (delayMs ?? 0) > delayMsMax) {
    return `the wait ${JSON.stringify(name)} is too long: give a valid date, or a duration of at most 100 years in milliseconds`;
  }
  return '';
}

function limitProblem(
  { kind, value, closes }: taskd.Step,
  { steps, bytes, waits, compensates, hasMarks }: Usage,
): string {
  // A run that is at the limit must still be able to cancel its waits, and to undo its steps.
  const usualMax = closes == null && kind !== StepKind.STEP_KIND_CANCEL ? stepsMax : stepsMax + openWaitsMax;
  if (steps >= (compensates && hasMarks ? undoingStepsMax : usualMax)) {
    return `the run has ${stepsMax} steps, which is the limit: give parts of the work to children, or go on with restart`;
  }
  if (value.length > 0 && bytes + value.length > stepBytesMax) {
    return `the values of the run's steps and signals would have more than ${stepBytesMax} bytes: return smaller values, or go on with restart`;
  }
  if (opensWait(kind) && waits >= openWaitsMax) {
    return `the run has ${openWaitsMax} open waits and calls, which is the limit: await some before you begin more`;
  }
  return '';
}
