/**
 * `npm run e2e -- upgrade BUILT_CLONE_OF_THE_LAST_RELEASE`: a rolling upgrade of three servers with TLS and tokens, from that
 * release to this tree. The servers first get `--compatible-with`, are rolled back, and are then upgraded for good. The
 * release's clients and workers execute flows in Node.js and Python, and use a topic, throughout. No run may be lost or
 * doubled, and no step may execute twice. The workers of this tree must wait until the upgrade is complete. They then
 * finish flows that the release's workers have left halfway before each restart.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../../src/base/logger.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { floorRelease } from '../../../src/model/releases.js';
import { Worker } from '../../../src/worker/worker.js';
import { libraryOf } from '../../support/library.js';
import { root } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { finishFlow, nodeFlows, startPythonFlows, submitFlow, untilHalfway } from './flows.js';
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
const nodeApps = ['node-a', 'node-b', 'node-c', 'node-d'];
const pythonApps = ['python-a', 'python-b'];
const apps = [...nodeApps, ...pythonApps];
const flowsPerApp = 4;
/** How long the load runs in each mix of releases. */
const mixMs = 3_000;

/** How often each step of each flow has executed. */
const executions = new Map<string, number>();
const problems: string[] = [];
let flowsBegun = 0;
const flowsEnded = { 'Node.js': 0, Python: 0 };
let isRunning = true;

function note(execution: string): void {
  executions.set(execution, (executions.get(execution) ?? 0) + 1);
}

interface Flow {
  readonly app: string;
  readonly name: string;
  readonly id: string;
}

async function begin(client: TaskdClient, app: string): Promise<Flow> {
  const name = `${app}-${flowsBegun++}`;
  return { app, name, id: await submitFlow(client, app, name) };
}

async function finish(client: TaskdClient, { app, name, id }: Flow): Promise<void> {
  await finishFlow(client, id, name);
  flowsEnded[pythonApps.includes(app) ? 'Python' : 'Node.js']++;
}

async function runFlows(client: TaskdClient, app: string): Promise<void> {
  while (isRunning) {
    try {
      await finish(client, await begin(client, app));
    } catch (error) {
      problems.push(`a flow of ${app}: ${error}`);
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
  const processors = nodeFlows(note);
  const workers = [...nodeApps, ...nodeApps].map((app) => new released.Worker({ ...common, app, processors }));
  await Promise.all(workers.map((worker) => worker.start()));
  const url = await servers.httpToken('python', ...rights);
  const pythonWorkers = pythonApps.map((app) => startPythonFlows(release, url, app, note));
  /** The apps in which a worker of this tree has begun to work. */
  const renewed = new Set<string>();
  for (const app of nodeApps) void new Worker({ ...common, app, processors }).start().then(() => renewed.add(app));
  for (const app of pythonApps) {
    startPythonFlows(root, url, app, (execution) => {
      renewed.add(app);
      note(execution);
    });
  }
  const halfway: Flow[] = [];
  const loops = apps.flatMap((app) => Array.from({ length: flowsPerApp }, () => runFlows(client, app)));

  for (const { state, tree, flags } of stages) {
    servers.tree = tree;
    for (const id of ids) {
      await sleep(mixMs);
      halfway.push(...(await Promise.all(apps.map((app) => begin(client, app)))));
      await Promise.all(halfway.slice(-apps.length).map((flow) => untilHalfway(client, flow.id)));
      // Each server leads when it is stopped, which is the worst case.
      if ((await servers.healthy()) !== id) await servers.taskctl('cluster', 'move-leader', String(id));
      await sleep(mixMs);
      if (renewed.size > 0) problems.push(`a new worker has started before server ${id} was ${state}`);
      await servers.program(id).stop('SIGTERM');
      servers.start(id, flags);
      await servers.healthy();
      const gaps = JSON.stringify(await load.gaps());
      const flows = JSON.stringify(flowsEnded);
      process.stdout.write(`server ${id} is ${state}; ended flows: ${flows}; longest gaps in ms: ${gaps}\n`);
    }
  }
  await until('the new workers have started', () => renewed.size === apps.length);
  await sleep(mixMs);
  await Promise.all([...workers.map((worker) => worker.drain()), ...pythonWorkers.map((worker) => worker.stop())]);
  await Promise.all(halfway.map((flow) => finish(client, flow)));
  isRunning = false;
  await Promise.all(loops);

  const history = await load.finish();
  problems.push(...load.failures, ...checkHistory(history).map(({ kind, text }) => `${kind}: ${text}`));
  for (const [step, count] of executions) if (count > 1) problems.push(`the step "${step}" executed ${count} times`);
  const flows = `of ${flowsBegun} flows, these ended rightly: ${JSON.stringify(flowsEnded)}`;
  const others = `${executions.size} steps and children, ${load.runs} plain runs, ${history.appends.length} records`;
  process.stdout.write(`${flows}; the new workers finished ${halfway.length} that were halfway; ${others}\n`);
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
