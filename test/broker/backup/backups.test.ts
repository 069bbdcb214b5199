import t from 'tap';
import { digestOf } from '../../../src/base/digest.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { heldName } from '../../../src/broker/backup/held-files.js';
import { BackupFolder } from '../../../src/cli/backup-folder.js';
import { collectArtifacts, deleteTopic, getArtifacts, putArtifacts } from '../../../src/wire/methods.js';
import { dataFolder } from '../../sim/replicas/brokers.js';
import { batchesIn, copyFolder } from '../../sim/replicas/disks.js';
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

function putArtifact(rig: BackupRig): Promise<unknown> {
  const request = { app: 'shop', ranges: [range] };
  return rig.call(({ callers }) => callers.to(rig.serving.address).call(putArtifacts, request, { payload: [content] }));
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
  [1, 1],
  [3, 1],
  [3, 3],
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
  const rig = await started(3);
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

await t.test('a new leader sends no backup until it has all artifacts', async (t) => {
  const rig = await started(3);
  await putArtifact(rig);
  await rig.pass(2_000);
  const { leader, followers } = rig;
  rig.world.process('writer').kill();
  for (const { process } of followers) process.disk.removeFolder(`${dataFolder}/artifacts/files`);
  leader.process.kill();
  t.match(await rig.outcomeOf(rig.begin()), { code: ErrorCode.CONFLICT, message: /lacks files of artifacts/ });
  await rig.heal();
  t.match(await rig.outcomeOf(rig.begin()), { warnings: [] });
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
