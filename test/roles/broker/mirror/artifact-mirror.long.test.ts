import { digestOf, formatDigest, hexOf } from '../../../../src/base/digest.js';
import { ErrorCode } from '../../../../src/base/errors.js';
import { LargePayloads } from '../../../../src/client/artifacts/large-payloads.js';
import { bytesSource, type Source, Transfers } from '../../../../src/client/artifacts/transfers.js';
import { TopicDirectory } from '../../../../src/link/topic-directory.js';
import type { Run } from '../../../../src/model/run.js';
import { Connections } from '../../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../../src/net/rpc/server.js';
import {
  collectArtifacts,
  listArtifacts,
  mirrorStatus,
  readMirrorFile,
  verifyArtifacts,
} from '../../../../src/net/wire/methods.js';
import { ArtifactFiles } from '../../../../src/roles/broker/artifacts/artifact-files.js';
import { ArtifactLog } from '../../../../src/roles/broker/artifacts/artifact-log.js';
import { Broker } from '../../../../src/roles/broker/broker.js';
import type { BrokerOptions } from '../../../../src/roles/broker/broker-options.js';
import { ArtifactMirror } from '../../../../src/roles/broker/mirror/artifact-mirror.js';
import type { FileMirror } from '../../../../src/roles/broker/mirror/file-mirror.js';
import { openOwnFolder } from '../../../../src/roles/broker/single-broker.js';
import type { Address } from '../../../../src/runtime/net.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { parentOf, readFile, replaceFile } from '../../../../src/runtime/whole-file.js';
import { BrokerNode } from '../../../support/broker-node.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';
import { data, ids, MirrorRig, mirrorPort } from './mirror-rig.js';

const app = 'shop';
const MIB = 1024 * 1024;
const content = (name: string, size = 100): Source => bytesSource(Buffer.alloc(size, name));
const addressOf = (id: number) => ({ host: `broker-${id}`, port: 7400 });

/** A leader whose files are mirrored, but whose logs have no replicas. */
class MirroredBroker extends Broker {
  static async start(runtime: Runtime, address: Address, options: BrokerOptions, mirror: FileMirror) {
    const identity = { nodeId: 'broker-1', incarnation: 1, roles: ['broker'], clusterId: '' };
    const server = new RpcServer(runtime, identity);
    const broker = new MirroredBroker(runtime, server, () => address, options);
    const storage = { ...(await openOwnFolder(runtime, identity, options)), mirrorTerm: mirror.lead() };
    await broker.open(storage);
    for (const topic of broker.topics) await storage.partitions.openTopic(topic);
    await broker.serve();
    await server.listen(address, true);
    return {
      async stop(): Promise<void> {
        server.close();
        await Promise.all([broker.stop(), storage.mirrorTerm.stop()]);
        await storage.store.close();
      },
    };
  }
}

/** Real brokers on the rig, and a client. */
class Cluster {
  readonly rig: MirrorRig;
  readonly nodes: { stop(): Promise<void> }[] = [];
  leader = 0;
  readonly #transfers: Transfers;

  constructor(rig: MirrorRig) {
    this.rig = rig;
    const client = rig.world.process('client');
    client.start(() => {});
    const connections = new Connections(client.runtime, { clientId: 'tester', kind: 'client' });
    const brokers = async () => [addressOf(this.leader)];
    this.#transfers = new Transfers(new TopicDirectory(client.runtime, connections, { brokers }), 30_000);
  }

  static async start(seed?: number): Promise<Cluster> {
    const cluster = new Cluster(await MirrorRig.start(seed));
    await cluster.lead(0);
    return cluster;
  }

  async lead(id: number, told = ids, hasMirror = true): Promise<void> {
    this.rig.elect(id, told);
    const options = { dataFolder: data, autoCreateTopics: false, space: { reserveBytesMax: 0 } };
    this.nodes[id] = await this.rig.on<{ stop(): Promise<void> }>(this.rig.broker(id), (runtime) =>
      hasMirror
        ? MirroredBroker.start(runtime, addressOf(id), options, this.rig.mirrors[id]!)
        : BrokerNode.start(runtime, data, { ...options, ...addressOf(id) }),
    );
    this.leader = id;
  }

  stop(id: number): Promise<void> {
    return this.rig.on(this.rig.broker(id), () => this.nodes[id]!.stop());
  }

  /** Stands in for Raft: copies everything but the artifacts from the leader to another broker. */
  async copyLogs(to: number): Promise<void> {
    const { rig } = this;
    for (const path of rig.files(this.leader, data).filter((each) => !each.startsWith(`${data}/artifacts`))) {
      const bytes = await rig.on(rig.broker(this.leader), ({ files }) => readFile(files, path, 64 * MIB));
      await rig.on(rig.broker(to), async ({ files }) => {
        await files.makeFolder(parentOf(path));
        await replaceFile(files, path, bytes!);
      });
    }
  }

  async handOver(to: number): Promise<void> {
    await this.stop(this.leader);
    await this.copyLogs(to);
    await this.lead(to);
  }

  use<T>(work: (transfers: Transfers, runtime: Runtime) => Promise<T>): Promise<T> {
    return this.rig.on(this.rig.world.process('client'), (runtime) => work(this.#transfers, runtime));
  }

  upload(...sources: Source[]): Promise<number> {
    return this.use((transfers) => transfers.upload(app, sources, 0));
  }

  /** Resolves with the size. The client checks the digest. */
  async load({ digest, size }: Source): Promise<number> {
    return (await this.use((transfers) => transfers.load(app, formatDigest(digest), size))).length;
  }

  files(id: number): string[] {
    return this.rig.files(id, `${data}/artifacts/files`);
  }

  pathOf(id: number, { digest }: Source): string | undefined {
    return this.files(id).find((each) => each.includes(hexOf(digest)));
  }

  /** Runs until every broker has exactly these artifacts. */
  untilAllHave(...sources: Source[]): Promise<void> {
    return this.rig.until(() =>
      ids.every((id) => this.files(id).length === sources.length && sources.every((each) => this.pathOf(id, each))),
    );
  }
}

t.test(
  'an acknowledged upload survives a power loss of the follower, while the other follower is paused',
  async (t) => {
    for (let seed = 1; seed <= 2; seed++) {
      const cluster = await Cluster.start(seed);
      const { rig } = cluster;
      const sources = [content('a', 0), content('b'), content('c', 2.5 * MIB)];
      rig.broker(2).pause(1_000_000);
      await cluster.upload(...sources);
      rig.broker(1).kill({ powerLoss: true });
      rig.broker(1).disk.losePower();
      rig.broker(2).kill();
      await rig.boot(1);
      await cluster.stop(0);
      await cluster.copyLogs(1);
      rig.broker(0).kill();
      await cluster.lead(1);
      for (const source of sources) t.equal(await cluster.load(source), source.size);
    }
  },
);

t.test("a learner's copy does not count for an upload", async (t) => {
  const cluster = await Cluster.start();
  cluster.rig.learners.add(2);
  cluster.rig.broker(1).kill();
  await t.rejects(cluster.upload(content('a')), /could not be stored on a majority/);
});

t.test('a broker that has yet to join does not count as lacking files', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  rig.broker(2).kill();
  await cluster.upload(content('a'));
  const untilMs = rig.world.nowMs + 10_000;
  await rig.until(() => rig.world.nowMs > untilMs);
  t.equal(rig.mirrors[0]!.missing, 1);
  rig.learners.add(2);
  t.equal(rig.mirrors[0]!.missing, 0);
});

t.test('without a majority, an upload fails and leaves nothing', async (t) => {
  const cluster = await Cluster.start();
  cluster.rig.broker(1).kill();
  cluster.rig.broker(2).disk.limitBytes = 20_000;
  await t.rejects(cluster.upload(content('a', 50_000)), { message: /majority of the brokers/ });
  t.equal((await cluster.use((transfers) => transfers.ask(listArtifacts, { app }))).count, 0);
  await cluster.untilAllHave();
});

t.test('a follower keeps as much space free as its setting says', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  rig.broker(1).kill();
  rig.broker(2).kill();
  rig.broker(2).disk.limitBytes = 1_000_000;
  rig.space = { reserveBytesMax: 0, minFreeBytes: 1_000 };
  await rig.boot(2);
  t.equal(await cluster.upload(content('a', 970_000)), 970_000);
  await t.rejects(cluster.upload(content('b', 29_500)), { message: /majority of the brokers/ });
});

t.test('an upload in parts waits for a slow majority longer than one request may', async (t) => {
  const cluster = await Cluster.start();
  const source = content('a', 2 * MIB);
  cluster.rig.broker(1).kill();
  cluster.rig.broker(2).disk.syncExtraMs = 10_000;
  t.equal(await cluster.upload(source), source.size);
  t.ok(cluster.pathOf(2, source));
  t.equal(cluster.files(0).length, 1);
});

t.test('a new leader without the files serves them, keeps their entries, and gets them', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  const [small, large] = [content('a'), content('b', 3 * MIB)];
  rig.broker(1).kill();
  await cluster.upload(small, large);
  await rig.pass(2_000);
  t.equal(rig.mirrors[0]!.missing, 2);
  await cluster.stop(0);
  await rig.boot(1);
  await cluster.copyLogs(1);
  rig.broker(0).kill();
  rig.broker(2).kill();
  await cluster.lead(1);
  await t.rejects(cluster.load(small), { code: ErrorCode.NOT_READY });
  await rig.boot(2);
  t.equal(await cluster.load(large), large.size);
  await rig.boot(0);
  await cluster.untilAllHave(small, large);
  await rig.until(() => rig.mirrors[1]!.missing === 0);
});

t.test('a damaged copy is replaced, and an artifact is dropped only if no broker has it', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  const [damaged, lost] = [content('a'), content('b')];
  await cluster.upload(damaged, lost);
  await cluster.untilAllHave(damaged, lost);
  for (const id of [0, 1]) {
    await rig.on(rig.broker(id), ({ files }) => replaceFile(files, cluster.pathOf(id, damaged)!, Buffer.alloc(100)));
  }
  rig.broker(2).pause(500);
  t.match(await cluster.use((transfers) => transfers.ask(verifyArtifacts, { app })), { damaged: Buffer.alloc(0) });
  t.equal(await cluster.load(damaged), 100);
  for (const id of ids) rig.broker(id).disk.remove(cluster.pathOf(id, lost)!);
  await t.rejects(cluster.load(lost), { code: ErrorCode.DATA_LOSS });
  t.equal(await cluster.upload(lost), 100);
});

t.test("a single broker's files spread, deletions follow, and an emptied disk is filled again", async (t) => {
  const cluster = new Cluster(await MirrorRig.start());
  const { rig } = cluster;
  const [kept, deleted, later] = [content('a', 2.5 * MIB), content('b'), content('c')];
  await cluster.lead(0, ids, false);
  await cluster.upload(kept, deleted);
  await cluster.stop(0);
  await cluster.lead(0);
  await cluster.untilAllHave(kept, deleted);
  rig.broker(2).kill();
  await cluster.use((transfers) => transfers.ask(collectArtifacts, { app, digest: deleted.digest }));
  await cluster.upload(later);
  await rig.boot(2);
  await cluster.untilAllHave(kept, later);

  for (let operations = 2; operations < 60; operations += 5) {
    rig.broker(1).kill();
    if (rig.broker(1).disk.exists(`${data}/artifacts`)) rig.broker(1).disk.removeFolder(`${data}/artifacts`);
    await rig.boot(1);
    await rig.until(() => rig.broker(1).disk.exists(`${data}/artifacts`));
    rig.broker(1).killAfterOperations(operations, { powerLoss: true });
    await rig.until(() => !rig.broker(1).isAlive);
    rig.broker(1).disk.losePower();
    await rig.boot(1);
    await cluster.untilAllHave(kept, later);
    const bytes = await rig.on(rig.broker(1), ({ files }) => readFile(files, cluster.pathOf(1, kept)!, 9 * MIB));
    t.equal(hexOf(bytesSource(bytes!).digest), hexOf(kept.digest));
  }
});

t.test('a deposed leader deletes nothing of its successor, even on brokers that still follow it', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  const [old, fresh] = [content('a'), content('b')];
  await cluster.upload(old);
  await cluster.copyLogs(1);
  // The old leader uses up numbers that its successor doesn't know of.
  await cluster.stop(0);
  await rig.on(rig.broker(0), ({ files }) => files.makeFolder(`${data}/artifacts/files/${2 ** 18 + 9}`));
  await cluster.lead(0, []);
  await cluster.lead(1, [1]);
  await cluster.upload(fresh);
  await cluster.untilAllHave(old, fresh);
  await rig.pass(3_000);
  // A restart makes both leaders run a pass.
  rig.broker(2).kill();
  await rig.boot(2);
  rig.broker(1).pause(5_000);
  await rig.pass(4_000);
  t.ok(cluster.pathOf(2, fresh));
});

t.test('a client starts an unfinished upload again at the new leader, and the old parts are deleted', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  const whole = content('a', 9 * MIB);
  let resume: (() => void) | undefined;
  let isHeld = true;
  const read: Source['read'] = async (offset, length) => {
    if (offset > 0 && isHeld) await new Promise<void>((resolve) => (resume = resolve));
    return whole.read(offset, length);
  };
  const { uploading } = await cluster.use(async (transfers) => ({
    uploading: transfers.upload(app, [{ ...whole, read }], 0),
  }));
  await rig.until(() => resume !== undefined);
  t.equal(rig.files(0, `${data}/artifacts/uploads`).length, 1);
  await cluster.handOver(1);
  isHeld = false;
  await cluster.use(() => {
    resume!();
    return uploading;
  });
  await cluster.untilAllHave(whole);
  await rig.until(() => rig.files(0, `${data}/artifacts/uploads`).length === 0);
  t.equal(await cluster.load(whole), whole.size);
});

t.test('a stopped broker no longer changes its folder', async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  await cluster.upload(content('first'));
  rig.broker(0).disk.syncExtraMs = 50;
  const sources = Array.from({ length: 100 }, (_, i) => content(`file ${i} `));
  await cluster.use(async (transfers) => void transfers.upload(app, sources, 0).catch(() => {}));
  await rig.until(() => cluster.files(0).length > 10);
  await cluster.stop(0);
  const files = cluster.files(0);
  await rig.pass(10_000);
  t.same(cluster.files(0), files);
  await cluster.lead(0);
  await rig.until(() => rig.mirrors[0]!.missing === 0 && !cluster.files(0).includes(files.at(-1)!));
});

t.test('a pass keeps the file of an upload that still waits for its majority', async (t) => {
  const cluster = await Cluster.start();
  const [deleted, waiting] = [content('a'), content('b')];
  await cluster.upload(deleted);
  cluster.rig.broker(1).kill();
  cluster.rig.broker(2).pause(3_000);
  await cluster.use(async (transfers) => void transfers.upload(app, [waiting], 0));
  await cluster.rig.until(() => cluster.files(0).length === 2);
  const path = cluster.pathOf(0, waiting);
  // The deletion starts a pass.
  await cluster.use((transfers) => transfers.ask(collectArtifacts, { app, digest: deleted.digest }));
  await cluster.rig.pass(5_000);
  t.same(cluster.files(0), [path]);
});

t.test('a pass deletes no file before its removal is committed', async (t) => {
  const rig = await MirrorRig.start();
  rig.elect(0);
  let commit: (offsets: number[]) => void = () => {};
  await rig.on(rig.broker(0), async (runtime) => {
    const tasks = new MemoryTaskLog(runtime.clock);
    tasks.append = () => new Promise((resolve) => (commit = resolve));
    const log = new ArtifactLog(runtime, { tasks, logStart: 0, trimBefore: async () => {} });
    const files = new ArtifactFiles(runtime.files, `${data}/artifacts`);
    await files.open(0, 1);
    const bytes = Buffer.from('a');
    const written = await files.write([{ digest: digestOf(bytes), bytes }]);
    files.settle(written);
    log.remove(log.table(app), [log.table(app).set(written[0]!, 0)]);
    return new ArtifactMirror(rig.mirrors[0]!.lead(), log, files, () => 0);
  });
  await rig.pass(5_000);
  t.equal(rig.files(0, `${data}/artifacts`).length, 1);
  commit([0]);
  await rig.until(() => rig.files(0, `${data}/artifacts`).length === 0);
});

t.test('a pass over several pages keeps the files of all apps, and deletes the others', async (t) => {
  const rig = await MirrorRig.start();
  for (const id of [1, 2]) rig.broker(id).kill();
  rig.elect(0);
  const { disk } = rig.broker(0);
  const wanted: string[] = [];
  await rig.on(rig.broker(0), async (runtime) => {
    const log = new ArtifactLog(runtime, {
      tasks: new MemoryTaskLog(runtime.clock),
      logStart: 0,
      trimBefore: async () => {},
    });
    const files = new ArtifactFiles(runtime.files, `${data}/artifacts`);
    for (let number = 1; number <= 20_000; number++) {
      const file = { digest: digestOf(Buffer.from(String(number))), number, size: 0 };
      disk.makeFolder(parentOf(files.pathOf(file)));
      disk.createFile(files.pathOf(file));
      if (number % 500 === 0) continue;
      log.table(`app-${number % 3}`).set(file, 0);
      wanted.push(files.pathOf(file));
    }
    await files.open(20_000, 1);
    return new ArtifactMirror(rig.mirrors[0]!.lead(), log, files, () => wanted.length);
  });
  await rig.pass(5_000);
  t.ok(rig.files(0, `${data}/artifacts`).sort().join() === wanted.sort().join());
});

t.test('the mirror serves only brokers, and only mirrored files', async (t) => {
  const cluster = await Cluster.start();
  const callerOf = (runtime: Runtime, clientId: string) =>
    new Connections(runtime, { clientId, kind: 'client' }).to({ host: 'broker-0', port: mirrorPort });
  const asking = cluster.use((_, runtime) => callerOf(runtime, 'other').call(mirrorStatus, {}));
  await t.rejects(asking, { code: ErrorCode.FORBIDDEN });
  const reading = cluster.use((_, runtime) => callerOf(runtime, 'broker').call(readMirrorFile, { name: '../meta' }));
  await t.rejects(reading, { code: ErrorCode.INVALID });
});

t.test("a payload is loaded from an intact copy if the leader's is damaged; a lost one gives a warning", async (t) => {
  const cluster = await Cluster.start();
  const { rig } = cluster;
  const [damaged, lost] = [content('a'), content('b')];
  await cluster.upload(damaged, lost);
  await cluster.untilAllHave(damaged, lost);
  const damage = (id: number, source: Source) =>
    rig.on(rig.broker(id), ({ files }) => replaceFile(files, cluster.pathOf(id, source)!, Buffer.alloc(100)));
  await damage(0, damaged);
  for (const id of ids) await damage(id, lost);
  const runWith = ({ digest }: Source) =>
    cluster.use((transfers) =>
      new LargePayloads(transfers).run({ app, resultArtifact: formatDigest(digest) } as Run, {
        withArguments: true,
      }),
    );
  const run = await runWith(damaged);
  t.same([Buffer.from(run.result).toString(), run.warning], ['a'.repeat(100), undefined]);
  t.match((await runWith(lost)).warning, /^the result is no longer stored/);
});
