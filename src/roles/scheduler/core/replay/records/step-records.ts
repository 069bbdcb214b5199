/** The rows of the records about steps, signals and calls. See journal.ts. */

import {
  replayRulesFirst,
  replayRulesResumptions,
  replayRulesSteps,
  replayRulesTogether,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { signalled } from '../audit/run-audit.js';
import { storeDefaultsOfLease } from '../runs/run-defaults.js';
import { awaitsSignal, keyHolder } from '../steps/signals.js';
import type { RecordRow } from './record-row.js';

export const RUN_STEP: RecordRow<taskd.RunStep> = {
  codec: taskd.RunStep,
  writer: 'any owner',
  rules: replayRulesSteps,
  growth: 'step',
  audit: 'none',
  effect({ state, runs, calls }, message, { offset }, appendMs) {
    if (message.step == null && storeDefaultsOfLease(state, message, offset)) return true;
    if (!runs.steps.stored(message, offset, appendMs)) return false;
    calls.stepStored(message, offset, appendMs);
    return true;
  },
};

export const STEP_DUE: RecordRow<taskd.StepDue> = {
  codec: taskd.StepDue,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message, { offset }, appendMs) => runs.steps.due(message, offset, appendMs),
};

export const RUN_WOKEN: RecordRow<taskd.RunWoken> = {
  codec: taskd.RunWoken,
  writer: 'any owner',
  rules: replayRulesResumptions,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message, { offset }, appendMs) => runs.steps.woken(message, offset, appendMs),
};

export const RUN_SIGNAL: RecordRow<taskd.RunSignal> = {
  codec: taskd.RunSignal,
  writer: 'client',
  rules: replayRulesSteps,
  right: 'submit',
  growth: 'addition',
  addsNothing(state, signal) {
    const run = signal.appId == null ? signal.run : keyHolder(state, signal, Number.POSITIVE_INFINITY);
    const journal = run === undefined ? undefined : state.journals.of(state.journals.rowFor(run));
    return awaitsSignal(journal?.waits?.values() ?? [], signal);
  },
  audit: signalled,
  effect({ state, signals }, signal, { offset }, appendMs) {
    const outcome = signals.apply(signal, offset, appendMs);
    if (typeof outcome === 'boolean') return outcome;
    state.verdicts.set(offset, { accepted: false, ...outcome });
    return false;
  },
};

export const CALL_TAKEN: RecordRow<taskd.CallTaken> = {
  codec: taskd.CallTaken,
  writer: 'owner',
  rules: replayRulesSteps,
  settles: 'nothing',
  growth: 'attempt',
  audit: 'none',
  effect: ({ calls }, message, { offset }, appendMs) => calls.taken(message, offset, appendMs),
};

export const CALL_ANSWERED: RecordRow<taskd.CallAnswered> = {
  codec: taskd.CallAnswered,
  writer: 'owner',
  rules: replayRulesSteps,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state, calls }, message, { offset }, appendMs) {
    state.outputs.callAnswered(message);
    return calls.answered(message, offset, appendMs);
  },
};

export const CALL_DROPPED: RecordRow<taskd.CallDropped> = {
  codec: taskd.CallDropped,
  writer: 'owner',
  rules: replayRulesSteps,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ calls }, message, { offset }, appendMs) => calls.dropped(message, offset, appendMs),
};

export const WIND_DOWN_CHANGED: RecordRow<taskd.WindDownChanged> = {
  codec: taskd.WindDownChanged,
  writer: 'owner',
  rules: replayRulesTogether,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message) => runs.windDowns.changed(message),
};

export const COMPENSATION_EXPIRED: RecordRow<taskd.CompensationExpired> = {
  codec: taskd.CompensationExpired,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, { run }, { offset }, appendMs) => runs.stops.compensationExpired(run, offset, appendMs),
};
