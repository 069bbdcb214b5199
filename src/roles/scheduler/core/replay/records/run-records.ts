/**
 * The rows of the records that create runs, and that move those which no worker has. The table shows all records of a
 * run. A worker may also write those with a star. The offset of a RunLeased is the token of its lease.
 *
 * | event                                    | record            | writer | the run's next state                           |
 * | ---------------------------------------- | ----------------- | ------ | ---------------------------------------------- |
 * | a client submits a run                   | RunSubmit         | client | SCHEDULED until it is due, then READY          |
 * | a job fires                              | RunScheduled      | owner  | READY                                          |
 * | a client runs a job now                  | JobRun            | client | READY, or REFUSED by the overlap rule          |
 * | a run lacks fixed settings of its task   | RunPrepared       | owner  | unchanged; DEAD if all workers refuse it       |
 * | its task's order or budget is in a cycle | RunWaived         | owner  | unchanged; READY if only its order held it     |
 * | a worker has credit                      | RunLeased         | owner  | RUNNING; the run is sent to the worker         |
 * | a run's only attempt may start           | LeaseBegun        | owner  | RUNNING; the worker calls the processor        |
 * | the processor has ended                  | RunReport         | owner* | SUCCEEDED, RETRY_WAIT, DEAD or TIMED_OUT       |
 * | the attempt continues outside the worker | RunReport         | owner* | RUNNING, until a later RunReport               |
 * | the processor stores a step              | RunStep           | owner  | unchanged; its journal gets an entry           |
 * | the processor has emitted values         | RunOutput         | owner  | unchanged; watchers get the values             |
 * | the processor has reported progress      | RunsProgressed    | owner  | unchanged; run-progress.ts has it              |
 * | the processor only waits                 | RunReport         | owner* | SCHEDULED until its journal gets an entry      |
 * | a sleep or a timeout is over             | StepDue           | owner  | READY if the run was suspended                 |
 * | code goes on after a suspension          | RunWoken          | owner  | READY if the run was suspended                 |
 * | code keeps failing after suspensions     | RunWoken, StepDue | owner  | READY after growing delays                     |
 * | the worker stops in order                | RunReport         | owner* | READY; DEAD if the run has only one attempt    |
 * | a service says "not now"                 | RunReport         | owner* | READY; nothing is counted                      |
 * | the same, but the report must wait       | RunThrottle       | owner  | unchanged; other runs wait                     |
 * | the worker is lost                       | LeaseLost         | owner  | READY, RETRY_WAIT; DEAD after too many losses  |
 * | a lease ends before its attempt starts   | LeaseReturned     | owner  | READY; nothing is counted                      |
 * | the worker doesn't act on a timeout      | AttemptTimedOut   | owner  | CANCELLING                                     |
 * | a client cancels a run                   | RunCancel         | client | CANCELLED, or CANCELLING while an attempt runs |
 * | a client ends a delay                    | RunHurry          | client | READY                                          |
 * | it is too late to start an attempt       | RunExpired        | owner  | TIMED_OUT: start-deadlines.ts                  |
 * | it is too late to finish                 | RunOverdue        | owner  | as after a cancel, but TIMED_OUT               |
 * | a run with parts is due                  | RunSplit, RunPart | owner  | SCHEDULED; its parts are created               |
 * | all its parts have ended                 | RunJoined         | owner  | READY for its summary, or a final state        |
 * | a client replays a dead letter           | RunReplay         | client | unchanged; a new run is created                |
 * | its last dead part's replay succeeds     | ParentReplay      | owner  | unchanged; a new parent is created             |
 * | the worker of a broadcast's part is gone | PartOrphaned      | owner  | READY for another worker, or DEAD              |
 * | a processor calls a child                | RunStep           | owner  | unchanged; the child is created                |
 * | a run of another shard or app calls      | CallTaken         | owner  | the child is created: shard/call-relay.ts      |
 * | a client erases a run                    | RunErase          | client | as after a final cancel; it loses its values   |
 * | an ended run's retention is over         | RunsExpired       | owner  | the shard forgets the run                      |
 * | no worker can take a changed job's run   | RunRevised        | owner  | unchanged, with the job's processor and route  |
 */

import { ErrorCode } from '../../../../../base/errors.js';
import {
  replayRulesCancels,
  replayRulesDeploys,
  replayRulesFirst,
  replayRulesPolicies,
  replayRulesTiming,
  replayRulesUndo,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { hasLeftPhase, phaseChanged } from '../../derived/run-phase.js';
import type { ShardState } from '../../tables/shard-state.js';
import { cancelled, hurried, onRun, replayed, submitted } from '../audit/run-audit.js';
import { hurry } from '../runs/hurry.js';
import { catchUp } from '../steps/left-off.js';
import { noVerdict, type RecordRow } from './record-row.js';
import { itsRun } from './settling.js';

export const RUN_SUBMIT: RecordRow<taskd.RunSubmit> = {
  codec: taskd.RunSubmit,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'submit',
  growth: 'run',
  audit: submitted,
  rawEffect: ({ creator }, record, appendMs) => creator.submittedByClient(record, appendMs),
};

export const OUTBOX_RELEASE: RecordRow<taskd.OutboxRelease> = {
  codec: taskd.OutboxRelease,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'submit',
  ifMalformed: noVerdict,
  growth: 'none',
  audit: 'none',
  effect: ({ apps }, message, { offset }) => apps.outboxReleased(message, offset),
};

export const RUN_CANCEL: RecordRow<taskd.RunCancel> = {
  codec: taskd.RunCancel,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'submit',
  ifMalformed: noVerdict,
  growth: 'none',
  audit: cancelled,
  effect({ state, runs }, message, { offset }, appendMs) {
    if (hasLeftPhase(state, message)) return state.refuse(offset, ErrorCode.CONFLICT, phaseChanged);
    const hasFreed = message.freeKey && runs.stops.freeKeys(message.run);
    return runs.stops.cancelledByClient(message, offset, appendMs) || hasFreed;
  },
};

export const KEYS_FREE: RecordRow<taskd.KeysFree> = {
  codec: taskd.KeysFree,
  writer: 'client',
  rules: replayRulesCancels,
  right: 'submit',
  growth: 'none',
  audit: 'none',
  *slicedEffect({ state }, { appId, run }) {
    if (state.queues.apps.get(appId)?.idempotencyKeys === undefined) return false;
    yield* state.relations.keys.freeEnded(appId, run);
    return true;
  },
};

export const RUN_HURRY: RecordRow<taskd.RunHurry> = {
  codec: taskd.RunHurry,
  writer: 'client',
  rules: replayRulesTiming,
  right: 'submit',
  growth: 'none',
  audit: hurried,
  effect({ state, runs }, message, { offset }, appendMs) {
    if (hasLeftPhase(state, message)) return state.refuse(offset, ErrorCode.CONFLICT, phaseChanged);
    const problem =
      message.catchUp && state.rules >= replayRulesDeploys
        ? catchUp(state, runs.steps, message.run, offset, appendMs)
        : hurry(state, runs.waiting, message.run, appendMs);
    return problem === '' || state.refuse(offset, ErrorCode.CONFLICT, problem);
  },
};

export const RUN_REPLAY: RecordRow<taskd.RunReplay> = {
  codec: taskd.RunReplay,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'submit',
  ifMalformed: noVerdict,
  growth: 'run',
  audit: replayed,
  effect: ({ creator }, message, { offset }, appendMs) => creator.replayed(offset, message, appendMs),
};

export const RUN_DISCARD: RecordRow<taskd.RunDiscard> = {
  codec: taskd.RunDiscard,
  writer: 'client',
  rules: replayRulesPolicies,
  right: 'manage',
  ifMalformed: refuseDiscard,
  growth: 'none',
  audit: (state, { run }) => onRun(state, run, 'run.purge', null),
  effect: ({ state, runs }, { run }, { offset }, appendMs) =>
    runs.ends.discarded(run, offset, appendMs) || refuseDiscard(state, offset),
};

function refuseDiscard(state: ShardState, offset: number): false {
  return state.refuse(offset, ErrorCode.CONFLICT, 'the run has already been replayed or purged');
}

export const RUN_REFUSED: RecordRow<taskd.RunRefused> = {
  codec: taskd.RunRefused,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, { run }, { offset }, appendMs) => runs.refused(run, offset, appendMs),
};

export const RUN_EXPIRED: RecordRow<taskd.RunExpired> = {
  codec: taskd.RunExpired,
  writer: 'owner',
  rules: replayRulesTiming,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message, { offset }, appendMs) => runs.expired(message, offset, appendMs),
};

export const RUN_OVERDUE: RecordRow<taskd.RunOverdue> = {
  codec: taskd.RunOverdue,
  writer: 'owner',
  rules: replayRulesUndo,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message, { offset }, appendMs) => runs.stops.overdue(message, offset, appendMs),
};
