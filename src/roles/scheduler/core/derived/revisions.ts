/** Which runs of a changed job a RunRevised can move, and where to. See job-changes.ts. */
import { requirementsOf } from '../tables/apps/requirements.js';
import { routeOf, withRequirements } from '../tables/apps/route.js';
import type { Job } from '../tables/jobs/job-table.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { policyForRun } from './job-settings.js';

/**
 * Returns the rows of the job's unfinished runs, oldest first. Each parent is followed by its unfinished parts. Replayed
 * parts of ended parents come last.
 */
export function liveRowsOf({ runs, relations }: Tables<'runs' | 'relations'>, job: Job): number[] {
  const rows: number[] = [];
  for (const id of job.liveRuns().reverse()) {
    const row = runs.find(id);
    rows.push(row);
    for (const part of relations.groups.get(row)?.parts ?? [])
      if (part!.run >= 0 && part!.state === 0) rows.push(runs.find(part!.run));
  }
  for (const id of job.replayedParts ?? []) rows.push(runs.find(id));
  return [...new Set(rows)];
}

/** A suspended run and a parent that waits for its parts need no worker, and the part of a broadcast belongs to its worker. */
export function isRevisable(
  { runs, relations, journals }: Tables<'runs' | 'journals' | 'relations'>,
  row: number,
): boolean {
  const isSplit = runs.hasTrait(row, Trait.PARENT) && relations.groups.has(row);
  return runs.isWaiting(row) && !isSplit && !journals.isSuspended(row) && !relations.pinned.has(row);
}

/** Returns the index of the ready queue to which a RunRevised would move the run. The caller must release it. */
export function revisedQueue(
  state: Tables<'runs' | 'queues' | 'specs' | 'tasks' | 'journals' | 'relations'>,
  row: number,
  job: Job,
): number {
  const { queues, relations } = state;
  const policy = policyForRun(state, row, job);
  const before = queues.of(row);
  const processor = relations.groups.has(row) ? policy.summary || before.processor : job.put!.processor;
  const { needsArtifacts } = takesArguments(state, row, before.processor, processor) ? queues.at(job.queue) : before;
  const route = withRequirements(routeOf(policy, job.name), requirementsOf(state, row));
  return queues.internName(job.appId, processor, needsArtifacts, route);
}

/**
 * A job's arguments are made for its processor, so a run that changes its processor takes them too. A replay keeps its
 * arguments, and so does a run that a client has given its own.
 */
export function takesArguments(
  { runs, relations }: Tables<'runs' | 'relations'>,
  row: number,
  before: string,
  after: string,
): boolean {
  const part = relations.parts.get(row);
  const whole = part === undefined ? row : runs.find(part.group.parent);
  if (before === after || whole === 0 || !runs.isLive(whole) || runs.hasFlag(whole, Flag.IS_REPLAY)) return false;
  return runs.argumentsAt(whole) !== runs.id.get(whole);
}
