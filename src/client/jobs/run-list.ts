import type { Deadline } from '../../link/deadline.js';
import { type App, appFields, type Schedulers } from '../../link/schedulers.js';
import { type Run, runOf } from '../../model/run.js';
import { formatRunId, type RunKey } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { failedRuns, listRuns } from '../../net/wire/methods.js';

export const runsPageMax = 1_000;

interface RunQuery {
  readonly states: taskd.RunState[];
  readonly job: string;
  /** 0: any run. */
  readonly failure: number;
  readonly limit: number;
  readonly before: RunKey | undefined;
  readonly signal: AbortSignal | undefined;
}

/**
 * Returns up to `limit` runs, newest first. If `before` is set, returns only runs that are older than that run.
 *
 * Offsets of different shards can't be compared, so the runs of a split app are ordered by creation time, then by
 * shard, then by offset. In the shard that holds the run `before`, the list starts below that run's offset. In the
 * other shards, it starts at that run's creation time, which is looked up with `find`.
 * @internal
 */
export async function runList(
  schedulers: Schedulers,
  app: App,
  { states, job, failure, limit, before, signal }: RunQuery,
  find: (id: string) => Promise<Run>,
  deadline: Deadline,
): Promise<Run[]> {
  let last: Promise<Run> | undefined;
  let extraShards: readonly number[] = [];
  const boundIn = async (shard: number): Promise<taskd.IListRunsRequest> => {
    if (before === undefined) return {};
    if (before.shard === shard) return { before: before.run };
    const { createdMs } = await (last ??= find(formatRunId(before.shard, before.run)));
    return { beforeMs: shard < before.shard ? createdMs + 1 : createdMs };
  };
  const listIn = async (shard: number): Promise<Run[]> => {
    const runs: Run[] = [];
    for (let bound = await boundIn(shard); runs.length < limit;) {
      if (signal?.aborted) throw signal.reason;
      const countMax = Math.min(limit - runs.length, runsPageMax);
      const request = { ...appFields(app), shard, states, job, countMax, ...bound };
      const answer = await (failure === 0
        ? schedulers.ask(shard, listRuns, request, deadline)
        : schedulers.ask(shard, failedRuns, { ...request, failure }, deadline));
      if (shard === app.shard) extraShards = answer.extraShards;
      for (const view of answer.runs) runs.push(runOf(view as taskd.RunView));
      deadline.renew();
      if (answer.nextBefore == null) break;
      bound = { before: answer.nextBefore };
    }
    return runs;
  };
  const home = await listIn(app.shard);
  // The runs of a job are all in the home shard.
  if (extraShards.length === 0 || job !== '') return home;
  const shards = [app.shard, ...extraShards].sort((a, b) => b - a);
  const lists = await Promise.all(shards.map((shard) => (shard === app.shard ? home : listIn(shard))));
  return merged(lists, limit);
}

/**
 * Merges lists that are sorted newest first. If creation times are equal, the run from the earlier list comes first.
 */
function merged(lists: readonly Run[][], limit: number): Run[] {
  const runs: Run[] = [];
  for (const list of lists) list.reverse();
  while (runs.length < limit) {
    let newest: Run[] | undefined;
    for (const list of lists) {
      if (list.length > 0 && (newest === undefined || list.at(-1)!.createdMs > newest.at(-1)!.createdMs)) newest = list;
    }
    if (newest === undefined) break;
    runs.push(newest.pop()!);
  }
  return runs;
}
