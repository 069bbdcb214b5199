import { type RequestSource, sourceOf, withoutPublicPath } from '../../../src/admin/http/request-source.js';
import t from '../../support/tap.js';

const loopback = { localAddress: '::ffff:127.0.0.1', remoteAddress: '::ffff:127.0.0.1' };
const plain = { localAddress: '10.0.0.1', remoteAddress: '10.0.0.2' };
const tls = { ...plain, encrypted: true };
const publicUrl = 'https://ops.example.org/taskd/';
const host = '127.0.0.1:7401';

t.test('the source of a request', async (t) => {
  const nginx = { host: 'ops.example.org', 'x-forwarded-for': '6.6.6.6, 10.0.0.9', 'x-forwarded-proto': 'https' };
  const cases: [string, typeof plain, Record<string, string>, Partial<RequestSource>][] = [
    [
      'local',
      loopback,
      { host },
      { isLocal: true, isEncrypted: false, publicUrl: `http://${host}/`, client: '127.0.0.1' },
    ],
    ['a foreign host', loopback, { host: 'evil.example' }, { isLocal: false }],
    ['a local host from afar', plain, { host }, { isLocal: false, isExposed: true, isEncrypted: false }],
    ['direct TLS', tls, { host: 'a:7401' }, { isEncrypted: true, isExposed: false, publicUrl: 'https://a:7401/' }],
    ['a proxy', loopback, nginx, { isLocal: false, isEncrypted: true, publicUrl, client: '10.0.0.9' }],
    ['a proxy without TLS', loopback, { ...nginx, 'x-forwarded-proto': 'http' }, { isEncrypted: false }],
    ['a distant proxy', tls, nginx, { isEncrypted: true, publicUrl, client: '10.0.0.2' }],
    ['a distant proxy in the clear', plain, nginx, { isEncrypted: false, isExposed: true, client: '10.0.0.2' }],
    [
      'Forwarded',
      loopback,
      { host, forwarded: 'for="[2001:db8::1]:4711";proto=http' },
      { isLocal: false, isEncrypted: false, client: '2001:db8::1' },
    ],
    ['two proxies', loopback, { ...nginx, 'x-forwarded-proto': 'HTTPS, http' }, { isEncrypted: true }],
    [
      'two in Forwarded',
      loopback,
      { host, forwarded: 'for=10.0.0.7;proto=https, For="10.0.0.8:4711";proto=http' },
      { isEncrypted: true, client: '10.0.0.8' },
    ],
    [
      'X-Forwarded-* come first',
      loopback,
      { ...nginx, forwarded: 'for=10.0.0.7;proto=http', 'x-real-ip': '10.0.0.8' },
      { isEncrypted: true, client: '10.0.0.9' },
    ],
    ['X-Real-IP', loopback, { host, 'x-real-ip': '::ffff:10.0.0.8' }, { isLocal: false, client: '10.0.0.8' }],
    ['X-Forwarded-Host', loopback, { host, 'x-forwarded-host': 'a' }, { isLocal: false }],
    ['X-Forwarded-Proto', loopback, { host, 'x-forwarded-proto': 'http' }, { isLocal: false }],
    ['IPv6', loopback, { host: '[::1]:7401' }, { isLocal: true, publicUrl: 'http://[::1]:7401/' }],
    ['a name under localhost', loopback, { host: 'taskd.LOCALHOST' }, { isLocal: true }],
    ['no host', loopback, {}, { isLocal: true, publicUrl: 'http://localhost/' }],
    ['no address', loopback, { host, 'x-forwarded-for': 'unknown' }, { isLocal: false, client: '127.0.0.1' }],
    ['only the origin', loopback, { host, origin: 'https://ops.example.org' }, { isLocal: false, publicUrl }],
  ];
  for (const [name, socket, headers, expected] of cases) {
    t.match(sourceOf({ socket, headers, httpVersion: '1.1' }, publicUrl), expected, name);
  }
  const bare = { socket: loopback, headers: { host }, httpVersion: '1.0' };
  t.match(sourceOf(bare, publicUrl), { isLocal: false, isEncrypted: true, publicUrl }, 'nginx without headers');
  t.ok(sourceOf(bare).isLocal, 'HTTP/1.0 alone is no sign of a proxy');
});

t.test('the public path is removed once, whether or not the proxy has done it', async (t) => {
  t.equal(withoutPublicPath('/taskd/?a', publicUrl), '/?a');
  t.equal(withoutPublicPath('/taskd/api/v1/apps/a%2Fb', publicUrl), '/api/v1/apps/a%2Fb');
  t.equal(withoutPublicPath('/api/v1/apps', 'https://a/api/'), '/api/v1/apps');
  for (const url of ['/console/main-X1.js', '/console/console/main-X1.js']) {
    t.equal(withoutPublicPath(url, 'https://a/console/'), '/console/main-X1.js');
  }
});
