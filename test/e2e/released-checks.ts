/**
 * Data folders that a release wrote, and left by `kill -9`, give the same answers with this tree as with that release,
 * and their work goes on. scripts/release-folders/answers.ts made them, and shows what they hold.
 */

import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { healthyLeader } from '../../scripts/bench/three-brokers.js';
import { root } from '../../scripts/support/programs.js';
import { until } from '../../scripts/support/until.js';
import { ErrorCode } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { type Run, TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { type HostedCluster, hostCluster } from '../support/hosted-cluster.js';
import { unpackFolder } from '../support/packed-folder.js';
import {
  apps,
  askLeased,
  askStored,
  type clusters,
  releasesFolder,
  releasesSince,
  type StartWorker,
  startServers,
  times,
} from '../support/released-folders.js';
import { waitingApps, waitingProcessors } from '../support/released-waits.js';
import t, { type Test } from '../support/tap.js';

/** Checks that a worker with the processor `pending` gets runs with these arguments, in any order. */
async function executes(t: Test, servers: string, app: string, expected: readonly string[]): Promise<void> {
  const got: unknown[] = [];
  let worker!: Worker;
  await new Promise<void>((resolve, reject) => {
    const pending = (name: unknown): void => {
      if (got.push(name) === expected.length) resolve();
    };
    worker = new Worker({ servers, app, processors: { pending }, logger: silentLogger });
    worker.start().catch(reject);
  });
  await worker.stop();
  t.strictSame(got.sort(), expected.toSorted(), `${app}: the runs execute`);
}

/** Checks that the app's group has exactly these values left to read, in any order. */
async function groupReads(t: Test, client: TaskdClient, app: string, expected: readonly string[]): Promise<void> {
  const got: string[] = [];
  const consumer = client.consumer({ group: app, topics: [app] });
  await consumer.run((record) => {
    if (got.push(record.text()) === expected.length) void consumer.close();
  });
  const { lag } = await client.groups.describe(app);
  t.strictSame([got.sort(), lag], [expected.toSorted(), 0], `${app}: the group reads ${expected.join(', ')}`);
}

/** Checks that the stored runs of one of the `waitingApps` end, and that no finished step is repeated. */
async function waitsEnd(t: Test, client: TaskdClient, servers: string, app: string, stored: Run[]): Promise<void> {
  const idOf = (name: string): string => stored.find(({ processor, endedMs }) => processor === name && !endedMs)!.id;
  const worker = new Worker({ servers, app, processors: waitingProcessors('this tree'), logger: silentLogger });
  await worker.start();
  try {
    await client.runs.signal(idOf('approve'), 'approved', 'yes');
    await client.apps.resume(app, { processor: 'held' });
    const ends = await Promise.all(
      ['approve', 'nap', 'echo', 'held', 'expiring'].map((name) => client.runs.result(idOf(name))),
    );
    t.strictSame(
      ends.map(({ state, value }) => value ?? state),
      [
        ['the release', 'child', 'yes', 'from the inbox'],
        ['the release', 'this tree'],
        'newest',
        'resumed',
        'TIMED_OUT',
      ],
      `${app}: the waiting runs end`,
    );
  } finally {
    await worker.stop();
  }
}

/** Returns copies of a cluster's folders. They are removed after the teardowns that the test adds later. */
function unpacked(t: Test, prefix: string, size: number): string[] {
  const temporary = mkdtempSync(join(tmpdir(), 'taskd-released-'));
  t.teardown(() => rmSync(temporary, { recursive: true, force: true }));
  const folders = Array.from({ length: size }, (_, i) => join(temporary, String(i + 1)));
  for (const [i, folder] of folders.entries()) unpackFolder(`${prefix}-${i + 1}.bin`, folder);
  return folders;
}

function clientOf(t: Test, servers: string): TaskdClient {
  const client = new TaskdClient({ servers, logger: silentLogger });
  t.teardown(() => client.close());
  return client;
}

/** Shorter than the limit of a test file, so that a failure can say what the run waits for. */
const endMsMax = 300_000;

export interface Reopened {
  readonly servers: HostedCluster;
  readonly client: TaskdClient;
  /** `name` is the run's idempotency key. */
  idOf(app: string, name: string): Promise<string>;
  /** Resolves with the run's value, or else its final state. */
  endOf(app: string, name: string): Promise<unknown>;
  readonly startWorker: StartWorker;
}

/** Starts servers in this process on a copy of the folders, with their clocks at `nowMs`. They stop with the test. */
export async function reopen(t: Test, prefix: string, size: number, nowMs: number): Promise<Reopened> {
  const servers = await hostCluster(t, unpacked(t, prefix, size), nowMs);
  const common = { servers: servers.addresses, logger: silentLogger };
  const client = new TaskdClient(common);
  const workers: Worker[] = [];
  t.teardown(() => Promise.all([client.close(), ...workers.map((worker) => worker.stop())]));
  const { runs } = client;
  const idOf = async (app: string, name: string): Promise<string> => (await runs.withKey(app, name))!.id;
  const endOf = async (app: string, name: string): Promise<unknown> => {
    const id = await idOf(app, name);
    const { state, value } = await runs.result(id, endMsMax).catch(async (cause: unknown) => {
      const { state, waitsFor } = await runs.get(id);
      const logs = servers.log.slice(-30);
      throw new Error([`no result of "${name}", which is ${state}: ${waitsFor}`, ...logs].join('\n'), { cause });
    });
    return value ?? state;
  };
  const startWorker: StartWorker = async (app, processors, options) => {
    const worker = new Worker({ ...common, app, processors, ...options });
    workers.push(worker);
    await worker.start();
    return worker;
  };
  return { servers, client, idOf, endOf, startWorker };
}

/** Runs a test for the folders of this cluster in each release. */
export async function checkReleases({ name, size }: (typeof clusters)[number]): Promise<void> {
  for (const release of readdirSync(releasesFolder)) {
    await t.test(`the folders of ${release}: ${name}`, async (t) => {
      const golden = join(releasesFolder, release, name);
      const answers = JSON.parse(readFileSync(`${golden}.json`, 'utf8'));
      const folders = unpacked(t, golden, size);
      // These servers are killed, so they need processes.
      const servers = await startServers(root, folders, times.reopenedMs);
      t.teardown(() => servers.stop('SIGKILL'));
      const client = clientOf(t, servers.addresses);
      const compareStored = async (when: string): Promise<void> => {
        const stored = await askStored(client);
        for (const [subject, answer] of Object.entries(answers.stored)) {
          t.strictSame(stored[subject], answer, `${when}: ${subject}`);
        }
        const { points } = await client.runs.chart({ app: 'bulk', periodMs: 7 * 86_400_000 });
        const charted = points.reduce((sum, { succeeded }) => sum + (succeeded ?? 0), 0);
        t.equal(charted, answers.stored['history of bulk'].runs, `${when}: the chart`);
      };

      t.strictSame(await askLeased(client), answers.leased, 'the runs that were executing');
      await compareStored('after the start');
      if (size > 1) {
        await servers.programs[await healthyLeader(servers.ports)]!.stop('SIGKILL');
        // On a busy machine, the failover can take longer than a request waits.
        const listAll = async () => Promise.all((await client.apps.list()).map((app) => client.runs.list(app.name)));
        await until('the shards have owners again', () => listAll().then(() => true));
        await compareStored('without the first leader');
      }

      for (const app of apps) {
        const last = app === 'late' ? ['last before the kill'] : [];
        const again = (processor: string) => client.runs.submit(app, { processor, idempotencyKey: 'order-17' });
        const duplicate = { id: answers.stored[`idempotency key of ${app}`], isDuplicate: true };
        t.strictSame(await again('echo'), duplicate);
        // From 0.5.0 on, a shard stores the processor of a key's run.
        if (releasesSince('0.5.0').includes(release)) await t.rejects(again('pending'), { code: ErrorCode.CONFLICT });
        else t.strictSame(await again('pending'), duplicate);
        await client.runs.submit(app, { processor: 'pending', arguments: 'new' });
        // The success of `alone` is the second one that `report` needs.
        const ofJobs = ['alone', 'fast', 'report'];
        const waiting = [...ofJobs, 'part', 'part', 'first with key', 'second with key', ...last];
        await executes(t, servers.addresses, app, [...waiting, 'new']);
        await client.producer().send(app, { value: 'new' });
        await groupReads(t, client, app, ['unread', ...last, 'new']);
      }

      await client.close();
      await servers.stop('SIGKILL');
      const { addresses } = await hostCluster(t, folders, times.laterMs);
      const later = clientOf(t, addresses);
      for (const app of apps) {
        await executes(t, addresses, app, ['scheduled', 'cron', 'interval']);
        t.equal((await later.jobs.get(app, 'holiday')).fires, 0, `${app}: no fire on a holiday`);
        await groupReads(t, later, app, ['delayed']);
      }
      for (const app of waitingApps) {
        if (app in answers.stored) await waitsEnd(t, later, addresses, app, answers.stored[app].runs);
      }
    });
  }
}
