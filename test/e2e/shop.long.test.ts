/** Follows examples/shop/README.md in a copy: installs the packed file, runs the shop's tests, and starts it. */
import { execFile } from 'node:child_process';
import { cpSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Program, root } from '../../scripts/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

/** The variables of the npm that runs this test would point the shop's npm at this repository. */
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_config_.*prefix$/.test(name)));

function npm(cwd: string, ...args: string[]): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile('npm', args, { cwd, env: { ...env, NO_COLOR: '1' } }, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`npm ${args.join(' ')} failed:\n${stdout}${stderr}`)),
    ),
  );
}

t.test('the shop works with the packed file', async (t) => {
  const folder = temporaryFolder(t);
  const shop = join(folder, 'examples', 'shop');
  const local = ['node_modules', 'build', 'data', 'package-lock.json'];
  cpSync(join(root, 'examples', 'shop'), shop, { recursive: true, filter: (path) => !local.includes(basename(path)) });
  // The test command has built the package.
  await npm(root, 'pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', folder);
  const packed = readdirSync(folder).find((name) => name.endsWith('.tgz'))!;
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
