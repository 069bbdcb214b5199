/**
 * Decides which groups and members the holder of a token may use. Rights are granted per topic, not per group, so
 * access depends on the topics that a group consumes. On a server that checks no tokens, the principal is undefined and
 * everything is allowed.
 */
import type { TaskdError } from '../../base/errors.js';
import { topicIdOf } from '../../base/partition-key.js';
import { retryTopicNames } from '../../client/consumer/retry-ladder.js';
import type { Principal } from '../../rpc/access.js';
import type { taskd } from '../../wire/generated/messages.js';
import { mayUse, useProblem } from '../topic-rights.js';
import type { GroupTopics } from './broker-topics.js';
import type { Group } from './core/group.js';
import type { Member } from './core/member.js';

/**
 * Returns an error if the joining member subscribes to a topic that its token may not consume. Also returns an error if
 * it would take the place of a member that consumes such a topic.
 */
export function joinRefusal(
  principal: Principal | undefined,
  { group: name, topics, memberId, instanceId }: taskd.JoinGroupRequest,
  group: Group | undefined,
): TaskdError | undefined {
  if (principal === undefined) return undefined;
  const before = group?.members.get(memberId) ?? group?.memberOfInstance(instanceId);
  return topicsProblem(principal, name, topics) ?? memberRefusal(principal, before);
}

/** Returns an error if the member consumes a topic that the token does not allow. */
export function memberRefusal(principal: Principal | undefined, member: Member | undefined): TaskdError | undefined {
  if (principal === undefined || member === undefined) return undefined;
  return topicsProblem(principal, member.group, member.topics);
}

/**
 * Filters a joining member's topics down to those that its token may consume. Once `joinRefusal` has passed, this drops
 * only retry topics with legacy names. Those names are ambiguous, so such a topic may hold retries from an unrelated
 * topic (see `retryTopicNames`).
 */
export function joinedTopics(principal: Principal | undefined, topics: string[]): string[] {
  return principal === undefined ? topics : topics.filter((topic) => mayUse(principal, 'consume', topic));
}

/**
 * Returns a predicate that tells whether the caller may see a topic of a group. Servers and tokens with the `view`
 * right see all topics. Other tokens see only the topics that they may consume.
 */
export function groupSight(principal: Principal | undefined): (topic: string) => boolean {
  if (principal === undefined || principal.isServer || principal.rights.includes('view')) return () => true;
  return (topic) => mayUse(principal, 'consume', topic);
}

/**
 * True if the holder of the token may see `some` or `every` topic of the group. A group without topics is always shown.
 */
export function isGroupShown(
  principal: Principal | undefined,
  group: Group,
  topics: GroupTopics,
  which: 'some' | 'every',
): boolean {
  const names = new Set<string>();
  for (const member of group.members.values()) for (const topic of member.topics) names.add(topic);
  for (const id of new Set([...group.offsets.keys()].map(topicIdOf))) {
    const topic = topics.byId(id);
    if (topic !== undefined) names.add(topic.name);
  }
  return names.size === 0 || [...names][which](groupSight(principal));
}

function topicsProblem(principal: Principal, group: string, topics: readonly string[]): TaskdError | undefined {
  const refused = topics.filter((topic) => !mayUse(principal, 'consume', topic));
  if (refused.length === 0) return undefined;
  const retries = new Set(joinedTopics(principal, [...topics]).flatMap((topic) => retryTopicNames(group, topic)));
  const other = refused.find((topic) => !retries.has(topic));
  return other === undefined ? undefined : useProblem(principal, 'consume', other);
}
