/** Programs that keep records in buffers of their own: streams, exports and manual commits. */
import { readFileSync } from 'node:fs';
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Consumer } from '../../../src/client/consumer/consumer.js';
import t from '../../support/tap.js';
import { ConsumerRig } from './rig.js';

const group = 'billing';
const fast = { group, commitIntervalMs: 20 };

/** Runs the example of a page that contains `text`, with `scope` in place of its setup. */
function runExample(path: string, text: string, scope: object): Promise<void> {
  const page = readFileSync(new URL(`../../../../docs/${path}`, import.meta.url), 'utf8');
  const examples = Array.from(page.matchAll(/```js\n([\s\S]*?)```/g), ([, code]) => code!);
  const setup = /^(import |const (client|insertAll) =|await client\.|console\.).*/gm;
  const code = examples.find((each) => each.includes(text))!.replace(setup, '');
  return new Function(...Object.keys(scope), `return (async () => {${code}})()`)(...Object.values(scope));
}

t.test('in a group, records() needs autoCommit, so a stream commits nothing that it has not stored', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('a', 'b', 'c');
  const full = () => new Writable({ objectMode: true, write: (_, __, done) => done(new Error('the disk is full')) });
  const message = /needs the option autoCommit.* run\(\) or runBatch\(\)/;
  await t.rejects(pipeline(rig.consumer(fast).records(), full()), { codeName: 'INVALID', message });
  const manual = rig.consumer({ ...fast, autoCommit: false });
  await t.rejects(pipeline(manual.records(), full()), /the disk is full/);
  await manual.close();
  const seen: string[] = [];
  for await (const record of rig.consumer({ ...fast, autoCommit: true }).records()) {
    if (seen.push(record.text()) === 3) break;
  }
  t.same(seen, ['a', 'b', 'c']);
});

t.test('the export in docs/guide/consuming.md never appends two batches at the same time', async (t) => {
  const rig = await ConsumerRig.start(t, 4);
  await rig.send(...[0, 1, 2, 3].map((partition) => ({ value: 'a', partition })));
  const events: string[] = [];
  let consumer: Consumer;
  const client = { consumer: (options: object) => (consumer = rig.consumer({ ...options, topics: ['orders'] })) };
  const appendFile = async () => {
    events.push('begin');
    await rig.roundTrip();
    if (events.push('end') === 8) void consumer.close();
  };
  await runExample('guide/consuming.md', 'appendFile(', { client, appendFile });
  t.equal(events.join(' '), 'begin end begin end begin end begin end');
});

t.test(
  'onRevoked can commit buffered records, in a rebalance and at close; a later commit names the cause',
  async (t) => {
    const rig = await ConsumerRig.start(t, 2);
    await rig.send({ value: 'a', partition: 0 }, { value: 'b', partition: 1 });
    let seen = 0;
    let revoked = 0;
    const consumer: Consumer = rig.consumer({
      group,
      autoCommit: false,
      onRevoked: async (partitions) => {
        await consumer.commit(partitions.map((each) => ({ ...each, offset: 2 })));
        revoked++;
        rig.changed();
      },
    });
    void consumer.run(() => {
      seen++;
      rig.changed();
    });
    await rig.until(() => seen === 2);
    void rig.consumer({ group, autoCommit: false }).run(() => {});
    await rig.until(() => revoked === 1);
    await consumer.close();
    t.match(await rig.committed(group), { 'orders/0': 2, 'orders/1': 2 });
    await t.rejects(
      consumer.commit([{ topic: 'orders', partition: 0, offset: 2 }]),
      /has moved or the consumer is closed/,
    );
  },
);

t.test('onRevoked gets idle partitions in one call, and its calls never overlap', async (t) => {
  const rig = await ConsumerRig.start(t, 4);
  await rig.send(...[0, 1, 2, 3].map((partition) => ({ value: 'a', partition })));
  const events: string[] = [];
  let seen = 0;
  const onRevoked = async (partitions: readonly { partition: number }[]): Promise<void> => {
    events.push(
      partitions
        .map(({ partition }) => partition)
        .sort()
        .join(),
    );
    rig.changed();
    await rig.roundTrip();
    events.push('end');
    if (events.length === 2) throw new Error('the disk is full');
    await consumer.commit();
  };
  const consumer: Consumer = rig.consumer({ group, autoCommit: false, onRevoked });
  void consumer.run(async ({ partition }) => {
    seen++;
    rig.changed();
    if (partition === 3) await rig.until(() => events.length > 0);
  });
  await rig.until(() => seen === 4);
  await nextTurn();
  await consumer.close();
  t.same(events, ['0,1,2', 'end', '3', 'end']);
  t.same(await rig.committed(group), { 'orders/3': 2 });
});

t.test('commit refuses offsets that are not in a list', async (t) => {
  const rig = await ConsumerRig.start(t);
  const one = { topic: 'orders', partition: 0, offset: 1 };
  await t.rejects(rig.consumer(fast).commit(one as never), /commit needs a list/);
});

t.test(
  'the buffer in docs/reference/procedures/manual-commits.md commits only stored records, also after a failed write',
  async (t) => {
    const rig = await ConsumerRig.start(t, 2);
    await rig.send(...Array.from({ length: 500 }, (_, i) => ({ value: String(i), partition: i % 2 })));
    const stored = [0, 0];
    let hasFailed = false;
    const client = { consumer: (options: object) => rig.consumer({ ...options, topics: ['orders'] }) };
    const insertAll = async (records: { partition: number }[]) => {
      await rig.roundTrip();
      const { partition } = records[0]!;
      if (partition === 1 && stored[1] === 100 && !hasFailed) {
        hasFailed = true;
        throw new Error('the disk is full');
      }
      stored[partition]! += records.length;
    };
    const example = runExample('reference/procedures/manual-commits.md', 'insertAll(', { client, insertAll });
    await t.rejects(example, /the disk is full/);
    t.equal(stored[1], 100);
    t.same(await rig.committed('warehouse'), { 'orders/0': stored[0]! + 1, 'orders/1': 101 });
  },
);
