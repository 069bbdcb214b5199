/**
 * `npm run e2e -- power [CUTS]`: cuts the power of a server's ext4 file system under load, 10 times by default. Then checks
 * each acknowledged run and record. Needs root, to mount an image.
 *
 * A cut drops the page cache and the open part of the journal. It doesn't model a drive's cache or torn sectors. Two
 * controls show that it loses what was not synced: a plain file, and a topic with `flushIntervalMs`.
 */
import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, Program, root, whenReady } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { DiskImage } from './disk-image.js';
import { PowerLoad } from './power-load.js';

const cutsMax = 100;

function refuse(problem: string): never {
  process.stderr.write(`e2e power: ${problem}\n`);
  process.exit(2);
}

const cuts = Number(process.argv[2] ?? 10);
if (!Number.isInteger(cuts) || cuts < 1 || cuts > cutsMax)
  refuse(`"${process.argv[2]}" is not a number of cuts: give 1 to ${cutsMax}`);
if (process.getuid?.() !== 0) refuse('only root can mount the image that this needs; run it with sudo');
if (!['x64', 'arm64'].includes(process.arch)) refuse(`it can't cut the power on ${process.arch}: use x64 or arm64`);

const folder = mkdtempSync(join(tmpdir(), 'taskd-power-'));
const image = new DiskImage(folder, 4 * 2 ** 30);
const listen = `127.0.0.1:${await freePort()}`;
const synced = new PowerLoad(listen, 'synced');
const unsynced = new PowerLoad(listen, 'unsynced');
let server: Program | undefined;
let worker: Program | undefined;

function report(isRight: boolean, text: string): void {
  process.stdout.write(`${isRight ? 'ok   ' : 'WRONG'} ${text}\n`);
  if (!isRight) process.exitCode = 1;
}

async function startServer(): Promise<void> {
  const flags = ['--listen', listen, '--admin-port', '0', '--shards', '2', '--log-format', 'json'];
  const data = join(image.mountPoint, 'data');
  server = new Program('taskd', join(root, 'bin', 'taskd.cjs'), ['standalone', '--data', data, ...flags]);
  await whenReady(server);
}

async function cutAndMount(): Promise<void> {
  // A server without power can't react to failing writes. Don't wait for its end, or its last sync would complete.
  image.cutPower(() => server?.process.kill('SIGKILL'));
  await server?.exited;
  image.unmount();
  image.mount();
}

async function checkFiles(): Promise<void> {
  const [kept, lost] = [join(image.mountPoint, 'synced'), join(image.mountPoint, 'unsynced')];
  writeFileSync(kept, 'text', { flush: true });
  writeFileSync(lost, 'text');
  await cutAndMount();
  const isWhole = (path: string): boolean => existsSync(path) && readFileSync(path, 'utf8') === 'text';
  report(isWhole(kept) && !isWhole(lost), 'control: a cut keeps a synced file, and loses one without a sync');
}

async function checkUnsyncedTopic(): Promise<void> {
  await unsynced.sendRecords(60_000);
  await until('the control has records', () => unsynced.records.size >= 200);
  await unsynced.stop();
  await cutAndMount();
  await startServer();
  const { length } = await unsynced.wrongRecords();
  report(length > 0, `control: a topic with flushIntervalMs lost ${length} of ${unsynced.records.size} records`);
}

async function checkUnderLoad(): Promise<void> {
  const { runs, records } = synced;
  const script = join(root, 'build', 'scripts', 'demo', 'worker.js');
  worker = new Program('w1', script, ['w1', listen, folder, join(folder, 'starts')]);
  await worker.waitFor('it worked', (line) => line === 'working' || undefined);
  await synced.sendRecords(0);
  synced.submitRuns();
  for (let cut = 1; cut <= cuts; cut++) {
    const [runsMin, recordsMin] = [runs.size + randomInt(200, 600), records.size + 200];
    await until('more writes were acknowledged', () => runs.size >= runsMin && records.size >= recordsMin);
    await cutAndMount();
    process.stdout.write(`cut ${cut} of ${cuts} after ${runs.size} runs and ${records.size} records\n`);
    await startServer();
  }
  await synced.stop();
  for (const [what, wrong] of [
    [`${runs.size} acknowledged runs`, await synced.wrongRuns()],
    [`${records.size} acknowledged records`, await synced.wrongRecords()],
  ] as const) {
    report(wrong.length === 0, [`${wrong.length} of ${what} are lost or wrong`, ...wrong.slice(0, 10)].join(' '));
  }
}

async function cleanUp(): Promise<void> {
  await Promise.all([server?.stop('SIGKILL'), worker?.stop('SIGKILL')]);
  image.unmount();
  rmSync(folder, { recursive: true, force: true });
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void cleanUp().then(() => process.exit(1)));
try {
  image.mount();
  await checkFiles();
  await startServer();
  await checkUnsyncedTopic();
  await checkUnderLoad();
} finally {
  await Promise.all([synced.close(), unsynced.close()]);
  await cleanUp();
}
