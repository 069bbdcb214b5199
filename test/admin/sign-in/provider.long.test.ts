/** Signs in at a mock that behaves as various providers do. */
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { SignJWT, UnsecuredJWT } from 'jose';
import { Provider } from '../../../src/admin/sign-in/provider.js';
import { readProviderFile } from '../../../src/admin/sign-in/provider-file.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import t from '../../support/tap.js';

type Reply = readonly [status: number, body: object];
interface Behaviour {
  readonly token?: object;
  readonly info?: object;
  readonly infoStatus?: number;
  readonly basic?: Reply;
  readonly post?: Reply;
  readonly alg?: string;
  readonly key?: KeyObject | Buffer;
  readonly refusedScope?: string;
}

const email = 'kim@example.org';
const secret = 'a-long_secret.of~more-than-32-bytes';
const newKeys = () => generateKeyPairSync('ec', { namedCurve: 'P-256' });
const keys = newKeys();
const path = `${t.testdir()}/sign-in.yaml`;
let behaviour: Behaviour = {};
let asked = new URLSearchParams();
let methods: string[] = [];

const server = createServer(async (request, response) => {
  const form = new URLSearchParams(await text(request));
  const [status, body] = await reply(request.url!, form, request.headers.authorization);
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}).listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => server.close().closeAllConnections());
const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const discovery = {
  issuer,
  authorization_endpoint: `${issuer}/authorize`,
  token_endpoint: `${issuer}/token`,
  userinfo_endpoint: `${issuer}/info`,
  jwks_uri: `${issuer}/jwks`,
  scopes_supported: ['openid', 'profile', 'email', 'groups'],
  id_token_signing_alg_values_supported: ['ES256', 'HS256', 'none'],
  token_endpoint_auth_methods_supported: ['client_secret_post', 'client_secret_basic'],
};

async function reply(url: string, form: URLSearchParams, header: string | undefined): Promise<Reply> {
  const {
    token = { email, groups: ['ops'] },
    info,
    infoStatus = 200,
    alg = 'ES256',
    key = keys.privateKey,
  } = behaviour;
  if (url === '/jwks') return [200, { keys: [keys.publicKey.export({ format: 'jwk' })] }];
  if (url === '/info') return [infoStatus, { sub: '7', ...info }];
  if (url !== '/token') return [200, discovery];
  const method = header === undefined ? 'post' : 'basic';
  methods.push(method);
  const hasOneSecret = (header === `Basic ${btoa(`taskd:${secret}`)}`) !== (form.get('client_secret') === secret);
  if (!hasOneSecret) return [401, {}];
  const claims = { iss: issuer, aud: 'taskd', sub: '7', nonce: asked.get('nonce'), iat: 1, exp: 2 ** 32, ...token };
  const idToken =
    alg === 'none'
      ? new UnsecuredJWT(claims).encode()
      : await new SignJWT(claims).setProtectedHeader({ alg }).sign(key);
  return behaviour[method] ?? [200, { token_type: 'bearer', access_token: 'access', id_token: idToken }];
}

/** The returned function signs in, and resolves with "NAME: RIGHTS" or with the message of the refusal. */
function open(...lines: string[]): (next?: Behaviour) => Promise<string> {
  writeFileSync(path, [`issuer: ${issuer}`, 'clientId: taskd', `clientSecret: ${secret}`, ...lines].join('\n'));
  const provider = new Provider(readProviderFile(path, {}), nodeRuntime(silentLogger).clock);
  return async (next = {}) => {
    const { url, attempt } = await provider.start('https://taskd.example.org/');
    [behaviour, asked, methods] = [next, new URL(url).searchParams, []];
    const isRefused = next.refusedScope !== undefined && asked.get('scope')!.includes(next.refusedScope);
    return provider.finish(attempt, `state=${attempt.state}&${isRefused ? 'error=invalid_scope' : 'code=1'}`).then(
      ({ name, rights }) => `${name}: ${rights}`,
      (error: Error) => error.message,
    );
  };
}

const ops = 'groups: { ops: admin }';
const byAddress = `groups: { ${email}: admin }`;
const admin = `${email}: admin`;
const verified = { email, email_verified: true };

t.test('a refused secret is sent the other way, which is remembered', async (t) => {
  const refusals: Reply[] = [
    [401, { error: 'invalid_client' }],
    [400, { error: 'invalid_request' }],
    [401, {}],
  ];
  for (const post of refusals) {
    const signIn = open(ops);
    t.strictSame([await signIn({ post }), methods], [admin, ['post', 'basic']]);
    t.strictSame([await signIn({ post }), methods], [admin, ['basic']]);
    t.strictSame([await signIn({ basic: post }), methods], [admin, ['basic', 'post']]);
  }
  t.match(await open(ops)({ post: [401, {}], basic: [401, {}] }), /check clientId and clientSecret/);
  t.match([await open(ops)({ post: [400, { error: 'invalid_grant' }] }), methods], [/invalid_grant/, ['post']]);
});

t.test('a method in the file is the only one', async (t) => {
  const signIn = open(ops, 'clientAuthMethod: client_secret_basic');
  t.match([await signIn({ basic: [401, {}] }), methods], [/check .*clientAuthMethod/, ['basic']]);
});

t.test('only the needed scopes are asked for', async (t) => {
  for (const [scope, ...lines] of [
    ['openid profile email groups', ops],
    ['openid profile email', ops, 'groupsClaim: realm_access.roles'],
    ['openid email', byAddress, 'groupsClaim: email'],
    ['openid email', 'domains: { example.org: view }'],
    ['openid email teams', ops, 'scopes: email teams'],
  ]) {
    await open(...lines)();
    t.equal(asked.get('scope'), scope);
  }
  t.match(await open(ops)({ refusedScope: 'email' }), /refused the scopes openid profile email groups/);
});

t.test('a wrong guess about the scope "groups" is corrected, and a right one stays', async (t) => {
  const refusing = open(ops);
  t.match(await refusing({ refusedScope: 'groups' }), /Sign in again.*scopes: \[openid, profile, email\]/);
  t.equal(await refusing({ refusedScope: 'groups' }), admin);
  await refusing({ token: { email } });
  t.equal(await refusing({ refusedScope: 'groups' }), admin);

  const needing = open(ops, 'groupsClaim: roles');
  t.match(await needing({ token: { email } }), /Sign in again.*email, groups\]/);
  t.equal(await needing({ token: { email, roles: ['ops'] } }), admin);
  t.match(await needing({ refusedScope: 'groups' }), /Allow them for this client/);
});

for (const file of [
  `groupsClaim: email\n${byAddress}`,
  'addresses: { Kim@Example.org: admin }',
  'domains: { Example.org: admin }',
]) {
  t.test(`only a verified address has rights by ${file.split(':')[0]}`, async (t) => {
    const signIn = open(file);
    for (const flag of [{ email_verified: true }, { email_verified: 'true' }, { xms_edov: true }]) {
      t.equal(await signIn({ token: { email, ...flag } }), admin);
    }
    for (const email_verified of [false, 'false', 'False', 0, '']) {
      t.match(await signIn({ token: { email, email_verified } }), /^7 has no rights.*has not verified/);
    }
    t.equal(await signIn({ token: { ...verified, email: 'KIM@EXAMPLE.ORG' } }), 'KIM@EXAMPLE.ORG: admin');
    t.equal(await signIn({ token: { email }, info: verified }), admin);
    for (const unconfirmed of [
      { token: { email } },
      { token: { email }, info: { ...verified, email: 'other@example.org' } },
      { token: { email_verified: true }, info: { email } },
    ]) {
      t.match(await signIn(unconfirmed), /no rights.*trustAddresses/);
    }
    t.match(await signIn({ token: { email_verified: false }, info: verified }), /has not verified/);
    for (const other of ['kim@sub.example.org', 'kim@example.org.test', 'kim@other.test@example.org', 'example.org']) {
      t.match(await signIn({ token: { ...verified, email: other } }), /is not in the --sign-in file/);
    }
    const trusting = open(file, 'trustAddresses: true');
    t.equal(await trusting({ token: { email } }), admin);
    t.match(await trusting({ token: { email, email_verified: false } }), /has not verified/);
    t.match(await trusting({ token: { email }, info: { email, email_verified: false } }), /has not verified/);
  });
}

t.test('an address in another claim must be verified too', async (t) => {
  for (const [claim, value] of Object.entries({
    preferred_username: email,
    upn: email,
    emails: [email],
    login: email,
  })) {
    const signIn = open(`groupsClaim: ${claim}`, byAddress);
    t.equal(await signIn({ token: { ...verified, [claim]: value } }), admin);
    for (const rest of [{}, { email, email_verified: false }, { ...verified, email: 'other@example.org' }]) {
      t.match(await signIn({ token: { ...rest, [claim]: value } }), /no rights.*verified/, claim);
    }
  }
  const kelvin = { ...verified, email: '\u212aim@example.org' };
  t.match(await open('groupsClaim: email', byAddress)({ token: kelvin }), /no rights/);
});

t.test('values that the provider assigns need no confirmation', async (t) => {
  for (const groups of [email, [email]]) t.equal(await open(byAddress)({ token: { groups } }), '7: admin');
  t.equal(await open('groupsClaim: upn', byAddress)({ token: { email, upn: email, tid: '1' } }), admin);
  t.equal(await open('groupsClaim: sub', 'groups: { 7: admin }')({ token: {} }), '7: admin');
  const info = { email, email_verified: false, preferred_username: email, realm: { roles: ['ops', 'constructor'] } };
  t.equal(await open('groupsClaim: realm.roles', ops)({ token: { realm: { roles: [] } }, info }), '7: admin');
});

t.test('an overflow of groups is named as the cause', async (t) => {
  for (const token of [{ _claim_names: { groups: 'src1' } }, { hasgroups: true }]) {
    t.match(await open(ops)({ token }), /too many groups.*assigned to the application.*app roles/);
  }
});

t.test('a refusal of user info leaves the ID token, and an outage fails the sign-in', async (t) => {
  t.equal(await open(ops)({ token: { groups: ['ops'] }, infoStatus: 401 }), '7: admin');
  t.match(await open(ops)({ token: {}, infoStatus: 403 }), /refuses UserInfo \(403\)/);
  t.match(await open(ops)({ token: { groups: ['ops'] }, infoStatus: 503 }), /try again/);
});

t.test("a token must be signed with the provider's key or the client's secret", async (t) => {
  const signIn = open(ops);
  t.equal(await signIn({ alg: 'HS256', key: Buffer.from(secret) }), admin);
  t.match(await signIn({ alg: 'HS256', key: Buffer.from(`${secret}!`) }), /wrong signature.*with RS256/);
  t.match(await signIn({ alg: 'HS512', key: Buffer.from(secret) }), /doesn't list.*with RS256/);
  t.match(await signIn({ key: newKeys().privateKey }), /wrong signature/);
  t.match(await signIn({ alg: 'none' }), /wrong signature/);
});
