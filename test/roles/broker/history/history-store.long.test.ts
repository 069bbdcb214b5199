import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { digestOf, formatDigest } from '../../../../src/base/digest.js';
import { ErrorCode } from '../../../../src/base/errors.js';
import { Principal } from '../../../../src/net/rpc/access.js';
import type { ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { ArtifactStore, artifactDefaults } from '../../../../src/roles/broker/artifacts/artifact-store.js';
import { Collector } from '../../../../src/roles/broker/artifacts/collector.js';
import { namedFinder } from '../../../../src/roles/broker/artifacts/named.js';
import { BlockBuilder } from '../../../../src/roles/broker/history/block-builder.js';
import { BlockFile, type BlockHead } from '../../../../src/roles/broker/history/block-file.js';
import { blockName } from '../../../../src/roles/broker/history/block-ranges.js';
import { Entry } from '../../../../src/roles/broker/history/entry.js';
import { Erasures } from '../../../../src/roles/broker/history/erasures.js';
import { HistoryService } from '../../../../src/roles/broker/history/history-service.js';
import { HistoryStore, historyDefaults } from '../../../../src/roles/broker/history/history-store.js';
import { HistoryRetention } from '../../../../src/roles/broker/history/retention.js';
import { Rewriter } from '../../../../src/roles/broker/history/rewriter.js';
import { historyEntry } from '../../../../src/roles/scheduler/history/history-entry.js';
import { heldAfterStartMs } from '../../../../src/runtime/age-clock.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { poll } from '../../../support/poll.js';
import { MemoryLogger } from '../../../support/rpc-pair.js';
import t from '../../../support/tap.js';

const { RunState } = taskd;
const logger = new MemoryLogger();
const runtime = nodeRuntime(logger);

/** The run `i` of this test. */
function entry(i: number, more: taskd.RunView.$Properties = {}): { value: Uint8Array } {
  const isDead = i % 100 === 7;
  const run = {
    ...{ shard: i % 2, run: 10 * i, app: i % 3 === 0 ? 'mail' : 'shop', job: i % 5 === 0 ? 'nightly' : '' },
    ...{ processor: 'pack', workerId: `worker-${i % 4}`, endedMs: 1_000_000 + i },
    state: isDead ? RunState.DEAD : RunState.SUCCEEDED,
    ...(isDead ? { error: `Error: no space on disk ${i}` } : { result: Buffer.from(`{"order":${i}}`) }),
    ...more,
  };
  return { value: taskd.EndedRun.encode({ run, cause: 10 * i + 3 }).finish() };
}

/** Number of complete files. */
const filesIn = (folder: string): number => readdirSync(folder).filter((name) => name.endsWith('.runs')).length;

/** Resolves with the numbers of the runs in all pages, as a text: tap compares long lists slowly. */
async function search(
  history: HistoryService,
  request: taskd.SearchHistoryRequest.$Properties,
  principal?: Principal,
): Promise<string> {
  const found: number[] = [];
  let before: number | null = null;
  do {
    const page: taskd.SearchHistoryResponse.$Properties = await new Promise((resolve, reject) => {
      const call = { peer: { principal }, reply: resolve, fail: reject };
      history.search(new taskd.SearchHistoryRequest({ ...request, before }), call as unknown as ServerCall<object>);
    });
    for (const { run } of page.runs ?? []) found.push((run?.run ?? 0) / 10);
    before = page.next ?? null;
  } while (before !== null);
  return found.join(' ');
}

const range = (from: number, to: number, matches: (i: number) => boolean): string =>
  Array.from({ length: to - from }, (_, i) => to - 1 - i)
    .filter(matches)
    .join(' ');

t.test('finds runs by every condition, before and after a restart', async (t) => {
  const folder = join(temporaryFolder(t), 'history');
  const log = new MemoryTaskLog(runtime.clock);
  const count = 10_000;
  const append = async (from: number, to: number): Promise<void> => {
    const records = Array.from({ length: to - from }, (_, i) => entry(from + i));
    await log.append(records, BatchClass.OWNER);
  };
  const open = (): HistoryService =>
    new HistoryService(runtime.clock, () => HistoryStore.open(runtime, folder, log, historyDefaults));
  await append(0, count);
  let history = open();
  t.teardown(() => history.stop());
  const check = async (): Promise<void> => {
    t.same(await history.ends(), [
      { shard: 0, cause: 10 * (count - 2) + 3, run: 10 * (count - 2) },
      { shard: 1, cause: 10 * (count - 1) + 3, run: 10 * (count - 1) },
    ]);
    const find = (request: taskd.SearchHistoryRequest.$Properties) => search(history, request);
    t.same(
      await find({}),
      range(0, count, () => true),
    );
    t.same(
      await find({ app: 'mail', countMax: 77 }),
      range(0, count, (i) => i % 3 === 0),
    );
    t.same(await find({ states: [RunState.DEAD], job: 'nightly' }), '');
    t.same(
      await find({ states: [RunState.DEAD], worker: 'worker-3' }),
      range(0, count, (i) => i % 100 === 7 && i % 4 === 3),
    );
    t.same(
      await find({ sinceMs: 1_004_000, untilMs: 1_004_200 }),
      range(4_000, 4_200, () => true),
    );
    t.same(
      await find({ text: 'NO SPACE on' }),
      range(0, count, (i) => i % 100 === 7),
    );
    t.same(await find({ text: '"order":4711}' }), '4711');
    t.same(await find({ text: '4', sinceMs: 1_009_990 }), '9994');
    t.same(await find({ text: 'nothing like this' }), '');
    t.same(await find({ id: `1:${10 * 4_711}` }), '4711');
    t.same(await find({ id: `0:${10 * 4_711}` }), '');
  };
  await check();
  await history.stop();
  t.match(readdirSync(folder), [/^0{16}-0{12}4096-4096\.runs$/, /-0{12}8192-4096\.runs$/]);

  history = open();
  await check();
  const mails = new Principal('mail', ['submit:mail'], () => undefined);
  t.same(
    await search(history, {}, mails),
    range(0, count, (i) => i % 3 === 0),
    'only what the token may see',
  );
  await t.rejects(search(history, { text: 'x'.repeat(257) }), { code: ErrorCode.INVALID });
  await t.rejects(search(history, { app: 'shop' }, mails), { code: ErrorCode.FORBIDDEN });
});

t.test('a block reuses the memory of a written block, unless a search still reads that one', async (t) => {
  const folder = join(temporaryFolder(t), 'history');
  const log = new MemoryTaskLog(runtime.clock);
  const store = await HistoryStore.open(runtime, folder, log, historyDefaults);
  const history = new HistoryService(runtime.clock, async () => store);
  t.teardown(() => history.stop());
  const searched = store.blocks()[0]!;
  for (let block = 0; block < 5; block++) {
    const records = Array.from({ length: 4_096 }, (_, i) => entry(4_096 * block + i, { job: `job-${block}` }));
    await log.append(records, BatchClass.OWNER);
    while (filesIn(folder) <= block) await new Promise(setImmediate);
  }
  const { endedMs, names } = await searched.index();
  t.same([endedMs[0], names[1]], [1_000_000, ['job-0']]);
  for (let block = 0; block < 5; block++) {
    t.same(
      await search(history, { job: `job-${block}`, text: 'no space' }),
      range(4_096 * block, 4_096 * (block + 1), (i) => i % 100 === 7),
    );
  }
});

t.test('a run that two schedulers have written is there once', async (t) => {
  const log = new MemoryTaskLog(runtime.clock);
  const folder = join(temporaryFolder(t), 'history');
  const history = new HistoryService(runtime.clock, () => HistoryStore.open(runtime, folder, log, historyDefaults));
  t.teardown(() => history.stop());
  await log.append(
    [0, 2, 4].map((i) => entry(i)),
    BatchClass.OWNER,
  );
  await log.append(
    [2, 4, 6, 1].map((i) => entry(i)),
    BatchClass.OWNER,
  );
  // One record can end several runs.
  const twins = [70, 80].map((run) => ({ value: taskd.EndedRun.encode({ run: { run }, cause: 90 }).finish() }));
  await log.append([...twins, twins[1]!, { value: Uint8Array.of(0xff) }], BatchClass.OWNER);
  t.same(await search(history, {}), '8 7 1 6 4 2 0');
});

t.test('old runs expire, except dead letters that can be replayed', async (t) => {
  const log = new MemoryTaskLog(runtime.clock);
  const folder = join(temporaryFolder(t), 'history');
  let store: HistoryStore | undefined;
  const open = () =>
    new HistoryService(runtime.clock, async () => {
      store = await HistoryStore.open(runtime, folder, log, { ...historyDefaults, retentionMs: 1 });
      return store;
    });
  let history = open();
  const count = 12_500;
  const records = Array.from({ length: count }, (_, i) =>
    i === 8_000 ? entry(i, { shard: 1, replayOf: 10 * 107 }) : entry(i),
  );
  await log.append(records, BatchClass.OWNER);
  await poll(async () => (await search(history, { id: '0:0' })) !== '' && filesIn(folder) >= 3);
  const rest = `${range(8_192, count, () => true)} ${range(0, 8_192, (i) => i % 100 === 7 && i !== 107)}`;
  // The last file may have been written only just now.
  while (filesIn(folder) > 2) await store!.expire();
  t.same(await search(history, {}), rest);
  t.match(readdirSync(folder), [/^0{16}-0{12}8192-81\.runs$/, /-0{11}12288-4096\.runs$/], 'two files became one');
  await store!.expire();
  await history.stop();

  // As after a crash between the creation of the new file and the removal of the old ones.
  for (const name of [`${'0'.repeat(16)}-${'4096'.padStart(16, '0')}-4096.runs`, 'part.runs.new']) {
    writeFileSync(join(folder, name), '');
  }
  history = open();
  t.same(await search(history, {}), rest);
  t.equal(readdirSync(folder).length, 2);
  await history.stop();
});

t.test('an app that has too many runs loses only its own', async (t) => {
  const log = new MemoryTaskLog(runtime.clock);
  const folder = join(temporaryFolder(t), 'history');
  const options = { retentionMs: historyDefaults.retentionMs, retentionBytes: 100_000 };
  let store: HistoryStore | undefined;
  const history = new HistoryService(runtime.clock, async () => {
    store = await HistoryStore.open(runtime, folder, log, options);
    return store;
  });
  t.teardown(() => history.stop());
  const busy = (i: number) => entry(i, { app: i % 100 === 0 ? 'quiet' : 'busy', state: RunState.SUCCEEDED });
  await log.append(
    Array.from({ length: 13_000 }, (_, i) => busy(i)),
    BatchClass.OWNER,
  );
  await poll(async () => (await search(history, { id: '0:0' })) !== '' && filesIn(folder) >= 3);
  while ((await search(history, { app: 'busy' })).endsWith(' 1')) await store!.expire();
  t.same(
    await search(history, { app: 'quiet' }),
    range(0, 13_000, (i) => i % 100 === 0),
  );
  t.same(
    await search(history, { app: 'busy' }),
    range(8_192, 13_000, (i) => i % 100 !== 0),
  );
  options.retentionMs = 0;
  await store!.expire();
  t.same(
    await search(history, { app: 'quiet' }),
    range(8_192, 13_000, (i) => i % 100 === 0),
    'the rest expires later',
  );
});

t.test('a damaged file is skipped and logged', async (t) => {
  const log = new MemoryTaskLog(runtime.clock);
  const folder = join(temporaryFolder(t), 'history');
  const open = () => new HistoryService(runtime.clock, () => HistoryStore.open(runtime, folder, log, historyDefaults));
  await log.append(
    Array.from({ length: 9_000 }, (_, i) => entry(i)),
    BatchClass.OWNER,
  );
  let history = open();
  await poll(async () => (await search(history, { id: '0:0' })) !== '' && filesIn(folder) >= 2);
  await history.stop();
  const path = join(folder, readdirSync(folder)[0]!);
  const bytes = readFileSync(path);
  bytes[(await BlockFile.open(runtime.files, path)).head.entryBytes + 5]! ^= 1;
  writeFileSync(path, bytes);
  history = open();
  t.same(
    await search(history, {}),
    range(4_096, 9_000, () => true),
  );
  t.match(logger.lines.at(-1), { message: /damaged/ });
  await history.stop();
});

t.test('retention of dead letters and their replays', async (t) => {
  const folder = temporaryFolder(t);
  const block = (base: number, storedMs: number, runs: { value: Uint8Array }[], more: Partial<BlockHead> = {}) => {
    const builder = new BlockBuilder(base);
    const read = new Entry();
    for (const { value } of runs) if (read.read(Buffer.from(value))) builder.add(builder.end++, read, storedMs);
    const { head, parts } = builder.finish([[1, 0, 0]]);
    const path = join(folder, blockName(head));
    writeFileSync(path, Buffer.concat(parts));
    return new BlockFile(runtime.files, path, { ...head, ...more });
  };
  const retention = new HistoryRetention(new Rewriter(runtime, folder, new Erasures(), () => []), {
    bytesMax: 1e9,
    detailBytesMax: 1e9,
    hasOwnRetention: () => false,
    isOld: (ms) => ms === 0,
  });
  /** Applies retention to `blocks` and a newest file. Returns the number of runs left in each of `blocks`. */
  const apply = async (blocks: BlockFile[], newest: Partial<BlockHead>): Promise<number[]> => {
    await retention.apply([...blocks, block(100, 1, [entry(0)], newest)], async (old, fresh) => {
      blocks.splice(blocks.indexOf(old[0]!), old.length, ...(fresh === undefined ? [] : [fresh]));
    });
    return blocks.map(({ head }) => head.count);
  };
  const dead = [block(0, 0, [entry(7), entry(107), entry(207)])];
  t.same(await apply(dead, { replays: ['1:1'] }), [3]);
  t.same(await apply(dead, { replays: ['1:70'] }), [2], 'one replay expires while another arrives');
  const { apps } = dead[0]!.head;
  const ofOwnApps = (count: number): Partial<BlockHead> => ({
    dead: count * apps.length,
    deadByApp: apps.map(([app]) => [app, count]),
  });
  t.same(await apply(dead, ofOwnApps(Math.floor(99_999 / apps.length))), [2], 'the file straddles the limit');
  t.same(await apply(dead, { dead: 500_000, deadByApp: [['flood', 500_000]] }), [2], 'another app has a flood');
  t.same(await apply(dead, ofOwnApps(100_000)), [], 'the file is beyond the limit');
  const older = [block(0, 0, [entry(7), entry(107)])];
  const onlySum = { dead: 100_000, apps: older[0]!.head.apps };
  t.same(await apply(older, onlySum), [], 'a file of an earlier release has only the sum');
  const both = [block(0, 1, [entry(7)]), block(10, 0, [entry(11, { replayOf: 70 }), entry(13)])];
  t.same(await apply(both, {}), [1, 1], 'a replay stays as long as its dead letter');
  both[0] = block(0, 0, [entry(7)]);
  t.same(await apply(both, {}), []);
});

t.test('an entry keeps the artifacts of its run from the collector, before and after a restart', async (t) => {
  const folder = temporaryFolder(t);
  const log = new MemoryTaskLog(runtime.clock);
  const contents = ['arguments', 'result', 'of another app', 'unused', 'in a text', 'beyond the cut'].map((text) =>
    Buffer.from(text),
  );
  const parts = contents.map((bytes) => ({ digest: digestOf(bytes), size: bytes.length, offset: 0, bytes }));
  const [given = '', result = '', other = '', , inText, beyond] = parts.map(({ digest }) => formatDigest(digest));
  const cut = { run: 1, causeAt: 2, job: '', processor: '', workerId: '', delaysMs: [] } as never;
  const details = { arguments: Buffer.from(`${' '.repeat(9_000)}${beyond}`), result: Buffer.alloc(0), error: '' };
  // The first entry is in a full block, which becomes a file. The last ones are in the open block.
  const records = Array.from({ length: 4_096 }, (_, i) =>
    entry(i, i > 0 ? {} : { app: 'shop', argumentsArtifact: given }),
  );
  records.push(
    entry(4_096, { app: 'shop', resultArtifact: result }),
    entry(4_097, { app: 'mail', resultArtifact: other }),
    entry(4_098, { app: 'shop', result: Buffer.from(`{"pdf":"${inText}"}`) }),
    { value: historyEntry(9, 'shop', cut, { ...details, replayOf: null }) },
  );
  await log.append(records, BatchClass.OWNER);
  const room = { bytes: () => 1e9, inodes: () => 1e9, take: () => {} };
  const tableLog = { tasks: new MemoryTaskLog(runtime.clock), logStart: 0, trimBefore: async () => {} };
  const artifacts = new ArtifactStore(runtime, join(folder, 'artifacts'), tableLog, artifactDefaults, room);
  await artifacts.open();
  for (let start = 0; start < 2; start++) {
    const history = new HistoryService(runtime.clock, () =>
      HistoryStore.open(runtime, join(folder, 'history'), log, historyDefaults),
    );
    await artifacts.putWhole('shop', parts, 0);
    const table = artifacts.log.table('shop');
    table.keepUntilMs.fill(0);
    const findNamed = namedFinder(runtime.clock, () => undefined, history, historyDefaults.retentionMs);
    const clock = new ManualClock();
    const collector = new Collector(clock, artifacts, findNamed);
    clock.ms += heldAfterStartMs;
    t.match(await collector.collect(table), { inUse: 4, removed: 2 });
    t.strictSame(
      parts.map(({ digest }) => table.find(digest) !== 0),
      [true, true, false, false, true, true],
    );
    await history.stop();
    t.equal(filesIn(join(folder, 'history')), 1);
  }
});

t.test('the history does not create a moved data folder again', async (t) => {
  const folder = temporaryFolder(t);
  const log = new MemoryTaskLog(runtime.clock);
  const opened = HistoryStore.open(runtime, join(folder, 'moved', 'history'), log, historyDefaults);
  await t.rejects(
    opened.then((store) => store.stop()),
    { code: 'ENOENT' },
  );
  t.same(readdirSync(folder), []);
});

t.test('a stop does not wait for a topic that is never read to its end', async (t) => {
  for (const isReading of [false, true]) {
    let closes = 0;
    let began = () => {};
    const reading = new Promise<void>((resolve) => (began = resolve));
    const read = () => {
      began();
      return { close: () => void closes++ };
    };
    const history = new HistoryService(runtime.clock, (stopping) =>
      HistoryStore.open(runtime, temporaryFolder(t), { read } as never, historyDefaults, { stopping }),
    );
    const refused = t.rejects(history.ends(), { code: ErrorCode.DRAINING });
    if (isReading) await reading;
    await history.stop();
    await refused;
    t.equal(closes, Number(isReading));
  }
});
