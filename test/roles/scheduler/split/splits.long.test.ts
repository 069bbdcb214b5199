import type { MetricRow } from '../../../../src/base/counters.js';
import { ErrorCode } from '../../../../src/base/errors.js';
import { ClusterNetwork } from '../../../../src/client/client-network.js';
import { Schedulers } from '../../../../src/link/schedulers.js';
import type { AlarmMessage } from '../../../../src/model/alarm-rules.js';
import { namedFinder } from '../../../../src/roles/broker/artifacts/named.js';
import { NonRetryable, type TaskContext } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { Peak, range } from '../policy-world.js';
import { address, onSplitStage, shardOf } from './split-stage.js';

const noop = (): void => {};
const fail = (): never => {
  throw new NonRetryable('no');
};
const shardsOf = (ids: readonly string[]): number[] => [...new Set(ids.map(shardOf))].sort();

t.test('plain runs go to all shards, and everything else stays in the home shard', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    const echo = (value: number, context: TaskContext): number => {
      context.log(`got ${value}`);
      return value;
    };
    await stage.worker({ noop, echo });
    const shards = await stage.split(3);
    const apps = await client.apps.list();
    t.match(apps, [{ name: 'a', shard: shards[0] }]);
    t.strictSame(apps[0]!.split, { shards, merging: [], byHand: true });
    const ids = await stage.submit(6, { processor: 'echo' });
    t.same(shardsOf(ids), shards.toSorted());
    for (const [i, id] of ids.entries()) {
      t.match(await client.runs.result(id), { app: 'a', value: i });
      t.match((await client.runs.logPage(id)).lines, [{ text: `got ${i}` }]);
    }
    for (const settings of [{ key: 'k' }, { idempotencyKey: 'i' }, { delayMs: 5 }, { runAtMs: 1 }, { parts: 2 }]) {
      t.same(
        shardsOf(await stage.submit(4, { processor: 'noop', ...settings })),
        [shards[0]],
        JSON.stringify(settings),
      );
    }
    t.same(shardsOf(await stage.submit(4, { processor: 'unknown' })), [shards[0]], 'a processor without a worker');
  }),
);

t.test("a worker's slots hold over its sessions, no shard starves, and drain waits for all", (t) =>
  onSplitStage(async (stage) => {
    const peak = new Peak();
    const order: string[] = [];
    const slow = (_: unknown, { runId }: TaskContext): Promise<void> => {
      order.push(runId);
      return peak.during(stage.elapse(200));
    };
    const worker = await stage.worker({ noop, slow }, { slots: 2 });
    await stage.split(3);
    await stage.submit(60, { processor: 'slow' });
    await stage.elapse(2_000);
    t.equal(peak.most, 2);
    t.equal(shardsOf(order.slice(-8)).length, 3);
    await worker.drain();
    t.equal(worker.running, 0);
    t.same(new Set(await stage.states(order)), new Set(['SUCCEEDED']));
    t.match(await stage.client.apps.stats('a'), { lostTotal: 0, running: 0 });
  }),
);

t.test('lists, statistics, cancelling, dead letters and deletion cover all shards', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    const hang = (_: unknown, { signal }: TaskContext): Promise<void> =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
    await stage.worker({ noop, fail, hang });
    await stage.split(3);
    const dead = await stage.submit(9, { processor: 'fail' });
    const hanging = await stage.submit(6, { processor: 'hang' });
    await stage.elapse(2_000);
    const stats = await client.apps.stats('a');
    t.match(stats, { dead: 9, running: 6, submittedTotal: 35, succeededTotal: 20 });
    t.same(
      stats.workers.map(({ leases }) => leases),
      [6],
    );
    t.same(
      (await client.dead.list('a')).map(({ id }) => id),
      dead.toReversed(),
    );

    // These runs have the same creation time in several shards.
    await Promise.all(range(600).map(() => client.runs.submit('a', { processor: 'noop' })));
    const all = (await client.runs.list('a')).map(({ id }) => id);
    const paged: string[] = [];
    for (let page = await client.runs.list('a', { limit: 47 }); page.length > 0;) {
      paged.push(...page.map(({ id }) => id));
      page = await client.runs.list('a', { limit: 47, before: paged.at(-1)! });
    }
    t.equal(all.length, 635);
    t.same(paged, all);

    for (const id of hanging.slice(0, 3)) await client.runs.cancel(id);
    t.same(await stage.states(hanging.slice(0, 3)), ['CANCELLED', 'CANCELLED', 'CANCELLED']);
    for (const id of dead.slice(0, 3)) await client.dead.purge(id);
    t.match(await (await client.bulk.runs('a', 'replay')).apply(), { total: 6, done: 6 });
    await stage.elapse(1_000);
    t.match(await client.apps.stats('a'), { dead: 6, replayedTotal: 6 });

    await client.apps.remove('a');
    t.same(await stage.states(hanging.slice(3)), ['CANCELLED', 'CANCELLED', 'CANCELLED']);
    t.match(await client.apps.stats('a'), { dead: 0, running: 0 });
    t.same(await client.apps.list(), []);
  }),
);

t.test('after a merge, workers leave an empty shard, and return when it gets a run', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    const sessions = (): number =>
      stage.metrics.reduce(
        (sum, metrics) =>
          sum +
          metrics
            .all()
            .find(({ name }) => name === 'scheduler_sessions')!
            .read(),
        0,
      );
    await stage.worker({ noop, slow: () => stage.elapse(1_000) });
    const [home, extra] = await stage.split(2);
    await stage.submit(2, { processor: 'slow' });
    t.equal(sessions(), 2);
    await client.apps.merge('a');
    t.match(await client.apps.list(), [{ split: { shards: [home], merging: [extra], byHand: false } }]);
    await stage.elapse(4_000);
    t.notOk((await client.apps.list())[0]!.split);
    t.equal(sessions(), 1);

    const late = await Promise.all(range(600).map(() => client.runs.submit('a', { processor: 'noop' })));
    t.equal(shardsOf(late.map(({ id }) => id)).length, 2, 'the client has not heard of the merge yet');
    t.same(new Set(await stage.states(late.map(({ id }) => id))), new Set(['SUCCEEDED']));
    t.same(shardsOf(await stage.submit(4, { processor: 'noop' })), [home]);
  }),
);

for (const limits of [{ concurrency: 1 }, { rate: { count: 3, perMs: 2_000 } }]) {
  t.test(`the ${Object.keys(limits)[0]} of an app holds for runs that are in several shards`, (t) =>
    onSplitStage(async (stage) => {
      const { client } = stage;
      const peak = new Peak();
      const startsMs: number[] = [];
      let isFixed = false;
      const work = (): Promise<void> => {
        if (!isFixed) fail();
        startsMs.push(stage.runtime.clock.monotonicMs());
        return peak.during(stage.elapse(30));
      };
      await stage.worker({ noop, work });
      const [home] = await stage.split(3);
      const dead = await stage.submit(24, { processor: 'work' });
      await stage.states(dead);
      await client.apps.setLimits('a', limits);
      await t.rejects(client.apps.split('a', 4), { code: ErrorCode.CONFLICT, message: /remove the limits/ });
      isFixed = true;
      const replays = await Promise.all(dead.map(async (id) => (await client.dead.replay(id)).id));
      t.same(new Set(await stage.states(replays)), new Set(['SUCCEEDED']));
      if ('concurrency' in limits) t.equal(peak.most, 1);
      else
        t.same(
          startsMs.filter((ms, i) => i >= 3 && ms - startsMs[i - 3]! < 1_900),
          [],
        );
      await stage.refresh();
      t.same(shardsOf(await stage.submit(4, { processor: 'noop' })), [home]);

      await client.apps.setLimits('a', {});
      await stage.refresh();
      await stage.states(await stage.submit(12, { processor: 'work' }));
      t.ok(startsMs.at(-1)! - startsMs.at(-12)! < 1_900, 'the extra shards drop their copy of the limits');
    }),
  );
}

t.test('the collector keeps an artifact that only a run in an extra shard names', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    await stage.worker({ noop, fail });
    const [home] = await stage.split(2);
    const digests = [1, 2].map((n) => Buffer.alloc(32, n));
    const named = await stage.submit(2, { processor: 'fail', arguments: `sha256:${digests[0]!.toString('hex')}` });
    await stage.states(named);
    await client.dead.purge(named.find((id) => shardOf(id) === home)!);
    await stage.elapse(1_000);
    const schedulers = new Schedulers(
      new ClusterNetwork(stage.runtime, [address], { clientId: 'test', kind: 'client' }),
    );
    const find = namedFinder(stage.runtime.clock, () => schedulers, { artifactsOf: async () => [] }, 0);
    t.same([...(await find('a', Buffer.concat(digests)))], [1, 0]);
  }),
);

t.test('metrics and the alarm about a long queue count the app once', (t) => {
  const sent: AlarmMessage[] = [];
  const rules = [{ apps: ['*'], jobs: ['*'], limits: { queueLength: 20 }, receivers: ['chat'] }];
  const outlet = {
    settings: { receivers: ['chat'], rules },
    send: async (_: string, message: AlarmMessage) => void sent.push(message),
  };
  return onSplitStage(
    async (stage) => {
      await stage.worker({ noop, slow: () => stage.elapse(600_000) }, { slots: 1 });
      await stage.split(4);
      await stage.submit(40, { processor: 'slow' });
      await stage.elapse(60_000);
      t.same(
        sent.map(({ kind, count }) => [kind, count]),
        [['queueLength', 1]],
      );
      const rows = (name: string): MetricRow[] =>
        stage.metrics.flatMap((metrics) => [
          ...metrics
            .families()
            .find((family) => family.name === name)!
            .read(),
        ]);
      const ready = rows('runs').filter(({ labels }) => labels['state'] === 'ready');
      t.equal(new Set(ready.map(({ labels }) => labels['shard'])).size, 4, 'no two rows have the same labels');
      t.equal(
        ready.reduce((sum, { value }) => sum + value, 0),
        39,
      );
      const demand = rows('app_demand');
      t.same([demand.length, demand.reduce((sum, { value }) => sum + value, 0)], [4, 40], 'each run counts once');
      t.same(rows('app_workers'), [{ labels: { app: 'a' }, value: 1 }]);
    },
    { alarms: { outlet } },
  );
});

t.test('wrong requests', (t) =>
  onSplitStage(async (stage) => {
    const { apps } = stage.client;
    await t.rejects(apps.split('a', 2), { code: ErrorCode.NOT_FOUND });
    await stage.worker({ noop });
    for (const groups of [0, 1.5, 17, undefined as never])
      await t.rejects(apps.split('a', groups), { code: ErrorCode.INVALID });
    await t.rejects(apps.split('a', 5), { code: ErrorCode.INVALID, message: /at most 4/ });
    await apps.merge('a');
    t.same(await apps.split('a', 3), await apps.split('a', 3), 'a repeated call changes nothing');
  }),
);

t.test('a run goes to the idle worker, although the others are busy only in another shard', (t) =>
  onSplitStage(async (stage) => {
    const { client, runtime } = stage;
    const processors = { noop, long: () => stage.elapse(20_000), now: () => runtime.clock.monotonicMs() };
    for (const i of range(4)) await stage.worker(processors, { workerId: `w${i}`, slots: 1 });
    await stage.split(2);
    await stage.submit(3, { processor: 'long', delayMs: 1 });
    await stage.elapse(500);
    const ids: string[] = [];
    for (const _ of range(8)) {
      const submittedMs = runtime.clock.monotonicMs();
      ids.push(...(await stage.submit(1, { processor: 'now' })));
      t.ok(Number((await client.runs.result(ids.at(-1)!)).value) - submittedMs < 500, 'no worker has returned it');
    }
    t.equal(shardsOf(ids).length, 2);
    await stage.elapse(21_000);
    const later = await stage.submit(16, { processor: 'noop' });
    await stage.states(later);
    const runs = await Promise.all(later.map((id) => client.runs.get(id)));
    for (const shard of shardsOf(later)) {
      const workers = runs.filter(({ id }) => shardOf(id) === shard).map(({ workerId }) => workerId);
      t.equal(new Set(workers).size, 4, 'workers that are free again get runs');
    }
  }),
);

t.test('deleting an app allows automatic splits again', (t) =>
  onSplitStage(async (stage) => {
    await stage.worker({ noop });
    await stage.split(1);
    await stage.client.apps.remove('a');
    await stage.submit(1, { processor: 'noop' });
    const [app] = await stage.client.apps.list();
    t.not(app!.split?.byHand, true);
  }),
);

t.test('shards share a limit, even if the runs take as long as a cycle of turns', (t) =>
  onSplitStage(async (stage) => {
    const { client } = stage;
    const started: string[] = [];
    let isFixed = false;
    const work = (_: unknown, { runId }: TaskContext): Promise<void> => {
      if (!isFixed) fail();
      started.push(runId);
      return stage.elapse(2_980);
    };
    await stage.worker({ noop, work });
    await stage.split(3);
    const dead = await stage.submit(90, { processor: 'work' });
    await stage.states(dead);
    await client.apps.setLimits('a', { concurrency: 1 });
    isFixed = true;
    await Promise.all(dead.map((id) => client.dead.replay(id)));
    await stage.elapse(60_000);
    t.equal(shardsOf(started.slice(2)).length, 3);
  }),
);
