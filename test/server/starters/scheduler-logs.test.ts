import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MetricSet } from '../../../src/base/counters.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { schedulersGroup } from '../../../src/model/group-partition.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { describeGroup } from '../../../src/net/wire/methods.js';
import type { SingleBroker } from '../../../src/roles/broker/single-broker.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { roleNames } from '../../../src/server/role-names.js';
import { startRoles } from '../../../src/server/roles.js';
import { localLogs } from '../../../src/server/starters/scheduler-logs.js';
import t from '../../support/tap.js';

t.test('if the partitions of a known topic can not be created, the error gives the reason', async (t) => {
  const asked: unknown[] = [];
  let isFull = true;
  const broker = {
    topics: [{ name: 'taskd.jobs', topicId: 2, partitions: 8 }],
    ensureTopic: async (name: string, partitions: number) => {
      asked.push([name, partitions]);
      if (isFull) throw new TaskdError(ErrorCode.STORAGE_FULL, 'the disk is full');
      return 2;
    },
  } as unknown as SingleBroker;
  const runtime = nodeRuntime(silentLogger);
  const connections = new Connections(runtime, { clientId: 'test', kind: 'scheduler' });
  const logs = localLogs(runtime, connections, broker, { host: '127.0.0.1', port: 1 }, Promise.resolve());
  await t.rejects(logs.ensureTopic('taskd.jobs', 4), { code: ErrorCode.STORAGE_FULL });
  isFull = false;
  t.same(await logs.ensureTopic('taskd.jobs', 4), { topicId: 2, partitions: 8 }, 'the number is kept');
  t.same(await logs.ensureTopic('new', 4), { topicId: 2, partitions: 4 });
  t.same(asked, [
    ['taskd.jobs', 8],
    ['taskd.jobs', 8],
    ['new', 4],
  ]);
});

t.test('a standalone server gets its shards even if it can not reach the address that it advertises', async (t) => {
  const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-test-'));
  const runtime = nodeRuntime(silentLogger);
  const reserved = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 });
  await reserved.release();
  const listen = reserved.address;
  const options = { roles: roleNames, listen, dataFolder, nameServers: [], shards: 2, nodeId: undefined };
  const roles = await startRoles(runtime, { ...options, advertise: { host: '127.0.0.1', port: 1 } }, new MetricSet());
  t.teardown(async () => {
    await roles.stop();
    rmSync(dataFolder, { recursive: true, force: true });
  });
  const connection = await dial(runtime, listen, { clientId: 'test', kind: 'client' });
  const members = async (): Promise<number> => {
    const { message } = await connection.call(describeGroup, { group: schedulersGroup });
    return message.members.length;
  };
  while ((await members().catch(() => 0)) === 0) await new Promise(setImmediate);
  t.equal(await members(), 1);
  connection.close();
});
