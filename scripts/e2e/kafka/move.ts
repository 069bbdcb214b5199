/**
 * Fills a cluster on taskd's own log with the data of `bench scale`, moves it to Kafka, and moves it back. After each
 * move, a client must see the same jobs and counts as before. Then old and new runs execute in every shard. New run ids
 * and lease tokens must be higher than all earlier ones of their shard.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { parseRunId } from '../../../src/model/run-id.js';
import { type TaskContext, Worker } from '../../../src/worker/worker.js';
import { fill, jobApps, largeApp, repeat, sizesOf } from '../../bench/scale-data.js';
import { until } from '../../support/until.js';
import { type Part, say } from './part.js';
import { Server } from './servers.js';

/** The jobs must not fire during the check, because that would change the counts. */
const jobsDueInMs = 12 * 3_600_000;

/** What a client sees of a cluster. */
interface Census {
  readonly counts: { apps: number; jobs: number; pending: number; dead: number; succeeded: number };
  /** Covers each app's shard, counts and newest run, and each job. */
  readonly digest: string;
  /** The names of the apps, by shard. */
  readonly apps: ReadonlyMap<number, readonly string[]>;
}

/** The highest run id or lease token seen so far, by shard. Both are offsets of the shard's log. */
type Highest = Map<number, number>;

const secondsSince = (ms: number): string => `${((performance.now() - ms) / 1_000).toFixed(1)} s`;

export async function checkMove(part: Part, size: number): Promise<void> {
  const data = ['--data', join(part.folder, 'data')];
  const url = part.kafka.url(part.name);
  const server = await Server.create(part, 'taskd');
  const sizes = sizesOf(size);
  const highest: Highest = new Map();
  const stages = [
    { place: "taskd's own log", move: undefined, log: [] },
    { place: 'Kafka', move: '--to', log: ['--log', url] },
    { place: "taskd's own log again", move: '--from', log: [] },
  ];
  let before: Census | undefined;
  for (const [index, { place, move, log }] of stages.entries()) {
    if (move !== undefined) await runMove(part, ['move', ...data, move, url]);
    let beganMs = performance.now();
    server.start(['standalone', ...data, ...log]);
    await server.ready();
    say(`on ${place}: ready after ${secondsSince(beganMs)}`);
    if (before === undefined) {
      beganMs = performance.now();
      await fill(server.listen, sizes, jobsDueInMs);
      say(`filled in ${secondsSince(beganMs)}`);
    }
    const client = new TaskdClient({ servers: server.listen, logger: silentLogger });
    const found = await takeCensus(client, highest);
    const { jobs, pending } = found.counts;
    const isRight = before ? found.digest === before.digest : jobs === sizes.jobs && pending === sizes.pendingRuns;
    part.check(isRight, `the client sees ${describe(found)}`);
    await execute(part, server, client, found, highest, index);
    before = await takeCensus(client, highest);
    say(`      before the stop: ${describe(before)}`);
    await client.close();
    const { code } = await server.program.stop('SIGTERM');
    part.check(code === 0, `the server stopped with exit code ${code}`);
  }
}

async function runMove(part: Part, argv: readonly string[]): Promise<void> {
  say(`$ taskd ${argv.join(' ')}`);
  const beganMs = performance.now();
  const program = part.taskd('move', argv);
  program.waitFor('its end', (line) => void say(`  ${secondsSince(beganMs).padStart(7)}  ${line}`)).catch(() => {});
  const { code } = await program.exited;
  if (code !== 0) throw new Error(`taskd move ended with exit code ${code}`);
  say(`the move took ${secondsSince(beganMs)}`);
}

function describe({ counts, digest }: Census): string {
  const all = Object.entries(counts).map(([name, count]) => `${count.toLocaleString('en')} ${name}`);
  return `${all.join(', ')}; digest ${digest}`;
}

function raise(highest: Highest, shard: number, offset: number): void {
  highest.set(shard, Math.max(offset, highest.get(shard) ?? -1));
}

/** Also raises `highest` to the newest run of each app. */
async function takeCensus(client: TaskdClient, highest: Highest): Promise<Census> {
  const placements = (await client.apps.list()).toSorted((a, b) => a.appId - b.appId);
  const counts = { apps: placements.length, jobs: 0, pending: 0, dead: 0, succeeded: 0 };
  const rows: string[] = [];
  await repeat(placements.length, 50, async (i) => {
    const { name, shard } = placements[i]!;
    const { workers: _, ...stats } = await client.apps.stats(name);
    const [newest] = await client.runs.list(name, { limit: 1 });
    const jobs = jobApps.includes(name) ? await client.jobs.list(name) : [];
    counts.jobs += jobs.length;
    counts.pending += stats.scheduled + stats.ready + stats.running + stats.retryWait;
    counts.dead += stats.dead;
    counts.succeeded += stats.succeededTotal;
    if (newest !== undefined) raise(highest, parseRunId(newest.id).shard, parseRunId(newest.id).run);
    const jobRows = jobs.map((job) => [job.name, job.version, job.cron, job.nextFireMs]);
    rows[i] = JSON.stringify([name, shard, stats, newest?.id, jobRows]);
  });
  const apps = new Map<number, string[]>();
  for (const { name, shard } of placements) apps.set(shard, [...(apps.get(shard) ?? []), name]);
  return { counts, apps, digest: createHash('sha256').update(rows.join('\n')).digest('hex').slice(0, 16) };
}

/** In each shard, executes the ready runs of one small app, and one new run. Each stage takes another app. */
async function execute(
  part: Part,
  server: Server,
  client: TaskdClient,
  census: Census,
  highest: Highest,
  stage: number,
): Promise<void> {
  const old = new Map(highest);
  const counts = { ids: 0, tokens: 0, tooLow: 0 };
  const note = (kind: 'ids' | 'tokens', shard: number, offset: number): void => {
    counts[kind]++;
    if (offset <= (old.get(shard) ?? -1)) counts.tooLow++;
    raise(highest, shard, offset);
  };
  const send = (_: unknown, { runId, leaseToken }: TaskContext): void =>
    note('tokens', parseRunId(runId).shard, Number(leaseToken));
  const chosen = [...census.apps.values()]
    .map((names) => names.filter((name) => name !== largeApp))
    .flatMap((names) => names[stage % names.length] ?? []);
  await Promise.all(
    chosen.map(async (app) => {
      const worker = new Worker({ servers: server.listen, app, slots: 32, processors: { send }, logger: silentLogger });
      await worker.start();
      const { shard, run } = parseRunId((await client.runs.submit(app, { processor: 'send' })).id);
      note('ids', shard, run);
      await until(`the ready runs of ${app} have ended`, async () => {
        const { ready, running } = await client.apps.stats(app);
        return ready + running === 0;
      });
      await worker.drain();
    }),
  );
  const { ids, tokens, tooLow } = counts;
  const executed = `${tokens - ids} old and ${ids} new runs executed in ${chosen.length} shards`;
  part.check(tokens > ids && tooLow === 0, `${executed}; ${tooLow} new ids or lease tokens are not above all old ones`);
}
