/** taskctl against a port that loses or withholds one of the server's answers, and against the wrong port. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

t.test('taskctl', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-interruptions-'));
  const [port, adminPort] = [await freePort(), await freePort()];
  const flags = ['--listen', `127.0.0.1:${port}`, '--admin-port', `${adminPort}`, '--log-format', 'json'];
  const { program } = await startTaskd(['standalone', '--data', folder, '--shards', '1', ...flags]);
  t.teardown(() => program.stop().then(() => rmSync(folder, { recursive: true })));
  const taskctl = (at: number, command: string) =>
    runProgram('taskctl', ['--server', `127.0.0.1:${at}`, ...command.split(' ')]);

  async function check(command: string, fault: string, passed: number): Promise<void> {
    let answers = 0;
    const proxy = createServer((near) => {
      const far = connect(port, '127.0.0.1').on('error', () => {});
      near.on('error', () => {}).on('close', () => far.destroy());
      near.pipe(far).on('data', (bytes) => {
        if (answers++ !== passed) near.write(bytes);
        else if (fault === 'cut') near.destroy();
        else far.pause();
      });
    }).listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    const { code, err } = await taskctl((proxy.address() as AddressInfo).port, command);
    proxy.close();
    t.equal(code, 0, `${command}, a ${fault} after ${passed} answers: ${err}`);
  }

  // One command uses the library, and the other asks the name servers itself.
  for (const command of ['nodes', 'ns overrides']) {
    for (const passed of [0, 1, 2]) await Promise.all(['stall', 'cut'].map((fault) => check(command, fault, passed)));
    t.match((await taskctl(adminPort, command)).err, /may be the admin port/);
  }
});
