import type { OwnReason } from '../../../../base/reason-sentences.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { isRevisable, revisedQueue } from '../derived/revisions.js';
import { waitReason } from '../owner/holds/holds.js';
import { needsOf } from '../owner/holds/worker-holds.js';
import type { Dependencies } from '../owner/jobs/dependencies.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Job } from '../tables/jobs/job-table.js';
import { Trait } from '../tables/runs/run-table.js';
import type { ShardState } from '../tables/shard-state.js';

const { RunState } = taskd;

/**
 * Explains why a job makes no progress: this process can't read its schedule, its upstream jobs can't fire it, its
 * schedule and calendars allow no fire, or one of its runs is stuck because it is a trial or has the job's former settings.
 */
export function jobProblem(
  state: ShardState,
  owner: Owner,
  dependencies: Dependencies,
  job: Job,
): OwnReason | undefined {
  if (job.problem !== '') return { code: 'unplannable', error: job.problem };
  const ofUpstreams = dependencies.problem(job);
  if (typeof ofUpstreams === 'object') return ofUpstreams;
  const { runs, queues, relations } = state;
  const { calendars, onlyWorkdays, everyMs, endMs } = job.policy;
  if ((everyMs > 0 || job.put!.cron !== '') && !job.paused && job.nextFireMs === undefined) {
    if (endMs === 0 && (calendars.length > 0 || onlyWorkdays)) return { code: 'allExcluded' };
    if (job.fires + job.skipped === 0) return { code: 'neverFires' };
  }
  // A run keeps its processor and choice of worker until a worker for the job's new ones appears (see stranded-runs.ts).
  // So check whether the job's current run is stuck with other settings. Runs that may overlap take no turns.
  const id = job.turn < 0 ? job.oldestLive : job.turn;
  const current = id < 0 ? 0 : runs.find(id);
  if (current === 0) return undefined;
  const parts = runs.hasTrait(current, Trait.PARENT) ? relations.groups.get(current)?.parts : undefined;
  const part = parts?.find((each) => each?.state === 0);
  const row = part === undefined ? current : runs.find(part.run);
  if (row === 0 || !runs.isWaiting(row)) return undefined;
  if (job.turn < 0 && runs.state.get(row) !== RunState.READY) return undefined;
  const queue = queues.of(row);
  const isUnserved = !owner.router.isServed(queue) || owner.router.problem(queue) !== '';
  if (!isUnserved || !isRevisable(state, row)) return undefined;
  if (queue.route?.isTrial) return { code: 'trialWaits', wait: waitReason(state, owner, row)! };
  const revised = revisedQueue(state, row, job);
  const needs = needsOf(queues.at(revised));
  queues.release(revised);
  if (revised === queue.index) return undefined;
  return { code: 'formerSettings', wait: waitReason(state, owner, row)!, needs };
}
