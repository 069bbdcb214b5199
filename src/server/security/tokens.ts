/**
 * Tokens are JSON Web Tokens (RFC 7519), signed with the cluster's Ed25519 key. A server needs only the public key to
 * check one, so name servers can check tokens even when all brokers are down.
 */
import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject, randomBytes } from 'node:crypto';
import type { JWTPayload } from 'jose';
import { JOSEError } from 'jose/errors';
import { decodeJwt } from 'jose/jwt/decode';
import { SignJWT } from 'jose/jwt/sign';
import { jwtVerify } from 'jose/jwt/verify';
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { isTextList } from '../../base/objects.js';
import { isSignInId } from '../../base/sign-in-ids.js';
import { type AccessControl, isRight, Principal } from '../../net/rpc/access.js';

/** Maximum tolerated clock skew between machines. */
const clockToleranceMs = 60_000;

/** The contents of a token (its JWT claims). `expiresMs` is undefined if the token doesn't expire. */
export interface TokenClaims {
  readonly id: string;
  readonly name: string;
  readonly rights: readonly string[];
  readonly issuedMs: number;
  readonly expiresMs: number | undefined;
}

/** A new key to sign tokens with, in PEM. */
export function newTokenKey(): string {
  return generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }) as string;
}

/** The public half of a key, in PEM. */
export function publicTokenKey(key: string): string {
  return createPublicKey(key).export({ type: 'spki', format: 'pem' }) as string;
}

/** Signs the tokens of one cluster. */
export class TokenIssuer {
  readonly #cluster: string;
  readonly #key: KeyObject;

  /** `cluster` becomes the `iss` claim, so that a token from a different cluster is rejected with a clear error. */
  constructor(cluster: string, privateKey: string) {
    this.#cluster = cluster;
    this.#key = createPrivateKey(privateKey);
  }

  /** Without `expiresMs`, the token doesn't expire. */
  async issue(
    name: string,
    rights: readonly string[],
    nowMs: number,
    expiresMs?: number,
    id: string = randomBytes(9).toString('base64url'),
  ): Promise<{ readonly token: string; readonly claims: TokenClaims }> {
    const token = new SignJWT({ rights })
      .setProtectedHeader({ alg: 'EdDSA' })
      .setIssuer(this.#cluster)
      .setSubject(name)
      .setJti(id)
      .setIssuedAt(Math.floor(nowMs / 1_000));
    if (expiresMs !== undefined) token.setExpirationTime(Math.floor(expiresMs / 1_000));
    return { token: await token.sign(this.#key), claims: { id, name, rights, issuedMs: nowMs, expiresMs } };
  }
}

/** Checks the tokens of one cluster. */
export class TokenCheck implements AccessControl {
  readonly #cluster: string;
  readonly #key: KeyObject;
  readonly #now: () => number;
  /** Ids of revoked tokens. */
  revoked: ReadonlySet<string> = new Set<string>();
  /** If set, this server refuses every token, with this text as the error message. */
  outOfService: string | undefined;

  constructor(cluster: string, publicKey: string, now: () => number) {
    this.#cluster = cluster;
    this.#key = createPublicKey(publicKey);
    this.#now = now;
  }

  async check(token: string): Promise<Principal> {
    if (this.outOfService !== undefined) {
      throw new TaskdError(ErrorCode.NOT_READY, this.outOfService, { retry: Retry.OTHER });
    }
    let claims: JWTPayload;
    try {
      claims = decodeJwt(token);
    } catch {
      throw refused('the token is damaged: copy the whole connection string');
    }
    if (claims.iss !== this.#cluster)
      throw refused('the token belongs to another cluster: use a token issued by this cluster');
    try {
      // Bypass the library's expiry check; `endedBy` checks expiry below.
      await jwtVerify(token, this.#key, { algorithms: ['EdDSA'], currentDate: new Date(0) });
    } catch (error) {
      if (error instanceof JOSEError) throw refused('the token is damaged: copy the whole connection string');
      throw error;
    }
    const { sub: name = '', jti = '', exp, rights } = claims;
    if (!isTextList(rights) || !rights.every(isRight)) {
      throw refused(`the token "${name}" has rights that this release does not know: update this server`);
    }
    const endedBy = (wallMs: number): string | undefined => {
      if (this.outOfService !== undefined) return this.outOfService;
      if (this.revoked.has(jti)) {
        if (isSignInId(jti)) return `the session of "${name}" was ended: sign in again`;
        return `the token "${name}" was revoked: ask for a new one`;
      }
      if (exp === undefined || wallMs < exp * 1_000 + clockToleranceMs) return undefined;
      const at = new Date(exp * 1_000).toISOString();
      if (isSignInId(jti)) return `the session of "${name}" expired on ${at}: sign in again`;
      return `the token "${name}" expired on ${at}: ask for a new one, and check that the clocks are correct`;
    };
    const ended = endedBy(this.#now());
    if (ended !== undefined) throw refused(ended);
    return new Principal(name, rights, endedBy, jti);
  }
}

export function checkName(name: string): void {
  if (name !== '' && name.length <= nameLengthMax && !/\p{C}/u.test(name)) return;
  throw new TaskdError(ErrorCode.INVALID, `a name must have 1 to ${nameLengthMax} printable characters`);
}

/** Throws INVALID unless a token can have this name and these rights. */
export function checkGrant(name: string, rights: readonly string[]): void {
  checkName(name);
  const wrong = rights.find((right) => !isRight(right));
  if (wrong === undefined && rights.length > 0) return;
  const what =
    wrong === undefined ? 'a token needs at least one right' : `${JSON.stringify(wrong)} is not a valid right`;
  throw new TaskdError(ErrorCode.INVALID, `${what}: use admin, node, view, or VERB:NAME, such as submit:mail`);
}

function refused(message: string): TaskdError {
  return new TaskdError(ErrorCode.UNAUTHENTICATED, message);
}

export interface IssuedToken extends TokenClaims {
  /** When the revocation takes effect. May be in the future. */
  readonly revokedMs: number | undefined;
  /** Set once `revokedMs` has passed, so that the token stays revoked even if the clock is set back. */
  readonly isRevoked?: boolean;
  /** For the audit trail. Oldest first. */
  readonly changes?: readonly TokenChange[];
}

/** See `TokenChange` in proto/security.proto. */
export interface TokenChange {
  readonly timeMs: number;
  readonly who: string;
  readonly tokenId: string;
  readonly revokedMs: number;
}
