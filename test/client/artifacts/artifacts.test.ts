import fs from 'node:fs';
import { join } from 'node:path';
import { digestOf, formatDigest } from '../../../src/base/digest.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { Artifacts, type RangeOptions } from '../../../src/client/artifacts/artifacts.js';
import { bytesSource, groupsOf, Transfers } from '../../../src/client/artifacts/transfers.js';
import { NodeClock } from '../../../src/runtime/node/node-clock.js';
import { brokerAndClient, temporaryFolder } from '../../support/broker-node.js';
import t, { type Test } from '../../support/tap.js';

const MIB = 1024 * 1024;
const dayMs = 86_400_000;
const raw = (text: string): Uint8Array => digestOf(Buffer.from(text));
const named = (text: string): string => formatDigest(raw(text));

async function withBroker(t: Test, files: Record<string, string | Buffer> = {}) {
  const transfers = new Transfers((await brokerAndClient(t)).client.topics);
  const folder = fs.realpathSync(temporaryFolder(t));
  const at = (name: string): string => join(folder, name);
  fs.mkdirSync(at('tree/empty'), { recursive: true });
  for (const [name, content] of Object.entries(files)) fs.writeFileSync(at(name), content);
  return { transfers, artifacts: new Artifacts(transfers), at };
}

/** Transfers whose broker gives these answers in turn. A string is a payload. */
function answering(...answers: (object | string)[]): Transfers {
  const call = async () => {
    const answer = answers.shift();
    if (answer instanceof Error) throw answer;
    if (typeof answer !== 'string') return { message: answer };
    return { message: { artifacts: [{ size: answer.length }] }, payload: Buffer.from(answer) };
  };
  const anyBroker = (_kind: unknown, _limit: unknown, use: (caller: unknown) => unknown) => use({ call });
  return new Transfers({ anyBroker, localClock: new NodeClock() } as never);
}

t.test('keepMs sets the lease, however the artifact is stored or found', async (t) => {
  const { artifacts, at } = await withBroker(t, { file: 'file', 'tree/a': 'a' });
  const days = async ({ digest }: { digest: string }): Promise<number> => {
    const { keepUntilMs, createdMs } = await artifacts.stat('shop', digest);
    // The broker adds a quarter as a margin.
    return Math.round((keepUntilMs - createdMs) / 1.25 / dayMs);
  };
  const bytes = Buffer.from('bytes');
  t.equal(await days(await artifacts.putBytes('shop', bytes)), 2);
  t.equal(await days(await artifacts.putBytes('shop', bytes, { keepMs: 3 * dayMs })), 3, 'stored before');
  const keep = { keepMs: 4 * dayMs };
  t.same(await artifacts.findMissing('shop', ['x', 'bytes', 'y'].map(named), keep), ['x', 'y'].map(named));
  t.equal(await days({ digest: named('bytes') }), 4, 'found');
  for (const size of [1, MIB + 1]) t.equal(await days(await artifacts.putBytes('shop', Buffer.alloc(size), keep)), 4);
  for (const name of ['file', 'tree']) t.equal(await days(await artifacts.put('shop', at(name), keep)), 4, name);
  t.ok((await days(await artifacts.putBytes('shop', bytes, { keepMs: Number.POSITIVE_INFINITY }))) > 25_000);
});

t.test('put counts files and bytes, and get restores them without replacing another kind', async (t) => {
  const files = {
    file: 'known',
    'tree/a': 'known',
    'tree/b': 'two',
    'tree/c': 'two',
    'tree/run': Buffer.alloc(MIB + 1),
  };
  const { artifacts, at } = await withBroker(t, files);
  fs.chmodSync(at('tree/run'), 0o755);
  const file = { digest: named('known'), kind: 'file', files: 1, size: 5 };
  for (const sentBytes of [5, 0]) t.strictSame(await artifacts.put('shop', at('file')), { ...file, sentBytes });
  const { digest, ...stored } = await artifacts.put('shop', at('tree'));
  const list = await artifacts.get('shop', digest, at('copy'));
  t.strictSame(stored, { kind: 'folder', files: 4, size: MIB + 12, sentBytes: MIB + 4 + list.size });
  t.match(await artifacts.put('shop', at('copy')), { digest, sentBytes: 0 }, 'a large file stays executable');
  await t.rejects(artifacts.get('shop', digest, at('file')), { code: ErrorCode.ALREADY_EXISTS });
  await t.rejects(artifacts.get('shop', file.digest, at('tree/empty')), { code: ErrorCode.ALREADY_EXISTS });
  t.strictSame(await artifacts.verify('shop', file.digest), { checked: 1, checkedBytes: 5, damaged: [] });
});

t.test('put and get keep digests in digestCache, and notice a changed file or a damaged cache', async (t) => {
  // The digest of a file that has just changed is not cached.
  const { now } = Date;
  Date.now = () => now() + 60_000;
  t.teardown(() => void (Date.now = now));
  const { transfers, at } = await withBroker(t, { file: 'old' });
  const put = async () => (await new Artifacts(transfers).put('shop', at('file'), { digestCache: at('puts') })).digest;
  await new Artifacts(transfers).get('shop', await put(), at('file'), { digestCache: at('gets') });
  const cache = join(at('puts'), fs.readdirSync(at('gets'))[0]!);
  const { ino } = fs.statSync(cache);
  t.same([await put(), fs.statSync(cache).ino], [named('old'), ino], 'nothing is computed again');
  const digests = Buffer.from(raw('other')).toString('base64');
  fs.writeFileSync(cache, JSON.stringify({ ...JSON.parse(fs.readFileSync(cache, 'utf8')), digests }));
  t.equal(await put(), named('old'));
  fs.writeFileSync(at('file'), 'new');
  fs.utimesSync(at('file'), 1, 1);
  t.equal(await put(), named('new'));
  await t.resolves(new Artifacts(transfers).put('shop', at('file'), { digestCache: at('file/unwritable') }));
});

t.test('read and stream return the part of the range that exists', async (t) => {
  const { artifacts } = await withBroker(t);
  const { digest } = await artifacts.putBytes('shop', Buffer.from('012345'));
  const ranges: [RangeOptions, string][] = [
    [{}, '012345'],
    [{ offset: 2 }, '2345'],
    [{ length: 2 }, '01'],
    [{ offset: 2, length: 3 }, '234'],
    [{ offset: 4, length: 9 }, '45'],
    [{ offset: 9 }, ''],
    [{ length: 0 }, ''],
  ];
  for (const [range, text] of ranges) {
    let streamed = '';
    for await (const chunk of artifacts.stream('shop', digest, range)) streamed += chunk;
    t.same([String(await artifacts.read('shop', digest, range)), streamed], [text, text], JSON.stringify(range));
  }
  for (const range of [{ offset: -1 }, { length: 0.5 }, { end: 3 } as never]) {
    await t.rejects(artifacts.read('shop', digest, range), { code: ErrorCode.INVALID });
  }
});

t.test('read can be aborted during the download, and its limit applies to the range', async (t) => {
  const read = (range: RangeOptions, content: object | string = 'end') =>
    new Artifacts(answering({ artifacts: [{ size: 1024 * MIB + 3 }] }, content)).read('shop', named('a'), range);
  await t.rejects(read({ offset: 2 }), { code: ErrorCode.TOO_LARGE });
  t.equal(String(await read({ offset: 1024 * MIB })), 'end');
  const controller = new AbortController();
  const transfers = answering({ artifacts: [{ size: 2 }] });
  transfers.read = async function* () {
    controller.abort(new Error('enough'));
    yield* [Buffer.of(1), Buffer.of(2)];
  };
  await t.rejects(new Artifacts(transfers).read('shop', named('a'), { signal: controller.signal }), {
    message: 'enough',
  });
});

t.test("list, collect and verify pass on the broker's figures", async (t) => {
  const times = { size: 1, createdMs: 2, keepUntilMs: 3 };
  const totals = { count: 4, usedBytes: 5, quotaBytes: 6 };
  const page = { ...totals, artifacts: [{ ...times, digest: raw('a'), isFolder: true }] };
  const removed = { removed: 1, removedBytes: 2, inUse: 3, unfinishedBytes: 4 };
  const checks = [
    { checked: 3, checkedBytes: 30, damaged: Buffer.concat([raw('a'), raw('b')]), next: 7 },
    { checked: 2, checkedBytes: 20, damaged: raw('c') },
  ];
  const artifacts = new Artifacts(answering(page, { ...page, quotaBytes: 0 }, removed, ...checks));
  t.strictSame(await artifacts.list('shop'), {
    ...totals,
    artifacts: [{ ...times, digest: named('a'), kind: 'folder' }],
  });
  t.strictSame(await artifacts.list('shop', { limit: 0 }), { ...totals, artifacts: [], quotaBytes: undefined });
  t.strictSame(await artifacts.collect('shop'), removed);
  t.strictSame(await artifacts.verify('shop'), { checked: 5, checkedBytes: 50, damaged: ['a', 'b', 'c'].map(named) });
});

t.test('stat leaves the lease alone, and get renews it', async (t) => {
  const transfers = answering();
  const lengths: number[] = [];
  transfers.ask = async (_, request) => {
    lengths.push(Object(request).ranges[0].length);
    return { artifacts: [{ size: 0, isFolder: false }] } as never;
  };
  await new Artifacts(transfers).stat('shop', named(''));
  await new Artifacts(transfers).get('shop', named(''), join(temporaryFolder(t), 'file'));
  t.same(lengths, [0, 1]);
});

t.test('a folder is uploaded up to three times if the broker loses a part of it', async (t) => {
  const folder = temporaryFolder(t);
  const upload = [{ missing: [0] }, {}];
  const lost = [...upload, new TaskdError(ErrorCode.NOT_FOUND, 'lost')];
  const put = (...answers: object[]) => new Artifacts(answering(...answers, ...upload, {})).put('shop', folder);
  t.equal((await put(...lost, ...lost)).sentBytes, 3 * (await put()).sentBytes);
  await t.rejects(put(...lost, ...lost, ...lost), { code: ErrorCode.NOT_FOUND });
});

t.test('wrong content is never returned, and is loaded again if the broker has repaired it', async (t) => {
  const load = (damaged: Uint8Array) =>
    answering('evil', { checked: 1, damaged }, 'good').load('shop', named('good'), 4);
  t.equal(Buffer.from(await load(Buffer.of())).toString(), 'good');
  await t.rejects(load(raw('good')), { code: ErrorCode.DATA_LOSS, message: /upload it again/ });
  const group = ['a', 'b'].map((text) => ({ digest: raw(text), size: 1 }));
  await t.rejects(answering('ax', {}).readGroup('shop', group), { code: ErrorCode.DATA_LOSS });
});

t.test('an upload counts only what the broker lacked, and names a source that has changed', async (t) => {
  const source = bytesSource(Buffer.alloc(MIB + 7));
  const conflict = new TaskdError(ErrorCode.CONFLICT, 'no', { hint: formatDigest(source.digest) });
  const upload = (...answers: object[]) => answering({ missing: [0] }, ...answers).upload('shop', [source], 0);
  t.equal(await upload(conflict, { stored: MIB }, {}), 7);
  await t.rejects(upload(conflict, conflict), { message: /the data changed during the upload/ });
});

t.test('a request has up to 256 artifacts and 1 MiB', async (t) => {
  const counts = (sizes: number[]) =>
    groupsOf(sizes.map((size) => ({ size, digest: Buffer.of() }))).map(({ length }) => length);
  t.same(counts(Array(257).fill(1)), [256, 1]);
  t.same(counts([MIB - 1, MIB + 1, 1, 1, 1, 1]), [2, 1, 3]);
});
