import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { Membership } from '../../src/server/membership.js';
import { roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { spy } from '../support/spy.js';
import t from '../support/tap.js';

t.test('a disk that fails while the server registers ends the start without an unhandled rejection', async (t) => {
  const world = new SimWorld(1);
  const server = world.process('server');
  spy(t, Membership.prototype, 'register', () => (server.disk.failingSyncs = Number.POSITIVE_INFINITY));
  const listen = { host: '127.0.0.1', port: 7400 };
  const options = {
    dataFolder: '/data/taskd',
    nameServers: [],
    nodeId: undefined,
    listen,
    roles: roleNames,
    shards: 2,
  };
  let failure: unknown;
  server.start(async (runtime) => {
    await startRoles(runtime, options, new MetricSet()).catch((error: unknown) => (failure = error));
  });
  await t.resolves(world.run({ untilMs: 60_000 }));
  t.ok(isTaskdError(failure, ErrorCode.STORAGE_FAILED, ErrorCode.OUTCOME_UNKNOWN), `the start has failed: ${failure}`);
});
