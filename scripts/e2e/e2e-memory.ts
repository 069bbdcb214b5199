/**
 * `npm run e2e -- memory`: fills servers that each have a cgroup of 256 MiB. Arguments select cases: `one`,
 * `three`, `parts`, `long-flow`, `trimmed-log`, a record type such as `RUN_STEP`, or a neighbour such as `signal-keys`.
 *
 * The script creates the cgroups below its own. That needs root, and with cgroup v2 a cgroup in which the script is
 * alone: `systemd-run --scope -p Delegate=yes node build/scripts/e2e/e2e-memory.js`.
 *
 * 1. Runs with idempotency keys are submitted until they are refused.
 * 2. A server is killed with `kill -9`, and starts again. Of three, the other two first take over its shards.
 * 3. A worker finishes every acknowledged run.
 * 4. New runs are accepted again, and no server has died.
 *
 * In the case `parts`, a few runs fill one server after they were accepted, by being split.
 *
 * Each record type that grows the state has a case too: see memory-loads.ts. Its load is sent until it is refused. The
 * server must live, start again after `kill -9`, and accept runs once the load's apps are removed.
 *
 * In the cases of `neighbours`, other apps use the server heavily, and must leave room for a small one.
 *
 * In `long-flow`, workers execute and resume a flow whose results wouldn't fit into their memory. In `trimmed-log`, a
 * scheduler is paused while one shard's log is trimmed, and must then load only that shard.
 */

import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import { parseRunId } from '../../src/model/run-id.js';
import { locateCgroups } from '../../src/runtime/cgroups.js';
import { task, Worker, type WorkerOptions } from '../../src/worker/worker.js';
import { freePort, Program, root } from '../support/programs.js';
import { until } from '../support/until.js';
import { isRefused, type Load, loads, neighbours, type Scene } from './memory-loads.js';

const limitBytes = 256 * 2 ** 20;
const runsMax = 2_000_000;
const roundsMax = 1_000;
/** The time in which accepted work goes on, and a checkpoint is begun. */
const settleMs = 16_000;
const waitMsMax = 600_000;
const flowPages = 400;
/** Less than the flow's results take. */
const workerMibMax = 380;
const say = (text: string): void => void process.stdout.write(`${Math.round(process.uptime())} s: ${text}\n`);
const read = (path: string): string => readFileSync(path, 'utf8');
const peakMibOf = ({ pid }: Program): number => Number(/VmHWM:\s*(\d+)/.exec(read(`/proc/${pid}/status`))![1]) >> 10;

const own = locateCgroups(read('/proc/self/cgroup'), read('/proc/self/mountinfo'), 'memory')?.at(-1);
if (own === undefined || process.getuid?.() !== 0) {
  process.stderr.write('e2e memory: this needs root and the memory controller of cgroups\n');
  process.exit(2);
}
const { folder: ownCgroup, version } = own;
if (version === 2) {
  // A cgroup with processes can't give a controller to its children.
  mkdirSync(`${ownCgroup}/script`);
  writeFileSync(`${ownCgroup}/script/cgroup.procs`, String(process.pid));
  writeFileSync(`${ownCgroup}/cgroup.subtree_control`, '+memory');
}

class LimitedServer {
  readonly listen: string;
  readonly #adminPort: number;
  readonly #cgroup: string;
  readonly #folder = mkdtempSync(join(tmpdir(), 'taskd-memory-'));
  program: Program | undefined;

  constructor(port: number, adminPort: number) {
    this.listen = `127.0.0.1:${port}`;
    this.#adminPort = adminPort;
    this.#cgroup = `${ownCgroup}/taskd-${port}`;
    mkdirSync(this.#cgroup);
    writeFileSync(`${this.#cgroup}/memory.${version === 2 ? 'max' : 'limit_in_bytes'}`, String(limitBytes));
  }

  start(all: readonly string[]): Promise<void> {
    const roles = all.length > 1 ? ['--role=nameserver,broker,scheduler', '--brokers', all.join()] : ['standalone'];
    return this.#start([...roles, '--data', this.#folder]);
  }

  /** Starts only a scheduler, in the cluster of `server`. */
  join(server: LimitedServer): Promise<void> {
    return this.#start(['--role=scheduler', '--name-servers', server.listen]);
  }

  async #start(flags: readonly string[]): Promise<void> {
    const argv = [...flags, '--listen', this.listen, '--admin-port', String(this.#adminPort)];
    const launcher = ['sh', '-c', 'echo $$ > "$0" && exec "$@"', `${this.#cgroup}/cgroup.procs`];
    this.program = new Program('taskd', join(root, 'bin', 'taskd.cjs'), argv, {}, launcher);
    await until('the server was ready', async () => this.hasDied || (await this.#get('readyz')).ok, waitMsMax);
  }

  get hasDied(): boolean {
    return this.program?.isRunning === false;
  }

  async kill(): Promise<void> {
    await this.program?.stop('SIGKILL');
    this.program = undefined;
  }

  async metric(name: string): Promise<number> {
    return Number(new RegExp(`^taskd_${name} (.*)`, 'm').exec(await (await this.#get('metrics')).text())?.[1]);
  }

  async figures(): Promise<string> {
    if (this.program === undefined) return 'down';
    if (this.hasDied) throw new Error(`a server has died:\n${this.program.lastLines.join('\n')}`);
    return `data ${(await this.metric('memory_used_bytes')) >> 20} MiB, resident peak ${peakMibOf(this.program)} MiB`;
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.#folder, { recursive: true });
    rmdirSync(this.#cgroup);
  }

  #get(path: string): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.#adminPort}/${path}`);
  }
}

async function play(all: readonly LimitedServer[], hasParts: boolean): Promise<void> {
  const servers = all.map(({ listen }) => listen);
  const report = async (what: string): Promise<void> =>
    say(`${what} (${(await Promise.all(all.map((server) => server.figures()))).join('; ')})`);
  const reach = async (what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> => {
    await until(what, () => all.some(({ hasDied }) => hasDied) || isTrue(), waitMsMax);
    await report(what);
  };
  await Promise.all(all.map((server) => server.start(servers)));
  await report('started');
  const client = new TaskdClient({ servers });
  const open = new Set<number>();
  let next = 0;
  /** Resolves with the message of a refusal. */
  const submit = async (): Promise<string | undefined> => {
    const numbers = Array.from({ length: 5_000 }, () => next++);
    const runs = numbers.map((n) => ({ processor: 'p', arguments: n, idempotencyKey: crypto.randomUUID() }));
    const outcomes = await outcomesOf(client.runs.submitMany('backlog', runs));
    for (const [i, { status }] of outcomes.entries()) if (status === 'fulfilled') open.add(numbers[i]!);
    return outcomes.find((outcome) => outcome.status === 'rejected')?.reason.message;
  };
  let partsLeft = hasParts ? 600_000 : 0;
  if (hasParts) {
    const parent = { processor: 'part', parts: 10_000 };
    await outcomesOf(client.runs.submitMany('backlog', Array(partsLeft / parent.parts).fill(parent)));
    await reach('the parts fill the memory', async () => (await all[0]!.metric('memory_low')) === 1);
  }
  let refusal: string | undefined;
  while (refusal === undefined && next < runsMax) refusal = await submit();
  await report(`after ${open.size} runs: ${refusal}`);
  if (!refusal?.includes('memory')) throw new Error('no run was refused for lack of memory');

  await all[0]!.kill();
  const owned = (i: number): Promise<number> => all[i]!.metric('scheduler_shards_owned');
  if (all.length > 1) await reach('the others own all shards', async () => (await owned(1)) + (await owned(2)) === 16);
  await all[0]!.start(servers);
  await report('started again after kill -9');

  const processors = { p: (n: number) => open.delete(n), part: () => void partsLeft-- };
  const worker = new Worker({ servers, app: 'backlog', slots: 500, processors });
  await worker.start();
  await reach('every acknowledged run was executed', () => open.size === 0 && partsLeft <= 0);
  await reach('new runs are accepted', () => client.runs.submit('backlog', { processor: 'p' }).then(() => true));
  await reach('5,000 more are accepted', async () => (await submit()) === undefined);
  await worker.stop();
  await client.close();
}

async function fill(server: LimitedServer, { send, processors, settings, isSmall }: Load): Promise<void> {
  const options = { servers: [server.listen], logger: silentLogger };
  const report = async (what: string): Promise<void> => say(`${what} (${await server.figures()})`);
  await server.start(options.servers);
  const client = new TaskdClient(options);
  const apps = new Set<string>();
  const app = (suffix: number | string = ''): string => {
    apps.add(`load${suffix}`);
    return `load${suffix}`;
  };
  const probe = (): Promise<unknown> => client.runs.submit('probe', { processor: 'p' });
  const shared = (): Pick<WorkerOptions, 'servers' | 'logger' | 'slots'> & { app: string } => ({
    ...options,
    app: app(),
    slots: 300,
  });
  const worker = settings
    ? new Worker({ ...shared(), tasks: [task({ ...settings, app: app(), name: 'p', run() {} })] })
    : processors && new Worker({ ...shared(), processors });
  try {
    await probe();
    await worker?.on('failed', () => {}).start();
    for (let round = 0; ; round++) {
      if (round === roundsMax) throw new Error('nothing was refused');
      if (isSmall) await isRefused(loads.CALENDAR_PUT.send(client, round, app));
      if (await isRefused(send(client, round, app))) break;
      await sleep(100);
    }
    await sleep(settleMs);
    await report('refused');
    await server.kill();
    await server.start(options.servers);
    await sleep(settleMs);
    await report('started again after kill -9');
    for (const name of apps) await client.apps.remove(name, { force: true });
    await until('runs were accepted', async () => server.hasDied || !(await isRefused(probe())));
    await report('runs are accepted again');
  } finally {
    if (server.hasDied) say(`the server has died:\n${server.program!.lastLines.join('\n')}`);
    await worker?.stop();
    await client.close();
  }
}

async function share(server: LimitedServer, neighbour: (scene: Scene) => Promise<void>): Promise<void> {
  const options = { servers: [server.listen], logger: silentLogger };
  await server.start(options.servers);
  const client = new TaskdClient(options);
  const workers: Worker[] = [];
  const usedShare = async (): Promise<number> =>
    (await server.metric('memory_used_bytes')) / (await server.metric('memory_budget_bytes'));
  try {
    const reminder = { processor: 'remind', delayMs: 86_400_000 };
    await client.runs.submitMany('shop', Array(2_000).fill(reminder));
    await neighbour({
      client,
      async worker(own) {
        workers.push(new Worker({ ...options, ...own } as WorkerOptions));
        await workers.at(-1)!.start();
      },
      fallsBelow: (most) =>
        until(`the use was below ${most}`, async () => server.hasDied || (await usedShare()) < most, waitMsMax),
    });
    await client.runs.submit('shop', reminder);
    say(`the small app can submit (${await server.figures()})`);
  } finally {
    await Promise.all(workers.map((worker) => worker.stop()));
    await client.close();
  }
}

async function resumeLongFlow(server: LimitedServer): Promise<void> {
  await server.start([server.listen]);
  const client = new TaskdClient({ servers: [server.listen] });
  const work = async (what: string, finish: () => Promise<unknown>): Promise<void> => {
    const worker = new Program('a worker', join(root, 'build', 'scripts', 'e2e', 'memory-worker.js'), [server.listen]);
    const limit = setTimeout(() => void worker.stop('SIGKILL'), waitMsMax);
    try {
      await worker.waitFor(`it had ${what}`, (line) => line === 'has all pages' || undefined);
      await finish();
      const peakMib = peakMibOf(worker);
      say(`a worker has ${what}, with a resident peak of ${peakMib} MiB (server: ${await server.figures()})`);
      if (peakMib > workerMibMax) throw new Error(`a worker may take ${workerMibMax} MiB`);
    } finally {
      clearTimeout(limit);
      await worker.stop('SIGKILL');
    }
  };
  try {
    const { id } = await client.runs.submit('reports', { processor: 'dump', arguments: flowPages });
    const isSuspended = async (): Promise<boolean> => (await client.runs.get(id)).state === 'SCHEDULED';
    await work(`executed ${flowPages} steps of 1 MB`, () => until('the flow waited', isSuspended));
    await client.runs.signal(id, 'go');
    await work('resumed the flow', async () => {
      const { value } = await client.runs.result(id, waitMsMax);
      if (value !== flowPages * 10_000) throw new Error(`the flow has counted ${value} rows`);
    });
  } finally {
    await client.close();
  }
}

async function trimLog(server: LimitedServer, scheduler: LimitedServer): Promise<void> {
  await server.start([server.listen]);
  const client = new TaskdClient({ servers: [server.listen], logger: silentLogger });
  const reach = async (what: string, isTrue: () => Promise<boolean>): Promise<void> => {
    await until(what, isTrue);
    say(`${what} (${await server.figures()})`);
  };
  const owned = (each: LimitedServer): Promise<number> => each.metric('scheduler_shards_owned');
  const reminder = { processor: 'remind', delayMs: 86_400_000 };
  try {
    for (let i = 0; i < 8; i++) await client.runs.submitMany(`backlog${i}`, Array(10_000).fill(reminder));
    const { id } = await client.runs.submit('shop', reminder);
    await scheduler.join(server);
    await reach('a second scheduler owns shards', async () => (await owned(scheduler)) > 0);
    const program = scheduler.program!;
    const reloaded: unknown[] = [];
    createInterface({ input: program.process.stdout! }).on('line', (line) => {
      if (line.includes('a log was cleaned')) reloaded.push(JSON.parse(line).shard);
    });
    program.process.kill('SIGSTOP');
    await reach('it is paused, and has lost them', async () => (await owned(server)) === 16);
    // More than the fetches that the paused scheduler has open. The wipe trims the log behind them.
    for (let i = 0; i < 10; i++) await client.runs.submitMany('shop', Array(100).fill(reminder));
    await client.runs.erase(id);
    await client.apps.wipe('shop');
    program.process.kill('SIGCONT');
    await reach('it owns shards again', async () => reloaded.length > 0 && (await owned(scheduler)) > 0);
    say(`it has loaded the shards [${reloaded}] again (${await scheduler.figures()})`);
    if (reloaded.join() !== `${parseRunId(id).shard}`) throw new Error(`only the shard of run ${id} was trimmed`);
    for (let i = 0; i < 8; i++) await client.runs.submit(`backlog${i}`, reminder);
  } finally {
    await client.close();
  }
}

async function runCase(names: string[], count: number, use: (all: LimitedServer[]) => Promise<void>): Promise<void> {
  const chosen = process.argv.slice(2);
  if (chosen.length > 0 && !names.some((name) => chosen.includes(name))) return;
  const all: LimitedServer[] = [];
  try {
    while (all.length < count) all.push(new LimitedServer(await freePort(), await freePort()));
    await use(all);
  } finally {
    for (const server of all) await server.remove();
  }
  say(`${names.join(', ')}: passed`);
}

for (const [layout, count] of Object.entries({ one: 1, three: 3, parts: 1 })) {
  await runCase([layout], count, (all) => play(all, layout === 'parts'));
}
for (const load of new Set(Object.values(loads))) {
  const types = Object.entries(loads).flatMap(([type, each]) => (each === load ? [type] : []));
  await runCase(types, 1, ([server]) => fill(server!, load));
}
for (const [name, neighbour] of Object.entries(neighbours)) {
  await runCase([name], 1, ([server]) => share(server!, neighbour));
}
await runCase(['long-flow'], 1, ([server]) => resumeLongFlow(server!));
await runCase(['trimmed-log'], 2, ([server, scheduler]) => trimLog(server!, scheduler!));
