import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { startCommandWorker } from '../../scripts/support/command-worker.js';
import { freePort, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import { TestAuthority } from '../support/certificates.js';
import { openProxy } from '../support/mock-proxy.js';
import t from '../support/tap.js';

t.test('HTTP jobs and alarms reach an HTTPS service through a tunnel, and verify its certificate', async (t) => {
  const folder = temporaryFolder(t);
  const authority = await TestAuthority.create();
  const { chain, key } = await authority.issue();
  const service = createServer({ cert: chain, key }, (request, response) => {
    response.end('ok', () => service.emit(request.url!));
  });
  await once(service.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => service.close().closeAllConnections());
  const { port } = service.address() as AddressInfo;
  const [named, unnamed] = [`localhost:${port}`, `127.0.0.1:${port}`];
  const proxy = await openProxy(t);
  writeFileSync(join(folder, 'ca.pem'), authority.root);
  writeFileSync(join(folder, 'alarms.yaml'), `receivers:\n  chat: { type: slack, url: "https://${named}/alarm" }\n`);
  const environment = {
    ...{ HTTP_PROXY: '', http_proxy: '', https_proxy: '', NO_PROXY: '', no_proxy: '' },
    ...{ NODE_USE_ENV_PROXY: '1', HTTPS_PROXY: proxy.url, NODE_EXTRA_CA_CERTS: join(folder, 'ca.pem') },
  };
  const servers = `127.0.0.1:${await freePort()}`;
  const flags = ['--data', join(folder, 'data'), '--listen', servers, '--admin-port', '0'];
  const { program } = await startTaskd(['standalone', ...flags, '--alarms', join(folder, 'alarms.yaml')], environment);
  t.teardown(() => program.stop('SIGKILL'));
  const worker = await startCommandWorker(
    servers,
    'web',
    ['--allow-host', named, '--allow-host', unnamed],
    environment,
  );
  t.teardown(() => worker.stop('SIGKILL'));
  const client = new TaskdClient({ servers });
  t.teardown(() => client.close());
  const run = async (host: string) => {
    const options = { processor: 'http', arguments: { url: `https://${host}/job` }, retry: { attemptsMax: 1 } };
    return client.runs.result((await client.runs.submit('web', options)).id);
  };

  const alarm = once(service, '/alarm');
  t.match(await run(named), { state: 'SUCCEEDED', error: /^$/, value: { body: 'ok' } });
  t.match(await run(unnamed), { state: 'DEAD', error: /does not match certificate/ });
  await alarm;
  t.strictSame(proxy.seen, [`CONNECT ${named}`, `CONNECT ${unnamed}`, `CONNECT ${named}`]);
});
