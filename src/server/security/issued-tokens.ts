/**
 * The list of issued tokens. It holds each token's claims and revocation time, but not the secret token itself. `add`
 * and `revoke` resolve only after the changed list is on disk.
 *
 * The list also holds *sign-ins*: the sessions and links of sessions.ts. They are not listed or counted as tokens.
 */

import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { Mutex } from '../../base/mutex.js';
import { isSignInId, isStaleSignIn, parseSignInId } from '../../base/sign-in-ids.js';
import type { SecurityFolder } from './security-folder.js';
import { mergedTokens, newerTokens, withChanges } from './token-copies.js';
import type { IssuedToken, TokenChange, TokenClaims } from './tokens.js';

/**
 * Maximum length of the list. A token counts towards the limit until `keptMs` after it expires. Revoking a token
 * doesn't free its place: this list is the only record of the revocation, so dropping the token would make it valid
 * again. The limit also bounds the revocation list that other servers poll.
 */
const tokensMax = 10_000;
/** Tokens are listed for this long after they expire. */
const keptMs = 30 * 86_400_000;
/** Stale sign-ins are dropped only above this number: if the clock is ahead, valid ones look stale. */
const signInsKept = 500;

const isRecent = ({ expiresMs = Infinity }: IssuedToken, nowMs: number): boolean => expiresMs >= nowMs - keptMs;
const isDue = ({ isRevoked, revokedMs = Infinity }: IssuedToken, nowMs: number): boolean =>
  !isRevoked && revokedMs <= nowMs;

const countTokens = (list: readonly IssuedToken[]): number => list.filter(({ id }) => !isSignInId(id)).length;

function withoutStale(list: readonly IssuedToken[], nowMs: number): readonly IssuedToken[] {
  return list.length - countTokens(list) <= signInsKept ? list : list.filter(({ id }) => !isStaleSignIn(id, nowMs));
}

/** Who changes the list, and when. */
export type ChangedBy = Omit<TokenChange, 'revokedMs'>;

/** Where the list is kept. */
export interface TokenStore {
  readonly tokens: readonly IssuedToken[];
  /** True if `tokens` has changes that could not be saved. */
  readonly isUnsaved?: boolean;
  /** Replaces the list. Resolves once it is durable. */
  save(tokens: readonly IssuedToken[]): Promise<void>;
}

/** The list in the file `tokens.json`. */
export class TokenFile implements TokenStore {
  tokens: readonly IssuedToken[];
  isUnsaved = false;
  readonly #folder: SecurityFolder;
  /** Serialises writes, so that an older list never overwrites a newer one. */
  readonly #writing = new Mutex();

  private constructor(folder: SecurityFolder, tokens: readonly IssuedToken[]) {
    this.#folder = folder;
    this.tokens = tokens;
  }

  static async open(folder: SecurityFolder): Promise<TokenFile> {
    const text = await folder.read('tokens.json');
    return new TokenFile(folder, text === undefined ? [] : (JSON.parse(text) as IssuedToken[]));
  }

  save(tokens: readonly IssuedToken[]): Promise<void> {
    this.tokens = tokens;
    return this.#writing.run(async () => {
      try {
        await this.#folder.write('tokens.json', `${JSON.stringify(this.tokens, null, 1)}\n`);
        this.isUnsaved = false;
      } catch (error) {
        this.isUnsaved = true;
        throw error;
      }
    });
  }
}

export class IssuedTokens {
  readonly #store: TokenStore;
  /** The latest save. Undefined before the first one. */
  #saving: Promise<void> | undefined;

  constructor(store: TokenStore) {
    this.#store = store;
  }

  /** The whole list. A change replaces the array. */
  get all(): readonly IssuedToken[] {
    return this.#store.tokens;
  }

  /** All tokens, except those that expired long ago. */
  listed(nowMs: number): readonly IssuedToken[] {
    return this.all
      .filter((each) => isRecent(each, nowMs) && !isSignInId(each.id))
      .map((each) => (each.isRevoked ? { ...each, revokedMs: Math.min(each.revokedMs!, nowMs) } : each));
  }

  /**
   * Ids of revoked tokens. Includes revoked tokens that have expired, because a server whose clock is behind would
   * otherwise still accept them. Also includes the sessions that began with a revoked token.
   */
  revoked(nowMs: number): string[] {
    const { all } = this;
    const ids = new Set(all.filter((each) => each.isRevoked || isDue(each, nowMs)).map(({ id }) => id));
    for (const { id } of all) if (ids.has(parseSignInId(id)?.source ?? '')) ids.add(id);
    return [...ids];
  }

  /**
   * Sets `isRevoked` on every token whose `revokedMs` has passed, drops stale sign-ins, and saves the list. Repeats a
   * failed save.
   */
  async settle(nowMs: number): Promise<void> {
    const kept = withoutStale(this.all, nowMs);
    if (!this.#store.isUnsaved && kept.length === this.all.length && !kept.some((each) => isDue(each, nowMs))) return;
    await this.#save(kept.map((each) => (isDue(each, nowMs) ? { ...each, isRevoked: true } : each)));
  }

  /** Resolves once the current list is durable. Retries a failed save. */
  saved(): Promise<void> {
    // Save even a list that is unchanged since startup: the previous process may have been killed before syncing it.
    return this.#saving?.catch(() => this.#save(this.all)) ?? this.#save(this.all);
  }

  /** Merges another copy of the list into this one, and starts saving the result. Returns false if nothing changed. */
  merge(others: readonly IssuedToken[], nowMs: number): boolean {
    const newer = newerTokens(others, this.all);
    if (newer.length === 0) return false;
    const merged = withoutStale(mergedTokens(this.all, newer), nowMs);
    // `others` can contain long-expired tokens that this list had already dropped, and merging adds them back. If the
    // merged list is too long, drop the long-expired tokens.
    const kept = countTokens(merged) <= tokensMax ? merged : merged.filter((each) => isRecent(each, nowMs));
    // Ignore a failure here: `saved` and `settle` retry the save, and report the error.
    this.#save(kept).catch(() => {});
    return true;
  }

  async add(claims: TokenClaims, nowMs: number, by?: ChangedBy): Promise<IssuedToken> {
    // Drop expired tokens only when the list is full. Dropping is risky: if the clock is ahead, valid tokens look
    // expired.
    const kept = countTokens(this.all) < tokensMax ? this.all : this.all.filter((each) => isRecent(each, nowMs));
    if (countTokens(kept) >= tokensMax) {
      throw new TaskdError(
        ErrorCode.QUOTA,
        `the cluster has reached its limit of ${tokensMax} tokens. A token counts until ${keptMs / 86_400_000} days after it expires, ` +
          'even if it is revoked, and forever if it has no expiry. Wait for expired tokens to drop out, or replace ' +
          'all keys, which invalidates every token (see docs/reference/procedures/keys.md)',
      );
    }
    return this.#append(kept, claims, by);
  }

  /** The caller limits the number of sign-ins. */
  addSignIn(claims: TokenClaims, nowMs: number, by?: ChangedBy): Promise<IssuedToken> {
    return this.#append(withoutStale(this.all, nowMs), claims, by);
  }

  async #append(kept: readonly IssuedToken[], claims: TokenClaims, by?: ChangedBy): Promise<IssuedToken> {
    const token = withChanges({ ...claims, revokedMs: undefined }, by && [{ ...by, revokedMs: 0 }]);
    try {
      await this.#save([...kept, token]);
    } catch (error) {
      // The save failed, so the caller never receives this token. Remove it from the list.
      if (this.#store.isUnsaved) await this.#save(this.all.filter(({ id }) => id !== token.id)).catch(() => {});
      throw error;
    }
    return token;
  }

  /**
   * Revokes the tokens with this id or name at `atMs`. A token that already has an earlier revocation time keeps it.
   * Rejects with NOT_FOUND if no token matches.
   */
  async revoke(idOrName: string, atMs: number, by?: ChangedBy): Promise<readonly IssuedToken[]> {
    const isMeant = ({ id, name }: IssuedToken): boolean => !isSignInId(id) && (id === idOrName || name === idOrName);
    if (!this.all.some(isMeant)) {
      // Don't echo input that is too long to be a name, because it may be the secret token itself.
      const what = idOrName.length > nameLengthMax ? 'token with this id or name' : `token "${idOrName}"`;
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no ${what}: "taskctl tokens ls" lists them`);
    }
    await this.revokeEach(isMeant, atMs, by);
    return this.all.filter(isMeant);
  }

  async revokeEach(isMeant: (token: IssuedToken) => boolean, atMs: number, by?: ChangedBy): Promise<void> {
    const revoked = (token: IssuedToken): IssuedToken =>
      (token.revokedMs ?? Infinity) <= atMs
        ? token
        : withChanges({ ...token, revokedMs: atMs }, by && [{ ...by, revokedMs: atMs }]);
    try {
      await this.#save(this.all.map((each) => (isMeant(each) ? revoked(each) : each)));
    } catch (cause) {
      if (!this.#store.isUnsaved || !isTaskdError(cause)) throw cause;
      const text = 'the revocation is not stored, so it holds only until this server restarts';
      throw new TaskdError(cause.code, `${text}. ${cause.message}. Then revoke the token again`, { cause });
    }
  }

  #save(tokens: readonly IssuedToken[]): Promise<void> {
    this.#saving = this.#store.save(tokens);
    return this.#saving;
  }
}
