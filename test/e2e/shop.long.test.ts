/** Follows examples/shop/README.md in a copy: installs the packed file, runs the shop's tests, and starts it. */
import { cpSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Program, root } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import { npm, pack } from '../support/packed.js';
import t from '../support/tap.js';

t.test('the shop works with the packed file', async (t) => {
  const folder = temporaryFolder(t);
  const shop = join(folder, 'examples', 'shop');
  const local = ['node_modules', 'build', 'data', 'package-lock.json'];
  cpSync(join(root, 'examples', 'shop'), shop, { recursive: true, filter: (path) => !local.includes(basename(path)) });
  const packed = await pack(folder);
  await npm(shop, 'install', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', `../../${packed}`);
  t.match(await npm(shop, 'test'), /Tests +\d+ passed \(/, 'it compiles, and its tests pass');

  const main = new Program('shop', join(shop, 'build/src/main.js'), [], { PORT: '0', DATA: join(folder, 'data') });
  try {
    const url = await main.waitFor('it listened', (line) => /the shop is at (\S+),/.exec(line)?.[1]);
    const send = (method: string, path: string, body: object): Promise<Response> =>
      fetch(url + path, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
    const mailed = main.waitFor('it sent mail', (line) => (line.includes('Your code is') ? line : undefined));
    await send('POST', '/mail/login-code', { to: 'ada@example.com' });
    t.match(await mailed, /to ada@example\.com/);
    void main.stop('SIGTERM');
    t.same(await main.exited, { code: 0, signal: null }, main.lastLines.join('\n'));
  } finally {
    await main.stop('SIGKILL');
  }
});
