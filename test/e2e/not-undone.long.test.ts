/** Over HTTP and with taskctl, an erasure takes a run whose undoing is incomplete only if it is told so. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { NonRetryable, type ProcessorContext, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const data = mkdtempSync(join(tmpdir(), 'taskd-not-undone-'));
const [port, adminPort] = [String(await freePort()), String(await freePort())];
const server = await startTaskd(['standalone', '--data', data, '--port', port, '--admin-port', adminPort]);
const servers = `127.0.0.1:${port}`;
const client = new TaskdClient({ servers });
const fail = (): Promise<never> => Promise.reject(new NonRetryable('no'));
const order = (_: unknown, { step }: ProcessorContext) => step('charge', () => 1, { undo: fail }).then(fail);
const worker = new Worker({ servers, app: 'shop', logger: silentLogger, processors: { order } });
await worker.start();
t.teardown(async () => {
  await Promise.all([worker.stop(), client.close()]);
  await server.program.stop('SIGKILL');
  rmSync(data, { recursive: true, force: true });
});

async function taskctl(command: string, isTold: boolean): Promise<string> {
  const flags = ['--yes', ...(isTold ? ['--with-undo-incomplete'] : [])];
  return (await runProgram('taskctl', ['--server', servers, ...command.split(' '), ...flags])).err;
}

async function http(method: string, path: string, body?: object): Promise<string> {
  const json = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  return (await fetch(`http://127.0.0.1:${adminPort}/api/v1${path}`, { method, ...json })).text();
}

const ways: Record<string, (id: string, withUndoIncomplete: boolean) => Promise<string>> = {
  'taskctl, by id': (id, isTold) => taskctl(`runs erase ${id}`, isTold),
  'taskctl, by a filter': (_, isTold) => taskctl('runs erase --app shop --processor order', isTold),
  'taskctl, with the app': (_, isTold) => taskctl('apps rm shop --erase', isTold),
  'HTTP, by id': (id, withUndoIncomplete) => http('POST', `/runs/${id}/erase`, { withUndoIncomplete }),
  'HTTP, with the app': (_, isTold) => http('DELETE', `/apps/shop?erase=true&withUndoIncomplete=${isTold}`),
};

for (const [name, erase] of Object.entries(ways)) {
  t.test(name, async (t) => {
    const { id } = await client.runs.result((await client.runs.submit('shop', { processor: 'order' })).id);
    t.match(await erase(id, false), `the undoing of ${id} is incomplete`);
    t.notOk((await client.runs.get(id)).isErased);
    await erase(id, true);
    t.ok((await client.runs.get(id)).isErased);
  });
}
