import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

async function stored(client: TaskdClient, topic = 'orders'): Promise<string[]> {
  const texts: string[] = [];
  const consumer = client.consumer({ topics: [topic], from: 'earliest', stopAtEnd: true });
  await consumer.run((record) => void texts.push(record.text()));
  return texts;
}

t.test("a new producer notices a topic that was created again since its client's last lookup", (t) =>
  onStage(async ({ client, newClient, elapse }) => {
    const other = newClient();
    await other.topics.create('orders', { partitions: 1 });
    await client.producer().send('orders', { value: 'old' });
    await other.topics.remove('orders');
    await other.topics.create('orders', { partitions: 1 });
    await elapse(61_000);
    await client.producer().send('orders', { value: 'new', delayMs: 1_000 });
    await elapse(3_000);
    t.same(await stored(other), ['new']);
  }),
);

t.test('delayed records are delivered while the disk is nearly full', (t) =>
  onStage(async ({ client, elapse, leaveFree }) => {
    await client.topics.create('orders', { partitions: 1 });
    await client.producer().send('orders', { value: 'due', delayMs: 30_000 });
    await elapse(20_000);
    leaveFree(1024 * 1024);
    await elapse(15_000);
    t.same(await stored(client), ['due']);
  }),
);

t.test('a running producer follows a topic that was created again, and reports one that was deleted', (t) =>
  onStage(async ({ client, newClient, elapse }) => {
    const other = newClient();
    const producer = client.producer();
    const send = (topic: string, value: string) => producer.send(topic, { value, delayMs: 1_000 });
    for (const topic of ['orders', 'gone']) {
      await other.topics.create(topic, { partitions: 1 });
      await send(topic, 'old');
      await other.topics.remove(topic);
    }
    await other.topics.create('orders', { partitions: 1 });
    const outcomes = await Promise.allSettled([send('orders', 'a'), send('gone', 'b'), send('orders', 'c')]);
    const refused = { reason: { code: ErrorCode.NOT_FOUND, message: /"gone"/ } };
    t.match(outcomes, [{ status: 'fulfilled' }, refused, { status: 'fulfilled' }]);
    await elapse(3_000);
    t.same(await stored(other), ['a', 'c']);
    t.same(await stored(other, 'dlq.delay'), ['old', 'old'], 'a record that was sent again or refused leaves no copy');
  }),
);

t.test('a member that does not read the retry topic still retries records after that topic was deleted', (t) =>
  onStage(async ({ client, newClient, elapse }) => {
    await client.topics.create('orders', { partitions: 1 });
    const retried: string[] = [];
    const members = [1, 2].map(() =>
      newClient().consumer({ group: 'g', topics: ['orders'], retry: { delaysMs: [500] } }),
    );
    for (const member of members) {
      void member.run((record) => {
        if (record.attempt === 1) throw new Error('not yet');
        retried.push(record.text());
      });
    }
    for (const value of ['before', 'after']) {
      await elapse(5_000);
      await client.producer().send('orders', { value });
      await elapse(10_000);
      await client.topics.remove('retry.g.orders');
    }
    t.same(retried, ['before', 'after']);
    await Promise.all(members.map((member) => member.close()));
  }),
);

t.test('a new producer and a new consumer see partitions that another client has added', (t) =>
  onStage(async ({ client, newClient }) => {
    const other = newClient();
    await other.topics.create('orders', { partitions: 1 });
    await stored(client);
    await other.topics.alter('orders', { partitions: 2 });
    await client.producer().send('orders', { value: 'a', partition: 1 });
    await other.topics.alter('orders', { partitions: 3 });
    await other.producer().send('orders', { value: 'b', partition: 2 });
    t.same((await stored(client)).sort(), ['a', 'b']);
  }),
);
