/** Signs in through the HTTP API of a real server. */
import { Provider } from '../../../src/admin/sign-in/provider.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { Proxies } from '../../../src/runtime/node/proxies.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import { openProxy } from '../../support/mock-proxy.js';
import { openProvider } from '../../support/oidc-provider.js';
import t from '../../support/tap.js';

const returnTo = 'https://ops.example.org/taskd/';
const provider = await openProvider(t, [returnTo]);
provider.isDown = true;
let aheadMs = 0;
const now = (): number => Date.now() + aheadMs;
const server = await openHttpServer(t, { isProtected: true, provider: provider.settings, publicUrl: returnTo, now });
const tokenFor = async (...rights: string[]) => /^taskd:\/\/(.*)@/.exec(await server.invite(...rights))![1]!;
const admin = { headers: { authorization: `Bearer ${await tokenFor('admin')}` } };

const cookiesOf = ({ headers }: Answer): string[] => [headers['set-cookie'] ?? []].flat();
const browserOf = (answer: Answer) => ({ headers: { cookie: cookiesOf(answer).at(-1)!.split(';')[0]! } });
const signIn = (body: object, headers = {}): Promise<Answer> => server.ask('POST', '/session', { body, headers });
const refusal = (message: RegExp, status = 401) => ({ status, body: { error: { message } } });

async function throughProvider(person: string, alter = (answer: URLSearchParams): unknown => answer): Promise<Answer> {
  const started = await server.ask('POST', '/sign-in', { body: { returnTo } });
  const answer = new URLSearchParams(await provider.visit(started.body.url, person));
  alter(answer);
  return signIn({ answer: `?${answer}` }, browserOf(started).headers);
}

t.test('a token begins a session, which signing out ends', async (t) => {
  const token = await tokenFor('view');
  const began = await signIn({ token }, { origin: `https://127.0.0.1:${server.port}` });
  t.match(cookiesOf(began), [/^taskd-session-\w+=[\w.-]+; Max-Age=43200; HttpOnly; SameSite=Strict; Secure$/]);
  const browser = browserOf(began);
  t.notMatch(browser.headers.cookie, token);
  t.strictSame((await server.ask('GET', '/session', browser)).body, { name: 'view', rights: ['view'] });
  t.match(await server.ask('GET', '/apps', browser), { status: 200 });
  t.match(await server.ask('GET', '/sessions', browser), refusal(/needs admin/, 403));
  t.match((await server.ask('GET', '/tokens', admin)).body.tokens, [{ name: 'admin' }, { name: 'view' }]);
  t.match(await signIn({ token: browser.headers.cookie.split('=')[1] }), refusal(/can't begin another/, 400));

  t.match(cookiesOf(await server.ask('DELETE', '/session', browser)), [/=; Max-Age=0;/]);
  t.match(await server.ask('GET', '/apps', browser), refusal(/session of "view" was ended: sign in again/));
  t.match(await server.ask('GET', '/apps', { headers: { authorization: `Bearer ${token}` } }), { status: 200 });
});

t.test('a new sign-in ends the session that it replaces, and a failed one does not', async (t) => {
  const token = await tokenFor('submit:mail');
  const first = browserOf(await signIn({ token }));
  t.match(await signIn({ token: 'wrong' }, first.headers), { status: 401 });
  t.match(await server.ask('GET', '/session', first), { status: 200 });
  const second = browserOf(await signIn({ token }, first.headers));
  t.match(await server.ask('GET', '/session', first), refusal(/was ended/));
  t.match(await server.ask('GET', '/session', second), { status: 200 });
});

t.test('with an HTTPS public address, plain HTTP gets no cookie', async (t) => {
  const token = await tokenFor('submit:shop');
  const plain = await signIn({ token }, { 'x-forwarded-proto': 'http' });
  t.match(plain, refusal(/needs HTTPS.*open https:\/\/ops.example.org\/taskd\//, 403));
  t.same(cookiesOf(plain), []);
  const headers = { 'x-forwarded-proto': 'https', origin: 'https://ops.example.org' };
  t.match(cookiesOf(await signIn({ token }, headers)), [/; Secure$/]);
});

t.test("a stranger's body is limited to 16 KiB", async (t) => {
  t.match(await signIn({ token: 'x'.repeat(16_384) }), refusal(/larger than 16384 bytes/, 413));
});

t.test("another site can't use the cookie", async (t) => {
  const { headers } = browserOf(await signIn({ token: await tokenFor('manage:*') }));
  const from = (more: object, method: string) => server.ask(method, '/session', { headers: { ...headers, ...more } });
  t.match(await from({ origin: 'http://127.0.0.1:1' }, 'DELETE'), { status: 403 });
  t.match(await from({ 'sec-fetch-site': 'same-site' }, 'GET'), { status: 401 });
  t.match(await from({ 'sec-fetch-site': 'same-origin', authorization: 'Basic YTpi' }, 'GET'), { status: 200 });
});

t.test("a refusal doesn't make a browser forget its password for a proxy", async (t) => {
  const headers = { 'sec-fetch-site': 'same-origin', authorization: 'Basic YTpi' };
  t.match(await server.ask('GET', '/session', { headers }), { status: 403, text: /UNAUTHENTICATED/ });
});

t.test('revoking a token ends its sessions, and their event streams', async (t) => {
  const { body: issued } = await server.ask('POST', '/tokens', { ...admin, body: { name: 'eve', rights: ['view'] } });
  const browser = browserOf(await signIn({ token: /\/\/(.*)@/.exec(issued.connectionString)![1] }));
  await server.ask('POST', '/apps/mail/runs', { ...admin, body: { processor: 'send' } });
  const stream = await fetch(`http://127.0.0.1:${server.port}/api/v1/apps/mail/events`, browser);
  await server.ask('DELETE', `/tokens/${issued.id}`, admin);
  t.match(await stream.text(), /event: failed\ndata: .*UNAUTHENTICATED.*was ended/);
  t.match(await server.ask('GET', '/session', browser), refusal(/was ended/));
});

t.test('a link works once, and an administrator ends the session', async (t) => {
  const { body } = await server.ask('POST', '/sign-in/links', { ...admin, body: { name: 'fay', rights: ['view'] } });
  t.equal(body.error, undefined);
  const link = body.fragment.split('=')[1];
  const answers = (await Promise.all([signIn({ link }), signIn({ link })])).sort((a, b) => a.status - b.status);
  t.match(answers, [{ status: 201, body: { name: 'fay' } }, refusal(/already used: ask for a new one/)]);
  t.match((await server.ask('DELETE', '/sessions/fay', admin)).body.sessions, [{ name: 'fay' }]);
  t.match(await server.ask('GET', '/session', browserOf(answers[0]!)), refusal(/was ended/));
});

t.test('a provider that was down is used when it is back, and groups give rights', async (t) => {
  const down = await server.ask('POST', '/sign-in', { body: { returnTo } });
  t.match(down, refusal(/gives no usable answer .*sign in with a token/, 503));
  provider.isDown = false;
  const browser = browserOf(await throughProvider('bo'));
  const person = { name: 'bo@example.org', rights: ['manage:mail', 'view'] };
  t.strictSame((await server.ask('GET', '/session', browser)).body, person);
  t.match(await throughProvider('cy'), refusal(/cy@example.org has no rights.* groups \(sales\) .*Ask an admin/, 403));
  t.match(await throughProvider('di'), refusal(/no group in the claim "groups"/, 403));
});

t.test("a provider's answer that doesn't fit is refused", async (t) => {
  t.match(await throughProvider('ann', (answer) => answer.set('state', 'x')), refusal(/wrong state\): sign in again/));
  t.match(await throughProvider('ann', (answer) => answer.set('iss', 'x')), refusal(/another issuer .*set issuer/));
  t.match(await throughProvider('ann', (answer) => answer.set('code', 'x')), refusal(/invalid_grant/));
  t.match(await signIn({ answer: '?state=x&code=x' }), refusal(/started no sign-in/));
  for (const [claims, message] of [
    [{ iss: 'https://other.example.org' }, /another issuer .*set issuer/],
    [{ aud: 'other' }, /wrong audience\): check clientId/],
    [{ nonce: 'other' }, /wrong nonce\): sign in again/],
    [{ exp: 1 }, /expired .*compare the clocks/],
  ] as const) {
    provider.claims = claims;
    const answer = await throughProvider('ann');
    t.match(answer, refusal(message));
    t.notMatch(cookiesOf(answer).join(), /taskd-session/);
  }
  provider.claims = { groups: [] };
  t.match(await throughProvider('ann'), { status: 201 }, 'an empty claim leaves the groups to UserInfo');
});

t.test('a session expires', async (t) => {
  const browser = browserOf(await signIn({ token: await tokenFor('work:mail') }));
  aheadMs = 13 * 3_600_000;
  t.match(await server.ask('GET', '/session', browser), refusal(/session of "work:mail" expired on .*sign in again/));
});

t.test('requests to the provider follow the proxy variables', async (t) => {
  const proxy = await openProxy(t);
  const signInWith = async (more: object) => {
    const proxies = new Proxies({ NODE_USE_ENV_PROXY: '1', HTTP_PROXY: proxy.url, ...more });
    const client = new Provider({ ...provider.settings, proxies }, nodeRuntime(silentLogger).clock);
    const { url, attempt } = await client.start(returnTo);
    return client.finish(attempt, await provider.visit(url, 'ann'));
  };
  provider.claims = undefined;
  t.match(await signInWith({}), { rights: ['admin'] });
  t.match(proxy.seen, [/^GET .*openid-configuration$/, /^POST .*token$/, /^GET .*jwks$/, /^GET .*me$/]);
  proxy.refusal = 407;
  await t.rejects(signInWith({}), /the proxy .* answered 407 .*password in HTTP_PROXY/);
  t.match(await signInWith({ NO_PROXY: '127.0.0.1' }), { rights: ['admin'] });
});
