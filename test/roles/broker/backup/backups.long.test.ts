import { downloadBackup } from '../../../../src/admin/operations/backup/backup-download.js';
import { BackupFolder } from '../../../../src/admin/operations/backup/backup-folder.js';
import { digestOf } from '../../../../src/base/digest.js';
import { ErrorCode } from '../../../../src/base/errors.js';
import { collectArtifacts, deleteTopic, getArtifacts, putArtifacts } from '../../../../src/net/wire/methods.js';
import { Hold, heldFiles, heldName } from '../../../../src/roles/broker/backup/held-files.js';
import { FileError } from '../../../../src/runtime/files.js';
import { dataFolder, type SimBroker } from '../../../sim/replicas/brokers.js';
import { batchesIn, copyFolder } from '../../../sim/replicas/disks.js';
import { readAll } from '../../../support/read-all.js';
import t from '../../../support/tap.js';
import { BackupRig, type RunningBackup } from './backup-rig.js';

const held = `${dataFolder}/${heldName}`;
const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const content = Buffer.from('an artifact');
const range = { digest: digestOf(content), offset: 0, length: content.length, size: content.length };

async function started(count: number, seed?: number, pauseMs = 40): Promise<BackupRig> {
  const rig = new BackupRig(count, seed);
  await rig.boot();
  await rig.write();
  rig.pauseMs = pauseMs;
  return rig;
}

function putArtifact(rig: BackupRig, bytes = content): Promise<unknown> {
  const ranges = [{ digest: digestOf(bytes), offset: 0, length: bytes.length, size: bytes.length }];
  const request = { app: 'shop', ranges };
  return rig.call(({ callers }) => callers.to(rig.serving.address).call(putArtifacts, request, { payload: [bytes] }));
}

function loseArtifacts({ process: { disk } }: SimBroker): void {
  const root = `${dataFolder}/artifacts/files`;
  for (const [path, bytes] of copyFolder(disk, root)) if (bytes !== undefined) disk.remove(path);
}

async function warningsOf(rig: BackupRig, backup: RunningBackup): Promise<readonly string[] | string> {
  const outcome = await rig.outcomeOf(backup);
  return outcome instanceof Error ? outcome.message : outcome.warnings;
}

/** Begins a stalled backup, and deletes the artifact, so that the broker keeps a file. */
async function holding(rig: BackupRig): Promise<RunningBackup> {
  await putArtifact(rig);
  const backup = rig.begin(true);
  await rig.until(() => backup.hasBegun);
  await rig.call(({ topics }) => topics.ask(collectArtifacts, { app: 'shop', digest: range.digest }));
  await rig.until(() => rig.serving.process.disk.exists(held));
  return backup;
}

for (const [from, to] of [
  [1, 3],
  [3, 1],
] as const) {
  await t.test(`a backup of ${from} under load has the state of one moment, restored to ${to}`, async (t) => {
    const rig = await started(from, 10 * from + to, 0);
    const before = rig.acknowledged;
    const backup = rig.begin(true);
    await rig.until(() => backup.hasBegun);
    const after = rig.acknowledged + 1;
    await rig.until(() => rig.acknowledged > after + 20);
    await rig.restore(backup, to);
    const numbers = await rig.numbers();
    t.same(numbers, upTo(numbers.length), 'no partition is ahead of another one');
    t.ok(numbers.length >= before && numbers.length <= after, `${before} <= ${numbers.length} <= ${after}`);
    await rig.send('new');
    t.same(await rig.read(), ['new']);
  });
}

await t.test('a backup has the records that wait for their flush interval', async (t) => {
  const rig = new BackupRig(1);
  await rig.boot();
  await rig.write(60_000);
  const before = rig.acknowledged;
  await rig.restore(rig.begin());
  t.same((await rig.numbers()).slice(0, before), upTo(before));
});

for (const count of [1, 3]) {
  await t.test(`a backup of ${count} has what is deleted while it runs`, async (t) => {
    const rig = await started(count);
    const texts = upTo(3).map((i) => String(i).repeat(400));
    for (const text of texts) await rig.send(text);
    const before = rig.acknowledged;
    const backup = await holding(rig);
    const { disk } = rig.serving.process;
    await rig.trim();
    t.ok(disk.list(held).length > 2, 'segments and the artifact are kept');
    rig.world.process('writer').kill();
    await rig.call(({ topics }) => topics.ask(deleteTopic, { name: 'numbers' }));
    await rig.outcomeOf(backup);
    await rig.until(() => !disk.exists(held));
    await rig.restore(backup);
    t.same((await rig.numbers()).slice(0, before), upTo(before));
    t.same(await rig.read(), texts);
    const request = { app: 'shop', ranges: [range] };
    const read = await rig.call(async ({ callers }) => {
      return Buffer.from((await callers.to(rig.serving.address).call(getArtifacts, request)).payload);
    });
    t.same(read, content);
  });
}

await t.test('a backup of a trimmed log has its snapshot', async (t) => {
  const rig = new BackupRig(3);
  await rig.boot();
  await rig.send('first');
  await rig.trim();
  const backup = rig.begin();
  await rig.restore(backup, 1);
  t.match([...copyFolder(backup.host.disk, dataFolder).keys()].join(), /\.snapshot/);
  t.notMatch(rig.world.log.lines.join('\n'), /snapshot of a log is missing/);
});

await t.test('a backup continues after a change of the leader', async (t) => {
  const rig = await started(3);
  const before = rig.acknowledged;
  const backup = rig.begin(true);
  await rig.until(() => backup.hasBegun);
  const { leader, followers } = rig;
  for (const each of followers) rig.separate(leader, each);
  await rig.until(() => followers.some(({ set }) => set!.isLeading));
  await rig.heal();
  await rig.restore(backup);
  const numbers = await rig.numbers();
  t.same(numbers, upTo(Math.max(before, numbers.length)));
});

await t.test('a leader that is cut off sends no backup: its records are not committed', async (t) => {
  const rig = await started(3);
  const { leader, followers } = rig;
  for (const each of followers) rig.separate(leader, each);
  await rig.pass(100);
  t.ok([...leader.set!.all()].some(({ log }) => log.syncedEnd > log.committedEnd));
  const backup = rig.begin();
  await rig.until(() => backup.hasBegun);
  t.not(rig.leader.id, leader.id);
  await rig.restore(backup);
});

await t.test('a leader copies the artifacts that it lacks, and warns of those that no broker has', async (t) => {
  const rig = new BackupRig(3);
  await rig.boot();
  await putArtifact(rig);
  await rig.pass(2_000);
  const { leader, followers } = rig;
  for (const each of followers) loseArtifacts(each);
  leader.process.kill();
  await rig.until(() => followers.some(({ set }) => set!.isLeading));
  const stopped = rig.begin();
  await rig.until(() => rig.world.log.lines.some((line) => line.includes('a backup has begun')));
  stopped.stop.abort();
  await rig.outcomeOf(stopped);
  await rig.pass(100);
  const refusal = { code: ErrorCode.CONFLICT, message: /lacks files of artifacts/ };
  t.match(await rig.outcomeOf(rig.begin()), refusal, 'the stopped backup is not in the way');
  await rig.heal();
  t.same(await warningsOf(rig, rig.begin()), []);

  loseArtifacts(rig.leader);
  const backup = rig.begin();
  t.same(await warningsOf(rig, backup), []);
  t.ok(backup.host.disk.exists(`${dataFolder}/artifacts`));
  for (const each of rig.brokers) loseArtifacts(each);
  t.match(await warningsOf(rig, rig.begin()), [/lacks the artifact sha256:\w+ of the app "shop"/]);
});

await t.test('a single broker warns of a lost artifact', async (t) => {
  const rig = new BackupRig(1);
  await rig.boot();
  await putArtifact(rig);
  loseArtifacts(rig.serving);
  t.match(await warningsOf(rig, rig.begin()), [/lacks the artifact .* "taskctl artifacts verify shop"/]);
});

await t.test('unnoticed damage fails a backup; a known gap is restored as after a restart', async (t) => {
  const rig = new BackupRig(1, 1, { segmentBytes: 65_536 });
  rig.topicName = 'words';
  await rig.boot();
  for (const text of ['a', 'b', 'c']) await rig.send(text);
  const { process } = rig.serving;
  const { disk } = process;
  const topic = `${dataFolder}/data/${rig.topicId}`;
  const batches = batchesIn(disk, `${topic}/${disk.list(topic)[0]!.name}`);
  const { path, position, header } = batches.at(-2)!;
  await rig.pass(20_000);
  process.kill();
  disk.file(path).flipBit(position + header.length - 1, 1);
  await rig.boot();
  const failed = rig.begin();
  const message = new RegExp(`is damaged \\(at offset ${header.baseOffset}, .*move-leader.*log repair`);
  t.match(await rig.outcomeOf(failed), { code: ErrorCode.DATA_LOSS, message });
  t.notOk(failed.host.disk.exists(dataFolder));

  const { topicId } = rig;
  await rig.call(({ runtime, callers: connections, topics }) =>
    readAll({ runtime, connections, topics }, topicId, 0).catch(() => {}),
  );
  const backup = rig.begin();
  t.match(await warningsOf(rig, backup), [/the disk has lost the records/]);
  await rig.restore(backup);
  t.ok((await rig.send('new')).offset > header.baseOffset, 'the log accepts records');
});

await t.test('a backup that keeps files ends before the broker refuses records', async (t) => {
  const minFreeBytes = 8_000_000;
  const rig = new BackupRig(1, 1, { space: { minFreeBytes, reserveBytesMax: 0 } });
  await rig.boot();
  await rig.write();
  rig.world.process('writer').kill();
  const backup = await holding(rig);
  const { disk } = rig.serving.process;
  const { totalBytes, freeBytes } = disk.space();
  disk.limitBytes = totalBytes - freeBytes + 1.2 * minFreeBytes;
  await rig.pass(3_000);
  t.notOk(disk.exists(held));
  t.match(await rig.outcomeOf(backup), { code: ErrorCode.STORAGE_FULL });
});

await t.test('an artifact that was sent is not kept', async (t) => {
  const rig = new BackupRig(1);
  await rig.boot();
  // These are more files than the broker may send ahead.
  const contents = upTo(30).map((i) => Buffer.from(`artifact ${i}`));
  for (const each of contents) await putArtifact(rig, each);
  const backup = rig.begin(true, undefined, 'artifacts/');
  await rig.until(() => backup.hasBegun);
  await rig.pass(1_000);
  for (const each of contents) {
    await rig.call(({ topics }) => topics.ask(collectArtifacts, { app: 'shop', digest: digestOf(each) }));
  }
  const kept = rig.serving.process.disk.list(held).length;
  t.ok(kept > 0 && kept < contents.length - 10, `${kept} are kept`);
  await rig.outcomeOf(backup);
  const paths = [...copyFolder(backup.host.disk, `${dataFolder}/artifacts`)].filter(([, bytes]) => bytes);
  t.equal(paths.length, contents.length);
});

await t.test('a file that was absent at its deletion is not listed', async (t) => {
  const found = await new BackupRig(1).call(async ({ runtime: { files } }) => {
    await files.makeFolder('/data/history');
    const hold = new Hold(files, '/data');
    hold.folders.add('/data/history');
    const code = await hold.remove('/data/history/absent').catch(({ code }) => code);
    const opened = await hold.open('/data/history/absent').catch(({ code }) => code);
    return [code, await hold.list('/data/history'), opened, hold.hasFiles];
  });
  t.same(found, ['ENOENT', [], undefined, false]);
});

await t.test('a failed sync of the first or last step leaves nothing in the target', async (t) => {
  const rig = new BackupRig(1);
  await rig.boot();
  for (const name of ['incomplete-backup', 'meta']) {
    const found = await rig.call(async ({ runtime: { clock, files: own }, callers: connections }) => {
      const files = heldFiles(own, () => undefined);
      files.syncFolder = async (folder) => {
        if (await own.exists(`/backup/${name}`)) throw new FileError('EIO', folder);
      };
      const job = { runtime: { clock, files }, connections, brokers: [rig.serving.address], folder: '/backup' };
      const code = await downloadBackup({ ...job, stop: new AbortController().signal }).catch(({ code }) => code);
      return [code, await own.exists('/backup')];
    });
    t.same(found, [ErrorCode.STORAGE_FAILED, false], name);
  }
});

await t.test('a backup is refused without a majority, and if a log is damaged', async (t) => {
  const three = await started(3);
  three.world.process('writer').kill();
  for (const { process } of three.followers) process.kill();
  await three.pass(2_000);
  t.match(await three.outcomeOf(three.begin()), { code: ErrorCode.NOT_READY, message: /no broker sends a backup/ });

  const rig = await started(1);
  rig.world.process('writer').kill();
  await rig.pass(2_000);
  const { process } = rig.serving;
  process.kill();
  const topic = `${dataFolder}/data/${rig.numbersId}`;
  const { path, position } = batchesIn(process.disk, `${topic}/${process.disk.list(topic)[0]!.name}`).at(-1)!;
  process.disk.file(path).flipBit(position + 20, 1);
  await rig.boot();
  const backup = rig.begin();
  t.match(await rig.outcomeOf(backup), { code: ErrorCode.CONFLICT, message: /partition 0 of .*"numbers" has failed/ });
  t.notOk(backup.host.disk.exists(dataFolder));
});

await t.test('a target with content, a full target and a second backup are refused', async (t) => {
  const rig = await started(1);
  const first = rig.begin(true);
  await rig.until(() => first.hasBegun);
  t.match(await rig.outcomeOf(rig.begin()), { code: ErrorCode.CONFLICT, message: /another backup is running/ });
  await rig.outcomeOf(first);
  first.host.kill();
  const before = copyFolder(first.host.disk, dataFolder);
  t.match(await rig.outcomeOf(rig.begin(false, first.host)), { code: ErrorCode.ALREADY_EXISTS });
  t.same(copyFolder(first.host.disk, dataFolder), before);

  const small = rig.world.process('small');
  small.disk.limitBytes = 100_000;
  t.match(await rig.outcomeOf(rig.begin(false, small)), { message: /ENOSPC.*free some space/ });
  t.notOk(small.disk.exists(dataFolder));
});

await t.test('an interrupted backup is no data folder, and the broker keeps nothing', async (t) => {
  const rig = await started(1);
  rig.world.process('writer').kill();
  const broker = rig.serving;
  const { disk } = broker.process;

  const stopped = await holding(rig);
  stopped.stop.abort();
  t.match(await rig.outcomeOf(stopped), { code: ErrorCode.CANCELLED });
  t.notOk(stopped.host.disk.exists(dataFolder));
  await rig.until(() => !disk.exists(held));

  const hanging = await holding(rig);
  await rig.pass(62_000);
  t.notOk(disk.exists(held));
  t.match(await rig.outcomeOf(hanging), { message: /no backup was made: the client has stored nothing/ });

  const orphaned = await holding(rig);
  broker.process.kill();
  t.match(await rig.outcomeOf(orphaned), { code: ErrorCode.CONNECTION_LOST });
  t.ok(disk.exists(held));
  await rig.boot();
  await rig.until(() => !disk.exists(held));

  const { host } = await holding(rig);
  host.kill();
  await rig.until(() => !disk.exists(held));
  host.disk.losePower();
  broker.replaceFolder(copyFolder(host.disk, dataFolder));
  t.match(await rig.refusalOf(broker), /is an incomplete backup/);
});

await t.test('a path from the broker stays inside the target', async (t) => {
  const rig = new BackupRig(1);
  const codes = await rig.call(async ({ runtime }) => {
    const folder = await BackupFolder.begin(runtime.files, '/backup');
    const paths = ['../x', '/x', 'data/../../x', 'meta', 'security/key'];
    return Promise.all(paths.map((path) => folder.append(path, content).catch(({ code }) => code)));
  });
  t.same(codes, Array(5).fill(ErrorCode.MALFORMED));
});

await t.test('a backup warns of an artifact whose content is damaged', async (t) => {
  const rig = new BackupRig(1);
  await rig.boot();
  await putArtifact(rig);
  const { disk } = rig.serving.process;
  const firstIn = (folder: string): string => `${folder}/${disk.list(folder)[0]!.name}`;
  disk.file(firstIn(firstIn(`${dataFolder}/artifacts/files`))).write(Uint8Array.of(0xee), 0);
  t.match(await warningsOf(rig, rig.begin()), [/damaged artifacts \(1, such as sha256:\w{64}\)/]);
});
