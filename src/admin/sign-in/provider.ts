/**
 * The authorization code flow of OpenID Connect, with PKCE, state and nonce. The browser keeps the secrets of an
 * attempt in a cookie, so any server can finish it. This file is loaded when the first person uses the provider.
 */
import * as oidc from 'openid-client';
import type { Clock } from '../../runtime/clock.js';
import { HttpProblem } from '../http/problems.js';
import { hasGroupsClaim, isComplete, type Profile, profileOf } from './claims.js';
import { ClientSecret } from './client-secret.js';
import { type Person, personOf, whyNoRights } from './person.js';
import { fetchThrough } from './provider-fetch.js';
import type { ProviderSettings } from './provider-file.js';
import { type ScopeOutcome, Scopes } from './scopes.js';
import { checkSignature } from './signature.js';

const timeoutSeconds = 8;
/** The provider's description of itself is fetched again after this long. */
const discoveryMs = 10 * 60_000;

export interface Attempt {
  /** The console's address, to which the provider sends the browser back. */
  readonly returnTo: string;
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
  readonly scopes: readonly string[];
}

export class Provider {
  readonly #settings: ProviderSettings;
  readonly #clock: Clock;
  readonly #scopes: Scopes;
  readonly #secret: ClientSecret;
  #hasHadUserInfo = false;
  #discovery: { readonly atMs: number; readonly config: Promise<oidc.Configuration> } | undefined;

  constructor(settings: ProviderSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
    this.#scopes = new Scopes(settings);
    this.#secret = new ClientSecret(settings);
  }

  /** Resolves with the address of the provider's sign-in page. */
  async start(returnTo: string): Promise<{ url: string; attempt: Attempt }> {
    const config = await this.#config();
    const [state, nonce, verifier] = [oidc.randomState(), oidc.randomNonce(), oidc.randomPKCECodeVerifier()];
    const scopes = this.#scopes.choose(config.serverMetadata().scopes_supported ?? []);
    const url = oidc.buildAuthorizationUrl(config, {
      redirect_uri: returnTo,
      scope: scopes.join(' '),
      state,
      nonce,
      code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    });
    return { url: url.href, attempt: { returnTo, state, nonce, verifier, scopes } };
  }

  /** `answer` is the query with which the provider has sent the browser back. */
  async finish(attempt: Attempt, answer: string): Promise<Person> {
    const config = await this.#config();
    const { profile, infoRefusal } = await this.#redeem(config, attempt, answer).catch((error: unknown) => {
      if ((error as { error?: unknown }).error !== 'invalid_scope') throw this.#problemOf(error);
      const remedy =
        this.#adaptScopes(config, attempt, 'refused') ??
        'Allow them for this client at the provider, or set scopes in the --sign-in file';
      const asked = attempt.scopes.join(' ');
      throw new HttpProblem(
        401,
        'UNAUTHENTICATED',
        `the provider refused the scopes ${asked} (invalid_scope). ${remedy}`,
      );
    });
    const retry = this.#adaptScopes(config, attempt, hasGroupsClaim(profile) ? 'present' : 'missing');
    const person = personOf(profile, this.#settings);
    if (person.rights.length > 0) return person;
    const why = [whyNoRights(profile, this.#settings), infoRefusal, retry].filter(Boolean).join('. ');
    throw new HttpProblem(403, 'FORBIDDEN', `${person.name} has no rights in taskd: ${why}`);
  }

  /** Exchanges the code for tokens, checks them, and asks the UserInfo endpoint for what the ID token lacks. */
  async #redeem(
    config: oidc.Configuration,
    { returnTo, state, nonce, verifier }: Attempt,
    answer: string,
  ): Promise<{ profile: Profile; infoRefusal?: string }> {
    const settings = this.#settings;
    const { jwks_uri, userinfo_endpoint } = config.serverMetadata();
    const url = new URL(returnTo);
    url.search = answer;
    const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier };
    const tokens = await oidc.authorizationCodeGrant(config, url, checks);
    await checkSignature(tokens.id_token!, jwks_uri, settings, AbortSignal.timeout(timeoutSeconds * 1_000));
    const own = tokens.claims()!;
    const profile = profileOf(own, {}, settings);
    if (isComplete(own, settings) || userinfo_endpoint === undefined) return { profile };
    try {
      const info = await oidc.fetchUserInfo(config, tokens.access_token, own.sub);
      this.#hasHadUserInfo = true;
      return { profile: profileOf(own, info, settings) };
    } catch (error) {
      // Some providers never give a client user info. An outage is different: it must not change a name or rights.
      const status = statusOf(error);
      if (this.#hasHadUserInfo || ![400, 401, 403, 404].includes(status)) throw error;
      return {
        profile,
        infoRefusal: `The provider refuses UserInfo (${status}), so the claims must be in the ID token`,
      };
    }
  }

  /** Returns advice if the next sign-in asks for other scopes. */
  #adaptScopes(config: oidc.Configuration, { scopes }: Attempt, outcome: ScopeOutcome): string | undefined {
    const offered = config.serverMetadata().scopes_supported ?? [];
    if (!this.#scopes.learn(offered, scopes, outcome)) return undefined;
    const setting = `scopes: [${this.#scopes.choose(offered).join(', ')}]`;
    return `Sign in again: taskd now asks for other scopes. If that works, set "${setting}" in the --sign-in file`;
  }

  #config(): Promise<oidc.Configuration> {
    const atMs = this.#clock.monotonicMs();
    if (this.#discovery !== undefined && atMs - this.#discovery.atMs < discoveryMs) return this.#discovery.config;
    const { issuer, clientId, proxies } = this.#settings;
    const execute = issuer.protocol === 'http:' ? [oidc.allowInsecureRequests] : [];
    const fetch = fetchThrough(proxies);
    const options = { execute, timeout: timeoutSeconds, [oidc.customFetch]: fetch };
    const config = oidc
      .discovery(issuer, clientId, undefined, oidc.None(), options)
      .then((found) => {
        found[oidc.customFetch] = this.#secret.addTo(fetch, found.serverMetadata());
        return found;
      })
      .catch((error: unknown) => {
        this.#discovery = undefined;
        throw this.#problemOf(error);
      });
    this.#discovery = { atMs, config };
    return config;
  }

  #problemOf(error: unknown): HttpProblem {
    if (error instanceof HttpProblem) return error;
    const { issuer, clientId, clientAuthMethod } = this.#settings;
    const refused = (text: string): HttpProblem => new HttpProblem(401, 'UNAUTHENTICATED', text);
    const client = `check clientId${clientAuthMethod === undefined ? '' : ', clientAuthMethod'} and clientSecret in the --sign-in file`;
    if (error instanceof oidc.AuthorizationResponseError || error instanceof oidc.ResponseBodyError) {
      const remedy = error.error.endsWith('_client') ? client : "sign in again, or ask the provider's administrator";
      const why = [error.error, error.error_description].filter(Boolean).join(', ').slice(0, 300);
      return refused(`the provider refused the sign-in (${why}): ${remedy}`);
    }
    if (error instanceof oidc.WWWAuthenticateChallengeError || statusOf(error) === 401) {
      return refused(`the provider refuses taskd: ${client}`);
    }
    const { message, cause } = error as Error;
    const detail = cause instanceof Error ? cause.message : message;
    const mismatches: readonly (readonly [RegExp, string])[] = [
      [/"state"/, 'belongs to another attempt (wrong state): sign in again, in one tab'],
      [/"nonce"/, 'belongs to another attempt (wrong nonce): sign in again, in one tab'],
      [/issuer/, `names another issuer than ${issuer}: set issuer in the --sign-in file to the provider's exact value`],
      [/"aud"|"azp"/, `is not meant for the client "${clientId}" (wrong audience): ${client}`],
      [/"exp"|"nbf"/, 'is expired or not valid yet: compare the clocks of taskd and the provider'],
      [/"alg"/, "is signed with an algorithm that the provider doesn't list: make it sign ID tokens with RS256"],
    ];
    const mismatch = error instanceof oidc.ClientError && mismatches.find(([pattern]) => pattern.test(detail));
    if (mismatch) return refused(`the provider's answer ${mismatch[1]}`);
    const remedy = 'try again, or sign in with a token. If it lasts, check issuer in the --sign-in file';
    return new HttpProblem(503, 'NOT_READY', `the provider ${issuer} gives no usable answer (${detail}): ${remedy}`);
  }
}

/** The HTTP status behind an error of the library, or 0. */
function statusOf(error: unknown): number {
  const { status = 0, cause } = error as { status?: number; cause?: unknown };
  return cause instanceof Response ? cause.status : status;
}
