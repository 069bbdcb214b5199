/** Jobs in checkpoints. */
import { eachOf } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { restoredSuccess } from '../derived/successes.js';
import { copyFields, type Loading, type Section } from '../formats/section.js';
import type { Job } from '../tables/jobs/job-table.js';
import { RecentRuns } from '../tables/jobs/recent-runs.js';
import type { Success } from '../tables/jobs/success.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

/** Loading one job takes about as long as replaying this many records. */
const jobWeight = 4;

/** These fields are saved as they are. */
// biome-ignore format: a list of fields
const plainFields = [
  'dialect', 'paused', 'isHeld', 'isDeclared', 'pausedMs', 'fires', 'skipped',
  'preempted', 'events', 'refusal',
] as const;

export function jobSection(state: Tables<'runs' | 'queues' | 'jobs' | 'specs'>): Section<taskd.SavedJob.$Properties> {
  const { jobs } = state;
  return {
    *saved() {
      // Deleted jobs come first, because a newer job may have the same name.
      for (const isDeleted of [true, false]) {
        for (const job of jobs.all()) yield job.isDeleted === isDeleted ? savedJob(state, job) : undefined;
      }
    },
    restore: (saved: taskd.SavedJob, loading) => restoreJob(state, saved, loading),
    loaded: ({ indexes }) => eachOf(indexes.job, (index) => index && jobs.release(jobs.at(index))),
    addNeeded: (offsets) =>
      eachOf(jobs.all(), ({ isInForce, version, success, proposals }) => {
        if (isInForce)
          for (const offset of [version, resultAt(success), resultAt(success?.newer)]) offsets.push(offset);
        for (const { offset } of proposals) offsets.push(offset);
      }),
    *inputs() {
      for (const job of jobs.all()) if (!job.isDeleted && !job.isRetired) yield job;
    },
    sizeOf: ({ put }) => 1 + ((put?.arguments?.length ?? 0) >> 10),
    weight: () => jobs.size * jobWeight,
  };
}

const resultAt = (success: Success | null | undefined): number => (success?.isErased === false ? success.cause : -1);

function savedJob({ jobs }: Tables<'jobs'>, job: Job): taskd.SavedJob.$Properties {
  const saved: taskd.SavedJob.$Properties = {
    index: job.index,
    appId: job.appId,
    name: job.name,
    put: job.put === undefined ? null : job.wholePut,
    generation: Math.max(0, job.generation),
    version: Math.max(0, job.version),
    queue: job.queue,
    spec: job.spec,
    runPolicy: job.runPolicy,
    limitedAt: job.limitedAt || null,
    isDeleted: job.isDeleted,
    isRetired: job.isRetired,
    edits: job.edits as string[],
    keptFireMs: job.keptFireMs ?? null,
    isUnplanned: jobs.unplanned.has(job),
    nextFireMs: job.nextFireMs ?? null,
    handled: job.handled.saved(),
    skips: job.skips as taskd.Skip[],
    skippedByReason: job.skippedByReason as number[],
    success: job.success ?? null,
    recentRuns: job.recent?.saved() ?? null,
    replacedFailures: job.replacedFailures ?? null,
    newestRun: job.newestRun < 0 ? null : job.newestRun,
    turn: job.turn < 0 ? null : job.turn,
    inputs: job.inputs as taskd.Input[],
    missedMs: job.missedMs,
    refusedVersion: job.refusedVersion ?? null,
    idleSinceMs: job.idleSinceMs ?? null,
    proposals: job.proposals.map(({ offset, kind, put, author }) => ({
      offset,
      put: put ?? null,
      isPause: kind === 'pause',
      author: author ?? null,
    })),
  };
  return copyFields(plainFields, job, saved);
}

function restoreJob(
  state: Tables<'runs' | 'queues' | 'jobs' | 'specs'>,
  saved: taskd.SavedJob,
  loading: Loading,
): void {
  const { jobs } = state;
  const job = jobs.ensure(saved.appId, saved.name);
  // Hold a reference until `loaded`, so that a deleted job isn't freed before its runs are restored.
  job.references++;
  loading.indexes.job[saved.index] = job.index;
  if (saved.put != null) {
    jobs.create(job, saved.generation);
    jobs.define(job, saved.put as taskd.JobPut, saved.version);
    if (!saved.isDeleted && !saved.isRetired) retainSettings(state, job, saved, loading);
  }
  copyFields(plainFields, saved, job);
  job.limitedAt = saved.limitedAt ?? 0;
  if (saved.edits.length > 0) job.edits = saved.edits;
  job.handled.restore(saved.handled);
  if (saved.skipped > 0) {
    job.skips = saved.skips.map(({ reason, fireMs, count }) => ({ reason: reason!, fireMs: fireMs!, count: count! }));
    job.skippedByReason = saved.skippedByReason;
  }
  if (saved.success != null) job.success = restoredSuccess(saved.success as taskd.SavedSuccess);
  if (saved.recentRuns.length > 0) job.recent = RecentRuns.restored(saved.recentRuns);
  // An older release's checkpoint lacks the recent runs. Take them from the last success, and in `linkJob` from the runs.
  else if (job.success !== undefined) job.ended(job.success.run, taskd.RunState.SUCCEEDED, job.success.endedMs);
  job.replacedFailures = (saved.replacedFailures as taskd.SavedFailures | null) ?? undefined;
  job.newestRun = saved.newestRun ?? -1;
  job.turn = saved.turn ?? -1;
  if (saved.inputs.length > 0) job.inputs = saved.inputs as taskd.Input[];
  job.refusedVersion = saved.refusedVersion ?? undefined;
  job.idleSinceMs = saved.idleSinceMs ?? undefined;
  jobs.fired(job, saved.missedMs);
  if (saved.isUnplanned) jobs.unplanned.add(job);
  for (const { offset, put, isPause, author } of saved.proposals as taskd.SavedProposal[]) {
    const kind = put != null ? 'put' : isPause ? 'pause' : 'resume';
    jobs.propose(job, { offset, kind, put: put == null ? undefined : ownPut(put), author: author ?? undefined });
  }
  job.nextFireMs = saved.nextFireMs ?? undefined;
  job.keptFireMs = saved.keptFireMs ?? undefined;
  if (saved.isRetired) jobs.retire(job);
  if (saved.isDeleted) jobs.delete(job);
}

function retainSettings(
  { queues, specs, runs }: Tables<'runs' | 'queues' | 'specs'>,
  job: Job,
  saved: taskd.SavedJob,
  loading: Loading,
): void {
  job.queue = loading.indexes.queue[saved.queue]!;
  job.spec = loading.indexes.spec[saved.spec]!;
  job.runPolicy = loading.indexes.policy[saved.runPolicy]!;
  queues.retain(job.queue);
  specs.retain(job.spec);
  if (job.runPolicy !== 0) runs.policies.retain(job.runPolicy);
}

/**
 * Replaces the JobPut's arguments with a copy. The decoded arguments are a view into the checkpoint's buffer, and would
 * keep that whole buffer in memory.
 */
function ownPut(saved: taskd.JobPut.$Properties): taskd.JobPut {
  const put = saved as taskd.JobPut;
  if (put.arguments.length > 0) put.arguments = new Uint8Array(put.arguments);
  return put;
}

/** Rebuilds what a job knows of a restored run. */
export function linkJob({ runs, relations }: Tables<'runs' | 'relations'>, row: number, job: Job): void {
  job.references++;
  if (!runs.isLive(row)) {
    if (!runs.hasTrait(row, Trait.PART)) job.ended(runs.id.get(row), runs.state.get(row), runs.endedMs.get(row));
    return;
  }
  if (runs.hasTrait(row, Trait.PART)) {
    if (runs.hasFlag(row, Flag.IS_REPLAY)) (job.replayedParts ??= new Set()).add(runs.id.get(row));
    return;
  }
  job.addLive(runs.id.get(row));
  if (runs.hasFlag(row, Flag.OCCUPIES)) job.occupancy++;
  const isExecuting = runs.isLeased(row) || (runs.hasTrait(row, Trait.PARENT) && runs.started.get(row) !== 0);
  const needsTurn = !runs.hasTrait(row, Trait.CONCURRENT) && !runs.hasFlag(row, Flag.PARKED);
  if (isExecuting && needsTurn && job.turn !== runs.id.get(row)) (job.stragglers ??= new Set()).add(runs.id.get(row));
  if (!runs.hasTrait(row, Trait.BACKFILL)) return;
  const fireMs = relations.fireMs.get(row)!;
  job.backfills ??= new Map();
  job.backfills.set(fireMs, Math.max(runs.id.get(row), job.backfills.get(fireMs) ?? -1));
}
