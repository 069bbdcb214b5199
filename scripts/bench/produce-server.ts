/** Broker process of the produce benchmark. Argument: FOLDER. */
import { silentLogger } from '../../src/base/logger.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import { SingleBroker } from '../../src/roles/broker/single-broker.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { endWithParent } from './load-child.js';

endWithParent();
const folder = process.argv[2]!;
const runtime = nodeRuntime(silentLogger);
const identity = { nodeId: 'bench', incarnation: 1, roles: ['broker'], clusterId: '' };
const server = new RpcServer(runtime, identity);
let address: Address = { host: '127.0.0.1', port: 0 };
await SingleBroker.start(runtime, server, identity, () => address, { dataFolder: folder, autoCreateTopics: false });
address = await server.listen(address);
process.send!({ port: address.port, pid: process.pid });
