/** The call of a batch processor: in `runProcessor`, and in a worker whose scheduler the test plays. */
import { silentLogger } from '../../src/base/logger.js';
import { LoopSignals } from '../../src/link/watchdog/loop-signals.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { batched } from '../../src/worker/processors/batch-call.js';
import { StandInDriver } from '../../src/worker/stand-in-driver.js';
import { runProcessor } from '../../src/worker/testing/run-processor.js';
import { type BatchProcessor, type ProcessorContext, Throttled, Worker } from '../../src/worker/worker.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';
import { dispatch, FakeOwner } from './worker-rig.js';

const batch = { size: 3, waitMs: 60_000 };

t.test('runProcessor makes one call, and gives each item its outcome', async (t) => {
  const run: BatchProcessor['run'] = (items, contexts) => [
    contexts.map(({ runId }) => runId),
    items[1],
    new Throttled(5),
  ];
  t.match(await runProcessor({ batch, run }, [1, { error: 'a value' }, 3]), [
    { outcome: 'succeeded', value: ['0:1', '0:2', '0:3'] },
    { outcome: 'succeeded', value: { error: 'a value' } },
    { outcome: 'throttled' },
  ]);
  const throttled = { outcome: 'throttled' };
  t.match(await runProcessor({ batch, run: () => Promise.reject(new Throttled(5)) }, [1, 2]), [throttled, throttled]);
  await t.rejects(runProcessor({ batch, run }, [1, 2, 3, 4]), /got 4 items .* at most 3/);
  await t.rejects(runProcessor({ batch, run }, 1 as never), /give a list/);
});

t.test('a wrong result and a step fail all runs, with the remedy', async (t) => {
  const step: BatchProcessor['run'] = (_, [first]) => (first as ProcessorContext).step('a', () => [1, 2]);
  for (const [run, message] of [
    [() => [1], /has returned a list of length 1 for a batch of 2: return a list/],
    [() => undefined as never, /has returned undefined for a batch of 2/],
    [step, /can't use steps.*a flow that calls it/],
  ] as const) {
    const failed = { outcome: 'failed', isRetryable: false, error: { message } };
    t.match(await runProcessor({ batch, run }, [1, 2]), [failed, failed]);
  }
});

t.test('the refusal of a value is final only for the run that has emitted it', async (t) => {
  const run = async (sizes: number[], contexts: readonly Pick<ProcessorContext, 'emit'>[]) => {
    for (const [index, size] of sizes.entries()) await contexts[index]!.emit('x'.repeat(size));
    return sizes;
  };
  const other = { outcome: 'failed', isRetryable: true, error: { message: /a value of its run 0:2 was refused/ } };
  const refused = { outcome: 'failed', isRetryable: false, error: { codeName: 'TOO_LARGE' } };
  t.match(await runProcessor({ batch, run }, [1, 70_000, 1]), [other, refused, other]);
});

t.test('a flow in runProcessor calls a batch processor', async (t) => {
  const flow = (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'double', arguments: 4 });
  const double = { batch, run: (items: number[]) => items.map((item) => item * 2) };
  t.match(await runProcessor(flow, 0, { children: { double } }), { value: 8 });
});

t.test('a worker refuses wrong batch processors', async (t) => {
  const run = (): never[] => [];
  const create = (p: object) => () => new Worker({ servers: '127.0.0.1:1', app: 'a', processors: { p: p as never } });
  for (const [given, message] of [
    [{ batch: 100, run }, /"p": batch is 100: give an object/],
    [{ batch: { size: 100 }, run }, /needs both size and waitMs/],
    [{ batch: { size: 1_001, waitMs: 0 }, run }, /batch.size is 1001/],
    [{ batch: { size: 1, waitMs: -1 }, run }, /batch.waitMs is -1/],
    [{ batch: { ...batch, timeout: 1 }, run }, /no option timeout/],
    [{ batch }, /has no run/],
    [{ batch, file: '/p.js' }, /no option batch/],
    [{ batch, run, stepRetry: {} }, /batch can't be combined with stepRetry/],
  ] as const)
    t.throws(create(given), message);
  await create({ batch: [], process: run })().stop();
});

async function rig(run: (items: unknown[]) => unknown, { size = 3, skipsTime = false } = {}) {
  const clock = new ManualClock();
  const owner = new FakeOwner();
  const answer = owner.answer.bind(owner);
  owner.answer = (...request) => ({ ...(answer(...request) as object), skipsTime });
  const calls: unknown[][] = [];
  const work = batched('work', (items) => {
    calls.push(items);
    return run(items);
  });
  const worker = new StandInDriver(
    { clock, random: new SeededRandom(1), logger: silentLogger } as unknown as Runtime,
    owner,
    {
      ...{ workerId: 'w', incarnation: 1, slots: 1, prefetch: 256 },
      processors: new Map([['work', work]]),
      batches: new Map([['work', { ...batch, size }]]),
    },
  );
  const started = worker.start();
  await clock.settle();
  await started;
  const send = (items: number[], fields: object = {}): Promise<void> => {
    const of = (item: number) => ({ ...dispatch(100 + 2 * item, 'work', item), number: item + 1, alone: false });
    owner.session.push({ dispatches: items.map((item) => ({ ...of(item), ...fields })) });
    return clock.settle();
  };
  return { clock, owner, worker, calls, send };
}

t.test('a throttle takes its run out of a batch that collects', async (t) => {
  const { clock, owner, calls, send, worker } = await rig((items) => items);
  await send([0, 1]);
  owner.session.push({ held: [100] });
  await clock.advance(300);
  t.match(owner.session.named('worker.returnLeases'), [{ tokens: [100] }]);
  await send([2, 3]);
  t.same(calls, [[1, 2, 3]]);
  await worker.stop();
});

t.test('on a test server, a batch starts when no more runs come', async (t) => {
  const { clock, calls, send, worker } = await rig((items) => items, { skipsTime: true });
  await send([0]);
  await clock.advance(80);
  await send([1]);
  await clock.advance(80);
  t.same(calls, []);
  await clock.advance(30);
  t.same(calls, [[0, 1]]);
  await worker.stop();
});

t.test('arguments that load slowly get a later call, in the same slot', async (t) => {
  const slowly = (items: unknown[]) => new Promise((resolve) => clock.timer(400, () => resolve(items)));
  const { clock, owner, calls, send, worker } = await rig(slowly);
  owner.payloads.load = () => new Promise((resolve) => clock.timer(600, () => resolve(Buffer.from('"large"'))));
  await send([0], { arguments: null, argumentsArtifact: `sha256:${'ab'.repeat(32)}` });
  await send([1, 2]);
  await clock.advance(800);
  await send([3, 4, 5]);
  t.same(calls, [[1, 2]]);
  await clock.advance(300);
  t.same(calls, [[1, 2], ['large']]);
  await clock.advance(300);
  t.same(calls[2], [3, 4, 5]);
  await worker.stop();
});

t.test('the largest batch is one call; if it blocks the event loop, no later batch counts as started', async (t) => {
  const stalls: object[] = [];
  const block = (items: unknown[]): unknown[] => {
    const { starts, unstarted } = new LoopSignals(owner.watched[0]).shut();
    stalls.push({ starts, unstarted });
    return items;
  };
  const { owner, calls, send, worker } = await rig(block, { size: 1_000 });
  await send(Array.from({ length: 2_000 }, (_, i) => i));
  t.same(
    calls.map(({ length }) => length),
    [1_000],
  );
  t.same(stalls, [{ starts: 1_000, unstarted: [] }]);
  await worker.stop();
});
