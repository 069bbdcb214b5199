/** The rows of the records about jobs. See job-machine.ts, and batch-machine.ts for those that change several at once. */

import { digestTextLength } from '../../../../../base/digest.js';
import { ErrorCode } from '../../../../../base/errors.js';
import { nameLengthMax } from '../../../../../base/limits.js';
import {
  replayRulesCancels,
  replayRulesDeclarations,
  replayRulesFirst,
  replayRulesFullDisk,
  replayRulesGateway,
  replayRulesTeam,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ShardState } from '../../tables/shard-state.js';
import { batchProposed, jobDeleted, jobsChanged, planned, proposed } from '../audit/job-audit.js';
import { jobRun } from '../audit/run-audit.js';
import { noVerdict, type RecordRow } from './record-row.js';
import { itsRun, jobByGeneration, jobByName } from './settling.js';

export const JOB_PUT: RecordRow<taskd.JobPut> = {
  codec: taskd.JobPut,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'manage',
  growth: 'addition',
  addsNothing: (state, put) => replacesAsMuch(state, put.appId, put),
  audit: proposed,
  effect({ state, jobs }, put, { offset }) {
    if (!checkName(state, put.name, offset)) return false;
    // Copy the arguments, so that the job doesn't keep the whole batch in memory.
    put.arguments = new Uint8Array(put.arguments);
    put.argumentsArtifact = state.hasArtifacts ? put.argumentsArtifact.slice(0, digestTextLength) : '';
    if (!state.hasPolicies) put.policy = put.jobPolicy = null;
    if (state.rules < replayRulesTeam) put.description = put.owner = null;
    if (state.rules < replayRulesGateway) put.externalId = null;
    if (put.jobPolicy?.afterAny && state.rules < replayRulesGateway) put.jobPolicy.afterAny = null;
    return jobs.proposed(put.appId, put.name, { offset, kind: 'put', put });
  },
};

export const JOB_PAUSE: RecordRow<taskd.JobPause> = {
  codec: taskd.JobPause,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'manage',
  growth: 'none',
  audit: proposed,
  effect: ({ state, jobs }, { appId, name }, { offset }) =>
    checkName(state, name, offset) && jobs.proposed(appId, name, { offset, kind: 'pause', put: undefined }),
};

export const JOB_RESUME: RecordRow<taskd.JobResume> = {
  codec: taskd.JobResume,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'manage',
  growth: 'none',
  audit: proposed,
  effect: ({ state, jobs }, { appId, name }, { offset }) =>
    checkName(state, name, offset) && jobs.proposed(appId, name, { offset, kind: 'resume', put: undefined }),
};

export const JOB_DELETE: RecordRow<taskd.JobDelete> = {
  codec: taskd.JobDelete,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'manage',
  growth: 'none',
  mayFreeMuch: true,
  audit: jobDeleted,
  effect({ state, jobs }, { appId, name, expectedVersion }, { offset }, appendMs) {
    if (!checkName(state, name, offset)) return false;
    const job = state.jobs.find(appId, name);
    if (
      expectedVersion != null &&
      state.rules >= replayRulesCancels &&
      job?.isInForce &&
      job.version !== expectedVersion
    ) {
      const text = `version ${expectedVersion} was expected, but the job is at version ${job.version}: read the job again`;
      return state.refuse(offset, ErrorCode.CONFLICT, text);
    }
    // Not for the removals of a sync: it prunes the jobs of a release whose workers are about to leave.
    state.observer?.declarations.schedules.review(appId, [name]);
    return jobs.deleted(appId, name, offset, appendMs);
  },
};

export const JOB_RUN: RecordRow<taskd.JobRun> = {
  codec: taskd.JobRun,
  writer: 'client',
  rules: replayRulesFirst,
  right: 'submit',
  ifMalformed: noVerdict,
  growth: 'run',
  audit: jobRun,
  effect: ({ jobs }, message, { offset }, appendMs) => jobs.runRequested(message, offset, appendMs),
};

export const JOB_PLANNED: RecordRow<taskd.JobPlanned> = {
  codec: taskd.JobPlanned,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: jobByName,
  growth: 'none',
  audit: planned,
  effect: ({ jobs }, message, _record, appendMs) => jobs.planned(message, appendMs),
};

export const JOB_REFUSED: RecordRow<taskd.JobRefused> = {
  codec: taskd.JobRefused,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: jobByName,
  growth: 'none',
  audit: 'none',
  effect: ({ jobs }, message) => jobs.refused(message),
};

export const RUN_REVISED: RecordRow<taskd.RunRevised> = {
  codec: taskd.RunRevised,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ runs }, message) => runs.changes.revised(message),
};

// Fires.

export const RUN_SCHEDULED: RecordRow<taskd.RunScheduled> = {
  codec: taskd.RunScheduled,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: jobByGeneration,
  growth: 'decision',
  audit: 'none',
  effect: ({ jobs }, message, { offset }, appendMs) => jobs.scheduled(message, offset, appendMs),
};

export const FIRE_SKIPPED: RecordRow<taskd.FireSkipped> = {
  codec: taskd.FireSkipped,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: jobByGeneration,
  growth: 'none',
  audit: 'none',
  effect: ({ jobs }, message, _record, appendMs) => jobs.skipped(message, appendMs),
};

export const FIRE_PLANNED: RecordRow<taskd.FirePlanned> = {
  codec: taskd.FirePlanned,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: jobByGeneration,
  growth: 'none',
  audit: 'none',
  effect: ({ jobs }, message, _record, appendMs) => jobs.firePlanned(message, appendMs),
};

export const FIRES_HELD: RecordRow<taskd.FiresHeld> = {
  codec: taskd.FiresHeld,
  writer: 'owner',
  rules: replayRulesFullDisk,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, { untilMs }) {
    state.firesHeldUntilMs = untilMs ?? Number.POSITIVE_INFINITY;
    return true;
  },
};

// Batches.

export const JOBS_PROPOSED: RecordRow<taskd.JobsProposed> = {
  codec: taskd.JobsProposed,
  writer: 'client',
  rules: replayRulesDeclarations,
  right: 'manage',
  growth: 'addition',
  addsNothing: (state, { appId, puts }) => puts.every((put) => replacesAsMuch(state, appId, put as taskd.JobPut)),
  audit: batchProposed,
  effect: ({ batches }, message, { offset }) => batches.proposed(message, offset),
};

export const JOB_STAGED: RecordRow<taskd.JobStaged> = {
  codec: taskd.JobStaged,
  writer: 'owner',
  rules: replayRulesDeclarations,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, { put }, { offset }) {
    if (put != null) state.jobBatches.stage(put as taskd.JobPut, offset);
    return put != null;
  },
};

export const JOBS_CHANGED: RecordRow<taskd.JobsChanged> = {
  codec: taskd.JobsChanged,
  writer: 'owner',
  rules: replayRulesDeclarations,
  settles: 'nothing',
  growth: 'none',
  mayFreeMuch: true,
  audit: jobsChanged,
  effect({ state, batches }, message, { offset }, appendMs) {
    state.observer?.jobBatches.settled(message.appId);
    if (!batches.changed(message, offset, appendMs)) return false;
    if (message.proposal == null) state.observer?.declarations.applied(message);
    return true;
  },
};

function replacesAsMuch({ jobs }: ShardState, appId: number, put: taskd.JobPut): boolean {
  return put.arguments.length <= (jobs.find(appId, put.name)?.argumentsBytes ?? -1);
}

/** The owner refuses other proposals with a JobRefused, but that record would copy an invalid name into the log again. */
function checkName(state: ShardState, { length }: string, offset: number): boolean {
  if (length > 0 && length <= nameLengthMax) return true;
  return state.refuse(
    offset,
    ErrorCode.INVALID,
    `a job's name must have 1 to ${nameLengthMax} characters, not ${length}`,
  );
}
