import { taskd } from '../net/wire/generated/messages.js';
import { replayRulesCancels, replayRulesConversations } from './replay-rules.js';
import { isTimeName } from './step-keys.js';
import type { RunStep } from './steps.js';

const { STEP_KIND_SLEEP, STEP_KIND_WAIT, STEP_KIND_CALL, STEP_KIND_MARK, STEP_KIND_UNMARK } = taskd.StepKind;

/** See `Step.instead_of`. */
export const openingKinds: Readonly<Record<RunStep['kind'], taskd.StepKind>> = {
  step: taskd.StepKind.STEP_KIND_UNSPECIFIED,
  sleep: STEP_KIND_SLEEP,
  waitFor: STEP_KIND_WAIT,
  call: STEP_KIND_CALL,
};

/** What the code has asked for, if this is the first entry with its name. */
export function kindOfEntry({ kind, insteadOf }: taskd.Step.$Properties): RunStep['kind'] {
  const opening = insteadOf || kind;
  if (opening === STEP_KIND_SLEEP) return 'sleep';
  return opening === STEP_KIND_WAIT ? 'waitFor' : opening === STEP_KIND_CALL ? 'call' : 'step';
}

/** True if the entry may be later than its place in the code: it has `Step.is_catch_up`, or is a status, a reply or a time. */
export const isCatchUp = ({ name, isCatchUp, isStatus, repliesTo }: taskd.Step.$Properties): boolean =>
  !!(isCatchUp || isStatus) || repliesTo != null || isTimeName(name);

/** The outcome of a step, call or wait that the code has cancelled. */
export const ownCancel: Readonly<taskd.Step.$Properties> = {
  kind: taskd.StepKind.STEP_KIND_FAILURE,
  isOwnCancel: true,
};

/** The oldest replay rules whose scheduler stores this entry whole, and acts on it. 0 if all do. */
export function rulesOfEntry({
  kind,
  about,
  isOwnCancel,
  isRejection,
  isUncancellable,
}: taskd.Step.$Properties): number {
  if (isUncancellable && (kind === STEP_KIND_SLEEP || kind === STEP_KIND_WAIT)) return replayRulesCancels;
  return kind === taskd.StepKind.STEP_KIND_CANCEL || about || isOwnCancel || isRejection ? replayRulesConversations : 0;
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
