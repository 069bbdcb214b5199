/**
 * `npm run e2e -- beside BUILT_CLONE_OF_A_RELEASE`: clients and workers of that release work beside those of this tree, on a
 * server of this tree. It runs in Node.js, and then in Python. If the release's libraries know no types, values.ts then
 * sends values between the two releases.
 */

import { deepStrictEqual } from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { libraryRulesOf } from '../../../src/model/releases.js';
import { replayRulesLibraries } from '../../../src/model/replay-rules.js';
import { python, withDependencies } from '../../cache/python.js';
import { libraryOf } from '../../support/library.js';
import { root } from '../../support/programs.js';
import { type TemporaryServer, withServer } from '../../support/temporary-server.js';
import { checkValues } from './values.js';

const release = resolve(process.argv[2] ?? '');
if (process.argv.length !== 3 || !existsSync(join(release, 'build'))) {
  process.stderr.write('e2e: beside needs a built clone of a release\n');
  process.exit(2);
}

/** The constant settings of the task `bill`. Its label `tenant` is a function of the arguments. */
interface Settings {
  readonly attemptsMax: number;
  readonly concurrency: number;
}

const before: Settings = { attemptsMax: 3, concurrency: 1 };
const after: Settings = { attemptsMax: 5, concurrency: 4 };

/** A `tree` is the folder of a package. A `tag` names a worker, whose result is that tag and the run's `attemptsMax`. */
interface Language {
  readonly app: string;
  /** Resolves with a function that stops the worker. */
  work(tree: string, settings: Settings, tag: string): Promise<() => Promise<unknown>>;
  /** Resolves with the run's id. */
  submit(tree: string, settings: Settings, tag: string): Promise<string>;
}

function inNode({ servers }: TemporaryServer): Language {
  const app = 'node';
  const load = (tree: string, { attemptsMax, concurrency }: Settings, tag: string) => {
    const { TaskdClient, task, Worker } = libraryOf(tree);
    const bill = task<{ tenant: string }>({
      ...{ app, name: 'bill', retry: { attemptsMax }, concurrency },
      labels: ({ tenant }) => ({ tenant }),
      run: (_, context) => [tag, context.attemptsMax],
    });
    return { TaskdClient, Worker, bill };
  };
  return {
    app,
    async work(tree, settings, tag) {
      const { Worker, bill } = load(tree, settings, tag);
      const worker = new Worker({ servers, tasks: [bill], tags: [tag] });
      await worker.start();
      return () => worker.drain();
    },
    async submit(tree, settings, tag) {
      const { TaskdClient, bill } = load(tree, settings, tag);
      const client = new TaskdClient({ servers });
      return (await client.submit(bill, { tenant: 'acme' }, { tags: [tag] }).finally(() => client.close())).id;
    },
  };
}

function inPython({ url }: TemporaryServer, interpreter: string): Language {
  const argv = (settings: Settings, action: string, tag: string): string[] => [
    ...['-B', join(root, 'scripts', 'e2e', 'beside', 'beside.py')],
    ...[url, JSON.stringify(settings), action, tag],
  ];
  const optionsFor = (tree: string) => ({
    env: { ...process.env, PYTHONPATH: join(tree, 'clients', 'python', 'src') },
  });
  return {
    app: 'python',
    async work(tree, settings, tag) {
      const child = spawn(interpreter, argv(settings, 'work', tag), { ...optionsFor(tree), stdio: 'inherit' });
      process.once('exit', () => child.kill('SIGKILL'));
      return async () => child.kill() && once(child, 'exit');
    },
    async submit(tree, settings, tag) {
      return (await promisify(execFile)(interpreter, argv(settings, 'submit', tag), optionsFor(tree))).stdout.trim();
    },
  };
}

/** Starts a run for the worker with this tag, and resolves with its id. */
type Start = (tag: string) => Promise<string>;

async function check({ client }: TemporaryServer, { app, work, submit }: Language): Promise<void> {
  const labels = { tenant: 'acme' };
  const expect = async (what: string, tag: string, start: Start, expected: object): Promise<void> => {
    // Only an unfinished run shows the limits that apply.
    await client.apps.pause(app);
    const id = await start(tag);
    const { concurrency } = (await client.runs.get(id)).settings ?? {};
    await client.apps.resume(app);
    const { value, settings } = await client.runs.result(id, 120_000);
    const [by, attemptsMax] = value as [string, number];
    const found = { by, attemptsMax, concurrency, labels: settings?.labels };
    deepStrictEqual(found, { ...found, by: tag, ...expected });
    console.log(`ok ${app}: ${what}, on the ${tag} worker`);
  };
  const byName: Start = async (tag) =>
    (await client.runs.submit(app, { processor: 'bill', arguments: labels, tags: [tag] })).id;
  const from = (tree: string, settings: Settings): Start => submit.bind(undefined, tree, settings);
  const attach = async (tree: string, settings: Settings, tag: string) => {
    const stop = await work(tree, settings, tag);
    // A Python worker may not be connected yet.
    await client.runs.result(await byName(tag), 120_000);
    return stop;
  };

  const expectAll = async (tag: string, declared: Settings): Promise<void> => {
    const starts = { 'an old client': from(release, before), 'a new client': from(root, after), 'a name': byName };
    for (const [who, start] of Object.entries(starts))
      await expect(`a run from ${who} follows the declaration`, tag, start, { ...declared, labels });
  };

  const stopOld = await attach(release, before, 'old');
  await expectAll('old', before);
  const stopNew = await attach(root, after, 'new');
  for (const tag of ['old', 'new']) await expectAll(tag, after);
  await stopNew();
  await stopOld();
}

const { version } = JSON.parse(readFileSync(join(release, 'package.json'), 'utf8')) as { version: string };
const interpreter = await withDependencies(python, []);
await withServer(async (server) => {
  await check(server, inNode(server));
  await check(server, inPython(server, interpreter));
  if (libraryRulesOf(`taskd-node/${version}`) < replayRulesLibraries) await checkValues(server, release, interpreter);
});
