import { HttpWorker } from '../../../src/admin/http/http-worker.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { returnLeases } from '../../../src/net/wire/methods.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { AttemptContext } from '../../../src/worker/attempts/attempt.js';
import type { Lookahead } from '../../../src/worker/proxy.js';
import { StandInDriver } from '../../../src/worker/stand-in-driver.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';
import { dispatch, FakeOwner } from '../../worker/worker-rig.js';

/** A worker whose pending poll has received the lease with token 10. The test acts as the scheduler. */
async function polling(fields: taskd.Dispatch.$Properties, lookahead?: Lookahead) {
  const clock = new ManualClock();
  const owner = new FakeOwner();
  const runtime = { clock, random: new SeededRandom(1), logger: silentLogger } as unknown as Runtime;
  const worker = new HttpWorker('w', (proxy) => {
    const processors = new Map([['work', proxy.processorOf('work')]]);
    const profile = { workerId: 'w', incarnation: 1, slots: 4, prefetch: 0 };
    return new StandInDriver(runtime, owner, {
      ...profile,
      ...(lookahead && { lookahead }),
      processors,
      mayStart: proxy.mayStart,
      sessionEnded: proxy.sessionEnded,
    });
  });
  await Promise.all([worker.start(), clock.settle()]);
  const gone = new AbortController();
  const poll = worker.take(new Set(), 30_000, gone.signal);
  const { session } = owner;
  session.push({ dispatches: [{ ...dispatch(10), number: 1, ...fields }] });
  await clock.settle();
  return { clock, owner, session, worker, gone, poll };
}

t.test('runs start ahead of the slots, unless they have one attempt or a short timeout', async (t) => {
  for (const [fields, count] of [
    [{}, 6],
    [{ guarded: true }, 4],
    [{ timeoutMs: 9_000 }, 4],
  ] as const) {
    const { clock, session, worker, gone } = await polling({}, { count: () => 3, settled: async () => {} });
    const poll = worker.poll(30_000, gone.signal, true);
    session.push({
      dispatches: [20, 30, 40, 50, 60, 70, 80].map((token) => ({
        ...dispatch(token),
        number: token,
        ...(token === 60 && fields),
      })),
    });
    await clock.settle();
    t.equal((await poll).length, count);
    worker.end(50, 'returned');
    await clock.settle();
    t.match(session.named(returnLeases.name), [{ tokens: [50] }]);
  }
});

t.test('a recall is confirmed only when the runs that are ahead can no longer begin', async (t) => {
  let settled = Promise.resolve();
  let settle = (): void => {};
  const { clock, owner, session } = await polling({}, { count: () => 1, settled: () => settled });
  settled = new Promise((resolve) => (settle = resolve));
  session.push({ notOwner: true });
  await clock.advance(2_000);
  t.ok(owner.session === session);
  settle();
  await clock.settle();
  t.ok(owner.session !== session);
});

t.test('a report is refused once the timeout of its run was reported', async (t) => {
  for (const report of [
    (worker: HttpWorker) => worker.succeeded(10, new Uint8Array(0)),
    (worker: HttpWorker) => worker.failed(10, { error: 'late', isFinal: false, retryAfterMs: undefined }),
  ]) {
    const { clock, session, worker, poll } = await polling({ timeoutMs: 1_000 });
    t.match(await poll, [{ leaseToken: 10 }]);
    await clock.advance(11_500);
    t.equal(session.reports().length, 1);
    session.push({ acknowledged: [10], acknowledgedOffset: 20 });
    t.same(worker.stopped(), [10]);
    await t.rejects(async () => report(worker), { code: ErrorCode.NOT_FOUND });
    t.same(worker.stopped(), []);
  }
});

t.test('the lease of a started run that was never sent is returned', async (t) => {
  for (const cause of ['logout', 'logout before the start', 'heartbeat', 'timeout']) {
    const { clock, session, worker, gone, poll } = await polling({ guarded: true, timeoutMs: 1_000 });
    gone.abort();
    t.same(await poll, []);
    if (cause === 'logout before the start') void worker.close('logged out', true);
    session.push({ begun: [10] });
    await clock.settle();
    if (cause === 'logout') void worker.close('logged out', true);
    if (cause === 'heartbeat') worker.stopped();
    await clock.advance(cause === 'timeout' ? 12_000 : 100);
    t.same(session.reports(), [], cause);
    t.match(session.named(returnLeases.name), [{ runs: [9], tokens: [10] }], cause);
  }
});

t.test('the next poll gets a run that started after the previous poll', async (t) => {
  const { clock, session, worker, gone, poll } = await polling({ guarded: true });
  gone.abort();
  await poll;
  session.push({ begun: [10] });
  await clock.advance(5_000);
  t.match(await worker.take(new Set(), 0, new AbortController().signal), [{ leaseToken: 10 }]);
});

t.test('a run whose deadline passes before its start or the next poll is returned', async (t) => {
  for (const isConfirmedInTime of [true, false]) {
    const { clock, session, worker, gone, poll } = await polling({ guarded: true, startByMs: 1_000 });
    gone.abort();
    await poll;
    if (isConfirmedInTime) session.push({ begun: [10] });
    await clock.advance(1_001);
    if (!isConfirmedInTime) session.push({ begun: [10] });
    else t.same(await worker.take(new Set(), 0, new AbortController().signal), []);
    await clock.settle();
    t.match([session.reports(), session.named(returnLeases.name)], [[], [{ tokens: [10] }]]);
  }
});

t.test('a run that waits for a poll is given up when its session ends, because it may be paused', async (t) => {
  const { clock, session, worker, gone, poll } = await polling({ guarded: true });
  gone.abort();
  await poll;
  session.push({ begun: [10] });
  await clock.settle();
  session.push({ notOwner: true });
  await clock.settle();
  t.equal((await worker.take(new Set(), 0, new AbortController().signal)).length, 0);
  t.same(session.reports(), []);
});

t.test('a failure may ask for a retry at once unless it is final, and a long error is cut', async (t) => {
  for (const isFinal of [false, true]) {
    const { clock, session, worker } = await polling({});
    const failure = { error: 'x'.repeat(5_000), isFinal, retryAfterMs: 0 };
    t.same([worker.end(10, failure), worker.end(10, failure)], [true, false]);
    await clock.advance(100);
    t.has(session.reports(), [{ error: 'x'.repeat(4_096), retryAfterMs: isFinal ? undefined : 0 }]);
    t.same(worker.unstored(), [10]);
    session.push({ acknowledged: [10], acknowledgedOffset: 20 });
    await clock.settle();
    t.same(worker.unstored(), []);
  }
});

t.test('a progress of 0 is a progress', async (t) => {
  const { worker, poll } = await polling({});
  const updates: unknown[] = [];
  Object.defineProperty((await poll)[0]!.context, 'progress', { value: (...args: unknown[]) => updates.push(args) });
  worker.log(10, 'begun', 0);
  t.same(updates, [[0, 'begun']]);
});

t.test('refused output has a code that invites no repeat', async (t) => {
  const { worker, poll } = await polling({});
  const outputLink = AttemptContext.attemptOf((await poll)[0]!.context).openOutput().link;
  for (const [code, shown] of [
    [ErrorCode.CONFLICT, ErrorCode.NOT_FOUND],
    [ErrorCode.QUOTA, ErrorCode.TOO_LARGE],
  ]) {
    Object.assign(outputLink, { storeAt: async () => ({ refusal: { code, message: 'no' } }) });
    await t.rejects(worker.emit(10, 0, []), { code: shown });
  }
});
