import { keyPartition } from '../../../../src/base/murmur2.js';
import t from '../../../support/tap.js';
import { range } from '../policy-world.js';
import { onSplitStage, type SplitStage } from './split-stage.js';

/** Submits five runs per second to each of the `apps`, while all schedulers are busy for this share of the time. */
async function load(stage: SplitStage, seconds: number, busyShare: number, apps = ['a']): Promise<void> {
  for (const _ of range(seconds * 5)) {
    for (const app of apps) void stage.client.runs.submit(app, { processor: 'noop' });
    for (const scheduler of stage.schedulers) scheduler.busyMs += 200 * busyShare;
    await stage.elapse(200);
  }
}

const processors = { noop: (): void => {} };
const groupsOf = async ({ client }: SplitStage): Promise<number> =>
  (await client.apps.list()).find(({ name }) => name === 'a')!.split?.shards.length ?? 1;

t.test('an app is split after 30 s near the limit, and merged after 10 quiet minutes', (t) =>
  onSplitStage(async (stage) => {
    await stage.worker(processors);
    await load(stage, 45, 0.5);
    t.equal(await groupsOf(stage), 1, 'the scheduler has room');
    await load(stage, 20, 0.95);
    await load(stage, 10, 0.1);
    await load(stage, 20, 0.95);
    t.equal(await groupsOf(stage), 1, 'the peaks were short');
    await load(stage, 20, 0.95);
    t.equal(await groupsOf(stage), 2);
    await load(stage, 45, 0.95);
    t.equal(await groupsOf(stage), 2, 'each scheduler has one of its shards already');
    await stage.elapse(300_000);
    await load(stage, 10, 0.1);
    await stage.elapse(570_000);
    t.equal(await groupsOf(stage), 2, 'the load has interrupted the quiet time');
    await stage.elapse(45_000);
    t.equal(await groupsOf(stage), 1);
  }),
);

t.test('an app is not split if it has the only scheduler', (t) =>
  onSplitStage(
    async (stage) => {
      await stage.worker(processors);
      await load(stage, 45, 0.95);
      t.equal(await groupsOf(stage), 1);
    },
    { schedulers: 1 },
  ),
);

t.test('an app is not split if the other scheduler has as much work', (t) =>
  onSplitStage(async (stage) => {
    await stage.worker(processors);
    const [, other] = await stage.client.apps.split('a', 2);
    await stage.client.apps.merge('a');
    const app = range(100)
      .map((i) => `b${i}`)
      .find((name) => keyPartition(Buffer.from(name), 4) === other)!;
    await stage.worker(processors, { app });
    await load(stage, 45, 0.95, ['a', app]);
    t.equal(await groupsOf(stage), 1);
  }),
);

t.test('schedulers do not change a number that an operator has set', (t) =>
  onSplitStage(async (stage) => {
    await stage.worker(processors);
    await stage.client.apps.split('a', 1);
    await load(stage, 45, 0.95);
    t.equal(await groupsOf(stage), 1);
  }),
);
