/** The crash guard with many suspect partitions, in virtual time. */

import { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerOptions } from '../../../src/client/consumer/consumer-options.js';
import type { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import { DeadRecords } from '../../../src/client/dead-records/dead-records.js';
import { TopicProducer } from '../../../src/client/topics/topic-producer.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { BrokerNode, ClientKit } from '../../support/broker-node.js';
import t from '../../support/tap.js';

const address = { host: '127.0.0.1', port: 7_402 };
const group = 'billing';

function networkOf(runtime: Runtime) {
  const { connections, topics } = new ClientKit(runtime, address);
  return { runtime, callers: connections, topics };
}

interface Story {
  readonly partitions: number;
  /** The values that are stored in a partition before the first consumer starts. */
  stored(partition: number): string[];
  /** If set, each partition gets another record this often. */
  readonly everyMs?: number;
  /** Returns how long the handler takes, or 'crash'. `life` counts the consumer's processes, from 1. */
  handle(value: string, life: number): number | 'crash';
  readonly forMs: number;
  readonly options?: Partial<ConsumerOptions>;
  /** If set, the process first starts a consumer in another group, whose handler takes this long. */
  readonly neighbourMs?: number;
  /** How long after its start the process crashes, whatever it handles. */
  crashesAfterMs?(life: number): number | undefined;
}

/** Runs a consumer that is restarted after each crash. The story ends early if there is a dead letter. */
async function play({ partitions, stored, everyMs, handle, forMs, options, neighbourMs, crashesAfterMs }: Story) {
  const world = new SimWorld(1);
  const seen = { waitMsMax: 0, served: new Set<number>(), troubles: [] as string[], dead: [] as string[] };
  const program = world.process('consumer');
  let life = 0;
  const consume = async (runtime: Runtime): Promise<void> => {
    life++;
    const crashMs = crashesAfterMs?.(life);
    if (crashMs !== undefined) runtime.clock.timer(crashMs, () => program.kill());
    if (neighbourMs !== undefined) {
      const neighbour = new Consumer(networkOf(runtime), { group: 'neighbour', topics: ['orders'] });
      void neighbour.run(() => elapse(runtime.clock, neighbourMs));
    }
    let assignedMs: number | undefined;
    const consumer = new Consumer(networkOf(runtime), {
      ...options,
      group,
      topics: ['orders'],
      onAssigned: () => void (assignedMs ??= runtime.clock.wallMs()),
      onTrouble: ({ message }) => void seen.troubles.push(message),
    });
    await consumer.run(async (record: ConsumerRecord) => {
      const takesMs = handle(record.text(), life);
      if (takesMs === 'crash') return new Promise(() => runtime.clock.timer(100, () => program.kill()));
      seen.waitMsMax = Math.max(seen.waitMsMax, runtime.clock.wallMs() - Math.max(assignedMs!, record.timestampMs));
      seen.served.add(record.partition);
      return elapse(runtime.clock, takesMs);
    });
  };
  world.process('broker').start(async (runtime) => {
    await BrokerNode.start(runtime, '/data', { port: address.port });
    const network = networkOf(runtime);
    await network.topics.create('orders', partitions, false);
    const producer = new TopicProducer(network);
    const send = (values: (partition: number) => string[]) => {
      const records = Array.from({ length: partitions }, (_, partition) =>
        values(partition).map((value) => ({ value, partition })),
      );
      return producer.sendAll('orders', records.flat());
    };
    await send(stored);
    for (;;) {
      if (!program.isAlive) program.start(consume);
      await elapse(runtime.clock, everyMs ?? 3_000);
      if (everyMs !== undefined) await send(() => ['later']);
      const letters = new DeadRecords(network);
      const blamed = (await letters.list('neighbour')).map(() => "the neighbour's record");
      seen.dead = [...blamed, ...(await letters.list(group)).map(({ value }) => String(value))];
    }
  });
  await world.run({ untilMs: forMs, until: () => seen.dead.length > 0 });
  return seen;
}

const twoBadStarts = (_value: string, life: number) => (life <= 2 ? 'crash' : 1);

for (const [what, everyMs, stored] of [
  ['busy', 1_000, () => ['first']],
  ['quiet', 8_000, (partition: number) => (partition === 31 ? ['first'] : [])],
] as const) {
  t.test(`after two crashes, a repaired consumer serves 32 ${what} partitions without idle waits`, async (t) => {
    const seen = await play({
      partitions: 32,
      stored: stored as Story['stored'],
      everyMs,
      handle: twoBadStarts,
      forMs: 50_000,
    });
    t.equal(seen.served.size, 32);
    // Each examined record takes two commits.
    t.ok(seen.waitMsMax < 5_000, `a record waited for ${seen.waitMsMax} ms of virtual time`);
    for (const trouble of seen.troubles) t.match(trouble, /^consumers of orders\/\d+ .*have crashed repeatedly/);
    t.ok([1, 2].includes(seen.troubles.length), 'partitions that are read together are reported together');
    t.same(seen.dead, []);
  });
}

t.test('a crashing record is found although slow records of other partitions use up each examination', async (t) => {
  const { dead } = await play({
    partitions: 4,
    stored: (partition) => (partition === 3 ? ['poison'] : Array.from({ length: 100 }, () => 'slow')),
    handle: (value) => (value === 'poison' ? 'crash' : 40_000),
    forMs: 400_000,
  });
  t.same(dead, ['poison']);
});

for (const neighbourMs of [1_000, 40_000]) {
  t.test(`another consumer of the process, whose handler takes ${neighbourMs} ms, is not blamed`, async (t) => {
    const story = { partitions: 1, stored: () => ['poison'], handle: () => 'crash' as const, forMs: 400_000 };
    t.same((await play({ ...story, neighbourMs })).dead, ['poison']);
  });
}

t.test('a crashing record is found behind a slow record of its partition', async (t) => {
  const { dead } = await play({
    partitions: 1,
    stored: () => ['slow', 'poison'],
    handle: (value) => (value === 'poison' ? 'crash' : 35_000),
    forMs: 400_000,
    options: { order: 'none' },
  });
  t.same(dead, ['poison']);
});

for (const badStarts of [5, 6, 7, 20]) {
  t.test(`a good record is not blamed for ${badStarts} starts that other code has crashed`, async (t) => {
    let lastLife = 0;
    const { dead } = await play({
      partitions: 1,
      stored: () => ['good'],
      handle: (_value, life) => {
        lastLife = life;
        return 20_000;
      },
      crashesAfterMs: (life) => (life <= badStarts ? 10_000 : undefined),
      forMs: 400_000,
    });
    t.same(dead, []);
    t.equal(lastLife, badStarts + 1, 'the repaired program handles it');
  });
}
