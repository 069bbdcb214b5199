/** The rows of the records about a run's attempts. The offset of a RunLeased is the token of its lease. */

import { replayRulesBudgets, replayRulesFirst, replayRulesTasks } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { noBytes } from '../../formats/hot-records.js';
import type { RecordRow } from './record-row.js';
import { itsRun } from './settling.js';

/** Its effect checks the epoch and settles the run, as it decodes the record itself. */
export const RUN_LEASED: RecordRow<taskd.RunLeased> = {
  codec: taskd.RunLeased,
  writer: 'any owner',
  rules: replayRulesFirst,
  growth: 'none',
  audit: 'none',
  rawEffect({ state, runs, target }, { value = noBytes, offset }, appendMs) {
    const fields = runs.leases.readLeased(value);
    if (fields === undefined || fields.epoch !== state.ownership.epoch) return false;
    target.decidedRun = fields.run;
    return runs.leases.leased(value, fields, offset, appendMs);
  },
};

export const LEASE_BEGUN: RecordRow<taskd.LeaseBegun> = {
  codec: taskd.LeaseBegun,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message, _record, appendMs) => runs.leases.begun(message, appendMs),
};

export const LEASE_RETURNED: RecordRow<taskd.LeaseReturned> = {
  codec: taskd.LeaseReturned,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, { run, token, libraryRules }, { offset }, appendMs) =>
    runs.attempts.returned(run, token, offset, appendMs, libraryRules),
};

export const LEASE_LOST: RecordRow<taskd.LeaseLost> = {
  codec: taskd.LeaseLost,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, { run, token }, { offset }, appendMs) => runs.attempts.lost(run, token, offset, appendMs),
};

export const ATTEMPT_TIMED_OUT: RecordRow<taskd.AttemptTimedOut> = {
  codec: taskd.AttemptTimedOut,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, { run, token }) => runs.leases.timedOut(run, token),
};

export const RUN_REPORT: RecordRow<taskd.RunReport> = {
  codec: taskd.RunReport,
  writer: 'worker or owner',
  rules: replayRulesFirst,
  right: 'work',
  growth: 'none',
  audit: 'none',
  rawEffect: ({ runs }, record, appendMs) => runs.reported(record, appendMs),
};

/** Only the owner acts on it: see worker-heartbeats.ts. */
export const WORKER_ALIVE: RecordRow<taskd.WorkerAlive> = {
  codec: taskd.WorkerAlive,
  writer: 'worker',
  rules: replayRulesFirst,
  right: 'work',
  growth: 'none',
  audit: 'none',
  rawEffect: () => true,
};

export const RUN_OUTPUT: RecordRow<taskd.RunOutput> = {
  codec: taskd.RunOutput,
  writer: 'any owner',
  rules: replayRulesBudgets,
  growth: 'attempt',
  audit: 'none',
  effect: ({ state }, message) => state.outputs.stored(message),
};

export const RUNS_PROGRESSED: RecordRow<taskd.RunsProgressed> = {
  codec: taskd.RunsProgressed,
  writer: 'owner',
  rules: replayRulesTasks,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, message) {
    state.progress.reported(message);
    return true;
  },
};
