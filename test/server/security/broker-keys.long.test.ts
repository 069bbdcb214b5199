import { cpSync, existsSync, mkdirSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { freePort } from '../../../scripts/support/programs.js';
import { type AskServer, TokenClient } from '../../../src/admin/operations/token-manager.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { ClusterEntry } from '../../../src/discovery/connection-string.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { compareTokens, storeTokens } from '../../../src/net/wire/methods.js';
import type { Address } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { reservePort } from '../../../src/server/reserved-port.js';
import { isRenewalDue, validToMs } from '../../../src/server/security/authority.js';
import { BrokerKeys } from '../../../src/server/security/broker-keys.js';
import { hasClusterKeys } from '../../../src/server/security/creator.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { readKeyCopy } from '../../../src/server/security/key-copy.js';
import { ClusterMember } from '../../../src/server/security/member.js';
import { refuseSecondKeys, withOtherBrokers } from '../../../src/server/security/other-brokers.js';
import { SecurityFolder } from '../../../src/server/security/security-folder.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { identity } from '../../support/rpc-pair.js';
import t, { type Test } from '../../support/tap.js';

const runtime = nodeRuntime(silentLogger);

/** The security of three brokers, with real TLS and folders. Nothing runs on a timer: the tests call `refresh`. */
class Brokers {
  readonly keys: BrokerKeys[] = [];
  readonly addresses: readonly Address[];
  /** The brokers that start with only the first three addresses. */
  readonly short = new Set<number>();
  readonly folders: readonly string[];
  /** A node token. The string names only broker 0. */
  join!: ClusterEntry;
  aheadMs = 0;
  readonly #stops: (() => void)[] = [];

  constructor(t: Test, ports: readonly number[]) {
    this.addresses = ports.map((port) => ({ host: '127.0.0.1', port }));
    this.folders = ports.map(() => temporaryFolder(t));
    t.teardown(() => this.stop(...ports.keys()));
  }

  /** Broker 0 has created the cluster. None runs. */
  static async create(t: Test, length = 3): Promise<Brokers> {
    const brokers = new Brokers(t, await Promise.all(Array.from({ length }, () => freePort())));
    const creator = await ClusterKeeper.open(brokers.folders[0]!, () => Date.now());
    brokers.join = parseServers(await creator.invite(brokers.addresses[0]!, 'nodes', ['node']));
    return brokers;
  }

  /** All run, and have the keys. */
  static async shared(t: Test): Promise<Brokers> {
    const brokers = await Brokers.create(t);
    await brokers.start(0, 1, 2);
    await brokers.keys[0]!.refresh();
    return brokers;
  }

  async start(...indexes: number[]): Promise<void> {
    for (const i of indexes) {
      const [dataFolder, address] = [this.folders[i]!, this.addresses[i]!];
      const others = this.addresses.slice(0, this.short.has(i) ? 3 : 5).filter((each) => each !== address);
      const cluster = (await hasClusterKeys(dataFolder, this.join, ['broker'], true))
        ? await ClusterKeeper.open(dataFolder, () => Date.now() + this.aheadMs)
        : await ClusterMember.join(runtime, withOtherBrokers(this.join, others), `n${i}`, dataFolder);
      const keys = new BrokerKeys(runtime, cluster, { dataFolder, nodeId: `n${i}`, others });
      const port = await reservePort(runtime.net, address, keys.identity);
      const server = new RpcServer({ ...runtime, net: port.net }, identity, 100, keys.access);
      keys.register(server);
      await server.listen(address);
      this.keys[i] = keys;
      this.#stops[i] = () => {
        keys.stop();
        server.close();
      };
    }
  }

  stop(...indexes: number[]): void {
    for (const i of indexes) this.#stops[i]?.();
  }

  loseDisk(i: number): void {
    this.stop(i);
    rmSync(this.fileOf(i, ''), { recursive: true });
  }

  fileOf(i: number, name: string): string {
    return `${this.folders[i]}/security/${name}`;
  }

  get haveKeys(): boolean[] {
    return this.keys.map(({ hasKeys }) => hasKeys);
  }

  readonly ask: AskServer = async (address, method, request) => {
    const { credentials } = this.keys[0]!;
    const connection = await dial(runtime, address, { clientId: 'test', kind: 'client', credentials }, 10_000);
    try {
      return (await connection.call(method, request)).message;
    } finally {
      connection.close();
    }
  };

  /** A client that asks these brokers, in this order. */
  tokensAt(...indexes: number[]): TokenClient {
    const servers = indexes.map((i) => this.addresses[i]!);
    return new TokenClient({ ...this.join, servers }, this.ask, async () => servers);
  }

  /** Resolves with the secret. */
  async issue(i: number, name: string): Promise<string> {
    const { connectionString } = await this.tokensAt(i).issue(name, ['view'], undefined);
    return parseServers(connectionString).credentials!.token;
  }
}

t.test('added brokers get the keys only when no broker can count two of three as a majority', async (t) => {
  const brokers = await Brokers.create(t, 5);
  for (const i of [0, 1, 2]) brokers.short.add(i);
  await brokers.start(0, 1, 2);
  await brokers.keys[0]!.refresh();
  const lengthen = async (...indexes: number[]): Promise<void> => {
    brokers.stop(...indexes);
    for (const i of indexes) brokers.short.delete(i);
    await brokers.start(...indexes);
  };
  await lengthen(0, 1, 3, 4);
  await brokers.keys[0]!.refresh();
  t.same(brokers.haveKeys, [true, true, true, false, false], 'a broker has the short list');
  await brokers.issue(0, 'meanwhile');

  const file = { id: 3, count: 3, clusterId: 'c', founding: 1, stamp: 1, seen: [] };
  writeFileSync(`${brokers.folders[2]}/brokers`, JSON.stringify(file));
  await lengthen(2, 0);
  await brokers.keys[0]!.refresh();
  t.same(brokers.haveKeys, [true, true, true, false, false], 'it can still return to that list');

  writeFileSync(`${brokers.folders[2]}/brokers`, JSON.stringify({ ...file, count: 5 }));
  await brokers.keys[0]!.refresh();
  t.same(brokers.haveKeys, [true, true, true, true, true]);
});

t.test('the keys are copied once all brokers are running, and tokens need a majority', async (t) => {
  const brokers = await Brokers.create(t);
  await brokers.start(0, 1);
  await brokers.keys[0]!.refresh();
  t.same(brokers.haveKeys, [true, false]);
  const lack = {
    code: ErrorCode.NOT_READY,
    message: /majority.*gets the keys once all brokers are running.*does not answer/,
  };
  await t.rejects(brokers.tokensAt(1, 0).issue('web', ['view'], undefined), lack);

  await brokers.start(2);
  await brokers.keys[0]!.refresh();
  t.same(brokers.haveKeys, [true, true, true]);
  t.same(
    (await brokers.tokensAt(2).list()).map(({ name }) => name),
    ['nodes'],
  );

  await brokers.tokensAt(1).revoke('nodes');
  await t.resolves(brokers.keys[1]!.refresh(), 'a broker with the keys does not need its node token');
  await t.resolves(brokers.keys[0]!.access.check(brokers.keys[1]!.credentials.token));
  const answer = await brokers.ask(brokers.addresses[1]!, compareTokens, {});
  t.notMatch(JSON.stringify(answer), /PRIVATE/, 'a token gets the list, but no keys');
});

t.test('a revocation survives the loss of the disk that has acknowledged it', async (t) => {
  const brokers = await Brokers.shared(t);
  brokers.stop(2);
  const token = await brokers.issue(0, 'web');
  await brokers.tokensAt(0).revoke('web');
  brokers.loseDisk(0);
  brokers.stop(1);

  await brokers.start(2, 0);
  await brokers.keys[2]!.refresh();
  t.same(brokers.haveKeys, [false, true, true], 'an outdated list is not copied');
  await t.rejects(brokers.tokensAt(2).list(), { code: ErrorCode.NOT_READY });

  await brokers.start(1);
  await brokers.keys[2]!.refresh();
  for (const { access } of brokers.keys) await t.rejects(access.check(token), /was revoked/);
  brokers.stop(0);
  await brokers.start(0);
  await t.rejects(brokers.keys[0]!.access.check(token), /was revoked/);
});

t.test('without the first server, a broker revokes a token that it has missed, and renews certificates', async (t) => {
  const brokers = await Brokers.shared(t);
  brokers.stop(2);
  const token = await brokers.issue(0, 'web');
  brokers.loseDisk(0);
  await brokers.start(2);
  t.match(await brokers.tokensAt(0, 2).revoke('web'), [{ name: 'web' }]);
  await t.rejects(brokers.keys[1]!.access.check(token), /was revoked/);

  brokers.aheadMs = 70 * 86_400_000;
  t.notOk(isRenewalDue((await brokers.keys[2]!.renewed())!.certificate, Date.now() + brokers.aheadMs));
});

t.test('a broker shortens the life of its certificate only if other brokers confirm its clock', async (t) => {
  const dayMs = 86_400_000;
  const daysLeft = ({ certificate }: { certificate: string }): number =>
    Math.round((validToMs(certificate) - Date.now()) / dayMs);
  const brokers = await Brokers.shared(t);
  brokers.stop(0);
  brokers.aheadMs = -100 * dayMs;
  await brokers.start(0);
  const keys = brokers.keys[0]!;
  await keys.renewed();
  t.equal(daysLeft(keys.identity), 90, 'a clock that is behind changes nothing');
  const member = await ClusterMember.join(runtime, brokers.join, 'scheduler', undefined);
  t.equal(daysLeft(member.identity), 90, 'it issues valid certificates');

  brokers.aheadMs = 730 * dayMs;
  await keys.renewed();
  t.equal(daysLeft(keys.identity), 820);
  brokers.aheadMs = 0;
  await keys.renewed();
  t.equal(daysLeft(keys.identity), 90, 'a certificate from a clock that was ahead is replaced');
});

t.test('a member keeps its revocations when it asks a broker that lacks them', async (t) => {
  const brokers = await Brokers.shared(t);
  brokers.stop(0);
  const token = await brokers.issue(1, 'web');
  await brokers.tokensAt(1).revoke('web');
  // Broker 1 may still be calling broker 0. Restart it, so that this call can't arrive.
  brokers.stop(1);
  await brokers.start(0, 1);
  const servers = brokers.addresses.slice(0, 2);
  const member = await ClusterMember.join(runtime, { ...brokers.join, servers }, 'scheduler', undefined);
  await member.refresh();
  await t.resolves(member.access.check(token), 'broker 0 has missed the revocation');
  await member.refresh();
  await member.refresh();
  await t.rejects(member.access.check(token), /was revoked/);
});

t.test('a broker whose disk fails does not count, and the client asks the next one', async (t) => {
  const brokers = await Brokers.shared(t);
  const token = await brokers.issue(0, 'web');
  await brokers.keys[0]!.refresh();
  // A folder in its place makes each write of the file fail.
  rmSync(brokers.fileOf(1, 'tokens.json'));
  mkdirSync(brokers.fileOf(1, 'tokens.json'));
  await t.resolves(brokers.tokensAt(1, 0).issue('second', ['view'], undefined));

  brokers.stop(2);
  await t.rejects(brokers.tokensAt(0).revoke('web'), { code: ErrorCode.NOT_READY, message: /cannot be written/ });
  rmdirSync(brokers.fileOf(1, 'tokens.json'));
  await brokers.tokensAt(0).list();
  rmSync(brokers.fileOf(1, 'tokens.json'));
  mkdirSync(brokers.fileOf(1, 'tokens.json'));
  await t.rejects(brokers.tokensAt(0).revoke('web'), { code: ErrorCode.OUTCOME_UNKNOWN, message: /may be lost/ });
  await t.rejects(brokers.keys[1]!.access.check(token), /was revoked/, 'it applies although it is not stored');
});

t.test('a broker refuses keys that are not those of its cluster', async (t) => {
  const [brokers, other] = [await Brokers.create(t), await Brokers.create(t)];
  await brokers.start(0, 1);
  const own = await readKeyCopy(new SecurityFolder(brokers.folders[0]!));
  const foreign = await readKeyCopy(new SecurityFolder(other.folders[0]!));
  const certificate = own.authority.slice(0, own.authority.indexOf('-----BEGIN PRIVATE'));
  const wrong = [
    { ...own, authority: foreign.authority },
    { ...own, tokenKey: foreign.tokenKey },
    { ...own, authority: certificate },
    { ...own, authority: certificate + foreign.authority },
  ];
  for (const keys of wrong) {
    await t.rejects(brokers.ask(brokers.addresses[1]!, storeTokens, keys), { code: ErrorCode.INVALID });
  }
  await t.rejects(brokers.ask(brokers.addresses[1]!, storeTokens, {}), { code: ErrorCode.NOT_READY });
  t.notOk(existsSync(brokers.fileOf(1, 'authority.pem')));
});

t.test('after a crash while the keys are stored, the broker starts as a member and gets them again', async (t) => {
  const brokers = await Brokers.shared(t);
  brokers.stop(0, 1, 2);
  const saved = readFileSync(brokers.fileOf(1, 'authority.pem'), 'utf8');
  cpSync(brokers.fileOf(1, 'authority.pem'), brokers.fileOf(1, 'authority.pem.new'));
  rmSync(brokers.fileOf(1, 'authority.pem'));
  await brokers.start(1, 0, 2);
  await t.resolves(brokers.keys[1]!.access.check(brokers.join.credentials!.token));
  await brokers.keys[2]!.refresh();
  t.equal(readFileSync(brokers.fileOf(1, 'authority.pem'), 'utf8'), saved);
});

t.test('a broker does not create new keys while another one has a certificate', async (t) => {
  const brokers = await Brokers.shared(t);
  const start = (): Promise<void> => refuseSecondKeys(runtime, brokers.folders[0]!, brokers.addresses.slice(1));
  await t.resolves(start(), 'it has the keys');
  brokers.loseDisk(0);
  await t.rejects(start(), { code: ErrorCode.CONFLICT, message: /already belongs to a cluster.*TASKD_JOIN/ });
  brokers.stop(1, 2);
  await t.resolves(start());
});
