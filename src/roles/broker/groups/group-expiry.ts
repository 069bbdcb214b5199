/**
 * Decides which groups without members are forgotten. A forgotten group starts anew, so it would read the kept records a
 * second time, and would never learn that unread ones have expired. So a group stays while its offsets matter.
 */
import { partitionOf, topicIdOf } from '../../../base/partition-key.js';
import type { GroupTopics } from './broker-topics.js';
import type { Group } from './core/group.js';

/** A group that has offsets stays at least this long without members, measured by the timestamps of the log. */
export const offsetsKeptMs: number = 7 * 24 * 60 * 60 * 1_000;

/**
 * A coordinator keeps no group beyond `offsetsKeptMs` while it has more groups than this. Otherwise programs that name a
 * new group at each start would use up `groupsMax`.
 */
export const roomyGroupsMax = 1_000;

/**
 * Returns those of `unused` to forget. They have had no members for `offsetsKeptMs`, or have no offsets. `count` is the
 * number of all groups of the coordinator.
 */
export function groupsToForget(unused: readonly Group[], count: number, topics: GroupTopics): Group[] {
  const needless: Group[] = [];
  const needed: Group[] = [];
  for (const group of unused) (offsetsMatter(group, topics) ? needed : needless).push(group);
  const excess = Math.max(0, count - needless.length - roomyGroupsMax);
  return [...needless, ...needed.sort((a, b) => a.idleSince - b.idleSince).slice(0, excess)];
}

/** True if records that the group hasn't consumed were deleted. False if it has no offset in the partition. */
export function hasMissed(group: Group, key: number, topics: GroupTopics): boolean {
  const offset = group.offsets.get(key)?.offset;
  return offset !== undefined && offset < (topics.ends(topicIdOf(key), partitionOf(key))?.deletedEnd ?? 0);
}

function offsetsMatter(group: Group, topics: GroupTopics): boolean {
  for (const key of group.offsets.keys()) {
    const ends = topics.ends(topicIdOf(key), partitionOf(key));
    if (ends === undefined || ends.recordsEnd > Math.max(1, ends.start) || hasMissed(group, key, topics)) return true;
  }
  return false;
}
