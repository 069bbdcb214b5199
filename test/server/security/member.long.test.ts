import { ErrorCode } from '../../../src/base/errors.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { NetError } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { ClusterMember } from '../../../src/server/security/member.js';
import { Protection } from '../../../src/server/security/protection.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { identity, MemoryLogger } from '../../support/rpc-pair.js';
import t, { type Test } from '../../support/tap.js';

const unverified = { code: ErrorCode.UNAUTHENTICATED, message: /could not be verified/ };

/** Starts the creator of a new cluster. */
async function creator(t: Test) {
  const runtime = nodeRuntime(new MemoryLogger());
  const keeper = await ClusterKeeper.open(temporaryFolder(t), () => Date.now());
  const port = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 }, keeper.identity);
  const server = new RpcServer({ ...runtime, net: port.net }, identity, 100, keeper.access);
  keeper.register(server);
  await server.listen(port.address);
  t.teardown(() => server.close());
  return { keeper, port, entry: parseServers(await keeper.invite(port.address, 'nodes', ['node'])) };
}

t.test("a member stays in service if the creator's address has a certificate of another cluster", async (t) => {
  const [own, other] = [await creator(t), await creator(t)];
  const log = new MemoryLogger();
  const runtime = nodeRuntime(log);
  const folder = temporaryFolder(t);
  const member = await ClusterMember.join(runtime, own.entry, 'n2', folder);
  own.port.renew(other.keeper.identity);

  await t.rejects(member.refresh(), unverified);
  t.notOk(new Protection(runtime, member).isOutOfService);
  await t.resolves(member.access.check(own.entry.credentials!.token));

  const restarted = await ClusterMember.join(runtime, own.entry, 'n2', folder);
  t.ok(restarted.identity.key.includes(member.identity.key.trim()));
  t.match(log.lines.at(-1), { message: /could not be verified: using the certificate from the last start/ });
  await t.rejects(ClusterMember.join(runtime, own.entry, 'n3', undefined), unverified, 'a first join fails');
});

t.test('a member skips an address of another cluster, and keeps no certificate of another cluster', async (t) => {
  const [own, other] = [await creator(t), await creator(t)];
  const runtime = nodeRuntime(new MemoryLogger());
  const folder = temporaryFolder(t);
  const servers = [other.port.address, own.port.address];
  await t.resolves(ClusterMember.join(runtime, { ...own.entry, servers }, 'n2', folder));
  await t.rejects(
    ClusterMember.join(runtime, { ...other.entry, servers: own.entry.servers }, 'n2', folder),
    unverified,
  );
});

t.test('after the keys were replaced, a member waits for them instead of using the old ones', async (t) => {
  const [old, fresh] = [await creator(t), await creator(t)];
  const log = new MemoryLogger();
  const runtime = nodeRuntime(log);
  const folder = temporaryFolder(t);
  await ClusterMember.join(runtime, old.entry, 'n2', folder);
  let isDown = true;
  const net = Object.create(runtime.net, {
    dial: {
      value: (...call: Parameters<typeof runtime.net.dial>) => {
        if (!isDown) return runtime.net.dial(...call);
        isDown = false;
        return Promise.reject(new NetError('ECONNREFUSED', 'refused'));
      },
    },
  });
  const member = await ClusterMember.join({ ...runtime, net }, fresh.entry, 'n2', folder);
  t.match(log.lines.at(-1), { message: /waiting for a server with the cluster's keys/ });
  await t.rejects(member.access.check(old.entry.credentials!.token));
  await t.resolves(member.access.check(fresh.entry.credentials!.token));
});

t.test(
  'a cluster is new until it has issued a token, so that a failed first start loses no connection string',
  async (t) => {
    const folder = temporaryFolder(t);
    const open = () => ClusterKeeper.open(folder, () => Date.now());
    await open();
    const second = await open();
    await second.invite({ host: 'h', port: 1 }, 'nodes', ['node']);
    t.same([second.isNew, (await open()).isNew], [true, false]);
  },
);
