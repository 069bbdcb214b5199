import { ErrorCode } from '../../../src/base/errors.js';
import { Topics } from '../../../src/client/topics/topics.js';
import { brokerAndClient } from '../../support/broker-node.js';
import t from '../../support/tap.js';

const defaults = {
  retentionMs: 7 * 86_400_000,
  retentionBytes: 0,
  flushIntervalMs: 0,
  retryDelaysMs: [1_000, 10_000, 60_000, 600_000],
};

t.test('alter sets 0, resets with null, and keeps the rest', async (t) => {
  const { client } = await brokerAndClient(t);
  const topics = new Topics(client.topics);
  await topics.create('orders', { partitions: 2, retentionMs: 5_000, flushIntervalMs: 7, retryDelaysMs: [9] });
  const { partitions, config, configured } = await topics.alter('orders', {
    retentionMs: 0,
    retryDelaysMs: null,
    flushIntervalMs: undefined as never,
  });
  const set = { retentionMs: 0, flushIntervalMs: 7 };
  t.strictSame([partitions, configured, config], [2, set, { ...defaults, ...set }]);

  await t.rejects(topics.create('orders', { partitions: 2 }), { code: ErrorCode.ALREADY_EXISTS });
  t.match(await topics.create('orders', { partitions: 2, ifAbsent: true }), { configured });
  for (const change of [{ partitions: 0 }, { partitions: 2.5 }, { retentionMs: 1_000.5 }]) {
    await t.rejects(topics.alter('orders', change), { code: ErrorCode.INVALID });
  }

  await client.topics.named('orders');
  await topics.alter('orders', { partitions: 3 });
  t.equal((await client.topics.named('orders')).partitions, 3, "the client's producers see a change at once");
  await topics.remove('orders');
  await t.rejects(client.topics.named('orders'), { code: ErrorCode.NOT_FOUND });
  await t.rejects(topics.describe('orders'), { code: ErrorCode.NOT_FOUND });
});

t.test("list and describe pass on the broker's figures", async (t) => {
  const topic = { topicId: 9, name: 'own', partitions: 2, replicas: 3, internal: true };
  const state = { term: 4, logStart: 5, highWatermark: 6, logEnd: 7, bytes: 8 };
  const answer = {
    topics: [{ ...topic, leaders: [{ host: '' }, { host: 'b', port: 1 }] }],
    partitions: ['damaged', ''].map((problem, partition) => ({ ...state, partition, problem })),
  };
  const topics = new Topics({ ask: async () => answer } as never);
  const info = { ...topic, configured: {}, config: { ...defaults, retentionMs: 0 } };
  t.strictSame(await topics.list(), [info]);
  t.strictSame(await topics.describe('own'), {
    ...info,
    states: [
      { ...state, partition: 0, leader: undefined, problem: 'damaged' },
      { ...state, partition: 1, leader: 'b:1', problem: undefined },
    ],
  });
});
