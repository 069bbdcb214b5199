/** Checks the signature of an ID token. The OpenID library can't check one that was made with the client's secret. */
import type { JSONWebKeySet } from 'jose';
import { decodeProtectedHeader } from 'jose/decode/protected_header';
import { createLocalJWKSet } from 'jose/jwks/local';
import { compactVerify } from 'jose/jws/compact/verify';
import { HttpProblem } from '../http/problems.js';
import { fetchThrough } from './provider-fetch.js';
import type { ProviderSettings } from './provider-file.js';

export async function checkSignature(
  idToken: string,
  keysUrl: string | undefined,
  settings: ProviderSettings,
  signal: AbortSignal,
): Promise<void> {
  const { alg = 'none' } = decodeProtectedHeader(idToken);
  const refuse = (remedy: string): never => {
    throw new HttpProblem(401, 'UNAUTHENTICATED', `the provider's answer has a wrong signature: ${remedy}`);
  };
  if (alg.startsWith('HS')) {
    const remedy = `it uses ${alg}, but not with the clientSecret of the --sign-in file. Make the provider sign this client's ID tokens with RS256`;
    await compactVerify(idToken, Buffer.from(settings.clientSecret ?? refuse(remedy))).catch(() => refuse(remedy));
  } else {
    const keys = createLocalJWKSet(await fetchKeys(keysUrl, settings, signal));
    await compactVerify(idToken, keys).catch((error: Error) =>
      refuse(`ask the provider's administrator to check its keys (${alg}: ${error.message})`),
    );
  }
}

/** Sign-ins are rare, so the keys aren't cached, and a new key works at once. */
async function fetchKeys(
  url: string | undefined,
  { issuer, proxies }: ProviderSettings,
  signal: AbortSignal,
): Promise<JSONWebKeySet> {
  if (url === undefined || !['https:', issuer.protocol].includes(new URL(url).protocol)) {
    throw new Error('it has no jwks_uri that begins with https://');
  }
  const headers = { accept: 'application/json, application/jwk-set+json', 'user-agent': 'taskd' };
  const answer = await fetchThrough(proxies)(url, {
    method: 'GET',
    headers,
    body: undefined,
    redirect: 'manual',
    signal,
  });
  if (!answer.ok) throw new Error(`${url} answered ${answer.status}`);
  return (await answer.json()) as JSONWebKeySet;
}
