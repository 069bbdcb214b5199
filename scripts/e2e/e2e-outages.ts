/**
 * `npm run e2e -- outages [--restarts 50] [--away 5,12,20,60] [--seed N]`: shows that outages of servers harm no run.
 *
 * Two name servers, a broker and two schedulers serve 2 busy and 40 idle workers. First the broker is away for each of
 * the given numbers of seconds. Then, again and again, a random selection of the servers is stopped or killed, and
 * started in random order. During each outage, runs are submitted and others are in progress.
 *
 * Prints how long after the last server was ready a new run had succeeded. Exits with 1 if an acknowledged run didn't
 * succeed, or a run started twice.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { freePort, startTaskd, type Taskd } from '../support/programs.js';

const { values } = parseArgs({
  options: {
    restarts: { type: 'string', default: '50' },
    away: { type: 'string', default: '5,12,20,60' },
    seed: { type: 'string', default: '1' },
  },
});
const random = new SeededRandom(Number(values.seed));
const folder = mkdtempSync(join(tmpdir(), 'taskd-outages-'));
const app = 'outages';
const newAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
const nameServers = [await newAddress(), await newAddress()];

class Server {
  readonly role: string;
  readonly #argv: readonly string[];
  #taskd: Taskd | undefined;

  constructor(role: string, listen: string) {
    this.role = role;
    const data = role === 'scheduler' ? [] : ['--data', mkdtempSync(join(folder, role))];
    this.#argv = [`--role=${role}`, '--listen', listen, '--name-servers', nameServers.join(','), ...data];
  }

  async start(): Promise<void> {
    this.#taskd = await startTaskd([...this.#argv, '--admin-port', '0', '--log-format', 'json']);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await this.#taskd?.program.stop(signal);
  }
}

const broker = new Server('broker', await newAddress());
const servers = [
  ...nameServers.map((address) => new Server('nameserver', address)),
  broker,
  new Server('scheduler', await newAddress()),
  new Server('scheduler', await newAddress()),
];

const client = new TaskdClient({ servers: nameServers, logger: silentLogger });
const acknowledged: string[] = [];
const starts = new Map<string, number>();

async function work({ ms }: { ms: number }, { runId }: TaskContext): Promise<void> {
  starts.set(runId, (starts.get(runId) ?? 0) + 1);
  await sleep(ms);
}

async function submit(ms: number): Promise<string> {
  const { id } = await client.runs.submit(app, { processor: 'work', arguments: { ms } });
  acknowledged.push(id);
  return id;
}

/** Stops `chosen` for `awayMs`. Resolves with the time from the last ready server to the success of a new run. */
async function outage(chosen: readonly Server[], signal: NodeJS.Signals, awayMs: number): Promise<number> {
  // One of these runs ends during the outage. The other ends after its lease would have expired.
  await Promise.all([submit(500 + awayMs / 2), submit(awayMs + 20_000)]);
  await sleep(300);
  await Promise.all(chosen.map((server) => server.stop(signal)));
  await Promise.all(chosen.map((server, i) => sleep(awayMs + i * 400).then(() => server.start())));
  const readyMs = performance.now();
  await client.runs.result(await submit(0));
  const resumeMs = Math.round(performance.now() - readyMs);
  const roles = chosen.map(({ role }) => role).join(', ');
  process.stdout.write(`${signal} for ${roles}; away for ${awayMs} ms: work resumed after ${resumeMs} ms\n`);
  return resumeMs;
}

/** At least one server, in random order. */
function someServers(): Server[] {
  const rest = [...servers];
  return Array.from({ length: 1 + random.below(rest.length) }, () => rest.splice(random.below(rest.length), 1)[0]!);
}

try {
  await Promise.all(servers.map((server) => server.start()));
  for (let i = 0; i < 42; i++) {
    const processors = i < 2 ? { work } : { other: work };
    await new Worker({ servers: nameServers, app, slots: 200, processors, logger: silentLogger }).start();
  }
  // A submit may fail during a long outage. Only acknowledged runs must succeed.
  const load = setInterval(() => submit(random.below(100)).catch(() => {}), 50);
  const resumes: number[] = [];
  for (const seconds of values.away.split(','))
    resumes.push(await outage([broker], 'SIGKILL', Number(seconds) * 1_000));
  for (let i = 0; i < Number(values.restarts); i++) {
    resumes.push(await outage(someServers(), random.below(3) === 0 ? 'SIGTERM' : 'SIGKILL', random.below(2_000)));
  }
  clearInterval(load);
  let lost = 0;
  for (const id of acknowledged) if ((await client.runs.result(id)).state !== 'SUCCEEDED') lost++;
  const twice = [...starts.values()].filter((count) => count > 1).length;
  const resumed = `work resumed after at most ${Math.max(...resumes)} ms`;
  process.stdout.write(`${acknowledged.length} runs, ${lost} lost, ${twice} started twice; ${resumed}\n`);
  process.exitCode = lost + twice === 0 ? 0 : 1;
} finally {
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  rmSync(folder, { recursive: true, force: true });
}
process.exit();
