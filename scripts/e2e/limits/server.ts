/**
 * The server of `npm run limits`: a standalone server on 127.0.0.1, but protected as if other hosts could reach it.
 *   server.js FOLDER HOST_CONNECTIONS
 * Prints a line of JSON with connection strings: { good, neighbour }. Then it prints each warning as `warning: …`.
 */
import { MetricSet } from '../../../src/base/counters.js';
import { type Logger, silentLogger } from '../../../src/base/logger.js';
import { NodeNet } from '../../../src/runtime/node/node-net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { roleNames } from '../../../src/server/role-names.js';
import { startRoles } from '../../../src/server/roles.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { Protection } from '../../../src/server/security/protection.js';

const [folder, hostConnections] = process.argv.slice(2);
const tell = (fields: object, message: string): void => {
  const { reason = '' } = fields as { reason?: string };
  process.stdout.write(`warning: ${message}: ${reason}\n`);
};
const logger: Logger = { ...silentLogger, warn: tell, error: tell, child: () => logger };
const net = new NodeNet(logger, Number(hostConnections));
const runtime = { ...nodeRuntime(logger), net };
const keeper = await ClusterKeeper.open(folder!, () => Date.now());
const options = {
  roles: roleNames,
  listen: { host: '127.0.0.1', port: 0 },
  dataFolder: folder!,
  nameServers: [],
  shards: 1,
  nodeId: undefined,
  protection: new Protection(runtime, keeper),
};
const { address } = await startRoles(runtime, options, new MetricSet());
const invite = (app: string): Promise<string> =>
  keeper.invite(address, app, [`manage:${app}`, `work:${app}`, 'produce:*']);
process.stdout.write(`${JSON.stringify({ good: await invite('good'), neighbour: await invite('neighbour') })}\n`);
