import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { control } from '../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { allValues, batchOf, synced, valuesIn, valuesOverGaps } from '../../storage/log/batches.js';
import { copyFolder } from '../../support/copy-folder.js';
import { noNameServers } from '../../support/fake-name-servers.js';
import t from '../../support/tap.js';

const runtime = nodeRuntime(silentLogger);
const base = mkdtempSync(join(tmpdir(), 'taskd-logs-'));
t.teardown(() => rmSync(base, { recursive: true, force: true }));
const values = ['one', 'two', 'three', 'four', 'five', 'six'];

async function taskctl(...argv: string[]): Promise<{ code: number; out: string; err: string }> {
  let out = '';
  let err = '';
  const code = await control(argv, {
    sink: {
      out: (text) => {
        out += text;
      },
      err: (text) => {
        err += text;
      },
    },
    environment: {},
    nowMs: 0,
    onStop: () => {},
    lines: () => {
      throw new Error('the input was read');
    },
    connect: () => Promise.reject(new Error('a server was asked for')),
    nameServers: noNameServers,
    files: runtime.files,
  });
  return { code, out, err };
}

/**
 * Returns the data folder of a stopped or crashed server. Its log has six batches, two in each segment. `harm` can
 * damage the files.
 */
async function stopped(name: string, harm: (logFolder: string) => void, isCrashed = false): Promise<string> {
  const folder = join(base, name);
  const store = await LogStore.open(runtime, folder, { segmentBytes: 280 });
  const log = await store.create(7, 0);
  await log.raiseTerm();
  for (const value of values) {
    log.append(batchOf(value));
    await synced(log);
  }
  if (isCrashed) copyFolder(folder, `${folder}.crashed`);
  await store.close();
  const result = isCrashed ? `${folder}.crashed` : folder;
  harm(join(result, 'data/7/0-1'));
  return result;
}

const segments = (folder: string): string[] => readdirSync(folder).filter((name) => name.endsWith('.log'));

/** Flips the bits of `mask` in the body of the first batch of a segment. */
function rot(index: number, mask = 0xff): (folder: string) => void {
  return (folder) => {
    const path = join(folder, segments(folder)[index]!);
    const bytes = readFileSync(path);
    bytes[90]! ^= mask;
    writeFileSync(path, bytes);
  };
}

const everything = (folder: string): Record<string, string> =>
  Object.fromEntries(
    readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => [join(entry.parentPath, entry.name), readFileSync(join(entry.parentPath, entry.name), 'hex')]),
  );

t.test('an intact folder is reported as good and is not changed', async (t) => {
  const folder = await stopped('good', () => {});
  const before = everything(folder);
  const { code, out } = await taskctl('log', 'inspect', folder);
  t.equal(code, 0);
  t.match(out, /LOG +TOPIC +FROM +TO +SEGMENTS +RECORDS +VERDICT\n7\/0 +0 +6 +3 +6 +good\n$/);
  t.same(everything(folder), before);
  const { code: none, err } = await taskctl('log', 'repair', folder, '--partition', '7/0', '--keep');
  t.equal(none, 5);
  t.match(err, /there is nothing to repair: this log has lost no records/);
});

t.test('repair refuses the folder of one of several brokers', async (t) => {
  const folder = await stopped('member', () => {});
  writeFileSync(join(folder, 'brokers'), '{}');
  t.match(await taskctl('log', 'repair', folder, '--partition', '7/0', '--cut'), {
    code: 5,
    err: /copies a damaged log/,
  });
});

t.test('a last write that a crash has interrupted does not count as damage', async (t) => {
  const tear = (folder: string): void => {
    const path = join(folder, segments(folder).at(-1)!);
    truncateSync(path, readFileSync(path).indexOf('six'));
  };
  const folder = await stopped('torn', tear, true);
  const { code, out } = await taskctl('log', 'inspect', folder);
  t.equal(code, 0);
  t.match(out, /7\/0 +0 +5 .* good: a crash left an incomplete last write, which taskd discards at its next start\n/);
  t.match(out, /\d+ bytes of a write group that was never acknowledged: .*\.log, byte \d+/);
});

t.test('damage is reported with the commands to use, and --keep keeps all records that can be read', async (t) => {
  const folder = await stopped('keep', rot(1));
  const { code, out } = await taskctl('log', 'inspect', folder);
  t.equal(code, 1);
  t.match(out, /7\/0 .* DAMAGED\n/);
  t.match(
    out,
    /records 2 to 2 are gone \(1\): .*002\.log, byte 0 to \d+: the batch is incomplete or damaged \(bodyCrc\)/,
  );
  t.match(out, /see what a repair would do: +taskctl log repair .* --partition 7\/0\n/);
  const [log] = JSON.parse((await taskctl('--json', 'log', 'inspect', folder)).out);
  t.match(log, { verdict: 'damaged', end: 6, gaps: [{ from: 2, to: 3, decided: false }] });

  const lines = (await taskctl('log', 'export', folder, '--partition', '7/0')).out.trim().split('\n');
  t.same(
    lines.map((line) => JSON.parse(line)).map((each) => each.value ?? each.gap),
    ['one', 'two', { from: 2, to: 3 }, 'four', 'five', 'six'],
  );
  const raw = join(base, 'keep.raw');
  await taskctl('log', 'export', folder, '--partition', '7/0', '--raw', '--out', raw);
  t.equal(
    valuesIn([readFileSync(raw).subarray(0, 200)].map((each) => each.subarray(0, each.readUInt32BE(16)))).base,
    0,
  );
  t.match(
    (await taskctl('log', 'export', folder, '--partition', '7/0', '--out', raw)).err,
    /name a file that does not exist/,
  );

  const before = everything(folder);
  t.match(
    (await taskctl('log', 'repair', folder, '--partition', '7/0')).out,
    /--keep: .* 2 to 2 .*\n--cut: .* 2 to 5 /,
  );
  t.same(everything(folder), before, 'without --keep or --cut, nothing changes');
  t.equal((await taskctl('log', 'repair', folder, '--partition', '7/0', '--keep')).code, 0);
  t.match((await taskctl('log', 'inspect', folder)).out, /good, with gaps that a repair has accepted\n/);

  for (let start = 0; start < 2; start++) {
    const store = await LogStore.open(runtime, folder, { segmentBytes: 280 });
    const log = await store.open(7, 0);
    t.equal(log.problem, undefined);
    await log.raiseTerm();
    t.equal(log.append(batchOf('new')), 6 + start);
    await synced(log);
    const kept = ['one', 'two', 'four', 'five', 'six', 'new', 'new'].slice(0, 6 + start);
    t.same(await valuesOverGaps(log), { values: kept, gaps: ['2-3 given up'] });
    await store.close();
  }
});

t.test('--cut ends the log before the gap, keeps the files, and never reuses an offset', async (t) => {
  for (const isCrashed of [true, false]) {
    const folder = await stopped(`cut-${isCrashed}`, rot(1), isCrashed);
    const { code, out } = await taskctl('log', 'repair', folder, '--partition', '7/0', '--cut');
    t.equal(code, 0);
    t.match(
      out,
      /DATA_LOSS for records 2 to 5 and continue after them; the next record gets offset 6; left out of the log/,
    );
    const names = readdirSync(join(folder, 'data/7/0-1'));
    t.match(
      names.filter((name) => name.endsWith('.cut')),
      [/^0+4\.log\.cut$/],
    );
    for (let start = 0; start < 2; start++) {
      const store = await LogStore.open(runtime, folder, { segmentBytes: 280 });
      const log = await store.open(7, 0);
      t.equal(log.problem, undefined);
      t.equal(log.append(batchOf('new')), 6 + start);
      await synced(log);
      const kept = ['one', 'two', 'new', 'new'].slice(0, 3 + start);
      t.same(await valuesOverGaps(log), { values: kept, gaps: ['2-6 given up'] });
      await store.close();
    }
  }
});

t.test('if the end of a log is lost, the log continues at a much higher offset', async (t) => {
  const lose = (folder: string): void => rmSync(join(folder, segments(folder).at(-1)!));
  const folder = await stopped('end', lose);
  t.match((await taskctl('log', 'inspect', folder)).out, /all records from offset 4 on are gone, at least 2/);
  t.equal((await taskctl('log', 'repair', folder, '--partition', '7/0', '--keep')).code, 0);
  const store = await LogStore.open(runtime, folder);
  const log = await store.open(7, 0);
  t.same([log.problem, log.syncedEnd], [undefined, 1_000_006]);
  t.same(await valuesOverGaps(log), { values: values.slice(0, 4), gaps: ['4-1000006 given up'] });
  t.equal(log.append(batchOf('new')), 1_000_006);
  await synced(log);
  await store.close();
});

t.test('a log whose first segment is missing can be repaired', async (t) => {
  const folder = await stopped('start', (logFolder) => rmSync(join(logFolder, segments(logFolder)[0]!)));
  t.match((await taskctl('log', 'inspect', folder)).out, /records 0 to 1 are gone \(2\): .*: the segment is missing/);
  t.equal((await taskctl('log', 'repair', folder, '--partition', '7/0', '--keep')).code, 0);
  const store = await LogStore.open(runtime, folder);
  const log = await store.open(7, 0);
  t.equal(log.problem, undefined);
  t.same(await valuesOverGaps(log), { values: values.slice(2), gaps: ['0-2 given up'] });
  await store.close();
});

t.test('the error for a folder that can not be inspected gives the reason', async (t) => {
  const folder = await stopped('used', () => {});
  const store = await LogStore.open(runtime, folder);
  t.match((await taskctl('log', 'inspect', folder)).err, /is in use by another taskd; stop that one/);
  t.equal((await allValues(await store.open(7, 0))).length, 6);
  await store.close();
  t.match((await taskctl('log', 'inspect', folder, '--partition', '9/0')).err, /there is no log 9\/0.*available: 7\/0/);
  t.match((await taskctl('log', 'inspect', base)).err, /is not a taskd data folder/);
  t.match(await taskctl('log', 'inspect', join(base, 'no/such')), { code: 3, err: /there is no folder .*no\/such/ });
  t.match((await taskctl('log', 'export', folder, '--partition', 'orders')).err, /a topic id and a partition/);
});

t.test('if the file of accepted gaps is damaged, the log is read-only', async (t) => {
  const folder = await stopped('record', rot(1));
  await taskctl('log', 'repair', folder, '--partition', '7/0', '--keep');
  const path = join(folder, 'data/7/0-1/gaps');
  writeFileSync(path, readFileSync(path, 'latin1').replace('gap 2 3', 'gap 2 4'));
  const store = await LogStore.open(runtime, folder);
  const log = await store.open(7, 0);
  t.match(log.problem, /gaps is damaged/);
  try {
    log.append(batchOf('x'));
    t.fail('the append was accepted');
  } catch (error) {
    t.ok(isTaskdError(error, ErrorCode.STORAGE_FAILED));
  }
  await store.close();
});

t.test('a single flipped bit is corrected, and the log gets its old bytes back', async (t) => {
  let before: unknown;
  const folder = await stopped('bit', (logFolder) => {
    before = everything(logFolder);
    rot(1, 4)(logFolder);
  });
  t.match(await taskctl('log', 'inspect', folder), { code: 1, out: /one bit has flipped, .*002\.log, byte 90\n/ });
  t.match((await taskctl('log', 'export', folder, '--partition', '7/0')).out, '"value":"three"');
  t.match(
    (await taskctl('log', 'repair', folder)).out,
    /^--keep: corrects .*\nnothing is lost\nnothing was changed\n$/,
  );
  t.match((await taskctl('log', 'repair', folder, '--cut')).err, /--cut needs --partition/);
  t.match(await taskctl('log', 'repair', folder, '--keep'), { code: 0, out: /^corrected .*\nnothing is lost\n$/ });
  t.same(everything(join(folder, 'data/7/0-1')), before);
  t.match(await taskctl('log', 'repair', folder, '--keep'), { code: 0, out: 'there is nothing to repair\n' });
});

t.test('one repair rebuilds a lost state journal and a garbled list of gaps', async (t) => {
  const folder = await stopped('journal', rot(1));
  await taskctl('log', 'repair', folder, '--keep');
  writeFileSync(join(folder, 'data/7/0-1/gaps'), 'garbled');
  for (const name of ['state.0', 'state.1']) rmSync(join(folder, name));
  t.match(JSON.parse((await taskctl('--json', 'log', 'repair', folder, '--keep')).out), {
    rebuilt: ['the state journal', 'data/7/0-1/gaps'],
    losses: [{ kind: 'records', name: '2 to 2 of 7/0' }],
  });
  const store = await LogStore.open(runtime, folder);
  const log = await store.open(7, 0);
  t.equal(log.problem, undefined);
  t.same(await valuesOverGaps(log), { values: values.toSpliced(2, 1), gaps: ['2-3 given up'] });
  await store.close();
});

t.test('suggested commands quote the folder', async (t) => {
  const { out } = await taskctl('log', 'inspect', await stopped("Jo's data", rot(1)));
  t.match(out, `log repair '${base}/Jo'\\''s data' --partition`);
});

t.test('an intact internal log needs no repair', async (t) => {
  const folder = join(base, 'internal');
  const store = await LogStore.open(runtime, folder, {});
  await store.create(0, 0);
  await store.close();
  t.match((await taskctl('log', 'inspect', folder)).out, '__cluster');
  t.match((await taskctl('log', 'repair', folder, '--partition', '0/0')).err, /nothing to repair/);
});
