/**
 * Compares and merges copies of the token list. A merge can make only three changes: it adds a token, it sets a token's
 * revocation time (`revokedMs`) or moves it earlier, or it marks a revocation as in effect (`isRevoked`). No merge
 * undoes such a change, so copies can be merged in any order without losing a revocation.
 */
import { createHash } from 'node:crypto';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { IssuedToken, TokenChange } from './tokens.js';

/** Caches the digest of each list. This is safe because lists are never changed in place. */
const digests = new WeakMap<readonly IssuedToken[], Buffer>();

/** Hashes the token ids and their revocation states. Two lists with the same digest need no merge. */
export function digestOf(tokens: readonly IssuedToken[]): Buffer {
  let digest = digests.get(tokens);
  if (digest === undefined) {
    const lines = tokens.map(({ id, revokedMs = 0, isRevoked = false }) => `${id} ${revokedMs} ${isRevoked}`);
    digest = createHash('sha256').update(lines.sort().join('\n')).digest();
    digests.set(tokens, digest);
  }
  return digest;
}

/**
 * Returns the entries of `tokens` that would change `known` in a merge: those that are missing from `known`, have an
 * earlier revocation time than in `known`, or have `isRevoked` set although `known` doesn't.
 */
export function newerTokens(tokens: readonly IssuedToken[], known: readonly IssuedToken[]): IssuedToken[] {
  const byId = new Map(known.map((each) => [each.id, each]));
  return tokens.filter(({ id, revokedMs = Infinity, isRevoked }) => {
    const other = byId.get(id);
    return other === undefined || revokedMs < (other.revokedMs ?? Infinity) || (isRevoked && !other.isRevoked);
  });
}

/** Returns the union of both lists, sorted by issue time. For a token in both, the earlier revocation wins. */
export function mergedTokens(own: readonly IssuedToken[], others: readonly IssuedToken[]): IssuedToken[] {
  const byId = new Map(own.map((each) => [each.id, each]));
  for (const other of others) {
    const known = byId.get(other.id) ?? other;
    const revokedMs = (other.revokedMs ?? Infinity) < (known.revokedMs ?? Infinity) ? other.revokedMs : known.revokedMs;
    byId.set(other.id, {
      ...withChanges(known, other.changes),
      revokedMs,
      ...(other.isRevoked ? { isRevoked: true } : {}),
    });
  }
  return [...byId.values()].sort((a, b) => a.issuedMs - b.issuedMs);
}

/** A token keeps the first of its changes, and this many of the latest. */
const laterChangesMax = 4;

/** Returns the token with those of `more` that it doesn't have yet. */
export function withChanges(token: IssuedToken, more: readonly TokenChange[] = []): IssuedToken {
  if (more.length === 0) return token;
  const byEffect = new Map([...more, ...(token.changes ?? [])].map((change) => [change.revokedMs, change]));
  // The issue comes first. Each revocation takes effect earlier than the one before it.
  const rank = ({ revokedMs }: TokenChange): number => revokedMs || Number.MAX_SAFE_INTEGER;
  const [first, ...later] = [...byEffect.values()].sort((a, b) => rank(b) - rank(a));
  return { ...token, changes: [first!, ...later.slice(-laterChangesMax)] };
}

export function viewOf(token: IssuedToken): taskd.TokenView.$Properties {
  const { id, name, rights, issuedMs, expiresMs = 0, revokedMs = 0, changes } = token;
  return { id, name, rights: [...rights], issuedMs, expiresMs, revokedMs, ...(changes && { changes: [...changes] }) };
}

export function writeCopies(tokens: readonly IssuedToken[]): taskd.TokenCopy.$Properties[] {
  return tokens.map((token) => ({ view: viewOf(token), isRevoked: token.isRevoked ?? false }));
}

export function readCopies(copies: readonly taskd.TokenCopy.$Properties[]): IssuedToken[] {
  return copies.flatMap(({ view, isRevoked }) => {
    if (view == null) return [];
    const { id, name, rights, issuedMs, expiresMs, revokedMs } = view as taskd.TokenView;
    const changes = ((view.changes ?? []) as taskd.TokenChange[]).map(({ timeMs, who, tokenId, revokedMs }) => ({
      timeMs,
      who,
      tokenId,
      revokedMs,
    }));
    const token = withChanges(
      { id, name, rights, issuedMs, expiresMs: expiresMs || undefined, revokedMs: revokedMs || undefined },
      changes,
    );
    return isRevoked ? { ...token, revokedMs, isRevoked } : token;
  });
}
