import type { OwnReason } from '../../../../base/reason-sentences.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { pausedWorkersReason } from '../owner/holds/worker-holds.js';
import type { Owner } from '../owner/shared/owner.js';
import { wholeApp } from '../tables/apps/pauses.js';
import { routeOf } from '../tables/apps/route.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { Tables } from '../tables/shard-state.js';

/** The pause of an app, a processor or workers for which the job's next run would wait. `policy` is that run's. */
export function jobPause(
  { queues }: Tables<'queues'>,
  { sessions }: Pick<Owner, 'sessions'>,
  job: Job,
  policy: taskd.RunPolicy.$Properties | null | undefined,
): OwnReason | undefined {
  const { app, processor, needsArtifacts } = queues.at(job.queue);
  const { pauses } = app;
  if (pauses?.names.has(wholeApp)) return { code: 'appPaused' };
  if (pauses?.names.has(processor)) return { code: 'processorPaused', processor };
  if (!pauses?.workers.size) return undefined;
  const route = routeOf(new taskd.RunPolicy(policy ?? {}), job.name);
  const queue = queues.at(queues.internName(app.id, processor, needsArtifacts, route));
  const isServed = Iterator.from(sessions.attached()).some(
    (each) => each.isCurrent && !each.isDraining && each.serves(queue),
  );
  const reason = isServed ? undefined : pausedWorkersReason(sessions, queue);
  queues.release(queue.index);
  return reason;
}
