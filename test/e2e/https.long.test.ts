/** Uses the admin port from another host, directly and through nginx. https-hosts.ts has the steps. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { browserMissing } from '../../scripts/support/browser.js';
import { Program } from '../../scripts/support/programs.js';
import { needs } from '../support/needs.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';

const PATH = `${process.env['PATH']}:/usr/sbin:/sbin`;
needs('nginx', 'nginx', ['env', `PATH=${PATH}`, 'nginx', '-v']);
needs('ip', 'iproute2', ['ss', '-V']);
needs('curl', 'curl', ['curl', '--version']);
if (browserMissing !== undefined) throw new Error(browserMissing);

const unshare = ['unshare', '--map-root-user', '--net', '--mount'];
const probe = `${unshare.join(' ')} sh -c 'mount -t tmpfs tmpfs /run && ip link add name bridge type bridge'`;
const skip = spawnSync('sh', ['-c', probe], { env: { PATH } }).status !== 0 && `"${probe}" is refused here`;
const script = fileURLToPath(new URL('./https-hosts.js', import.meta.url));
const python = skip ? '' : await installPackage();

t.jobs = 2;
for (const way of ['direct', 'nginx']) {
  t.test(`from another host: ${way}`, { skip }, async (t) => {
    const program = new Program(way, script, [way, python], { PATH, no_proxy: '*', NO_PROXY: '*' }, unshare);
    t.teardown(() => program.stop());
    await program.waitFor('all steps were done', (line) => {
      if (line.startsWith('right: ')) t.pass(line.slice('right: '.length));
      return line === 'done' || undefined;
    });
    t.equal((await program.exited).code, 0);
  });
}
