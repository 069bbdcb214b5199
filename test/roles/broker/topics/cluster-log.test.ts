import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ErrorCode } from '../../../../src/base/errors.js';
import { examineLogs, withLockedFolder } from '../../../../src/programs/taskctl/offline-logs.js';
import { ClusterLog } from '../../../../src/roles/broker/topics/cluster-log.js';
import {
  ClusterShard,
  clusterTopic,
  producerIdsTaken,
  topicCreated,
  topicDeleted,
} from '../../../../src/roles/broker/topics/cluster-shard.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import { BrokerNode, temporaryFolder } from '../../../support/broker-node.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { poll } from '../../../support/poll.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import t from '../../../support/tap.js';

const created = (topicId: number, name: string): NewRecord =>
  topicCreated({ ...clusterTopic, topicId, name, internal: false });

class Rig {
  readonly clock: ManualClock = new ManualClock();
  readonly tasks: MemoryTaskLog = new MemoryTaskLog(this.clock);
  readonly logger: MemoryLogger = new MemoryLogger();
  logStart = 0;
  trimError: Error | undefined;

  rollSegment(): void {}

  async trimBefore(offset: number): Promise<void> {
    if (this.trimError !== undefined) throw this.trimError;
    this.logStart = offset;
  }

  async settled<T>(promise: Promise<T>): Promise<T> {
    return (await Promise.all([promise, this.clock.settle()]))[0];
  }

  async append(...records: NewRecord[]): Promise<void> {
    await this.settled(this.tasks.append(records, BatchClass.OWNER));
  }

  async open(): Promise<{ shard: ClusterShard; log: ClusterLog }> {
    const shard = new ClusterShard();
    const log = new ClusterLog(shard, { tasks: this.tasks, partition: this, logger: this.logger, rewriteBytes: 1 });
    await this.settled(log.start());
    return { shard, log };
  }
}

t.test('a snapshot keeps the topics, the issued ids and the gaps between them', async (t) => {
  const rig = new Rig();
  await rig.append(created(5, 'b'), created(6, 'a'), created(90, 'gone'), topicDeleted(90));
  await rig.append(producerIdsTaken(2 ** 41, 1_000), producerIdsTaken(2 ** 42, 1_000));
  const first = await rig.open();
  await rig.settled(first.log.tidy());
  t.equal(rig.logStart, 6);
  const { shard } = await rig.open();
  t.same([...shard.topics()], [...first.shard.topics()]);
  t.same([shard.topicCount, shard.partitionCount, shard.topicIds.next], [2, 2, 91]);
  t.same(
    [5, 7, 90].map((id) => shard.wasDeleted(id)),
    [false, false, true],
  );
  t.same(
    [999, 1_000, 2 ** 41].map((id) => shard.hasProducerId(2 ** 41 + id)),
    [true, false, true],
  );
});

t.test('a snapshot that misses a record is refused, and nothing is deleted', async (t) => {
  const rig = new Rig();
  await rig.append(created(5, 'early'));
  const { log } = await rig.open();
  const late = rig.append(created(6, 'late'));
  await rig.settled(log.tidy());
  await late;
  t.equal(rig.logStart, 0);
  await rig.settled(log.tidy());
  t.equal(rig.logStart, 3);
  t.match([...(await rig.open()).shard.topics()], [{ name: 'early' }, { name: 'late' }]);
});

t.test('a failed trim is repeated without another snapshot', async (t) => {
  const rig = new Rig();
  await rig.append(created(5, 'a'));
  rig.trimError = new Error('the disk is full');
  await rig.settled((await rig.open()).log.tidy());
  t.match(rig.logger.lines, [{ level: 'warn' }]);
  rig.trimError = undefined;
  await rig.settled((await rig.open()).log.tidy());
  t.same([rig.logStart, rig.tasks.nextOffset], [1, 2]);
});

t.test('a trimmed log must begin with a snapshot', async (t) => {
  for (const logStart of [1, 2]) {
    const rig = new Rig();
    await rig.append(created(5, 'a'), created(6, 'b'));
    rig.logStart = logStart;
    await t.rejects(rig.open(), { code: ErrorCode.DATA_LOSS });
  }
});

t.test('a broker trims a long log when it starts, and taskctl log still finds the names', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = nodeRuntime(new MemoryLogger());
  let node = await BrokerNode.start(runtime, folder);
  const topicId = await node.broker.ensureTopic('kept', 1);
  const ids = Array.from({ length: 2_000 }, (_, i) => topicId + 1 + i);
  const records = ids.flatMap((id) => [created(id, 'gone'), topicDeleted(id)]);
  await node.broker.taskLog(0, 0).append(records, BatchClass.OWNER);
  await node.stop();
  const segments = (): string[] =>
    readdirSync(join(folder, 'data', '0', '0-1')).filter((name) => name.endsWith('.log'));
  const [oldest] = segments();
  node = await BrokerNode.start(runtime, folder);
  await poll(() => !segments().includes(oldest!));
  await node.stop();

  const { files } = runtime;
  const logs = await withLockedFolder(files, folder, (stopped) => examineLogs(files, folder, stopped, undefined));
  t.match(
    logs.find((log) => log.topicId === topicId),
    { topic: 'kept' },
  );
  t.match(
    logs.find((log) => log.topicId === 0),
    { verdict: 'good' },
  );
  node = await BrokerNode.start(runtime, folder);
  t.same(
    node.broker.topics.map(({ name }) => name),
    ['__groups', 'kept'],
  );
  t.ok((await node.broker.ensureTopic('new', 1)) > ids.at(-1)!);
  await node.stop();
});
