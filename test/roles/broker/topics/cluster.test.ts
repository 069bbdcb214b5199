import { ErrorCode } from '../../../../src/base/errors.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { Cluster } from '../../../../src/roles/broker/topics/cluster.js';
import {
  clusterPartitionsMax,
  reservedPartitions,
  topicPartitionsMax,
} from '../../../../src/roles/broker/topics/cluster-shard.js';
import { SeededRandom } from '../../../../src/runtime/seeded-random.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';

t.test('the total number of partitions is limited, even after a restart', async (t) => {
  const clock = new ManualClock();
  const log = new MemoryTaskLog(clock);
  const partition = { logStart: 0, rollSegment: () => {}, trimBefore: async () => {} };
  const started = async (): Promise<Cluster> => {
    const cluster = new Cluster({ tasks: log, partition, logger: silentLogger }, new SeededRandom(1));
    const start = cluster.start();
    await clock.settle();
    await start;
    return cluster;
  };
  const create = async (cluster: Cluster, name: string, partitions: number): Promise<unknown> => {
    const created = cluster.createTopic({ name, partitions, replicas: 1, ifAbsent: false }).catch((error) => error);
    await clock.settle();
    return created;
  };
  const first = await started();
  const topics = clusterPartitionsMax / topicPartitionsMax;
  for (let i = 1; i < topics; i++) await create(first, `t${i}`, topicPartitionsMax);
  t.match(await create(first, 'last', topicPartitionsMax - 1), { name: 'last' });
  t.match(await create(first, 'more', 2), { code: ErrorCode.QUOTA, message: /"more" needs 2 more partitions/ });
  first.close();
  const second = await started();
  t.match(await create(second, 'more', 2), { code: ErrorCode.QUOTA });
  t.match(await create(second, 'one', 1), { name: 'one', partitions: 1 });
  t.match(await create(second, 'two', 1), { code: ErrorCode.QUOTA }, 'all partitions are used up');

  t.match(await create(second, '__delay.1', 4), { name: '__delay.1' }, "the brokers' own topics can always be created");
  const reserved = reservedPartitions;
  t.match(await create(second, 'retry.g.t1', reserved - 1), { name: 'retry.g.t1' }, 'retry topics can use the reserve');
  t.match(await create(second, 'dlq.g.t1', 2), { code: ErrorCode.QUOTA, message: /needs 2 more partitions/ });
  t.match(await create(second, 'dlq.g.t1', 1), { name: 'dlq.g.t1' });
  t.match(await create(second, '__delay.2', 4), { name: '__delay.2' });
  const altered = second
    .alterTopic({ name: 'one', partitions: 1, config: { retentionMs: 0 }, unset: [] })
    .catch((error) => error);
  await clock.settle();
  t.match(await altered, { config: { retentionMs: 0 } }, 'settings can be changed above the limit');
  second.close();
});
