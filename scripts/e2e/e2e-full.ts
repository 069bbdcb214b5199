/**
 * `npm run e2e -- full`: fills a disk of 512 MB under load and checks that nothing is lost. Must run as root to mount a
 * tmpfs; otherwise it prints a message and exits with 2.
 *
 * `npm run e2e -- full --disk FOLDER` uses the file system that is mounted at FOLDER. It must be empty, have 512 MB to
 * 4 GB, and hold nothing else. Use this for file systems that need free space to overwrite a file, such as btrfs.
 *
 * 1. Producers fill the disk until their records are refused. New runs are refused too.
 * 2. Another program uses up the rest. Stored records can still be read.
 * 3. taskd is killed with `kill -9` and starts on the full disk. Stored records can be read. With `--disk`, it may
 *    refuse to start until there is space.
 * 4. The other program's file is deleted. Producers and runs continue without intervention.
 * 5. Every acknowledged record is read exactly once, and every acknowledged run has succeeded.
 */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync, statfsSync, writeFileSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient, TaskdError } from '../../src/client/client.js';
import { Program, root, startTaskd, type Taskd } from '../support/programs.js';
import { until } from '../support/until.js';

/** Size of the other program's file at the start. Deleting the file later frees the space. */
const otherBytes = 128 * 2 ** 20;
const partitions = 4;
const recordBytes = 32 * 1024;
const lanesEach = 4;
const topic = 'full';
const say = (text: string): void => void process.stdout.write(`${text}\n`);

const flag = process.argv.indexOf('--disk');
const given = flag < 0 ? undefined : process.argv[flag + 1];
if (given === undefined && process.getuid?.() !== 0) {
  process.stderr.write('e2e full: only root can mount the small disk (tmpfs) that this needs; run it with sudo\n');
  process.exit(2);
}
const folder = mkdtempSync(join(tmpdir(), 'taskd-full-'));
const disk = given ?? join(folder, 'disk');
if (given === undefined) {
  mkdirSync(disk);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=512m', 'tmpfs', disk]);
}
const free = (): number => {
  const { bavail, bsize } = statfsSync(disk);
  return bavail * bsize;
};

/** Grows the other program's file until `leave` bytes are free. */
function takeAllBut(leave: number): void {
  const file = openSync(join(disk, 'other'), 'a');
  const chunk = randomBytes(256 * 1024); // A file system may compress zeros.
  try {
    while (free() > leave) writeSync(file, chunk);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  } finally {
    closeSync(file);
  }
}

/** Acknowledged records and runs, and the latest refusals. */
class Load {
  readonly records = new Map<string, number>();
  readonly runs: string[] = [];
  readonly refusals = new Map<string, string>();
  isOver = false;
  readonly #client: TaskdClient;
  readonly #lanes: Promise<void>[] = [];
  #number = 0;

  constructor(listen: string) {
    this.#client = new TaskdClient({ servers: [listen], deliveryTimeoutMs: 5_000 });
  }

  async start(): Promise<void> {
    await this.#client.topics.create(topic, { partitions, retentionMs: 0 });
    const producer = this.#client.producer({ deliveryTimeoutMs: 5_000 });
    for (let i = 0; i < partitions * lanesEach; i++) {
      this.#lanes.push(
        this.#again('produce', async () => {
          const number = ++this.#number;
          const value = randomBytes(recordBytes);
          value.writeUInt32BE(number, 0);
          const partition = i % partitions;
          const { offset } = await producer.send(topic, { value, partition });
          if (offset !== undefined) this.records.set(`${partition}:${offset}`, number);
        }),
      );
    }
    this.#lanes.push(
      this.#again('submit', async () => {
        this.runs.push((await this.#client.runs.submit('demo', { processor: 'echo', arguments: 'x' })).id);
        await new Promise((resolve) => setTimeout(resolve, 20));
      }),
    );
  }

  async stop(): Promise<void> {
    this.isOver = true;
    await Promise.all(this.#lanes);
    await this.#client.close();
  }

  async #again(what: string, act: () => Promise<void>): Promise<void> {
    while (!this.isOver) {
      try {
        await act();
      } catch (error) {
        this.refusals.set(what, error instanceof TaskdError ? `${error.codeName}: ${error.message}` : String(error));
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
  }
}

async function awaitAndReport(what: string, isTrue: () => boolean): Promise<void> {
  await until(what, isTrue);
  say(`${what}; ${Math.floor(free() / 2 ** 20)} MiB free`);
}

/** Reads all records of the topic, as `partition:offset` → number. */
async function readAll(listen: string): Promise<Map<string, number>> {
  const client = new TaskdClient({ servers: [listen] });
  const found = new Map<string, number>();
  let twice = '';
  await client.consumer({ topics: [topic], from: 'earliest', stopAtEnd: true }).run(({ partition, offset, value }) => {
    const key = `${partition}:${offset}`;
    if (found.has(key)) twice = key;
    found.set(key, Buffer.from(value ?? new Uint8Array(4)).readUInt32BE(0));
  });
  if (twice !== '') throw new Error(`${twice} was read twice`);
  await client.close();
  return found;
}

// Not `takeAllBut`: btrfs may count written bytes only when they are on disk.
writeFileSync(join(disk, 'other'), randomBytes(otherBytes), { flush: true });
const argv = ['standalone', '--data', join(disk, 'data'), '--admin-port', '0', '--shards', '2', '--log-format', 'json'];
let server = await startTaskd([...argv, '--listen', '127.0.0.1:0']);
const { listen } = server;
const worker = new Program('w1', join(root, 'build', 'scripts', 'demo', 'worker.js'), [
  'w1',
  listen,
  folder,
  join(folder, 'starts'),
]);
const load = new Load(listen);
try {
  await worker.waitFor('it worked', (line) => line === 'working' || undefined);
  await load.start();
  await awaitAndReport('records are refused', () => load.refusals.has('produce'));
  say(`  ${load.refusals.get('produce')}`);
  await awaitAndReport('runs are refused too', () => load.refusals.has('submit'));
  say(`  ${load.refusals.get('submit')}`);
  // Also take the space of the reserve, which taskd would release.
  rmSync(join(disk, 'data', 'reserve'), { force: true });
  takeAllBut(0);
  await server.program.stop('SIGKILL');
  const restart = (): Promise<Taskd> => startTaskd([...argv, '--listen', listen]);
  try {
    server = await restart();
    say(`after kill -9 and a start on the full disk ${(await readAll(listen)).size} records are read`);
  } catch (error) {
    if (given === undefined || !String(error).includes('free some space, then start taskd again')) throw error;
    say('after kill -9, taskd asks for free space before it starts');
  }
  const [records, runs] = [load.records.size, load.runs.length];
  rmSync(join(disk, 'other'));
  if (!server.program.isRunning) server = await restart();
  await awaitAndReport('runs are accepted again', () => load.runs.length > runs + 50);
  await awaitAndReport('records are accepted again', () => load.records.size > records + 100);
  await load.stop();
  const found = await readAll(listen);
  const lost = [...load.records].filter(([key, number]) => found.get(key) !== number);
  const client = new TaskdClient({ servers: [listen] });
  const bad: string[] = [];
  for (const id of load.runs) if ((await client.runs.result(id, 60_000)).state !== 'SUCCEEDED') bad.push(id);
  await client.close();
  await worker.stop();
  await server.program.stop();
  say(
    `${load.records.size} records acknowledged, ${lost.length} lost; ${load.runs.length} runs, ${bad.length} not done`,
  );
  process.exitCode = lost.length + bad.length === 0 ? 0 : 1;
} finally {
  for (const program of [server.program, worker]) if (program.isRunning) program.process.kill('SIGKILL');
  await server.program.exited;
  if (given === undefined) execFileSync('umount', [disk]);
  rmSync(folder, { recursive: true, force: true });
}
