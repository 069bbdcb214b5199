/**
 * Broker process of the fetch benchmark. Arguments: FOLDER GIGABYTES RECORDBYTES. Fills one partition, then listens on
 * three ports: one uses sendfile, one reads files into memory and writes them, and one demands TLS and a token. A message from the parent selects
 * the port for consumers. The answer contains the CPU time used and the delay of the event loop.
 */
import { tmpdir } from 'node:os';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { silentLogger } from '../../src/base/logger.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import type { ServiceRegistry } from '../../src/net/rpc/service.js';
import { SingleBroker } from '../../src/roles/broker/single-broker.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { tryZeroCopy } from '../../src/runtime/node/zero-copy.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import { encryptedServer } from './encrypted-server.js';
import { fillPartition } from './fetch-data.js';
import { endWithParent } from './load-child.js';

endWithParent();
const [folder, gigabytes, recordBytes] = process.argv.slice(2) as [string, string, string];
const copying = nodeRuntime(silentLogger);
const identity = { nodeId: 'bench', incarnation: 1, roles: ['broker'], clusterId: '' };
const servers = [new RpcServer(copying, identity)];
let zeroCopy = '';
const sending = nodeRuntime(silentLogger);
await tryZeroCopy(silentLogger, tmpdir()).then(
  (kernel) => {
    sending.net.useKernel(kernel);
    copying.files.useKernel(kernel);
  },
  (error: Error) => {
    zeroCopy = error.message;
  },
);
servers.push(new RpcServer(sending, identity));
const encrypted = await encryptedServer(sending, identity, folder);
servers.push(encrypted.server);

/** Registers the same handlers on both servers. */
const services: ServiceRegistry = {
  onCall: (method, handler) => {
    for (const server of servers) server.onCall(method, handler);
  },
  onStream: (method, handler) => {
    for (const server of servers) server.onStream(method, handler);
  },
  onSend: (method, handler) => {
    for (const server of servers) server.onSend(method, handler);
  },
};
const addresses: Address[] = [];
let named = 0;
const broker = await SingleBroker.start(copying, services, identity, () => addresses[named]!, {
  dataFolder: folder,
  autoCreateTopics: false,
});
const topicId = await broker.ensureTopic('bench', 1);
const log = broker.taskLog(topicId, 0);
await fillPartition(Number(gigabytes), Number(recordBytes), (records) => log.append(records, BatchClass.CLIENT));
for (const server of servers) {
  const isEncrypted = server === encrypted.server;
  addresses.push(await server.listen(isEncrypted ? encrypted.address : { host: '127.0.0.1', port: 0 }));
}
const liveTopicId = await broker.ensureTopic('live', 1);
const [copyingPort, sendingPort] = addresses.map(({ port }) => port);
process.send!({ topicId, liveTopicId, copyingPort, sendingPort, invitation: encrypted.invitation, zeroCopy });

const loop = monitorEventLoopDelay({ resolution: 1 });
loop.enable();
process.on('message', (way) => {
  named = ['copying', 'sending', 'encrypted'].indexOf(way as string);
  const { user, system } = process.cpuUsage();
  const { zeroCopyBytes, copiedBytes, coldReads } = sending.net.regions;
  const loopP99ms = loop.percentile(99) / 1e6;
  loop.reset();
  process.send!({ cpuSec: (user + system) / 1e6, zeroCopyBytes, copiedBytes, coldReads, loopP99ms });
});
