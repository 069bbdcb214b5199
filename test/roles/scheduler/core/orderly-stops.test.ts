import { replayRulesStops } from '../../../../src/model/replay-rules.js';
import type { taskd } from '../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../src/roles/scheduler/core/shard-core.js';
import { stopsMax } from '../../../../src/roles/scheduler/core/tables/runs/retry-policy.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { encode, everyPlanner, Harness, Outcome, RunState, stored } from './harness.js';

const stopped = { outcome: Outcome.OUTCOME_ABANDONED, workerStops: true };
const failed = { outcome: Outcome.OUTCOME_FAILED };

/** Submits a run. `end` reports its current attempt, and returns the run with the time until its next attempt. */
function running(submit: Parameters<typeof encode.submit>[0], rules?: number) {
  const h = new Harness();
  h.acquire('me', rules);
  const session = h.worker();
  const run = h.client(encode.submit(submit));
  const end = (report: taskd.IRunReport) => {
    h.report(session, { run, token: h.dispatch().token, ...report });
    const view = h.core.views.run(run)!;
    return { ...view, waitMs: view.dueMs - h.wallMs };
  };
  return { h, session, run, end };
}

t.test('stops cost a run nothing, until there are so many that it must be their cause', async (t) => {
  const { end } = running({ retry: { attemptsMax: 2 } });
  for (let stops = 1; stops < stopsMax; stops++) end(stopped);
  t.match(end(stopped), { attempt: 1, lost: 0, stops: stopsMax, waitMs: 0 });
  t.match(end(stopped), { attempt: 1, lost: 1, stops: stopsMax });
});

t.test('a stop is a loss for a run with one attempt, and under the old rules', async (t) => {
  t.match(running({ retry: { attemptsMax: 1 } }).end(stopped), { state: RunState.DEAD, lost: 1, stops: 0 });
  t.match(running({}, replayRulesStops - 1).end(stopped), { lost: 1, stops: 0 });
});

t.test('a stop undoes neither a cancel nor a timeout', async (t) => {
  const cancelled = running({});
  cancelled.h.client(encode.cancel(cancelled.run));
  t.match(cancelled.end(stopped), { state: RunState.CANCELLED });
  const { h, session, run, end } = running({ timeoutMs: 1_000 });
  while (h.state(run) !== RunState.CANCELLING) h.pass(1_000, [session]);
  t.match(end(stopped), { state: RunState.RETRY_WAIT, attempt: 1, stops: 0 });
});

t.test('a run that was handed back starts before the later runs of its key', async (t) => {
  for (const policy of [{ key: 'k' }, { key: 'k', concurrency: 1 }]) {
    const h = new Harness();
    h.acquire();
    const session = h.worker('w', { capacity: 1 });
    const run = h.client(encode.submit({ policy }));
    h.client(encode.submit({ policy }));
    // A draining worker doesn't get the next run in the meantime.
    const record = encode.report({ run, token: h.dispatch().token, ...stopped });
    h.append([record], BatchClass.WORKER);
    h.pass(1, [session]);
    t.equal(h.dispatch().run, run);
  }
});

t.test('failures with their own delay use attempts, but no level of the ladder', async (t) => {
  const retry = { attemptsMax: 5, delaysMs: [1, 2, 3, 4] };
  for (const [rules, expected] of [
    [replayRulesStops, [1, 7, 0, 2]],
    [replayRulesStops - 1, [1, 7, 0, 4]],
  ] as const) {
    const { h, session, end } = running({ retry }, rules);
    const waitsMs = [null, 7, 0, null].map((retryAfterMs) => {
      const { waitMs } = end({ ...failed, retryAfterMs });
      h.pass(100, [session]);
      return waitMs;
    });
    t.same(waitsMs, expected);
    t.match(end({ ...failed, retryAfterMs: 0 }), { state: RunState.DEAD, attempt: 5 });
  }
});

t.test('a checkpoint keeps the stops and the level of the ladder', async (t) => {
  const { h, run, end } = running({ retry: { delaysMs: [1, 2] } });
  end(stopped);
  end({ ...failed, retryAfterMs: 0 });
  const loaded = new ShardCore(h.wallMs, { planner: everyPlanner });
  loaded.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), 0);
  const baseOffset = loaded.nextOffset;
  const records = [stored(encode.report({ run, token: h.dispatch().token, ...failed }), baseOffset)];
  loaded.replay({ baseOffset, appendTimestampMs: h.wallMs, batchClass: BatchClass.WORKER, records }, 0);
  t.match(loaded.views.run(run), { stops: 1, dueMs: h.wallMs + 1 });
});
