/**
 * `npm run e2e -- upgrade BUILT_CLONE_OF_THE_LAST_RELEASE`: a rolling upgrade of three servers with TLS and tokens, from that
 * release to this tree. The servers first get `--compatible-with`, are rolled back, and are then upgraded for good. The
 * release's clients and workers execute flows and use a topic throughout. No run may be lost or doubled, and no step may
 * execute twice. A worker of this tree must wait until the upgrade is complete.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../../src/base/logger.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { floorRelease } from '../../../src/model/releases.js';
import { type TaskContext, Worker } from '../../../src/worker/worker.js';
import { libraryOf } from '../../support/library.js';
import { root } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { checkHistory } from './history.js';
import { Load, partitions } from './load.js';
import { ids, ThreeServers } from './three-servers.js';

const release = resolve(process.argv[2] ?? '');
if (process.argv.length !== 3 || !existsSync(join(release, 'build'))) {
  process.stderr.write('e2e: upgrade needs the path of a built clone of a release\n');
  process.exit(2);
}
const released = libraryOf(release);
const stages = [
  { state: `compatible with ${floorRelease.name}`, tree: root, flags: ['--compatible-with', floorRelease.name] },
  { state: 'rolled back', tree: release, flags: [] },
  { state: 'upgraded', tree: root, flags: [] },
];

/** Several apps, so that each server owns some of their shards. */
const apps = ['flows-a', 'flows-b', 'flows-c', 'flows-d'];
const flowsPerApp = 4;
/** How long the load runs in each mix of releases. */
const mixMs = 3_000;
const resultMs = 60_000;

/** How often each step of each flow has executed. */
const executions = new Map<string, number>();
const problems: string[] = [];
let flowsBegun = 0;
let flowsEnded = 0;
let isRunning = true;

function execute(flow: number, step: string): string {
  const name = `${flow} ${step}`;
  executions.set(name, (executions.get(name) ?? 0) + 1);
  return name;
}

const processors = {
  async flow(flow: number, { step, sleep, call, waitFor }: TaskContext): Promise<string> {
    const first = await step('first', () => execute(flow, 'first'));
    await sleep('nap', 300);
    const child = await call('child', { processor: 'child', arguments: flow });
    const signal = await waitFor('go');
    return [first, child, signal?.value, await step('last', () => execute(flow, 'last'))].join();
  },
  child: (flow: number): string => execute(flow, 'child'),
};

async function runFlows({ runs }: TaskdClient, app: string): Promise<void> {
  while (isRunning) {
    const flow = flowsBegun++;
    try {
      const { id } = await runs.submit(app, { processor: 'flow', arguments: flow, idempotencyKey: `flow-${flow}` });
      await runs.signal(id, 'go', flow, { idempotencyKey: 'go' });
      const { state, value } = await runs.result(id, resultMs);
      if (value === `${flow} first,${flow} child,${flow},${flow} last`) flowsEnded++;
      else problems.push(`flow ${flow} is ${state}, with the value ${value}`);
    } catch (error) {
      problems.push(`flow ${flow}: ${error}`);
    }
  }
}

async function upgradeUnderLoad(): Promise<void> {
  await servers.found();
  for (const id of [2, 3]) servers.start(id);
  await servers.healthy();
  await servers.taskctl('topics', 'create', 'load', '--partitions', String(partitions));
  const rights = [...apps, 'load'].flatMap((app) => ['--submit', app, '--work', app]);
  const address = await servers.token('load', ...rights, '--produce', 'load', '--consume', 'load');
  const load = new Load(address, released);
  await load.start();
  const common = { servers: address, logger: silentLogger };
  const client = new released.TaskdClient(common);
  const workers = [...apps, ...apps].map((app) => new released.Worker({ ...common, app, processors }));
  await Promise.all(workers.map((worker) => worker.start()));
  let newWorkers = 0;
  for (const app of apps) void new Worker({ ...common, app, processors }).start().then(() => newWorkers++);
  const loops = apps.flatMap((app) => Array.from({ length: flowsPerApp }, () => runFlows(client, app)));

  for (const { state, tree, flags } of stages) {
    servers.tree = tree;
    for (const id of ids) {
      await sleep(mixMs);
      // Each server leads when it is stopped, which is the worst case.
      if ((await servers.healthy()) !== id) await servers.taskctl('cluster', 'move-leader', String(id));
      await sleep(mixMs);
      if (newWorkers > 0) problems.push(`a new worker has started before server ${id} was ${state}`);
      await servers.program(id).stop('SIGTERM');
      servers.start(id, flags);
      await servers.healthy();
      const gaps = JSON.stringify(await load.gaps());
      process.stdout.write(`server ${id} is ${state} after ${flowsEnded} flows; longest gaps in ms: ${gaps}\n`);
    }
  }
  await until('the new workers have started', () => newWorkers === apps.length);
  await sleep(mixMs);
  isRunning = false;
  await Promise.all(loops);

  const history = await load.finish();
  problems.push(...load.failures, ...checkHistory(history).map(({ kind, text }) => `${kind}: ${text}`));
  for (const [step, count] of executions) if (count > 1) problems.push(`the step "${step}" executed ${count} times`);
  const totals = `${flowsEnded} of ${flowsBegun} flows ended rightly, with ${executions.size} steps and children`;
  process.stdout.write(`${totals}; ${load.runs} plain runs, ${history.appends.length} records\n`);
}

const folder = mkdtempSync(join(tmpdir(), 'taskd-upgrade-'));
const servers = new ThreeServers(folder, release);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void servers.kill().then(() => process.exit(1)));
await upgradeUnderLoad().catch((error: unknown) => problems.push(String(error)));
await servers.kill();
for (const problem of problems.slice(0, 20)) process.stdout.write(`WRONG: ${problem}\n`);
if (problems.length === 0) rmSync(folder, { recursive: true });
process.stdout.write(problems.length === 0 ? 'everything is right\n' : `the data and the logs are in ${folder}\n`);
process.exit(problems.length === 0 ? 0 : 1);
