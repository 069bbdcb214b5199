import { NumberList } from '../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { RowSet } from '../containers/columns.js';
import type { Freeze } from '../containers/freeze.js';
import { addRecordsOf } from '../tables/journals/packed-journal.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState } = taskd;

/**
 * Finds the records that contain the arguments, steps and results of an app's jobs and runs. It reads the state of one
 * moment, because a record can pass from a job to one of its runs, or from a dead letter to its replay. Its two steps are
 * those of frozen-state.ts.
 */
export interface PayloadScan {
  readonly offsets: NumberList;
  readonly whileStill: Sliced;
  readonly afterwards: Sliced;
}

/** Omits runs that ended before `endedSinceMs`, unless they can be replayed. */
export function payloadScan(
  state: Tables<'runs' | 'queues' | 'jobs' | 'jobBatches' | 'journals' | 'relations' | 'uncommittedFrom'>,
  appId: number,
  endedSinceMs: number,
  freeze: Freeze,
): PayloadScan {
  const { queues, jobs, relations, uncommittedFrom } = state;
  const runs = state.runs.frozen(freeze);
  const journals = state.journals.frozen(freeze);
  const list = new NumberList();
  const offsets = { push: (offset: number) => offset < uncommittedFrom && list.push(offset) };
  const [appQueues, repeatable] = [new RowSet(), new RowSet()];
  const counts = (row: number): boolean =>
    appQueues.has(runs.queue.get(row)) &&
    !runs.isErased(row) &&
    (runs.isLive(row) || runs.isDeadLetter(row) || repeatable.has(row) || runs.endedMs.get(row) >= endedSinceMs);

  function* whileStill(): Sliced {
    yield* eachOf(jobs.all(), (job) => {
      if (job.appId !== appId) return;
      if (job.isInForce) offsets.push(job.version);
      for (const { offset } of job.proposals) offsets.push(offset);
    });
    yield* eachOf(state.jobBatches.offsets(appId), offsets.push);
    yield* eachOf(queues.table.keys(), ({ index }) => queues.table.at(index).app.id === appId && appQueues.add(index));
    for (const rows of [relations.formerParts.keys(), relations.groups.keys()])
      yield* eachOf(rows, (row) => relations.mayRepeat(state.runs, row) && repeatable.add(row));
    yield* eachOf(relations.groups, ([row, { parts }]) => {
      if (!counts(row)) return;
      parts.forEach((part) => {
        if (part!.argumentsAt >= 0) offsets.push(part!.argumentsAt);
        if (part!.state === RunState.SUCCEEDED && part!.cause >= 0) offsets.push(part!.cause);
      });
    });
  }

  const afterwards = runs.eachRow((row) => {
    if (!counts(row)) return;
    if (runs.arguments.get(row) !== 0) offsets.push(runs.argumentsAt(row));
    addRecordsOf(journals.get(row), offsets);
    if (runs.state.get(row) === RunState.SUCCEEDED) offsets.push(runs.cause.get(row));
  });
  return { offsets: list, whileStill: freeze.reading(whileStill()), afterwards: freeze.reading(afterwards) };
}
