import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, Retry } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TableRoom } from '../../src/base/table-room.js';
import { TaskdClient } from '../../src/client/client.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { register } from '../../src/net/wire/methods.js';
import { LastLevelCore } from '../../src/roles/broker/delay/last-level-core.js';
import { ProducerTable, producerExpiryMs } from '../../src/roles/broker/partitions/producer-table.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { startRoles } from '../../src/server/roles.js';
import { temporaryFolder } from '../support/broker-node.js';
import { MIB, ModelMemory } from '../support/model-memory.js';
import t from '../support/tap.js';

const quota = (what: string) => ({ code: ErrorCode.QUOTA, message: new RegExp(`${what}.*--memory-max`) });

async function repeat(count: number, action: (i: number) => Promise<unknown>): Promise<void> {
  for (let i = 0; i < count; i++) await action(i);
}

t.test('a full server refuses new entries of its tables, and serves the existing ones', async (t) => {
  // With this limit, memory is always full, and at most three entries are assured.
  const memoryGauge = new ModelMemory();
  memoryGauge.limitBytes = MIB / 16;
  const runtime = nodeRuntime(silentLogger, 128 * MIB);
  const listen = { host: '127.0.0.1', port: 0 };
  const options = {
    listen,
    dataFolder: temporaryFolder(t),
    nameServers: [],
    shards: 1,
    nodeId: undefined,
    memoryGauge,
  };
  const roles = await startRoles(runtime, { ...options, roles: ['nameserver', 'broker'] }, new MetricSet());
  const client = new TaskdClient({ servers: `127.0.0.1:${roles.address.port}` });
  const connections = new Connections(runtime, { clientId: 'tester', kind: 'client' });
  try {
    await client.topics.create('t', { partitions: 1 });
    const producer = client.producer();
    await producer.send('t', { value: 'x' });
    await t.rejects(
      repeat(4, () => client.producer().send('t', { value: 'x' })),
      quota('more producers'),
    );
    await producer.send('t', { value: 'x' });

    await t.rejects(
      repeat(9, (i) => client.groups.reset(`g${i}`, { topic: 't', to: 'latest' })),
      quota('more groups'),
    );
    await client.groups.reset('g0', { topic: 't', to: 'earliest' });
    await client.groups.remove('g0');

    const cancel = async () =>
      client.cancelDelayed((await producer.send('t', { value: 'x', delayMs: 3_600_000 })).delayedId!);
    await t.rejects(repeat(3, cancel), quota('more cancellations'));

    const instance = { namespace: 'n', instanceId: 'i', addresses: [roles.address], version: { incarnation: 1 } };
    const add = (service: string) =>
      connections.to(roles.address).call(register, { instance: { ...instance, service } });
    await t.rejects(add('billing'), { ...quota('more instances'), retry: Retry.AFTER });
    await add('taskd.scheduler');

    await t.rejects(client.topics.create('wide', { partitions: 641 }), quota('limit: 640'));
    await client.topics.remove('t');
  } finally {
    await connections.close();
    await client.close();
    await roles.stop();
  }
});

t.test('a burst counts before it is measured, and garbage does not count', async (t) => {
  const memory = new ModelMemory();
  memory.garbageBytes = 100 * MIB;
  let nowMs = 0;
  const room = new TableRoom(memory, () => nowMs);
  const fits = () => room.refusal('groups', () => 100, 30 * MIB) === undefined;
  t.same([fits(), fits(), fits(), fits(), memory.collections], [true, true, false, false, 1]);
  nowMs += 1_000;
  t.ok(fits());
});

t.test('a new producer may take the place of an idle one', async (t) => {
  const table = new ProducerTable();
  const batch = { producerEpoch: 0, baseSequence: 0, lastSequence: 0, baseOffset: 0, recordCount: 1 };
  table.replay({ ...batch, producerId: 1, appendTimestamp: 1 });
  t.same(
    [table.wouldGrow(1, 2), table.wouldGrow(2, 2), table.wouldGrow(2, producerExpiryMs + 2)],
    [false, true, false],
  );
});

t.test('a small server loads few delayed records at a time', async (t) => {
  const fields = { key: undefined, value: undefined, headers: [], timestampDelta: 0, type: 0, origin: 0 };
  const record = { ...fields, offset: 0, deliverAtMs: 1, targetTopicId: 1, targetPartition: 0 };
  for (const [bytes, count] of [
    [100, 6_250],
    [MIB, 2],
  ] as const) {
    const core = new LastLevelCore(0, {}, { memoryLimitBytes: 256 * MIB });
    for (let offset = 0; core.hasRoom; offset++) core.arrived({ offset, record, timestampMs: 0, bytes });
    t.same([core.held, core.isCrowded], [count, true]);
  }
});
