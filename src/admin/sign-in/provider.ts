/**
 * The authorization code flow of OpenID Connect, with PKCE, state and nonce. The browser keeps the secrets of an
 * attempt in a cookie, so any server can finish it. This file is loaded when the first person uses the provider.
 */
import * as oidc from 'openid-client';
import type { Clock } from '../../runtime/clock.js';
import { HttpProblem } from '../http/problems.js';
import { type Claims, groupsIn, type Person, personOf, withUserInfo } from './person.js';
import { fetchThrough } from './provider-fetch.js';
import type { ProviderSettings } from './provider-file.js';

const timeoutSeconds = 8;
/** The provider's description of itself is fetched again after this long. */
const discoveryMs = 10 * 60_000;

export interface Attempt {
  /** The console's address, to which the provider sends the browser back. */
  readonly returnTo: string;
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
}

export class Provider {
  readonly #settings: ProviderSettings;
  readonly #clock: Clock;
  #discovery: { readonly atMs: number; readonly config: Promise<oidc.Configuration> } | undefined;

  constructor(settings: ProviderSettings, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
  }

  /** Resolves with the address of the provider's sign-in page. */
  async start(returnTo: string): Promise<{ url: string; attempt: Attempt }> {
    const config = await this.#config();
    const [state, nonce, verifier] = [oidc.randomState(), oidc.randomNonce(), oidc.randomPKCECodeVerifier()];
    // Some providers send groups only for this scope, and others refuse a scope that they don't know.
    const hasGroups = config.serverMetadata().scopes_supported?.includes('groups') === true;
    const url = oidc.buildAuthorizationUrl(config, {
      redirect_uri: returnTo,
      scope: `openid profile email${hasGroups ? ' groups' : ''}`,
      state,
      nonce,
      code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    });
    return { url: url.href, attempt: { returnTo, state, nonce, verifier } };
  }

  /** `answer` is the query with which the provider has sent the browser back. */
  async finish({ returnTo, state, nonce, verifier }: Attempt, answer: string): Promise<Person> {
    const config = await this.#config();
    const url = new URL(returnTo);
    url.search = answer;
    let claims: Claims;
    try {
      const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier };
      const tokens = await oidc.authorizationCodeGrant(config, url, checks);
      const own = tokens.claims()!;
      // A provider may keep the profile and the groups out of the ID token.
      const isComplete = own['email'] !== undefined && groupsIn(own, this.#settings.groupsClaim).length > 0;
      const needsInfo = !isComplete && config.serverMetadata().userinfo_endpoint !== undefined;
      const info = needsInfo ? await oidc.fetchUserInfo(config, tokens.access_token, own.sub) : {};
      claims = withUserInfo(own, info, this.#settings.groupsClaim);
    } catch (error) {
      throw this.#problemOf(error);
    }
    return personOf(claims, this.#settings);
  }

  #config(): Promise<oidc.Configuration> {
    const atMs = this.#clock.monotonicMs();
    if (this.#discovery !== undefined && atMs - this.#discovery.atMs < discoveryMs) return this.#discovery.config;
    const { issuer, clientId, clientSecret, proxies } = this.#settings;
    const execute = [oidc.enableNonRepudiationChecks];
    if (issuer.protocol === 'http:') execute.push(oidc.allowInsecureRequests);
    const options = { execute, timeout: timeoutSeconds, [oidc.customFetch]: fetchThrough(proxies) };
    const config = oidc
      .discovery(issuer, clientId, undefined, authentication(clientSecret), options)
      .catch((error: unknown) => {
        this.#discovery = undefined;
        throw this.#problemOf(error);
      });
    this.#discovery = { atMs, config };
    return config;
  }

  #problemOf(error: unknown): HttpProblem {
    const { issuer, clientId } = this.#settings;
    const refused = (text: string): HttpProblem => new HttpProblem(401, 'UNAUTHENTICATED', text);
    const client = 'check clientId and clientSecret in the --sign-in file';
    if (error instanceof oidc.WWWAuthenticateChallengeError) return refused(`the provider refuses taskd: ${client}`);
    if (error instanceof oidc.AuthorizationResponseError || error instanceof oidc.ResponseBodyError) {
      const remedy = error.error === 'invalid_client' ? client : "sign in again, or ask the provider's administrator";
      const why = [error.error, error.error_description].filter(Boolean).join(', ').slice(0, 300);
      return refused(`the provider refused the sign-in (${why}): ${remedy}`);
    }
    const { message, cause } = error as Error;
    const detail = cause instanceof Error ? cause.message : message;
    const mismatches: readonly (readonly [RegExp, string])[] = [
      [/"state"/, 'belongs to another attempt (wrong state): sign in again, in one tab'],
      [/"nonce"/, 'belongs to another attempt (wrong nonce): sign in again, in one tab'],
      [/issuer/, `names another issuer than ${issuer}: set issuer in the --sign-in file to the provider's exact value`],
      [/"aud"|"azp"/, `is not meant for the client "${clientId}" (wrong audience): ${client}`],
      [/"exp"|"nbf"/, 'is expired or not valid yet: compare the clocks of taskd and the provider'],
      [/signature/, "has a wrong signature: ask the provider's administrator to check its keys"],
    ];
    const mismatch = error instanceof oidc.ClientError && mismatches.find(([pattern]) => pattern.test(detail));
    if (mismatch) return refused(`the provider's answer ${mismatch[1]}`);
    const remedy = 'try again, or sign in with a token. If it lasts, check issuer in the --sign-in file';
    return new HttpProblem(503, 'NOT_READY', `the provider ${issuer} gives no usable answer (${detail}): ${remedy}`);
  }
}

/** Prefers the secret in the body, because providers disagree on how to decode it from a header. */
function authentication(secret: string | undefined): oidc.ClientAuth {
  if (secret === undefined) return oidc.None();
  return (server, ...rest) => {
    const takesPost = server.token_endpoint_auth_methods_supported?.includes('client_secret_post') === true;
    return (takesPost ? oidc.ClientSecretPost : oidc.ClientSecretBasic)(secret)(server, ...rest);
  };
}
