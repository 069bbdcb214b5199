/** Follows examples/assistant/README.md: runs the assistant's tests, and starts it. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Program, root } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const folder = join(root, 'examples', 'assistant');

t.test("the assistant's tests pass", async (t) => {
  const { stdout } = await promisify(execFile)(process.execPath, ['--test', '--test-reporter=tap'], { cwd: folder });
  t.match(stdout, /^# pass 4$/m);
});

t.test('the assistant ingests a document, and stops in order', async (t) => {
  const main = new Program('assistant', join(folder, 'main.mjs'), [], { PORT: '0', DATA: temporaryFolder(t) });
  try {
    const url = await main.waitFor('it listened', (line) => /the assistant is at (\S+),/.exec(line)?.[1]);
    const ready = main.waitFor('it sent a webhook', (line) => (line.endsWith('ready') ? line : undefined));
    await fetch(`${url}/acme/documents/d1`, { method: 'PUT', body: '{"pages":["one","two"]}' });
    t.equal(await ready, 'webhook for acme: d1 ready');
    t.match(await (await fetch(url)).text(), /EventSource/);
    void main.stop('SIGTERM');
    t.same(await main.exited, { code: 0, signal: null }, main.lastLines.join('\n'));
  } finally {
    await main.stop('SIGKILL');
  }
});
