import { readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { ErrorCode } from '../../../src/base/errors.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { IssuedTokens, TokenFile } from '../../../src/server/security/issued-tokens.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { ClusterMember } from '../../../src/server/security/member.js';
import { SecurityFolder } from '../../../src/server/security/security-folder.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { identity, MemoryLogger } from '../../support/rpc-pair.js';
import { needsLinux } from '../../support/systems.js';
import t from '../../support/tap.js';

const options = needsLinux('writes to /dev/full');

/** Makes the next write of each file fail with ENOSPC. */
function fill(folder: string, ...names: string[]): void {
  for (const name of names) symlinkSync('/dev/full', join(folder, 'security', `${name}.new`));
}

const leftovers = (folder: string) => readdirSync(join(folder, 'security')).filter((name) => name.endsWith('.new'));
const warnings = (...reasons: RegExp[]) => reasons.map((reason) => ({ level: 'warn', fields: { reason } }));

t.test('the creator starts on a full disk, even if its certificate must be renewed', options, async (t) => {
  const folder = temporaryFolder(t);
  const address = { host: '127.0.0.1', port: 7400 };
  const first = await ClusterKeeper.open(folder, Date.now);
  await first.inviteLocalAdmin(address);
  fill(folder, 'server.pem', 'admin');
  const log = new MemoryLogger();
  const keeper = await ClusterKeeper.open(folder, () => Date.now() + 61 * 86_400_000, log);
  await keeper.inviteLocalAdmin(address);
  t.notOk(first.identity.key.includes(keeper.identity.key.trim()), 'it uses the new certificate');
  t.match(log.lines, warnings(/server\.pem cannot be written \(ENOSPC\)/, /admin cannot be written/));
  t.same(leftovers(folder), []);
  const kept = parseServers((await new SecurityFolder(folder).read('admin'))!.trim());
  await t.resolves(keeper.access.check(kept.credentials!.token));
});

t.test('a member starts on a full disk, and writes no file that is up to date', options, async (t) => {
  const log = new MemoryLogger();
  const runtime = nodeRuntime(new MemoryLogger());
  const keeper = await ClusterKeeper.open(temporaryFolder(t), Date.now);
  const port = await reservePort(runtime.net, { host: '127.0.0.1', port: 0 }, keeper.identity);
  const server = new RpcServer({ ...runtime, net: port.net }, identity, 100, keeper.access);
  keeper.register(server);
  await server.listen(port.address);
  t.teardown(() => server.close());
  const entry = parseServers(await keeper.invite(port.address, 'nodes', ['node']));
  const folder = temporaryFolder(t);
  await ClusterMember.join(runtime, entry, 'n2', folder);
  fill(folder, 'token-key.pem', 'server.pem');
  await ClusterMember.join(nodeRuntime(log), entry, 'n2', folder);
  t.match(log.lines, warnings(/server\.pem cannot be written/));
  t.same(leftovers(folder), ['token-key.pem.new'], 'only the link that was never opened is left');
});

t.test('a revocation on a full disk fails, holds in memory, and is stored when there is space', options, async (t) => {
  const path = t.testdir({ security: {} });
  const open = async () => new IssuedTokens(await TokenFile.open(new SecurityFolder(path)));
  const claims = (id: string) => ({ id, name: id, rights: ['view'], issuedMs: 1, expiresMs: undefined });
  const tokens = await open();
  await tokens.add(claims('leaked'), 1);
  fill(path, 'tokens.json');
  await t.rejects(tokens.add(claims('new'), 1), { code: ErrorCode.STORAGE_FULL });
  t.equal(tokens.listed(1).length, 1);

  fill(path, 'tokens.json');
  const message = /revocation is not stored.*tokens\.json cannot be written/;
  await t.rejects(tokens.revoke('leaked', 2), { code: ErrorCode.STORAGE_FULL, message });
  t.same(tokens.revoked(2), ['leaked']);
  fill(path, 'tokens.json');
  await t.rejects(tokens.settle(2));
  await tokens.settle(2);
  t.same((await open()).revoked(2), ['leaked']);
});
