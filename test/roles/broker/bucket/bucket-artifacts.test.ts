import { MetricSet } from '../../../../src/base/counters.js';
import { digestBytes, formatDigest, hexOf } from '../../../../src/base/digest.js';
import { ErrorCode, Retry } from '../../../../src/base/errors.js';
import { bytesSource, type Source, Transfers } from '../../../../src/client/artifacts/transfers.js';
import { fixedBrokers, TopicDirectory } from '../../../../src/link/topic-directory.js';
import { Connections } from '../../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../../src/net/rpc/server.js';
import { collectArtifacts, listArtifacts, verifyArtifacts } from '../../../../src/net/wire/methods.js';
import { ArtifactLog } from '../../../../src/roles/broker/artifacts/artifact-log.js';
import type { FindNamed } from '../../../../src/roles/broker/artifacts/collector.js';
import { type ArtifactTerm, ArtifactTerms, silenceMs } from '../../../../src/roles/broker/bucket/artifact-terms.js';
import { BucketArtifacts } from '../../../../src/roles/broker/bucket/bucket-artifacts.js';
import { writeLabel } from '../../../../src/roles/broker/bucket/bucket-label.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import { MinFree } from '../../../../src/storage/log/min-free.js';
import type { TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { MemoryBucket } from '../../../support/memory-bucket.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import t from '../../../support/tap.js';

const app = 'shop';
const leaseMs = 60_000;
const takeoverMs = silenceMs + 2_000;
const retriable = { code: ErrorCode.NOT_READY, retry: Retry.OTHER };
const content = (text: string, size = 100): Source => bytesSource(Buffer.alloc(size, text));
const load = (from: Transfers, { digest, size }: Source) => from.load(app, formatDigest(digest), size);

/** A server's link to the log. While it is held, nothing passes in either direction. */
class HeldLog implements TaskLog {
  readonly #log: TaskLog;
  #held: (() => void)[] | undefined;

  constructor(log: TaskLog) {
    this.#log = log;
  }

  hold(): void {
    this.#held = [];
  }

  release(): void {
    const held = this.#held!;
    this.#held = undefined;
    for (const step of held) step();
  }

  append: TaskLog['append'] = (records, batchClass) =>
    new Promise((resolve) => this.#pass(() => resolve(this.#log.append(records, batchClass))));
  read: TaskLog['read'] = (offset, reader) =>
    this.#log.read(offset, {
      batch: (batch) => this.#pass(() => reader.batch(batch)),
      caughtUp: (next, beganMs) => this.#pass(() => reader.caughtUp(next, beganMs)),
      lost: (start, error) => this.#pass(() => reader.lost(start, error)),
    });
  offsetAt: TaskLog['offsetAt'] = (timeMs) => this.#log.offsetAt(timeMs);
  trimBefore: TaskLog['trimBefore'] = (offset) => this.#log.trimBefore(offset);

  #pass(step: () => void): void {
    if (this.#held === undefined) step();
    else this.#held.push(step);
  }
}

interface Node {
  readonly artifacts: BucketArtifacts;
  readonly bucket: MemoryBucket;
  readonly link: HeldLog;
  /** Asks only this server, and gives up after 5 s. */
  readonly only: Transfers;
  isActive(): boolean;
}

class Cluster {
  readonly runtime: Runtime;
  readonly log: MemoryTaskLog;
  readonly objects = new Map<string, Uint8Array>();
  readonly any: Transfers;
  findNamed: FindNamed = async (_app, digests) => new Uint8Array(digests.length / digestBytes);
  #port = 1;

  constructor(runtime: Runtime) {
    this.runtime = runtime;
    this.log = new MemoryTaskLog(runtime.clock);
    this.any = this.transfers(120_000, 3, 2, 1);
  }

  get files(): string[] {
    return [...this.objects.keys()].filter((key) => key.startsWith('files/'));
  }

  /** The first server becomes the active one. */
  async start(nodeId: string, quota?: number): Promise<Node> {
    const { runtime } = this;
    const port = this.#port++;
    const [bucket, link, metrics] = [new MemoryBucket(this.objects), new HeldLog(this.log), new MetricSet()];
    const rpc = new RpcServer(runtime, { nodeId, incarnation: port, roles: ['artifacts'], clusterId: '' });
    const artifacts = new BucketArtifacts(runtime, rpc, {
      ...{ nodeId, folder: `/var/${port}`, minFree: new MinFree(runtime, '/var', 0) },
      artifacts: { leaseMs, quotas: { perApp: quota, apps: new Map() } },
      findNamed: (...args) => this.findNamed(...args),
      findErased: async () => new Map(),
    });
    artifacts.registerMetrics(metrics);
    await writeLabel(bucket, { cluster: 'own', kafka: 'kafka://k/own', origin: bucket.name });
    await rpc.listen({ host: 'host', port }, true);
    await artifacts.start(bucket, 'own', link);
    await this.wait(100);
    const isActive = (): boolean => metrics.all().some(({ name, read }) => name === 'artifacts_active' && read() === 1);
    return { artifacts, bucket, link, only: this.transfers(5_000, port), isActive };
  }

  wait(ms: number): Promise<void> {
    return elapse(this.runtime.clock, ms);
  }

  transfers(withinMs: number, ...ports: number[]): Transfers {
    const connections = new Connections(this.runtime, { clientId: 'test', kind: 'client' });
    const servers = fixedBrokers(...ports.map((port) => ({ host: 'host', port })));
    return new Transfers(new TopicDirectory(this.runtime, connections, servers), withinMs);
  }
}

async function simulate(story: (cluster: Cluster) => Promise<void>): Promise<void> {
  const world = new SimWorld(1);
  let isOver = false;
  world.process('host').start(async (runtime) => {
    await story(new Cluster(runtime));
    isOver = true;
  });
  if (!(await world.run({ untilMs: 3_600_000, until: () => isOver }))) throw new Error('the story never ended');
}

t.test('one server takes over from a silent one, with all artifacts, leases and quotas', (t) =>
  simulate(async (cluster) => {
    const quota = 3_010_000;
    const [a, b, c] = [
      await cluster.start('a', quota),
      await cluster.start('b', quota),
      await cluster.start('c', quota),
    ];
    const sources = [content('', 0), content('small'), content('large', 3_000_000)];
    await cluster.any.upload(app, sources, 10 * leaseMs);
    await cluster.wait(3 * silenceMs);
    t.same([a.isActive(), b.isActive(), c.isActive()], [true, false, false]);
    await t.rejects(load(b.only, sources[1]!), { ...retriable, message: /stands by for a/ });
    const listed = await cluster.any.ask(listArtifacts, { app });
    a.link.hold();
    await cluster.wait(takeoverMs);
    t.not(b.isActive(), c.isActive());
    t.same(await cluster.any.ask(listArtifacts, { app }), listed);
    for (const source of sources) t.equal((await load(cluster.any, source)).length, source.size);
    await t.rejects(cluster.any.upload(app, [content('more')], 0), { code: ErrorCode.QUOTA });
  }),
);

t.test('after a clean stop or a restart, the next term begins without the wait', (t) =>
  simulate(async (cluster) => {
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    await a.artifacts.stop();
    await cluster.wait(100);
    t.ok(b.isActive());
    b.link.hold();
    t.ok((await cluster.start('b')).isActive());
  }),
);

t.test('a replaced server answers nothing from its old table', (t) =>
  simulate(async (cluster) => {
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    const [removed, added] = [content('removed'), content('added')];
    await a.only.upload(app, [removed], 0);
    a.link.hold();
    await cluster.wait(takeoverMs);
    await b.only.upload(app, [added], 0);
    t.has(await b.only.ask(collectArtifacts, { app, digest: removed.digest }), { removed: 1 });
    t.ok(a.isActive(), 'it has not noticed');
    const answers: Promise<unknown>[] = [a.only.findMissing(app, removed.digest, 0), a.only.stat(app, added.digest)];
    const refused = answers.map((answer) => t.rejects(answer, retriable));
    await cluster.wait(1_000);
    a.link.release();
    await Promise.all(refused);
  }),
);

t.test("a replaced server's collector can't delete what the new one has leased", (t) =>
  simulate(async (cluster) => {
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    const source = content('contested');
    await a.only.upload(app, [source], 0);
    const { findNamed } = cluster;
    await new Promise<void>((resolve) => {
      cluster.findNamed = (...args) => {
        cluster.findNamed = findNamed;
        a.link.hold();
        resolve();
        return findNamed(...args);
      };
    });
    await cluster.wait(takeoverMs);
    t.same(await b.only.findMissing(app, source.digest, 10 * leaseMs), []);
    a.link.release();
    await cluster.wait(1_000);
    t.equal((await load(b.only, source)).length, source.size);
    await b.artifacts.stop();
    await cluster.wait(100);
    t.equal((await load(a.only, source)).length, source.size, 'the late record is void for the next term too');
  }),
);

t.test('the collector deletes only the objects of unused artifacts, and a new term deletes orphans', (t) =>
  simulate(async (cluster) => {
    const [a] = [await cluster.start('a'), await cluster.start('b')];
    const [named, unused, inner] = [content('named'), content('unused'), content('inner')];
    await a.only.upload(app, [named, unused, inner], 0);
    const text = bytesSource(Buffer.from(formatDigest(inner.digest)));
    await a.only.upload(app, [text], 10 * leaseMs);
    await a.only.markText(app, text.digest);
    cluster.findNamed = async (_app, digests) =>
      Uint8Array.from(hexOf(digests).match(/.{64}/g)!, (hex) => Number(hex === hexOf(named.digest)));
    const others = ['files/notes.txt', `files/${'b'.repeat(64)}.${3 * 2 ** 30}`];
    for (const key of [`files/${'a'.repeat(64)}.${2 ** 30 + 99}`, ...others])
      cluster.objects.set(key, Buffer.from('x'));
    await a.artifacts.stop();
    await cluster.wait(3 * leaseMs);
    const kept = [named, inner, text].map(({ digest }) => `files/${hexOf(digest)}`);
    const stems = (keys: string[]): string[] => keys.map((key) => key.split('.')[0]!).sort();
    t.same(stems(cluster.files), stems([...kept, ...others]));
  }),
);

t.test('a large upload outlasts a slow bucket, and begins again at the next server', (t) =>
  simulate(async (cluster) => {
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    const source = content('large', 2_500_000);
    a.bucket.beforePut = new Promise(() => {});
    const uploaded = cluster.any.upload(app, [source], 0);
    await cluster.wait(200_000);
    await t.rejects(a.only.stat(app, source.digest), { code: ErrorCode.NOT_FOUND });
    await a.artifacts.stop();
    await uploaded;
    t.equal((await load(b.only, source)).length, source.size);
  }),
);

t.test('a bucket that is away, emptied or replaced costs no artifact', (t) =>
  simulate(async (cluster) => {
    const a = await cluster.start('a');
    const source = content('kept');
    await a.only.upload(app, [source], 10 * leaseMs);
    const objects = [...cluster.objects];
    const foreign = { cluster: 'other', kafka: 'kafka://k/other', origin: '' };
    for (const [message, fault] of [
      [/is away/, () => (a.bucket.fails = 'all')],
      [/was emptied/, () => cluster.objects.clear()],
      [
        /belongs to another cluster/,
        () => Promise.resolve(cluster.objects.clear()).then(() => writeLabel(a.bucket, foreign)),
      ],
    ] as const) {
      await fault();
      await t.rejects(load(a.only, source), { ...retriable, message });
      await cluster.wait(6_000);
      t.match(a.artifacts.problem, message);
      a.bucket.fails = 'none';
      for (const [key, bytes] of objects) cluster.objects.set(key, bytes);
      t.equal((await load(a.only, source)).length, source.size);
      t.equal(a.artifacts.problem, undefined);
    }
    a.bucket.fails = 'writes';
    await t.rejects(a.only.upload(app, [content('new')], 0), { ...retriable, message: /is full/ });
    await cluster.wait(10_000);
    t.match(a.artifacts.problem, /is full/);
    t.equal((await load(a.only, source)).length, source.size, 'reads go on');
    a.bucket.fails = 'none';
    await cluster.wait(2_000);
    t.equal(a.artifacts.problem, undefined);
  }),
);

t.test("a client that gives up gets the active server's error", (t) =>
  simulate(async (cluster) => {
    const [a, b, c] = [await cluster.start('a'), await cluster.start('b'), await cluster.start('c')];
    // The client asks c first, and a last.
    b.link.hold();
    await a.artifacts.stop();
    c.bucket.fails = 'writes';
    await t.rejects(cluster.transfers(4_000, 3, 2, 1).upload(app, [content('x')], 0), /is full/);
  }),
);

t.test('a server that alone is cut off from the bucket gives way', (t) =>
  simulate(async (cluster) => {
    const [a, b] = [await cluster.start('a'), await cluster.start('b')];
    a.bucket.fails = 'all';
    await cluster.any.upload(app, [content('x')], 0);
    t.same([a.isActive(), b.isActive()], [false, true]);
  }),
);

t.test('an upload replaces a damaged or deleted object', (t) =>
  simulate(async (cluster) => {
    const { only } = await cluster.start('a');
    const [damaged, deleted] = [content('damaged'), content('deleted')];
    await only.upload(app, [damaged, deleted], 0);
    const keyOf = ({ digest }: Source): string => cluster.files.find((key) => key.includes(hexOf(digest)))!;
    cluster.objects.get(keyOf(damaged))![5]! ^= 1;
    cluster.objects.delete(keyOf(deleted));
    await t.rejects(load(only, deleted), { code: ErrorCode.DATA_LOSS });
    t.equal(hexOf((await only.ask(verifyArtifacts, { app })).damaged), hexOf(deleted.digest) + hexOf(damaged.digest));
    t.equal(await only.upload(app, [damaged, deleted], 0), 200);
    t.equal(cluster.files.length, 2);
  }),
);

t.test('a server on an old copy of the bucket costs no artifact', (t) =>
  simulate(async (cluster) => {
    const a = await cluster.start('a');
    const sources = [content('read'), content('uploaded again')];
    await a.only.upload(app, sources, 10 * leaseMs);
    await a.artifacts.stop();
    const right = new Map(cluster.objects);
    for (const key of cluster.files) cluster.objects.delete(key);
    const stale = await cluster.start('stale');
    for (const source of sources) await t.rejects(load(stale.only, source), { code: ErrorCode.DATA_LOSS });
    t.match(stale.artifacts.problem, /2 of the artifacts \(an object is missing\): check --artifact-bucket/);
    t.equal(await stale.only.upload(app, [sources[1]!], 0), 100);
    await stale.artifacts.stop();
    cluster.objects.clear();
    for (const [key, bytes] of right) cluster.objects.set(key, bytes);
    const b = await cluster.start('b');
    for (const source of sources) t.equal((await load(b.only, source)).length, source.size);
  }),
);

t.test('objects that come back after the label are kept, with the artifacts that they name', (t) =>
  simulate(async (cluster) => {
    const a = await cluster.start('a');
    const inner = content('inner');
    const text = bytesSource(Buffer.from(formatDigest(inner.digest)));
    await a.only.upload(app, [inner], 0);
    await a.only.upload(app, [text], 10 * leaseMs);
    await a.only.markText(app, text.digest);
    const objects = [...cluster.objects];
    for (const key of cluster.files) cluster.objects.delete(key);
    await cluster.wait(3 * leaseMs);
    t.match(a.artifacts.problem, /an object is missing/);
    for (const [key, bytes] of objects) cluster.objects.set(key, bytes);
    await cluster.wait(7_000);
    t.equal(a.artifacts.problem, undefined);
    await a.artifacts.stop();
    const b = await cluster.start('b');
    for (const source of [text, inner]) t.equal((await load(b.only, source)).length, source.size);
  }),
);

t.test('an object that stays unreadable is a problem, until it is uploaded again or collected', (t) =>
  simulate(async (cluster) => {
    const a = await cluster.start('a', 3_010_000);
    const sources = [content('small'), content('large', 3_000_000), content('unused')];
    await a.only.upload(app, sources, 0);
    for (const key of cluster.files) a.bucket.unreadable.add(key);
    await t.rejects(load(cluster.transfers(1_000, 1), sources[0]!), /the stream was cut/);
    t.equal(a.artifacts.problem, undefined, 'the failure may pass');
    for (const source of sources) await t.rejects(load(cluster.transfers(8_000, 1), source), /the stream was cut/);
    await cluster.wait(2_000);
    t.match(a.artifacts.problem, /3 of the artifacts \(the stream was cut\)/);
    t.equal((await a.only.ask(verifyArtifacts, { app })).damaged.length, 3 * digestBytes);
    await a.only.upload(app, sources.slice(0, 2), 10 * leaseMs);
    for (const source of sources.slice(0, 2)) t.equal((await load(a.only, source)).length, source.size);
    t.match(a.artifacts.problem, /1 of the artifacts/);
    await cluster.wait(3 * leaseMs);
    t.same([a.artifacts.problem, cluster.files.length], [undefined, 2]);
  }),
);

t.test('beats alone make the log due for compaction, which keeps the table and the term', (t) =>
  simulate(async (cluster) => {
    const { runtime, log } = cluster;
    const source = content('kept');
    const a = await cluster.start('a');
    await a.only.upload(app, [source], 10 * leaseMs);
    let terms!: ArtifactTerms;
    const term = await new Promise<ArtifactTerm>((began) => {
      terms = new ArtifactTerms(runtime, log, { nodeId: 'm', isUrgent: true, isFit: () => true, began, ended() {} });
      terms.start();
    });
    const table = new ArtifactLog(runtime, await term.openLog());
    await table.load();
    await table.compact(20);
    t.equal(await log.offsetAt(0), 0);
    await cluster.wait(30_000);
    await table.compact(20);
    t.ok((await log.offsetAt(0)) > 25);
    await a.artifacts.stop();
    await terms.stop();
    const b = await cluster.start('b');
    await b.only.upload(app, [content('later')], 0);
    t.equal((await load(b.only, source)).length, source.size);
    t.match(cluster.files[1], `.${3 * 2 ** 30}`);
  }),
);
