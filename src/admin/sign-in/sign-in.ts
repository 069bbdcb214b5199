/**
 * Signs people in and out. A session is a token that a keeper issues. The browser
 * holds it in a cookie, so every server of the cluster can check it, and this class stores nothing.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { z } from 'zod';
import type { Logger } from '../../base/logger.js';
import { isSignInId } from '../../base/sign-in-ids.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { Clock } from '../../runtime/clock.js';
import { HttpProblem, problemOf } from '../http/problems.js';
import type { NameServers } from '../operations/name-servers.js';
import type { SessionSource } from '../operations/sessions.js';
import { Cookie } from './cookies.js';
import type { Person } from './person.js';
import type { Attempt, Provider } from './provider.js';
import type { ProviderSettings } from './provider-file.js';

/** The time that a person has on the provider's pages. */
const attemptMs = 15 * 60_000;
/** The life of a cookie that holds a token in place of a session. */
const standInMs = 3_600_000;

const attemptShape = z.object({
  returnTo: z.url(),
  state: z.string(),
  nonce: z.string(),
  verifier: z.string(),
  scopes: z.array(z.string()),
});

export interface SignInOptions {
  readonly access: AccessControl;
  /** The hash of the cluster's authority. It is in the cookies' names, because browsers share them between ports. */
  readonly authority: string;
  /** Calls the cluster with this server's own token. */
  readonly names: Pick<NameServers, 'sessions' | 'close'>;
  readonly provider: ProviderSettings | undefined;
  readonly logger: Logger;
  readonly clock: Clock;
}

/** What a person signs in with. `answer` is the query with which the provider has sent the browser back. */
export type Proof = { readonly token: string } | { readonly link: string } | { readonly answer: string };

export class SignIn {
  readonly #options: SignInOptions;
  readonly #session: Cookie;
  readonly #attempt: Cookie;
  readonly #provider: Promise<Provider> | undefined;

  constructor(options: SignInOptions) {
    this.#options = options;
    const cluster = options.authority.slice(-8).replace(/\W/g, '_');
    this.#session = new Cookie(`taskd-session-${cluster}`);
    this.#attempt = new Cookie(`taskd-attempt-${cluster}`);
    const { provider, clock } = options;
    this.#provider = provider && import('./provider.js').then(({ Provider }) => new Provider(provider, clock));
  }

  /** The host of the provider. Undefined if there is none. */
  get providerHost(): string | undefined {
    return this.#options.provider?.issuer.host;
  }

  /** The token in the request's cookie. It is not checked yet. */
  tokenOf(request: IncomingMessage): string | undefined {
    return this.#session.read(request);
  }

  /** Begins a session, and sets its cookie. Ends the session that the cookie held before. */
  async begin(response: ServerResponse, proof: Proof): Promise<Person> {
    const { logger } = this.#options;
    const by = 'token' in proof ? 'token' : 'link' in proof ? 'link' : 'provider';
    let person: Person;
    if ('token' in proof) person = await this.#beginWithToken(response, proof.token);
    else person = await this.#begin(response, 'link' in proof ? proof : await this.#identify(response, proof.answer));
    logger.info({ person: person.name, rights: person.rights, by }, 'a person signed in');
    await this.#endReplaced(response.req);
    return person;
  }

  /** Ends the request's session, if it has one. Clears the cookie even if that fails. */
  async end(response: ServerResponse): Promise<void> {
    const token = this.#session.read(response.req);
    if (token === undefined) return;
    this.#session.clear(response);
    try {
      await this.#endSession(token);
    } catch (error) {
      const { status, code, message } = problemOf(error);
      const text = 'this browser is signed out, but a copy of its cookie would work until "taskctl sessions end"';
      throw new HttpProblem(status, code, `${text}: ${message}`);
    }
  }

  /** Resolves with the address of the provider's sign-in page. The provider accepts only a `returnTo` that it knows. */
  async startAtProvider(response: ServerResponse, returnTo: string): Promise<string> {
    const { url, attempt } = await (await this.#openProvider()).start(returnTo);
    this.#attempt.set(response, Buffer.from(JSON.stringify(attempt)).toString('base64url'), attemptMs);
    return url;
  }

  close(): Promise<void> {
    return this.#options.names.close();
  }

  /** Does nothing for an ordinary token, or for one that is refused already. */
  async #endSession(token: string): Promise<void> {
    const { access, names } = this.#options;
    try {
      const { id } = await access.check(token);
      if (isSignInId(id)) await names.sessions.end(id);
    } catch (error) {
      if (problemOf(error).status !== 401) throw error;
    }
  }

  /** Never rejects: a person must be able to sign in while the keepers are down. */
  async #endReplaced(request: IncomingMessage): Promise<void> {
    const token = this.#session.read(request);
    if (token === undefined) return;
    await this.#endSession(token).catch((error: unknown) => {
      const text = 'a replaced session could not be ended: end it with "taskctl sessions end"';
      this.#options.logger.warn({ reason: problemOf(error).message }, text);
    });
  }

  async #begin(response: ServerResponse, source: SessionSource): Promise<Person> {
    const { secret, view } = await this.#options.names.sessions.begin(source);
    this.#session.set(response, secret, Math.max(view.expiresMs! - view.issuedMs, 1));
    return { name: view.name, rights: [...view.rights] };
  }

  async #beginWithToken(response: ServerResponse, token: string): Promise<Person> {
    const { name, rights } = await this.#options.access.check(token);
    try {
      return await this.#begin(response, { sourceToken: token });
    } catch (error) {
      const { status, message } = problemOf(error);
      if (status < 503) throw error;
      // The console is needed most while the keepers are down or their disks are full.
      const text = "no session could be stored, so the browser's cookie holds the token itself for an hour";
      this.#options.logger.warn({ person: name, reason: message }, text);
      this.#session.set(response, token, standInMs);
      return { name, rights: [...rights] };
    }
  }

  async #identify(response: ServerResponse, answer: string): Promise<Person> {
    const provider = await this.#openProvider();
    const attempt = parseAttempt(this.#attempt.read(response.req) ?? '');
    this.#attempt.clear(response);
    if (attempt === undefined) {
      const text = `this browser has started no sign-in within ${attemptMs / 60_000} minutes`;
      throw new HttpProblem(401, 'UNAUTHENTICATED', `${text}: allow cookies for this site, and sign in again`);
    }
    return provider.finish(attempt, answer);
  }

  #openProvider(): Promise<Provider> {
    if (this.#provider === undefined) {
      const remedy = 'sign in with a token, or start each server with --sign-in FILE';
      throw new HttpProblem(400, 'INVALID', `this server has no provider: ${remedy}`);
    }
    return this.#provider;
  }
}

function parseAttempt(cookie: string): Attempt | undefined {
  try {
    return attemptShape.parse(JSON.parse(Buffer.from(cookie, 'base64url').toString()));
  } catch {
    return undefined;
  }
}
