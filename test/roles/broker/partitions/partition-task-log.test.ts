import { ErrorCode } from '../../../../src/base/errors.js';
import { LogSpace } from '../../../../src/roles/scheduler/core/tables/log/log-space.js';
import { RecordReader } from '../../../../src/roles/scheduler/shard/record-reader.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { taskLogConformance } from '../../../conformance/task-log.js';
import { BrokerNode, temporaryFolder } from '../../../support/broker-node.js';
import { GatedFiles } from '../../../support/gated-files.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import t from '../../../support/tap.js';

taskLogConformance(t, 'a partition of this process', async () => {
  const folder = temporaryFolder(t);
  const runtime = nodeRuntime(new MemoryLogger());
  const node = await BrokerNode.start(runtime, folder);
  const topicId = await node.broker.ensureTopic('taskd.test', 1);
  const log = node.broker.taskLog(topicId, 0);
  return { log, monotonicMs: () => runtime.clock.monotonicMs(), close: () => node.stop() };
});

t.test('a reader gets the whole of a long log, from files and from memory', async (t) => {
  const folder = temporaryFolder(t);
  const runtime = nodeRuntime(new MemoryLogger());
  let node = await BrokerNode.start(runtime, folder);
  const topicId = await node.broker.ensureTopic('taskd.test', 1);
  let log = node.broker.taskLog(topicId, 0);
  const value = new Uint8Array(50_000);
  for (let i = 0; i < 100; i++) await log.append([{ type: 1 + i, value }], BatchClass.OWNER);
  await node.stop();
  node = await BrokerNode.start(runtime, folder);
  t.teardown(() => node.stop());
  log = node.broker.taskLog(topicId, 0);
  const types: number[] = [];
  await log.append([{ type: 101 }], BatchClass.OWNER);
  await new Promise<void>((resolve) => {
    const subscription = log.read(0, {
      batch: ({ records }) => {
        for (const { type } of records) types.push(type);
      },
      caughtUp: () => {
        subscription.close();
        resolve();
      },
      lost: () => t.fail('lost'),
    });
  });
  t.same(
    types,
    Array.from({ length: 101 }, (_, i) => 1 + i),
  );
});

t.test('a read that fails temporarily is repeated, and the reader continues', async (t) => {
  const folder = temporaryFolder(t);
  const real = nodeRuntime(new MemoryLogger());
  const files = new GatedFiles(real.files);
  const runtime = { ...real, files: files.proxy };
  let node = await BrokerNode.start(runtime, folder);
  const topicId = await node.broker.ensureTopic('taskd.test', 1);
  await node.broker.taskLog(topicId, 0).append([{ type: 7 }], BatchClass.OWNER);
  await node.stop();
  node = await BrokerNode.start(runtime, folder);
  t.teardown(() => node.stop());
  files.failures = 2;
  const types: number[] = [];
  await new Promise<void>((resolve, reject) => {
    const subscription = node.broker.taskLog(topicId, 0).read(0, {
      batch: ({ records }) => {
        for (const { type } of records) types.push(type);
      },
      caughtUp: () => {
        subscription.close();
        resolve();
      },
      lost: () => reject(new Error('lost')),
    });
  });
  t.same(types, [7]);
  t.equal(files.failures, 0);
});

t.test('a read of single records decodes no others, and does not read on over large ones', async (t) => {
  const runtime = nodeRuntime(new MemoryLogger());
  const node = await BrokerNode.start(runtime, temporaryFolder(t));
  t.teardown(() => node.stop());
  const log = node.broker.taskLog(await node.broker.ensureTopic('taskd.test', 1), 0);
  const append = (count: number, bytes: number): Promise<readonly number[]> =>
    log.append(
      Array.from({ length: count }, (_, i) => ({ type: 1 + i, value: new Uint8Array(bytes) })),
      BatchClass.OWNER,
    );
  const [first, , third] = await Promise.all([append(1_000, 5), append(1_000, 200), append(1_000, 5)]);
  await Promise.all(Array.from({ length: 30 }, () => append(1, 50_000)));
  const [last] = await append(1, 5);
  let [passes, decoded] = [0, 0];
  const read: TaskLog['read'] = (offset, reader) => {
    passes++;
    return log.read(offset, {
      ...reader,
      batch(batch) {
        decoded += Object.keys(batch.records).length;
        reader.batch(batch);
      },
    });
  };
  const reader = new RecordReader({ read } as TaskLog, runtime.clock, new LogSpace());
  const offsets = [first[500]!, first[500]!, first[501]!, first[999]!, third[0]!, third[700]!, last!];
  t.same(
    (await reader.all(offsets)).map((record) => [record?.offset, record?.type]),
    [501, 501, 502, 1_000, 1, 701, 1].map((type, i) => [offsets[i], type]),
  );
  t.same({ passes, decoded }, { passes: 2, decoded: 6 });
});

t.test('append refuses a record that is too large and appends nothing', async (t) => {
  const runtime = nodeRuntime(new MemoryLogger());
  const node = await BrokerNode.start(runtime, temporaryFolder(t));
  t.teardown(() => node.stop());
  const log = node.broker.taskLog(await node.broker.ensureTopic('taskd.test', 1), 0);
  await t.rejects(log.append([{ type: 1 }, { value: new Uint8Array(5_000_000) }], BatchClass.OWNER), {
    code: ErrorCode.TOO_LARGE,
  });
  t.same(await log.append([{ type: 2 }], BatchClass.OWNER), [1], 'after the no-op');
});
