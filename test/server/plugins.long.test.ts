import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { readConfig } from '../../src/programs/hosting/config.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { loadPlugin } from '../../src/server/plugins.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

const standalone = (folder: string): string[] => [
  'standalone',
  '--data',
  join(folder, 'data'),
  '--port',
  '0',
  '--admin-port',
  '0',
];

function write(folder: string, name: string, code: string): string {
  writeFileSync(join(folder, name), code);
  return join(folder, name);
}

t.test('a server uses the strategies of its plugins', async (t) => {
  const folder = temporaryFolder(t);
  const broken = write(
    folder,
    'broken.cjs',
    "module.exports = ({ registerPicker }) => registerPicker('broken', () => ({ pick() { throw new Error('a bug'); } }));",
  );
  const example = join(root, 'examples', 'extending', 'fill-first.mjs');
  const { program, listen: servers } = await startTaskd([
    ...standalone(folder),
    '--plugin',
    example,
    '--plugin',
    broken,
  ]);
  const client = new TaskdClient({ servers });
  let onStart = (_workerId: string): void => {};
  const workers = ['a', 'b'].map((workerId) => {
    const hold = (_args: unknown, { signal }: TaskContext): Promise<unknown> => {
      onStart(workerId);
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    };
    return new Worker({ servers, app: 'app', workerId, slots: 3, prefetch: 0, processors: { hold } });
  });
  t.teardown(async () => {
    await Promise.all([...workers.map((worker) => worker.stop()), client.close()]);
    await program.stop('SIGKILL');
  });
  await Promise.all(workers.map((worker) => worker.start()));

  const waiting = await client.runs.submit('app', { processor: 'hold', strategy: 'plugin:broken' });
  const unknown = await client.runs.submit('app', { processor: 'hold', strategy: 'plugin:unknown' });
  const chosen: string[] = [];
  for (let i = 0; i < 4; i++) {
    const started = new Promise<string>((resolve) => (onStart = resolve));
    await client.runs.submit('app', { processor: 'hold', strategy: 'plugin:fill-first' });
    chosen.push(await started);
  }
  t.same(chosen, ['a', 'a', 'a', 'b']);
  t.match(await client.runs.get(waiting.id), {
    state: 'READY',
    waitReason: { code: 'strategy', error: /plugin:broken has thrown Error: a bug/ },
  });
  t.match(await client.runs.get(unknown.id), {
    state: 'READY',
    waitReason: { code: 'strategy', error: /name the module that defines this strategy in --plugin/ },
  });
});

t.test("a plugin that imports taskd knows the server's pickers", async (t) => {
  const folder = temporaryFolder(t);
  const library = pathToFileURL(createRequire(import.meta.url).resolve('taskd/discovery'));
  const code = `import { pickerNamed } from '${library}';
    export default ({ registerPicker }) => registerPicker('twin', (deps) => pickerNamed('fill-first', deps));`;
  const plugins = [join(root, 'examples', 'extending', 'fill-first.mjs'), write(folder, 'twin.mjs', code)];
  const { program, listen: servers } = await startTaskd([...standalone(folder), '--plugin', plugins.join()]);
  const client = new TaskdClient({ servers });
  const worker = new Worker({ servers, app: 'app', processors: { p: () => 'done' } });
  t.teardown(async () => {
    await Promise.all([worker.stop(), client.close()]);
    await program.stop('SIGKILL');
  });
  await worker.start();
  const { id } = await client.runs.submit('app', { processor: 'p', strategy: 'plugin:twin' });
  t.equal((await client.runs.result(id)).value, 'done');
});

t.test('a missing plugin stops the start', async (t) => {
  const folder = temporaryFolder(t);
  const { code, err } = await runProgram('taskd', [...standalone(folder), '--plugin', 'gone.mjs'], { cwd: folder });
  t.equal(code, 2);
  t.match(err, /^taskd: the plugin \/.*\/gone.mjs can't be used: there is no such file .*: give the path/);
});

t.test('each error at load names the file and a remedy', async (t) => {
  const folder = temporaryFolder(t);
  const deps = { clock: new ManualClock(), random: new SeededRandom(1) };
  const registering = (args: string): string => `export default ({ registerPicker }) => registerPicker(${args});`;
  const wrong: [string, RegExp][] = [
    ['export default {', /can't be imported \(SyntaxError.*run it with node/],
    ['export const plugin = 1;', /default export is undefined, not a function: write export default/],
    ['export default async () => { throw new Error("a bug"); };', /threw Error: a bug; correct the file/],
    ['export default () => {};', /registers nothing: call registerPicker/],
    [registering("'Big', () => ({ pick() {} })"), /"Big" is not a valid name .* lower-case/],
    [registering("'random', () => ({ pick() {} })"), /already a picker "random"; choose/],
    [registering("'object', { pick() {} }"), /give a name and a factory/],
    [registering("'empty', () => ({})"), /has no function pick: give/],
    [registering("'throws', () => null.x"), /the factory threw TypeError/],
    [registering("'late', () => ({ async pick() {} })"), /pick is async: return/],
  ];
  for (const [i, [code, problem]] of wrong.entries()) {
    const file = write(folder, `${i}.mjs`, code);
    const message = await loadPlugin(file, deps).catch((error: Error) => error.message);
    t.match(message, `the plugin ${file} can't be used: `);
    t.match(message, problem);
  }
  const hanging = loadPlugin(write(folder, 'hangs.mjs', 'export default () => new Promise(() => {});'), deps);
  await Promise.all([t.rejects(hanging, { message: /not loaded within 30 s/ }), deps.clock.advance(30_000)]);
});

t.test('the setting takes a list, and only for a scheduler', async (t) => {
  const { pluginFiles } = readConfig('standalone', {}, { TASKD_PLUGIN: 'a.mjs, /b.mjs,./a.mjs' }, '/here');
  t.same(pluginFiles, ['/here/a.mjs', '/b.mjs']);
  t.throws(() => readConfig('roles', { role: 'nameserver', plugin: 'a.mjs' }, {}, '/'), {
    message: /--plugin is for a scheduler: leave it out/,
  });
});
