/** A processor that returns after it has seen its aborted signal has not succeeded. One that is only late has. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { around, type Middleware } from '../../src/worker/processors/middleware.js';
import { runProcessor } from '../../src/worker/testing/run-processor.js';
import { type BatchProcessor, NonRetryable, type TaskContext } from '../../src/worker/worker.js';
import t from '../support/tap.js';
import { dispatch, rig } from './worker-rig.js';

const { Outcome } = taskd;
type Context = Pick<TaskContext, 'signal'>;
const abortOf = ({ signal }: Context): Promise<unknown> => once(signal, 'abort');
const early = (_: unknown, context: Context): Promise<string> =>
  abortOf(context).then(() => (context.signal.aborted ? 'half' : 'all'));
const late = (_: unknown, context: Context): Promise<string> => {
  context.signal.throwIfAborted();
  return abortOf(context).then(() => 'all');
};
const message = /returned after it had seen its aborted signal/;
const timeoutMs = 20;

t.test('a worker reports an early return as the timeout, the cancel or the stop', async (t) => {
  const { clock, owner, worker } = await rig({ early, late });
  const timed = [dispatch(1, 'early'), dispatch(2, 'late')].map((each) => ({ ...each, timeoutMs }));
  owner.session.push({ dispatches: [...timed, dispatch(3, 'early'), dispatch(4, 'late'), dispatch(5, 'early')] });
  await clock.advance(1_000);
  owner.session.push({ cancels: [3, 4] });
  await clock.settle();
  await worker.stop();
  await clock.settle();
  t.match(
    owner.session.reports().sort((a, b) => a.token - b.token),
    [
      { outcome: Outcome.OUTCOME_TIMED_OUT, nonRetryable: false, error: /time is over.* seen .*: raise timeoutMs/ },
      { outcome: Outcome.OUTCOME_SUCCEEDED },
      { outcome: Outcome.OUTCOME_CANCELLED, error: message },
      { outcome: Outcome.OUTCOME_SUCCEEDED },
      { outcome: Outcome.OUTCOME_ABANDONED, workerStops: true },
    ],
  );
});

t.test('each way to stop early times out in runProcessor', async (t) => {
  const ways: ((args: unknown, context: TaskContext) => unknown)[] = [
    early,
    // Real time: the timeout of `runProcessor` ends this sleep.
    (_, { signal }) => sleep(60_000, 'all', { signal }).catch(() => 'half'),
    (_, { signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(signal.reason.name))),
    (_, { signal }) => early(_, { signal: AbortSignal.any([signal, new AbortController().signal]) }),
    (_, context) => early(_, context).then(() => context.restart('rest')),
    async (_, context) => [await context.step('first', () => 1), await early(_, context)],
  ];
  for (const way of ways)
    t.match(await runProcessor(way, 0, { timeoutMs: 200 }), { outcome: 'timed-out', error: { message } });
});

t.test('a signal that is first accessed after the abort counts too', async (t) => {
  const gate = new AbortController();
  const { clock, owner, worker } = await rig({
    work: (_, context) => abortOf(gate).then(() => context.signal.aborted),
  });
  owner.session.push({ dispatches: [{ ...dispatch(1), timeoutMs }] });
  await clock.advance(1_000);
  gate.abort();
  await clock.settle();
  t.match(owner.session.reports(), [{ outcome: Outcome.OUTCOME_TIMED_OUT }]);
  await worker.stop();
});

t.test('a read in a deferred function does not count, and a returned NonRetryable stays final', async (t) => {
  const tidy = (_: unknown, context: TaskContext): unknown => {
    context.defer(() => context.signal.aborted);
    return late(_, context);
  };
  t.match(await runProcessor(tidy, 0, { timeoutMs }), { outcome: 'succeeded' });
  const final = (_: unknown, context: TaskContext): unknown => early(_, context).then(() => new NonRetryable('no'));
  t.match(await runProcessor(final, 0, { timeoutMs }), { outcome: 'timed-out', error: { name: 'NonRetryable' } });
});

t.test("middleware gets an early return as an error, and can't make it a success", async (t) => {
  const seen: unknown[] = [];
  const transaction: Middleware = (_args, _context, next) =>
    next().then(
      () => seen.push('commit'),
      () => seen.push('roll back'),
    );
  const { clock, owner, worker } = await rig({ work: around([transaction], early) });
  owner.session.push({ dispatches: [{ ...dispatch(1), timeoutMs }] });
  await clock.advance(1_000);
  t.same(seen, ['roll back']);
  t.match(owner.session.reports(), [{ outcome: Outcome.OUTCOME_TIMED_OUT }]);
  await worker.stop();
});

t.test('a cancelled flow that returns early undoes its steps', async (t) => {
  const cancel = new AbortController();
  const undone: unknown[] = [];
  const flow = async (_: unknown, { step, signal }: TaskContext): Promise<string> => {
    await step('book', () => 'room', { undo: (room) => undone.push(room) });
    const aborted = abortOf({ signal });
    if (!cancel.signal.aborted) await Promise.all([aborted, cancel.abort()]);
    return signal.aborted ? 'half' : 'all';
  };
  t.match(await runProcessor(flow, 0, { cancel: cancel.signal }), { outcome: 'cancelled' });
  t.same(undone, ['room']);
});

t.test('a flow that catches the timeout of its attempt around a step does not succeed', async (t) => {
  const flow = async (_: unknown, { step }: TaskContext): Promise<unknown> => {
    for (const row of ['a', 'b']) await step(row, (info) => late(0, info)).catch(() => 'skipped');
    return 'half';
  };
  t.match(await runProcessor(flow, 0, { timeoutMs: 200 }), { outcome: 'timed-out' });
});

t.test("a step that returns early because of the context's signal is not stored as done", async (t) => {
  const flow = (_: unknown, context: TaskContext): unknown => context.step('load', () => early(_, context));
  const { outcome, steps = [] } = await runProcessor(flow, 0, { timeoutMs: 200 });
  t.equal(outcome, 'timed-out');
  t.notMatch(JSON.stringify(steps), /half/);
});

t.test('a batch that has seen the timeout of one run fails all that have timed out, whatever it returns', async (t) => {
  const batch = { size: 2, waitMs: 60_000 };
  const outcomes = (list: (first: Context) => unknown) => {
    const run: BatchProcessor['run'] = (_, contexts) =>
      Promise.all(contexts.map(abortOf)).then(() => list(contexts[0]!) as never);
    return runProcessor({ batch, run }, [1, 2], { timeoutMs: 200 });
  };
  const timedOut = { outcome: 'timed-out', error: { message } };
  for (const list of [[1, 2], [1], undefined])
    t.match(await outcomes(({ signal }) => signal.aborted && list), [timedOut, timedOut]);
  t.match(await outcomes(() => [1, 2]), [{ value: 1 }, { value: 2 }]);
});
