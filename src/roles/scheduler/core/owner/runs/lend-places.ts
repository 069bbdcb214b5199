import type { Tables } from '../../tables/shard-state.js';
import type { ToldWait } from '../holds/blockers.js';

/** Lets the runs of this shard that a worker's processors await use their places. Returns true if that needs a round. */
export function lendPlaces(
  { runs, queues, workers, gates, limitChanges }: Tables<'runs' | 'queues' | 'workers' | 'gates' | 'limitChanges'>,
  shard: number,
  waits: readonly ToldWait[],
): boolean {
  gates.lenders.prune();
  for (const { appId, workerId, leases, runs: awaited } of waits) {
    // The runs of a batch have one call of their processor, which lends one place.
    const lease = leases.find((each) => each.shard === shard);
    const row = lease === undefined ? 0 : runs.find(lease.run);
    if (row === 0 || !runs.isLeased(row) || queues.of(row).app.id !== appId) continue;
    if (workers.at(runs.worker.get(row)).workerId !== workerId) continue;
    limitChanges.awaited(
      lease!,
      awaited.flatMap((each) => (each.shard === shard ? each.run : [])),
    );
  }
  return limitChanges.hasWork;
}
