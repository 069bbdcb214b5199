/** Starts a real OpenID Connect provider on loopback. Its sign-in page has a link for each person in `people`. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { decodeJwt, SignJWT } from 'jose';
import Provider from 'oidc-provider';
import type { ProviderSettings } from '../../src/admin/sign-in/provider-file.js';
import { Proxies } from '../../src/runtime/node/proxies.js';

const people: Readonly<Record<string, readonly string[]>> = {
  ann: ['ops'],
  bo: ['mail', 'all'],
  cy: ['sales'],
  di: [],
};

export interface TestProvider {
  readonly settings: ProviderSettings;
  /** These replace the claims of each ID token, which is then signed again. */
  claims: Record<string, unknown> | undefined;
  /** While this is true, the provider cuts every connection. */
  isDown: boolean;
  /** Follows `url` as a browser does, and signs `person` in. Resolves with the query of the provider's answer. */
  visit(url: string, person: string): Promise<string>;
}

export async function openProvider(
  t: { teardown(callback: () => unknown): void },
  returnTo: readonly string[],
): Promise<TestProvider> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const client = { client_id: 'taskd', client_secret: 'a secret', redirect_uris: [...returnTo] };
  const provider = new Provider(issuer, {
    clients: [{ ...client, id_token_signed_response_alg: 'ES256' }],
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    cookies: { keys: ['a key'] },
    claims: { email: ['email'], profile: ['name'], groups: ['groups'] },
    features: { devInteractions: { enabled: false } },
    pkce: { required: () => true },
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@example.org`, groups: people[sub] }),
    }),
  });
  const groups = new Map([
    ['ops', ['admin']],
    ['mail', ['manage:mail']],
    ['all', ['view']],
  ]);
  const opened: TestProvider = {
    settings: {
      issuer: new URL(issuer),
      clientId: 'taskd',
      clientSecret: 'a secret',
      groupsClaim: 'groups',
      groups,
      addresses: new Map(),
      domains: new Map(),
      trustAddresses: false,
      proxies: new Proxies({}),
    },
    claims: undefined,
    isDown: false,
    visit: (url, person) => visit(new URL(url), person),
  };
  provider.use(async (context, next) => {
    await next();
    const body = context.body as { id_token?: string } | undefined;
    if (body?.id_token === undefined || opened.claims === undefined) return;
    const token = new SignJWT({ ...decodeJwt(body.id_token), ...opened.claims });
    body.id_token = await token.setProtectedHeader({ alg: 'ES256' }).sign(privateKey);
  });
  const serve = provider.callback();
  server.on('request', async (request, response) => {
    const { pathname, searchParams } = new URL(request.url!, issuer);
    const accountId = searchParams.get('as');
    if (opened.isDown) request.socket.destroy();
    else if (!pathname.startsWith('/interaction/')) await serve(request, response);
    else if (accountId === null) {
      const links = Object.keys(people).map((name) => `<a href="?as=${name}">${name}</a>`);
      response.writeHead(200, { 'content-type': 'text/html' }).end(links.join(' '));
    } else {
      const grant = new provider.Grant({ accountId, clientId: 'taskd' });
      grant.addOIDCScope('openid profile email groups');
      const result = { login: { accountId }, consent: { grantId: await grant.save() } };
      await provider.interactionFinished(request, response, result);
    }
  });
  return opened;
}

async function visit(start: URL, person: string): Promise<string> {
  const cookies: string[] = [];
  let url = start;
  while (url.origin === start.origin) {
    if (url.pathname.startsWith('/interaction/')) url.search = `as=${person}`;
    const response = await fetch(url, { redirect: 'manual', headers: { cookie: cookies.join('; ') } });
    const [text, next] = [await response.text(), response.headers.get('location')];
    if (next === null) throw new Error(`the provider answered ${response.status}: ${text}`);
    cookies.push(...response.headers.getSetCookie().map((cookie) => cookie.split(';')[0]!));
    url = new URL(next, url);
  }
  return url.search;
}
