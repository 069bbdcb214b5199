/**
 * The ids of people's sessions and of one-time links: `KIND.EXPIRY.NONCE`, then `.SOURCE` for a session that began with
 * a token. The id of an ordinary token has no dot.
 *
 * These facts are in the id because the id is all that a revocation list has, and because older releases copy the list
 * of tokens without the fields that they don't know.
 */
export interface SignInId {
  readonly kind: 'session' | 'link';
  /** Rounded down to seconds. */
  readonly expiresMs: number;
  /** A session that began with a link has the link's nonce. */
  readonly nonce: string;
  /** The id of the token with which the session began. */
  readonly source?: string | undefined;
}

/** A session or link is remembered for at least this long after it expires, for servers whose clock is behind. */
const keptMs = 3_600_000;

export function formatSignInId({ kind, expiresMs, nonce, source }: SignInId): string {
  return [kind, Math.floor(expiresMs / 1_000).toString(36), nonce, ...(source === undefined ? [] : [source])].join('.');
}

/** Returns undefined for the id of an ordinary token. */
export function parseSignInId(id: string): SignInId | undefined {
  if (!id.includes('.')) return undefined;
  const [kind, expiry = '', nonce = '', source] = id.split('.');
  if (kind !== 'session' && kind !== 'link') return undefined;
  return { kind, expiresMs: Number.parseInt(expiry, 36) * 1_000, nonce, source };
}

export function isSignInId(id: string): boolean {
  return parseSignInId(id) !== undefined;
}

/** True for a session or link that expired so long ago that it can be forgotten. */
export function isStaleSignIn(id: string, nowMs: number): boolean {
  return (parseSignInId(id)?.expiresMs ?? Infinity) < nowMs - keptMs;
}
