import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { get as getWithTls } from 'node:https';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { AdminPort } from '../../src/admin/admin-port.js';
import { AdminServer } from '../../src/admin/admin-server.js';
import { MetricSet } from '../../src/base/counters.js';
import { silentLogger } from '../../src/base/logger.js';
import { parsePublicUrl } from '../../src/programs/hosting/public-url.js';
import { settings } from '../../src/programs/hosting/settings.js';
import type { ServerIdentity } from '../../src/runtime/net.js';
import { createAuthority, issueCertificate, newServerKey } from '../../src/server/security/authority.js';
import { type HttpSettings, httpEntry, httpString } from '../../src/server/security/http-entry.js';
import { TestAuthority } from '../support/certificates.js';
import { openHttpServer } from '../support/http-server.js';
import { needsLinux } from '../support/systems.js';
import t from '../support/tap.js';

const anyPort = { host: '127.0.0.1', port: 0 };

async function metrics(port: number, headers: Record<string, string>): Promise<string> {
  const [response] = (await once(get({ ...anyPort, port, path: '/metrics', headers }), 'response')) as [
    IncomingMessage,
  ];
  return `${response.statusCode} ${await text(response)}`;
}

t.test('one port speaks plain HTTP, and HTTPS with the current certificate', async (t) => {
  const authority = await createAuthority(Date.now());
  const issue = async (name: string): Promise<ServerIdentity> => {
    const { key, publicKey } = newServerKey();
    return { key, certificate: await issueCertificate(authority, name, publicKey, Date.now(), ['127.0.0.1']) };
  };
  let identity: ServerIdentity | undefined;
  const admin = new AdminServer(new MetricSet(), () => ({ status: 'ready', roles: {} }), undefined, undefined, {
    identity: () => identity,
  });
  const port = await admin.listen(anyPort);
  t.teardown(() => admin.close());
  const presented = async (ca: string, servername = ''): Promise<unknown> => {
    const request = getWithTls({ ...anyPort, port, path: '/livez', ca, servername, agent: false });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return [(response.socket as TLSSocket).getPeerCertificate().subject.CN, await text(response)];
  };

  await t.rejects(presented(authority.certificate), { code: 'EPROTO' }, 'no TLS without a certificate');
  for (const name of ['first', 'renewed']) {
    identity = await issue(name);
    t.same(await presented(authority.certificate), [name, 'alive\n']);
  }
  const company = await TestAuthority.create();
  for (const name of ['old.example.org', 'new.example.org']) {
    const { chain, key } = await company.issue({ hosts: [name] });
    identity = { ...identity!, own: { certificate: chain, key } };
    t.same(await presented(company.root, name), [name, 'alive\n']);
  }
  t.match(await metrics(port, {}), /^200 /);
});

t.test('a host with too many connections loses its own', needsLinux('connects from 127.0.0.2'), async (t) => {
  const server = new AdminPort(
    (_, response) => response.end('ok'),
    () => undefined,
    silentLogger,
    3,
  );
  const port = await server.listen(anyPort);
  const open = (localAddress: string) =>
    connect({ ...anyPort, port, localAddress })
      .on('error', () => {})
      .resume();
  const [other, oldest] = [open('127.0.0.2'), open('127.0.0.1')];
  t.teardown(() => server.close());
  const cut = new Promise((resolve) => oldest.once('close', resolve));
  open('127.0.0.1');
  open('127.0.0.1');
  await cut;
  other.write('GET / HTTP/1.0\r\n\r\n');
  t.match(String(await once(other, 'data')), /^HTTP\/1.1 200/);
});

t.test('a forwarded request is not local', async (t) => {
  const [open, guarded] = await Promise.all([openHttpServer(t), openHttpServer(t, { isProtected: true })]);
  for (const headers of [{ forwarded: 'for=10.0.0.9' }, { 'x-forwarded-for': '10.0.0.9' }, { host: 'ops.example' }]) {
    t.match(await open.ask('GET', '/apps', { headers }), { status: 403, text: /--security on/ });
    t.match(await metrics(open.port, headers), /^403 .*--security on/);
    t.match(await metrics(guarded.port, headers), /^401 /);
    t.match(await guarded.ask('GET', '/openapi.json', { headers }), { status: 401 });
  }
  t.match(await metrics(guarded.port, {}), /^200 /);

  const token = /\/\/(.*)@/.exec(await guarded.invite('admin'))![1]!;
  const submit = (headers: Record<string, string>) =>
    guarded.ask('POST', '/apps/shop/runs', { headers, body: { processor: 'p' } });
  const password = { authorization: `Basic ${btoa('ann:secret')}` };
  t.match(await submit(password), { text: /X-Taskd-Token/ });
  t.match(await submit({ ...password, 'x-taskd-token': token }), { status: 201 });
  t.match(await submit({ authorization: `Basic ${btoa(`${token}:`)}` }), { status: 201 });
  const page = { 'x-taskd-token': token, origin: 'https://ops.example' };
  t.match(await submit({ ...page, 'sec-fetch-site': 'same-site' }), { status: 403, text: /--public-url/ });
  t.match(await submit({ ...page, 'sec-fetch-site': 'same-origin' }), { status: 201 });

  const guess = (i: number, client: string) => submit({ 'x-taskd-token': `x${i}`, 'x-forwarded-for': client });
  for (let i = 0; i < 20; i++) await guess(i, '10.0.0.9');
  t.match(await guess(20, '10.0.0.9'), { status: 429, headers: { 'retry-after': /^\d+$/ } });
  t.match(await guess(20, '10.0.0.8'), { status: 401 });
});

t.test('--admin-names adds hosts to the certificate', async (t) => {
  const { parse } = settings.adminNames;
  const adminNames = parse('Jobs-Console.team.svc, fd00::1');
  const { hosts } = httpEntry({ adminListen: { host: '::', port: 7_401 }, adminNames }, undefined)!;
  for (const host of ['jobs-console.team.svc', 'fd00::1', 'localhost']) t.ok(hosts.includes(host), host);
  for (const wrong of ['https://a', 'a:7401', '*.a', 'a,']) t.throws(() => parse(wrong), /leave out scheme/, wrong);
  t.throws(() => parse(Array(33).fill('a').join()), /at most 32/);
});

t.test('the HTTP string has the authority only where clients can need it', async (t) => {
  const pem = '-----BEGIN CERTIFICATE-----\nAB\nC=\n-----END CERTIFICATE-----';
  const shown = (settings: HttpSettings): string => httpString(httpEntry(settings, undefined)!, 'T', pem);
  const adminListen = { host: '0.0.0.0', port: 7_401 };
  t.equal(shown({ adminListen, advertise: { host: 'a', port: 7_400 } }), 'https://T@a:7401#ca=ABC=');
  t.equal(shown({ adminListen: { host: '::1', port: 7_401 } }), 'http://T@[::1]:7401');
  t.equal(shown({ adminListen, publicUrl: parsePublicUrl('HTTPS://B:443') }), 'https://T@b#ca=ABC=');
  t.equal(shown({ adminListen, publicUrl: parsePublicUrl('https://b/taskd') }), 'https://T@b/taskd');
  for (const wrong of ['b/taskd', 'ftp://b', 'https://', 'https://b/#/jobs', 'https://ann@b', 'https://b/;x']) {
    t.throws(() => parsePublicUrl(wrong), /such as https:/, wrong);
  }
});
