import { TaskdClient } from '../../../../src/client/client.js';
import { ClusterNetwork } from '../../../../src/client/client-network.js';
import { RunFinder } from '../../../../src/client/jobs/run-finder.js';
import type { Submitted } from '../../../../src/model/run.js';
import { StaleGuard } from '../../../../src/roles/scheduler/queries/stale-guard.js';
import { ShardDriver } from '../../../../src/roles/scheduler/shard/shard-driver.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import { spy } from '../../../support/spy.js';
import { startStandalone } from '../../../support/standalone.js';
import t, { type Test } from '../../../support/tap.js';

/** Runs `use` with a client of a simulated server. Resolves with the number of records that the client has asked about. */
async function questionsIn(t: Test, use: (client: TaskdClient) => Promise<void>): Promise<number> {
  let questions = 0;
  let used: Promise<void> | undefined;
  let isOver = false;
  spy(t, RunFinder.prototype, 'find', () => questions++);
  const world = new SimWorld(1);
  const listen = { host: '127.0.0.1', port: 7400 };
  world.process('all').start(async (runtime) => {
    await startStandalone(runtime, { dataFolder: '/data', listen, shards: 1 });
    const client = new TaskdClient({}, new ClusterNetwork(runtime, [listen], { clientId: 'test', kind: 'client' }));
    used = client.runs.submit('shop', { processor: 'p' }).then(() => use(client));
    await used.catch(() => {});
    isOver = true;
  });
  // This ends before the producer would send an unanswered batch again.
  await world.run({ untilMs: 20_000, until: () => isOver });
  t.ok(isOver);
  await used;
  return questions;
}

const keyed = (idempotencyKey: string) => ({ processor: 'p', idempotencyKey });
const duplicateOf = ({ id }: Submitted): Submitted => ({ id, isDuplicate: true });

t.test('the acknowledgement of a submit tells whether its key had a run', async (t) => {
  const questions = await questionsIn(t, async ({ runs }) => {
    const [first, , again] = await Promise.all([
      runs.submit('shop', keyed('a')),
      runs.submit('shop', { processor: 'p' }),
      runs.submit('shop', keyed('a')),
    ]);
    t.notOk(first.isDuplicate);
    t.same(again, duplicateOf(first));
    t.same(await runs.submit('shop', { ...keyed('a'), key: 'k', ordered: true }), duplicateOf(first));

    const outcomes = await runs.submitMany('shop', [keyed('b'), { processor: 'p' }, keyed('a'), keyed('b')]);
    const [b, plain, a, bAgain] = outcomes.map((each) => (each as PromiseFulfilledResult<Submitted>).value);
    t.same([b!.isDuplicate, plain!.isDuplicate], [undefined, undefined]);
    t.same([a, bAgain], [duplicateOf(first), duplicateOf(b!)]);
  });
  t.equal(questions, 0);
});

t.test('an update of a debounced run is asked about, because it is no duplicate', async (t) => {
  const questions = await questionsIn(t, async ({ runs }) => {
    const debounced = { processor: 'p', debounce: { key: 'd', delayMs: 10_000 } };
    const first = await runs.submit('shop', debounced);
    t.same(await runs.submit('shop', debounced), first);
  });
  t.equal(questions, 1);
});

t.test('a batch is acknowledged without its runs if the scheduler is slow', async (t) => {
  const questions = await questionsIn(t, async ({ runs }) => {
    const first = await runs.submit('shop', keyed('a'));
    // The next check of the log never ends.
    const { whenFresh } = StaleGuard.prototype;
    const restore = (): void => void (StaleGuard.prototype.whenFresh = whenFresh);
    t.teardown(restore);
    StaleGuard.prototype.whenFresh = restore;
    t.same(await runs.submit('shop', keyed('a')), duplicateOf(first));
  });
  t.equal(questions, 1);
});

t.test('a batch is acknowledged without its runs while the scheduler still reads the log', async (t) => {
  const questions = await questionsIn(t, async ({ runs }) => {
    const first = await runs.submit('shop', keyed('a'));
    const isFollowing = Object.getOwnPropertyDescriptor(ShardDriver.prototype, 'isFollowing')!;
    t.teardown(() => void Object.defineProperty(ShardDriver.prototype, 'isFollowing', isFollowing));
    Object.defineProperty(ShardDriver.prototype, 'isFollowing', { get: () => false });
    const [again] = await runs.submitMany('shop', [keyed('a')]);
    t.same(again, { status: 'fulfilled', value: duplicateOf(first) });
  });
  t.equal(questions, 1);
});
