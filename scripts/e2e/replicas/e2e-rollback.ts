/**
 * `npm run e2e -- rollback BUILT_CLONE_OF_THE_LAST_RELEASE [LAYOUT...]`: upgrades from that release with `--compatible-with`, goes
 * back, and then upgrades for good. Each stage finishes the work that the one before has left, with flows that are halfway in
 * Node.js and Python, and nothing may be lost or repeated. At the end, the release must refuse the data, and leave a
 * broker's folder unchanged.
 */
import { deepStrictEqual, equal, match } from 'node:assert/strict';
import { hash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { silentLogger } from '../../../src/base/logger.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { ownRelease } from '../../../src/model/releases.js';
import { libraryOf } from '../../support/library.js';
import { freePort, Program, root, runProgram, whenReady } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { fetchJars, LocalKafka } from '../kafka/local-kafka.js';
import { finishFlow, nodeFlows, startPythonFlows, submitFlow, untilHalfway } from './flows.js';

const allRoles = 'nameserver,broker,scheduler';
/** The roles of each server. */
const layouts: Readonly<Record<string, readonly string[]>> = {
  one: [allRoles],
  three: [allRoles, allRoles, allRoles],
  roles: ['nameserver,broker', 'scheduler', 'scheduler'],
  kafka: ['nameserver,scheduler', 'nameserver,scheduler'],
};
const [clone = '', ...chosen] = process.argv.slice(2);
const release = resolve(clone);
if (clone === '' || !existsSync(join(release, 'build')) || chosen.some((name) => layouts[name] === undefined)) {
  process.stderr.write(
    `e2e: rollback needs a built clone of a release, and takes: ${Object.keys(layouts).join(', ')}\n`,
  );
  process.exit(2);
}
const { version } = JSON.parse(readFileSync(join(release, 'package.json'), 'utf8')) as { version: string };
/** This tree's library would wait until the upgrade is complete. */
const released = libraryOf(release);
const stages = [
  { tree: release, flags: [] },
  { tree: root, flags: ['--compatible-with', version] },
  { tree: release, flags: [] },
  { tree: root, flags: [] },
];
const app = 'shop';
const pythonApp = 'python';
const runsOfKind = 20;
const resultMs = 120_000;

/** Submits runs in one stage, and checks in the next what has become of them. */
class Work {
  readonly expected: string[] = [];
  readonly executed: string[] = [];
  readonly #common;
  readonly #client: TaskdClient;
  readonly #url: string;

  constructor(servers: string[], url: string) {
    this.#url = url;
    this.#common = { servers, logger: silentLogger };
    this.#client = new released.TaskdClient(this.#common);
  }

  /** Leaves waiting runs, half-done flows and an erased run. Returns the function that finishes them. */
  async begin(stage: number): Promise<() => Promise<void>> {
    const { runs, budgets } = this.#client;
    const names = (kind: string): string[] => Array.from({ length: runsOfKind }, (_, i) => `${kind} ${stage}.${i}`);
    const submitAll = async (): Promise<string[]> => {
      const ids: string[] = [];
      const submit = async (processor: string, name: string, more = {}): Promise<number> =>
        ids.push((await runs.submit(app, { processor, arguments: name, idempotencyKey: name, ...more })).id);
      for (const name of names('flow')) await submit('flow', name, { labels: { stage: String(stage) } });
      for (const name of names('python')) ids.push(await submitFlow(this.#client, pythonApp, name));
      for (const name of names('ordered')) await submit('note', name, { key: 'line', ordered: true, uses: { db: 1 } });
      return ids;
    };
    await budgets.put(app, 'db', { concurrency: 1 });
    const ids = await submitAll();
    await runs.erase((await runs.submit(app, { processor: 'note', arguments: 'erased' })).id);
    const flows = [...names('flow'), ...names('python')];
    await this.#withWorkers(false, async () => {
      for (const id of ids.slice(0, flows.length)) await untilHalfway(this.#client, id);
    });
    const steps = flows.flatMap((name) => [`${name} first`, `${name} child`, `${name} last`]);
    this.expected.push(...names('ordered'), ...steps);
    return async () => {
      deepStrictEqual(await submitAll(), ids, 'each idempotency key is known');
      await this.#withWorkers(true, async () => {
        await Promise.all(flows.map((name, i) => finishFlow(this.#client, ids[i]!, name)));
        for (const id of ids) equal((await runs.result(id, resultMs)).state, 'SUCCEEDED');
      });
      deepStrictEqual(
        this.executed.filter((name) => name.startsWith(`ordered ${stage}`)),
        names('ordered'),
      );
      deepStrictEqual(this.executed.toSorted(), this.expected.toSorted());
    };
  }

  close(): Promise<void> {
    return this.#client.close();
  }

  async #withWorkers(takesAll: boolean, use: () => Promise<unknown>): Promise<void> {
    const note = (name: string): number => this.executed.push(name);
    const processors = { ...nodeFlows(note), ...(takesAll && { note }) };
    const worker = new released.Worker({ ...this.#common, app, processors });
    await worker.start();
    const pythonWorker = startPythonFlows(release, this.#url, pythonApp, note);
    await use().finally(() => Promise.all([worker.drain(), pythonWorker.stop()]));
  }
}

function contentOf(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true }).map((entry) => {
    const path = join(entry.parentPath, entry.name);
    return entry.isFile() ? `${path} ${hash('sha256', readFileSync(path))}` : path;
  });
}

async function tryLayout(layout: string, folder: string, kafka: LocalKafka | undefined): Promise<void> {
  const roles = layouts[layout]!;
  const addresses: string[] = [];
  while (addresses.length < roles.length) addresses.push(`127.0.0.1:${await freePort()}`);
  const nameServers = addresses.filter((_, i) => roles[i]!.includes('nameserver'));
  const adminPort = await freePort();
  const common = ['--name-servers', nameServers.join()];
  if (layout === 'three') common.push('--brokers', addresses.join());
  if (kafka !== undefined) common.push('--log', kafka.url());
  const start = (i: number, { tree, flags }: (typeof stages)[number], data = String(i)): Program => {
    const own = ['--role', roles[i]!, '--listen', addresses[i]!, '--data', join(folder, data)];
    own.push('--admin-port', String(i === 0 ? adminPort : 0));
    return (programs[i] = new Program('taskd', join(tree, 'bin', 'taskd.cjs'), [...own, ...common, ...flags]));
  };
  const health = ['--server', nameServers.join(), 'cluster', 'health'];
  const healthy = () => until('the cluster is healthy', async () => (await runProgram('taskctl', health)).code === 0);
  const logged = (): string => programs.flatMap(({ lastLines }) => lastLines).join('\n');

  await Promise.all(roles.map((_, i) => whenReady(start(i, stages[0]!))));
  await healthy();
  const work = new Work(nameServers, `http://127.0.0.1:${adminPort}`);
  let isMarked = false;
  for (const [number, stage] of stages.slice(1).entries()) {
    const finish = await work.begin(number);
    for (const i of roles.keys()) {
      equal(isMarked, false, `the data is marked although server ${i} is not upgraded:\n${logged()}`);
      // The way back must also be open after a crash.
      await programs[i]!.stop(stage.tree === release ? 'SIGKILL' : 'SIGTERM');
      const program = start(i, stage);
      const marked = program.waitFor(
        'a mark',
        (line) => line.includes(`the data needs taskd ${ownRelease.name}`) || undefined,
      );
      marked.then(() => (isMarked = true)).catch(() => {});
      await whenReady(program);
      await healthy();
    }
    await finish();
  }
  await until('the data is marked', () => isMarked);
  await work.close();

  const refuses = async (i: number, reason: RegExp, data?: string): Promise<void> => {
    const program = start(i, stages[0]!, data);
    await until('the release refuses', () => reason.test(program.lastLines.join()) && !program.isRunning);
    match(program.lastLines.join(), /^(?!.*taskd is ready)/);
    await program.stop('SIGKILL');
  };
  for (const i of [...roles.keys()].reverse()) {
    await programs[i]!.stop();
    if (!roles[i]!.includes('broker')) await refuses(i, /needs taskd/);
    else {
      const before = contentOf(join(folder, String(i)));
      await refuses(i, /needs taskd/);
      deepStrictEqual(contentOf(join(folder, String(i))).sort(), before.sort());
      if (i === 2) await refuses(i, /needs taskd/, 'empty');
    }
  }
  process.stdout.write(
    `${layout}: ${work.executed.length} runs and steps executed once each; ${version} is kept out\n`,
  );
}

const programs: Program[] = [];
let hasFailed = false;
for (const layout of chosen.length > 0 ? chosen : Object.keys(layouts)) {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-rollback-'));
  const kafka = layout === 'kafka' ? await fetchJars().then(() => LocalKafka.start({ nodes: 1 })) : undefined;
  await tryLayout(layout, folder, kafka).catch((error: Error) => {
    hasFailed = true;
    const lines = programs.flatMap(({ lastLines }) => lastLines.slice(-5));
    process.stdout.write(`WRONG: ${layout}: ${error.stack}\n${lines.join('\n')}\n`);
  });
  await Promise.all(programs.splice(0).map((program) => program.stop('SIGKILL')));
  await kafka?.stop();
  rmSync(folder, { recursive: true });
}
process.exit(Number(hasFailed));
