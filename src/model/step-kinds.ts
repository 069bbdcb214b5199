import { taskd } from '../net/wire/generated/messages.js';
import type { RunStep } from './steps.js';

const { STEP_KIND_SLEEP, STEP_KIND_WAIT, STEP_KIND_CALL, STEP_KIND_MARK, STEP_KIND_UNMARK } = taskd.StepKind;

/** See `Step.instead_of`. */
export const openingKinds: Readonly<Record<RunStep['kind'], taskd.StepKind>> = {
  step: taskd.StepKind.STEP_KIND_UNSPECIFIED,
  sleep: STEP_KIND_SLEEP,
  waitFor: STEP_KIND_WAIT,
  call: STEP_KIND_CALL,
};

/** The outcome of a step, call or wait that the code has cancelled. */
export const ownCancel: Readonly<taskd.Step.$Properties> = {
  kind: taskd.StepKind.STEP_KIND_FAILURE,
  isOwnCancel: true,
};

/** True for what an older scheduler would refuse or store in part, and what an older library would misread. */
export function needsConversations({ kind, about, isOwnCancel, isRejection }: taskd.Step.$Properties): boolean {
  return kind === taskd.StepKind.STEP_KIND_CANCEL || !!(about || isOwnCancel || isRejection);
}

/** True for a sleep, a wait or a call. It has no outcome of any work, so a later execution can store it instead. */
export function beginsWait({ kind }: taskd.Step.$Properties): boolean {
  return kind === STEP_KIND_SLEEP || kind === STEP_KIND_WAIT || kind === STEP_KIND_CALL;
}

/** True for a MARK or an UNMARK. Such an entry is neither a try nor an outcome. */
export function isMarkEntry({ kind }: taskd.Step.$Properties): boolean {
  return kind === STEP_KIND_MARK || kind === STEP_KIND_UNMARK;
}

/** The entry for `Step.ends_late_try`. A scheduler that doesn't know that field must not conclude that a try had no effect. */
export function lateTryEnd(name: string): taskd.Step.$Properties {
  return { kind: taskd.StepKind.STEP_KIND_UNMARK, name, endsLateTry: true, isUnknown: true };
}
