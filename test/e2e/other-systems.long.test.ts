/** `taskd standalone` without the calls that only Linux has. See `support/other-system.ts` for what is imitated. */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Program, runProgram, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const child = fileURLToPath(new URL('../runtime/node/child.js', import.meta.url));
const skip = process.platform !== 'linux' && 'the imitation needs Linux';
const imitating = (system: string): Record<string, string> => ({
  IMITATED_SYSTEM: system,
  NODE_OPTIONS: `--import=${new URL('../support/other-system.js', import.meta.url)}`,
});

for (const system of ['linux', 'darwin', 'win32']) {
  const environment = imitating(system);

  await t.test(`${system}: a write in mode "through" is durable`, { skip }, async (t) => {
    const path = join(temporaryFolder(t), '0.log');
    writeFileSync(path, '');
    const complaints = async (mode: string): Promise<string[]> => {
      const program = new Program(mode, child, [mode, path], environment);
      await program.exited;
      return program.lastLines;
    };
    t.same(await complaints('write'), [`unsynced ${path}`]);
    t.same(await complaints('through'), []);
  });

  await t.test(`${system}: a server runs a job, excludes a second one and survives SIGKILL`, { skip }, async (t) => {
    // The path is too long for a socket.
    const folder = join(temporaryFolder(t), 'x'.repeat(110), 'data');
    const data = system === 'win32' ? `C:${folder.replaceAll('/', '\\')}` : folder;
    const argv = [
      'standalone',
      '--data',
      data,
      '--port',
      '0',
      '--admin-port',
      '0',
      '--shards',
      '1',
      '--log-format',
      'json',
    ];
    const start = async (): Promise<Taskd & { client: TaskdClient }> => {
      const taskd = await startTaskd(argv, environment);
      const client = new TaskdClient({ servers: taskd.listen, logger: silentLogger });
      t.teardown(() => client.close().finally(() => taskd.program.stop('SIGKILL')));
      return { ...taskd, client };
    };
    if (system === 'darwin') {
      mkdirSync(folder, { recursive: true });
      writeFileSync(join(folder, '.DS_Store'), '');
    }

    const first = await start();
    t.match(first.program.lastLines.join('\n'), 'zero-copy is off');
    const processors = { double: (n: number) => 2 * n };
    const worker = new Worker({ servers: first.listen, logger: silentLogger, app: 'a', processors });
    await worker.start();
    const { id } = await first.client.runs.submit('a', { processor: 'double', arguments: 21 });
    t.equal((await first.client.runs.result(id, 60_000)).value, 42);
    await worker.stop();

    const second = await runProgram('taskd', argv, { environment });
    t.equal(second.code, 8);
    t.match(second.err, 'is in use by another taskd');

    await first.client.close();
    await first.program.stop('SIGKILL');
    const { client, program } = await start();
    t.equal((await client.runs.result(id, 60_000)).value, 42);

    // Removing a topic renames a folder whose files were open.
    await client.topics.create('news', { partitions: 1 });
    await client.producer().send('news', { value: 'hello' });
    await client.topics.remove('news');
    t.equal(readdirSync(join(folder, 'trash')).length, 1);

    await client.close();
    t.same(await program.stop(), { code: 0, signal: null });
    t.same(
      // The scheduler of the killed process causes the only other warning.
      program.lastLines.filter((line) => !/"level":"info"|session_timeout|answers every account/.test(line)),
      [],
    );
    t.equal(program.lastLines.filter((line) => line.includes('answers every account')).length, 1);
    t.same(
      readdirSync(folder).filter((name) => name.startsWith('lock.')),
      [],
    );
  });
}

await t.test('darwin: the flock excludes a second process even without the lock file', { skip }, async (t) => {
  const folder = temporaryFolder(t);
  const lock = async (): Promise<string> => {
    const program = new Program('lock', child, ['lock', folder], imitating('darwin'));
    t.teardown(() => program.stop('SIGKILL'));
    return program.waitFor('it tried to lock', (line) => /^locked$|LOCKED(?=: )/.exec(line)?.[0]);
  };
  t.equal(await lock(), 'locked');
  rmSync(join(folder, readdirSync(folder)[0]!));
  t.equal(await lock(), 'LOCKED');
});
