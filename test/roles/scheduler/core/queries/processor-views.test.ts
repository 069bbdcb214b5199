import { isFailing, isSlower, percentileMs, sumOf } from '../../../../../src/model/processor-figures.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import type {
  ProcessorPage,
  ProcessorSnapshot,
} from '../../../../../src/roles/scheduler/core/queries/processor-views.js';
import { ShardCore } from '../../../../../src/roles/scheduler/core/shard-core.js';
import t from '../../../../support/tap.js';
import { appId, encode, everyPlanner, type Harness, Outcome } from '../harness.js';
import { result, StepShard } from '../replay/steps/step-shard.js';

const minuteMs = 60_000;
const failed = { outcome: Outcome.OUTCOME_FAILED };

function pageOf(h: Harness, core: ShardCore = h.core, max = 1_000): ProcessorPage {
  return core.views.processorPage({ groups: [[appId]], max, nowMs: h.wallMs, createdMs: () => 0 });
}

function figures(h: Harness, name = 'p', core: ShardCore = h.core): ProcessorSnapshot {
  return pageOf(h, core).processors.find((each) => each.name === name)!;
}

/** Submits a run, and ends its first attempt. */
function attempt(h: Harness, report: taskd.IRunReport = {}, submit: taskd.IRunSubmit = {}): number {
  h.client(encode.submit({ retry: { attemptsMax: 2, delaysMs: [60 * minuteMs] }, ...submit }));
  const { sessionId, run, token } = h.dispatch();
  h.report(sessionId, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...report });
  return run;
}

function loaded(h: Harness): ShardCore {
  const core = new ShardCore(h.wallMs, { planner: everyPlanner });
  core.checkpoints.load(Buffer.concat(h.core.checkpoints.save()), h.nowMs);
  return core;
}

t.test('each processor has its own counts, also after a checkpoint', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  attempt(h, failed);
  h.client(encode.purge(attempt(h, { ...failed, nonRetryable: true })));
  attempt(h, { ...failed, nonRetryable: true });
  h.client(encode.submit({ delayMs: minuteMs }));
  h.client(encode.submit({ timeoutMs: minuteMs }));
  const { run, token } = h.dispatch();
  h.report(session, { run, token, outcome: Outcome.OUTCOME_DETACHED });
  h.client(encode.submit({}));
  for (const policy of [null, { tags: ['gpu'] }]) h.client(encode.submit({ processor: 'q', policy }));
  h.pass(3_000, [session]);
  for (const core of [h.core, loaded(h)]) {
    t.match(figures(h, 'p', core), { scheduled: 1, ready: 0, running: 2, retryWait: 1, dead: 1, demand: 1 });
    t.match(figures(h, 'q', core), { ready: 2, running: 0, demand: 2, workers: 0, oldestReadyMs: 3_000 });
  }
  t.match(figures(h), { workers: 1, isUnserved: false, oldestReadyMs: null });
  t.equal(figures(h, 'q').isUnserved, true);
  h.client(encode.pauseApp({ processor: 'q' }));
  t.match(figures(h, 'q'), { ready: 2, demand: 0, isPaused: true, isUnserved: false, oldestReadyMs: null });
});

t.test('a processor whose limit is used up by another still asks for a worker', async (t) => {
  const h = StepShard.owned();
  h.client({ type: taskd.RecordType.APP_LIMITS, value: taskd.AppLimits.encode({ appId, concurrency: 2 }).finish() });
  h.worker();
  for (const processor of 'pppqqq') h.client(encode.submit({ processor }));
  t.strictSame([figures(h).demand, figures(h, 'q').demand], [2, 2]);
});

t.test('the time in a prefetch is a wait, and no part of the duration', async (t) => {
  const h = StepShard.owned();
  const session = h.worker('w', { startsByHand: true });
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  h.pass(8_000, [session]);
  t.match(figures(h), { ready: 1, running: 0, oldestReadyMs: 8_000 });
  h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ranMs: 20 });
  const { waits, durations } = figures(h);
  t.strictSame([percentileMs(waits, 50), percentileMs(durations, 50)], [7_512, 21]);
});

t.test('old attempts leave the window, and a replay does not bring them back', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  for (let i = 0; i < 5; i++) attempt(h, { ranMs: 100 });
  t.match(figures(h, 'p', h.replica()), { succeeded: 5 }, 'a follower has the same figures');
  t.match(figures(h, 'p', loaded(h)), { succeeded: 0, windowMs: 1_000 });
  h.pass(6 * minuteMs, [session]);
  for (const core of [h.core, h.replica()]) t.match(figures(h, 'p', core), { succeeded: 0, waits: { length: 0 } });
  for (let i = 0; i < 5; i++) {
    t.equal(isSlower(figures(h).durations, figures(h).earlierDurations), false);
    attempt(h, { ranMs: 500 });
  }
  const { durations, earlierDurations } = figures(h);
  t.strictSame([sumOf(durations), sumOf(earlierDurations), isSlower(durations, earlierDurations)], [5, 5, true]);
});

t.test('a processor stays failing while its runs wait for a retry, and a throttle is no failure', async (t) => {
  const h = StepShard.owned();
  const session = h.worker();
  for (let i = 0; i < 5; i++) {
    t.equal(isFailing(figures(h)), false);
    attempt(h, failed);
  }
  t.equal(isFailing(figures(h)), true);
  h.pass(10 * minuteMs, [session]);
  t.equal(isFailing(figures(h)), true);
  attempt(h);
  attempt(h, { ...failed, throttle: '', retryAfterMs: minuteMs });
  t.match(figures(h), { succeeded: 1, failed: 0 });
  t.equal(isFailing(figures(h)), false);
});

t.test('the tries of steps count from the first retry on', async (t) => {
  const h = StepShard.owned();
  const sessionId = h.worker();
  h.client(encode.submit({}));
  const retry = { kind: taskd.StepKind.STEP_KIND_RETRY, delayMs: minuteMs };
  h.store({ ...h.dispatch(), sessionId }, [
    result('a'),
    { ...retry, name: 'b' },
    { ...retry, name: 'c', errorName: 'RetryAfter' },
    result('d'),
  ]);
  t.match(figures(h), { succeeded: 1, failed: 1, isRetrying: true, waits: { length: 0 } });
});

t.test('with too many processors, idle ones make room, and failing ones are listed first', async (t) => {
  const h = StepShard.owned();
  const processors = Array.from({ length: 502 }, (_, i) => `p${i}`);
  const session = h.worker('w', { processors });
  for (const processor of processors) attempt(h, {}, { processor });
  t.equal(sumOf(pageOf(h).processors.map(({ succeeded }) => succeeded)), 500);
  h.pass(7 * minuteMs, [session]);
  for (let i = 0; i < 5; i++) attempt(h, failed, { processor: 'p501' });
  for (let i = 0; i < 20; i++) attempt(h, {}, { processor: 'p7' });
  t.match(pageOf(h, h.core, 1), { processors: [{ name: 'p501', failed: 5 }], omitted: 501 });
  t.equal(pageOf(h, h.core, 100).processors.length, 100);
});

t.test("a job's waiting runs count for its corrected processor", async (t) => {
  const h = StepShard.owned();
  h.client(encode.put({ processor: 'typo' }));
  h.client(encode.run());
  h.client(encode.put({}));
  h.pass(5_000, [h.worker()]);
  t.match(figures(h), { scheduled: 0, ready: 0, running: 1 });
});

t.test(
  'flows that reach a wait count as successes, so a few retries among them are no failing processor',
  async (t) => {
    const h = StepShard.owned();
    const sessionId = h.worker();
    const nap = { kind: taskd.StepKind.STEP_KIND_SLEEP, delayMs: minuteMs };
    h.client(encode.submit({}));
    h.store({ ...h.dispatch(), sessionId }, [result('a'), { ...nap, name: 'b' }, { ...nap, name: 'c' }]);
    t.match(
      figures(h),
      { succeeded: 1, failed: 0 },
      'only the first wait, or waits could hide a step that always fails',
    );
  },
);
