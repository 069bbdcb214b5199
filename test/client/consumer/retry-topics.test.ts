import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import { RetryTopics } from '../../../src/client/consumer/retry-topics.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import type { BrokerNetwork } from '../../../src/link/topic-directory.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import t from '../../support/tap.js';

/** A cluster with a topic `orders` of 8 partitions, in which `room` more partitions can be created. */
function network(room: number) {
  const partitions = new Map([['orders', 8]]);
  const topics = {
    knowsName: (name: string) => partitions.has(name),
    forgetNamed: () => {},
    named: async (name: string) => ({ partitions: partitions.get(name) }),
    ask: async (_method: unknown, request: { names?: string[]; name: string; partitions: number }) => {
      if (request.names !== undefined) return { topics: [{ partitions: partitions.get(request.names[0]!) }] };
      if (request.partitions > room) throw new TaskdError(ErrorCode.QUOTA, 'no room');
      partitions.set(request.name, request.partitions);
      return {};
    },
  };
  return { topics, runtime: nodeRuntime(silentLogger) } as unknown as BrokerNetwork;
}

const producer = { send: () => Promise.reject(new Error('not asked for')) };

t.test('a retry topic has as many partitions as its original topic, or one if the limit is reached', async (t) => {
  t.equal(await new RetryTopics(network(8), producer, 'g').partitionsOf('retry.g.orders', 'orders'), 8);
  t.equal(await new RetryTopics(network(1), producer, 'g').partitionsOf('retry.g.orders', 'orders'), 1);
  const full = new RetryTopics(network(0), producer, 'g');
  await t.rejects(full.partitionsOf('retry.g.orders', 'orders'), { code: ErrorCode.QUOTA });
});

t.test('if its copy is too large, the record becomes a dead letter without its value', async (t) => {
  const send = async (_topic: string, { value }: OutgoingRecord) => {
    if (value !== undefined) throw new TaskdError(ErrorCode.TOO_LARGE, 'too large');
    return { partition: 0, offset: 0, appendTimestampMs: 0 };
  };
  const position = { topic: 'orders', partition: 0, offset: 7, timestampMs: 0 };
  const record = new ConsumerRecord({
    ...position,
    key: undefined,
    value: Buffer.of(1),
    headers: [],
    failure: undefined,
  });
  const moved = await new RetryTopics(network(8), { send }, 'g', [1]).storeFailed(record, 'no', 'retry');
  t.match(moved, { topic: 'dlq.g.orders', failure: { isValueLeftOut: true } });
});
