/**
 * Decides which topics the holder of a token may use. A `Principal` represents that holder. On a server that checks no
 * tokens, the principal is undefined and everything is allowed.
 *
 * A token that allows consuming a topic also gives rights to that topic's retry and dead-letter topics, of any consumer
 * group. The holder may create them, produce to them and consume them. Consumers need these rights: when a consumer
 * can't process a record, it stores the record in one of these topics, and reads it again later.
 */

import { BoundedMap } from '../../../base/bounded-map.js';
import type { TaskdError } from '../../../base/errors.js';
import { isClusterName } from '../../../base/rights.js';
import { isDelayTopic } from '../../../model/delay-level.js';
import { groupsTopic } from '../../../model/group-partition.js';
import { retriedTopic } from '../../../model/retry-ladder.js';
import type { Principal } from '../../../net/rpc/access.js';

export type TopicUse = 'produce' | 'consume';

export function mayUse(principal: Principal | undefined, use: TopicUse, name: string): boolean {
  if (principal === undefined || principal.may(use, name)) return true;
  const origin = retriedTopic(name);
  return origin !== undefined && mayUse(principal, 'consume', origin);
}

/** Returns an error if the token does not allow this use of the topic. */
export function useProblem(principal: Principal | undefined, use: TopicUse, name: string): TaskdError | undefined {
  if (principal === undefined || mayUse(principal, use, name)) return undefined;
  const what = use === 'produce' ? `producing to "${name}"` : `consuming "${name}"`;
  return principal.forbidden(what, rightFor(use, name));
}

/** Returns the right required for `use`. Retry and dead-letter topics need the right to consume the original topic. */
function rightFor(use: TopicUse, name: string): string {
  if (isClusterName(name)) return 'admin';
  const origin = retriedTopic(name);
  return origin === undefined ? `${use}:${name}` : rightFor('consume', origin);
}

/**
 * Returns an error if the token does not allow creating the topic. `isThere` is true for a request with `ifAbsent`
 * whose topic already exists. Such a request creates nothing, so it only needs the right to produce to the topic or to
 * consume it.
 */
export function createProblem(
  principal: Principal | undefined,
  name: string,
  isThere: boolean,
): TaskdError | undefined {
  if (principal === undefined || principal.isServer) return undefined;
  if (isThere && (mayUse(principal, 'produce', name) || mayUse(principal, 'consume', name))) return undefined;
  const origin = retriedTopic(name);
  if (origin !== undefined && mayUse(principal, 'consume', origin)) return undefined;
  return principal.forbidden(`creating the topic "${name}"`, 'admin');
}

/** True if the holder of the token may see the topic in a list of all topics. */
export function isListed(principal: Principal | undefined, name: string): boolean {
  if (principal?.rights.includes('view')) return true;
  return mayUse(principal, 'produce', name) || mayUse(principal, 'consume', name);
}

/**
 * True if the holder of the token may see the topic when asking for that specific topic. The internal topics for groups
 * and delayed records are always shown, because every client needs them to find the right broker.
 */
export function isShown(principal: Principal | undefined, name: string): boolean {
  return name === groupsTopic || isDelayTopic(name) || isListed(principal, name);
}

/** Returns the error for a topic that `isShown` hides from the caller. */
export function notShown(principal: Principal, name: string): TaskdError {
  const wanted = isClusterName(name) ? ['view'] : new Set([rightFor('produce', name), rightFor('consume', name)]);
  return principal.forbidden(`using the topic "${name}"`, [...wanted].join(' or '));
}

/** Maximum number of topics that `TopicRights` caches for each connection and each `TopicUse`. */
const rememberedMax = 10_000;

/**
 * Checks the caller's rights for requests that refer to topics by id. Successful checks are cached by topic id. That is
 * safe although rights refer to names, because the name of a topic never changes.
 */
export class TopicRights {
  readonly #nameOf: (topicId: number) => string | undefined;
  readonly #allowed: Readonly<Record<TopicUse, WeakMap<Principal, Map<number, true>>>> = {
    produce: new WeakMap(),
    consume: new WeakMap(),
  };

  /** `nameOf` returns undefined for a topic that does not exist. */
  constructor(nameOf: (topicId: number) => string | undefined) {
    this.#nameOf = nameOf;
  }

  /** Throws FORBIDDEN if the token does not allow this use. Does not throw for a topic that does not exist. */
  check(principal: Principal | undefined, use: TopicUse, topicId: number): void {
    if (principal === undefined || this.#allowed[use].get(principal)?.has(topicId)) return;
    const name = this.#nameOf(topicId);
    if (name === undefined) return;
    // Skip the check for the internal `__delay.*` topics. Instead, `admitDelayed` checks that the client may produce to
    // each record's target topic.
    const isDelayed = use === 'produce' && isDelayTopic(name);
    const problem = isDelayed ? undefined : useProblem(principal, use, name);
    if (problem !== undefined) throw problem;
    let allowed = this.#allowed[use].get(principal);
    if (allowed === undefined) {
      allowed = new BoundedMap(rememberedMax, 'clear');
      this.#allowed[use].set(principal, allowed);
    }
    allowed.set(topicId, true);
  }

  checkAll(
    principal: Principal | undefined,
    use: TopicUse,
    topics: readonly { readonly topicId?: number | null | undefined }[],
  ): void {
    if (principal === undefined) return;
    for (const { topicId } of topics) this.check(principal, use, topicId ?? 0);
  }
}
