/**
 * A keeper's part in signing people in. A *session* is a short-lived token with a person's name. A *link* is a secret
 * that begins one session; it is no token, and only its hash is stored. Both are entries in the list of tokens, so they
 * are stored, replicated and revoked like tokens. Their ids tell them apart (see base/sign-in-ids.ts).
 */

import { createHash, randomBytes } from 'node:crypto';
import { decodeJwt } from 'jose/jwt/decode';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { formatSignInId, isSignInId, parseSignInId } from '../../base/sign-in-ids.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { ChangedBy, IssuedTokens } from './issued-tokens.js';
import { checkGrant, type IssuedToken, type TokenIssuer } from './tokens.js';

const sessionMs = 12 * 3_600_000;
const linkMs = 15 * 60_000;
/** Maximum number of sessions and links that have not expired. An ended session counts, as its revocation is stored. */
const signInsMax = 5_000;
/** The same for one name, so that one person can't use up all places. */
const signInsOfNameMax = 200;
/** Browsers drop a cookie above 4,096 bytes, counting its name. */
const tokenLengthMax = 4_000;

/** What a session begins with: a token, a link, or a name and rights for which the caller vouches. */
export interface SessionRequest {
  readonly sourceToken: string;
  readonly link: string;
  readonly name: string;
  readonly rights: readonly string[];
}

export interface NewSignIn {
  /** The token of a session, or the secret of a link. */
  readonly secret: string;
  readonly issued: IssuedToken;
}

interface Grant {
  readonly name: string;
  readonly rights: readonly string[];
  readonly nonce?: string;
  readonly source?: string;
  readonly latestMs?: number;
}

export class Sessions {
  readonly #tokens: IssuedTokens;
  readonly #issuer: TokenIssuer;
  readonly #access: AccessControl;
  readonly #now: () => number;
  /** Additions run one at a time, so that each sees the links that the others have used and the places they took. */
  readonly #adding = new Mutex();

  constructor(tokens: IssuedTokens, issuer: TokenIssuer, access: AccessControl, now: () => number) {
    this.#tokens = tokens;
    this.#issuer = issuer;
    this.#access = access;
    this.#now = now;
  }

  begin({ sourceToken, link, name, rights }: SessionRequest): Promise<NewSignIn> {
    return this.#adding.run(async () => {
      if (sourceToken !== '') return this.#begin(await this.#grantOfToken(sourceToken));
      return this.#begin(link === '' ? { name, rights } : this.#grantOfLink(link));
    });
  }

  issueLink(name: string, rights: readonly string[], by?: ChangedBy): Promise<NewSignIn> {
    return this.#adding.run(async () => {
      this.#checkRoom(name, rights);
      const secret = randomBytes(24).toString('base64url');
      const issuedMs = this.#now();
      const expiresMs = issuedMs + linkMs;
      const id = formatSignInId({ kind: 'link', expiresMs, nonce: nonceOf(secret) });
      return { secret, issued: await this.#tokens.addSignIn({ id, name, rights, issuedMs, expiresMs }, issuedMs, by) };
    });
  }

  /** The sessions that have neither ended nor expired. */
  list(): IssuedToken[] {
    return this.#valid().filter(({ id }) => parseSignInId(id)!.kind === 'session');
  }

  /** Ends the session with this id, or all sessions and links with this name. Resolves with the sessions. */
  async end(idOrName: string): Promise<IssuedToken[]> {
    const isMeant = ({ id, name }: IssuedToken): boolean => isSignInId(id) && (id === idOrName || name === idOrName);
    const ended = this.list().filter(isMeant);
    if (this.#tokens.all.some(isMeant)) await this.#tokens.revokeEach(isMeant, this.#now());
    return ended;
  }

  async #grantOfToken(token: string): Promise<Grant> {
    const { id, name, rights } = await this.#access.check(token);
    if (isSignInId(id)) throw invalid("a session can't begin another one: sign in with a token or a link");
    return { name, rights, source: id, latestMs: (decodeJwt(token).exp ?? Infinity) * 1_000 };
  }

  #grantOfLink(secret: string): Grant {
    const nonce = nonceOf(secret);
    const entries = this.#tokens.all.filter(({ id }) => parseSignInId(id)?.nonce === nonce);
    const refused = (why: string): TaskdError =>
      new TaskdError(ErrorCode.UNAUTHENTICATED, `the link ${why}: ask for a new one ("taskctl sessions link")`);
    if (entries.some(({ id }) => parseSignInId(id)!.kind === 'session')) throw refused('was already used');
    const [link] = entries;
    if (link === undefined) throw refused('is incomplete, old, or for another cluster');
    if (link.revokedMs !== undefined) throw refused('was revoked');
    if (link.expiresMs! <= this.#now()) throw refused(`expired after ${linkMs / 60_000} minutes`);
    return { name: link.name, rights: link.rights, nonce };
  }

  async #begin(grant: Grant): Promise<NewSignIn> {
    const { name, rights, source, latestMs = Infinity, nonce = randomBytes(9).toString('base64url') } = grant;
    this.#checkRoom(name, rights);
    const nowMs = this.#now();
    const expiresMs = Math.min(nowMs + sessionMs, latestMs);
    const id = formatSignInId({ kind: 'session', expiresMs, nonce, source });
    const { token, claims } = await this.#issuer.issue(name, rights, nowMs, expiresMs, id);
    if (token.length > tokenLengthMax) {
      throw invalid(
        `the ${rights.length} rights of "${name}" don't fit in a cookie: use patterns, such as manage:mail-*`,
      );
    }
    return { secret: token, issued: await this.#tokens.addSignIn(claims, nowMs) };
  }

  #checkRoom(name: string, rights: readonly string[]): void {
    checkGrant(name, rights);
    const counted = this.#unexpired();
    const isFull = counted.length >= signInsMax;
    if (!isFull && counted.filter((each) => each.name === name).length < signInsOfNameMax) return;
    const what = isFull ? `the cluster has had ${signInsMax}` : `"${name}" has had ${signInsOfNameMax}`;
    const remedy = 'try again later. A program should send its token as "Authorization: Bearer TOKEN" instead';
    throw new TaskdError(ErrorCode.QUOTA, `${what} sign-ins within ${sessionMs / 3_600_000} hours: ${remedy}`);
  }

  #unexpired(): IssuedToken[] {
    const nowMs = this.#now();
    return this.#tokens.all.filter(({ id, expiresMs }) => isSignInId(id) && expiresMs! > nowMs);
  }

  #valid(): IssuedToken[] {
    const revoked = new Set(this.#tokens.revoked(this.#now()));
    return this.#unexpired().filter(({ id }) => !revoked.has(id));
  }
}

function nonceOf(secret: string): string {
  return createHash('sha256').update(secret).digest().subarray(0, 18).toString('base64url');
}
