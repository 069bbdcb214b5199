import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runProgram, startTaskd } from '../../scripts/support/programs.js';
import { FileOutlet } from '../../src/admin/alarms/file-outlet.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { NonRetryable, Worker } from '../../src/worker/worker.js';
import { openHttpServer } from '../support/http-server.js';
import { openHttpReceiver } from '../support/mock-receivers.js';
import t from '../support/tap.js';

t.test('a dead run reaches a webhook, and so does its replay', async (t) => {
  const hook = await openHttpReceiver(t);
  const folder = mkdtempSync(join(tmpdir(), 'taskd-alarms-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'alarms.yaml');
  const secret = `whsec_${Buffer.alloc(32, 1).toString('base64')}`;
  writeFileSync(path, `receivers:\n  hook: { type: webhook, url: "${hook.url}/alarms", secret: "${secret}" }\n`);
  const outlet = new FileOutlet(path, {}, silentLogger);
  const server = await openHttpServer(t, { alarms: { outlet, checkMs: 50 } });
  let isBroken = true;
  const pay = (): void => {
    if (isBroken) throw new NonRetryable('no money');
  };
  const worker = new Worker({ servers: server.servers, app: 'shop', processors: { pay } });
  await worker.start();
  t.teardown(() => worker.stop());

  t.equal((await server.ask('POST', '/alarms/receivers/hook/test')).status, 204);
  t.match(JSON.parse((await hook.request(0)).text), { type: 'alarm.test' });

  const { body } = await server.ask('POST', '/apps/shop/runs', { body: { processor: 'pay' } });
  const began = JSON.parse((await hook.request(1)).text);
  t.match(began, {
    type: 'alarm.began',
    data: { kind: 'dead', alarms: [{ app: 'shop', run: body.id, error: /no money/ }] },
  });
  t.match((await server.ask('GET', '/alarms')).body, { alarms: [{ run: body.id }], receivers: [{ name: 'hook' }] });

  isBroken = false;
  await server.ask('POST', `/runs/${body.id}/replay`);
  const over = JSON.parse((await hook.request(2)).text);
  t.match(over, { type: 'alarm.over', data: { kind: 'dead', alarms: [{ run: body.id, reason: 'replayed' }] } });
  t.strictSame((await server.ask('GET', '/alarms')).body.alarms, []);
});

t.test('taskd reads the file of --alarms at its start, and again on SIGHUP', async (t) => {
  const hook = await openHttpReceiver(t);
  const folder = mkdtempSync(join(tmpdir(), 'taskd-alarms-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const path = join(folder, 'alarms.yaml');
  const write = (name: string): void =>
    writeFileSync(path, `receivers:\n  ${name}: { type: slack, url: "${hook.url}/s3cret" }\n`);
  const argv = ['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0', '--alarms', path];
  argv.push('--public-url', 'https://ops.example.org/taskd');
  writeFileSync(path, 'receivers:\n  chat: { type: slack, url: s3cret }\n');
  const refused = await runProgram('taskd', argv);
  t.match(refused, { code: 2, err: /^taskd: --alarms: .*alarms.yaml:2, receivers.chat.url: must be a URL/ });

  write('chat');
  const { program, listen } = await startTaskd(argv);
  t.teardown(() => program.stop('SIGKILL'));
  const client = new TaskdClient({ servers: [listen] });
  t.teardown(() => client.close());
  await client.alarms.test('chat');
  t.match(hook.received[0]!.text, '"url":"https://ops.example.org/taskd/#/alarms"');
  write('team');
  const read = program.waitFor('the new file', (line) =>
    line.includes('--alarms file was reloaded') ? line : undefined,
  );
  program.process.kill('SIGHUP');
  t.notMatch(await read, /s3cret/);
  await client.alarms.test('team');
  t.equal(hook.received.length, 2);
});
