/** Tests clients/python from a virtual environment, with python-hosts.ts between two hosts. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Program } from '../../scripts/support/programs.js';
import { needs } from '../support/needs.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';

needs('ip', 'iproute2', ['ss', '-V']);
const folder = mkdtempSync(join(tmpdir(), 'taskd-python-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const python = await installPackage();

const PATH = `${process.env['PATH']}:/usr/sbin:/sbin`;
const unshare = ['unshare', '--map-root-user', '--net', '--mount'];
const probe = `${unshare.join(' ')} sh -c 'mount -t tmpfs tmpfs /run && ip link add name bridge type bridge'`;
const skip = spawnSync('sh', ['-c', probe], { env: { PATH } }).status !== 0 && `"${probe}" is refused here`;

t.test('from another host, over HTTPS', { skip }, async (t) => {
  const script = fileURLToPath(new URL('./python-hosts.js', import.meta.url));
  const program = new Program('python-hosts', script, [python, folder], { PATH }, unshare);
  t.teardown(() => program.stop());
  await program.waitFor('all steps were done', (line) => {
    if (line.startsWith('right: ')) t.pass(line.slice('right: '.length));
    return line === 'done' || undefined;
  });
  t.equal((await program.exited).code, 0);
});
