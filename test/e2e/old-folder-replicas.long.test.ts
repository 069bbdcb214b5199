/** A data folder of the first release becomes a cluster of three brokers. old-folder.test.ts describes the folder. */
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { healthyLeader } from '../../scripts/bench/three-brokers.js';
import { freePort } from '../../scripts/support/programs.js';
import { MetricSet } from '../../src/base/counters.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { type RunningRoles, startRoles } from '../../src/server/roles.js';
import { showFolder } from '../support/old-folder.js';
import { unpackFolder } from '../support/packed-folder.js';
import t from '../support/tap.js';

const golden = fileURLToPath(new URL('../../../test/golden/', import.meta.url));
const before: { jobs: taskd.JobView[]; runs: taskd.RunView[] } = JSON.parse(
  readFileSync(join(golden, 'format-1.json'), 'utf8'),
);
const ended = before.runs.filter(({ endedMs }) => endedMs);

await t.test('three brokers keep every job and run of a folder of the first release', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'taskd-format-1-'));
  const ports = [await freePort(), await freePort(), await freePort()];
  const brokers = ports.map((port) => ({ host: '127.0.0.1', port }));
  let running: RunningRoles[] = [];
  const stop = (): Promise<unknown> => Promise.all(running.map((each) => each.stop()));
  t.teardown(() => stop().then(() => rmSync(root, { recursive: true, force: true })));
  const start = (i: number, roles: readonly Role[]): Promise<RunningRoles> => {
    const runtime = nodeRuntime(silentLogger);
    // With today's date, a scheduler would forget the runs that have ended.
    const offsetMs = Math.max(...ended.map(({ endedMs }) => endedMs!)) + 60_000 - Date.now();
    runtime.clock.wallMs = () => Date.now() + offsetMs;
    const places = { listen: brokers[i]!, dataFolder: join(root, String(i)), nameServers: brokers, brokers };
    return startRoles(
      runtime,
      { ...places, roles, shards: 1, nodeId: undefined, space: { reserveBytesMax: 0 } },
      new MetricSet(),
    );
  };

  // Without a scheduler, no job fires and no run changes.
  unpackFolder(join(golden, 'format-1-folder.bin'), join(root, '0'));
  running = await Promise.all([0, 1, 2].map((i) => start(i, ['nameserver', 'broker'])));
  await healthyLeader(ports);
  await stop();
  for (const i of [0, 1, 2]) {
    const copy = join(root, `copy${i}`);
    cpSync(join(root, String(i)), copy, { recursive: true });
    rmSync(join(copy, 'brokers'));
    const now = await showFolder(copy, false);
    t.same([now.jobs.length, now.runs.length], [before.jobs.length, before.runs.length]);
    // Later versions may show more fields.
    t.has(now, before, `broker ${i + 1} has them all`);
  }

  running = await Promise.all([1, 2].map((i) => start(i, roleNames)));
  // The broker that is down delays the upgrade.
  const client = new TaskdClient({ servers: `127.0.0.1:${ports[1]}`, logger: silentLogger }).workDuringUpgrade();
  const runs = await Promise.all(before.runs.map(({ run }) => client.runs.get(`0:${run}`)));
  const jobs = await Promise.all([...new Set(runs.map(({ app }) => app))].map((app) => client.jobs.list(app)));
  await client.close();
  const versions = (list: readonly { name: string; version: number }[]): string[] =>
    list.map(({ name, version }) => `${name} ${version}`).sort();
  t.same(versions(jobs.flat()), versions(before.jobs), 'the new servers have the jobs without the old one');
  for (const { run, state } of ended)
    t.equal(runs.find(({ id }) => id === `0:${run}`)?.state, taskd.RunState[state], `run ${run}`);
});
