/**
 * Notices partitions in which a group has lag and commits nothing. It compares samples, so a quiet topic and an old backlog
 * that shrinks are no problem. It counts the samples and not the time, so neither is a pause of this process. A record that
 * waits for its retry in place is no problem either, until it holds up the other keys.
 */
import { partitionOf, topicIdOf } from '../../../base/partition-key.js';
import { eachOf, type Sliced } from '../../../base/sliced.js';
import { type Hold, readOffsetNote } from '../../../model/offset-note.js';
import { groupStuckMs } from '../../../model/problem.js';
import { retriedTopic, retryTopicNames } from '../../../model/retry-ladder.js';
import type { GroupTopics } from './broker-topics.js';
import type { Group } from './core/group.js';
import { hasMissed } from './group-expiry.js';
import { partitionLag, reportedKeys } from './group-report.js';

export const sampleMs = 10_000;

/** A partition that has been behind, with this committed offset, in each sample since number `first`. */
interface Standing {
  readonly offset: number | undefined;
  readonly first: number;
  /** When that sample was taken. Wall clock. */
  readonly sinceMs: number;
}

/** The stuck partitions of one group in one topic, and in its retry topic. */
export interface Stuck {
  readonly group: string;
  readonly topic: string;
  lag: number;
  sinceMs: number;
  lastedMs: number;
  hasConsumer: boolean;
  /** True if a failed record holds up all keys of a partition. */
  isFull: boolean;
  /** The partitions whose unread records have expired, by the name of the topic or its retry topic. */
  readonly missed: Map<string, number[]>;
}

export class GroupProgress {
  readonly #topics: GroupTopics;
  #standing = new Map<Group, Map<number, Standing>>();
  #samples = 0;

  constructor(topics: GroupTopics) {
    this.#topics = topics;
  }

  /** True until a group that was stuck before this broker's start can have been found again. */
  get isWarmingUp(): boolean {
    return this.#samples <= groupStuckMs / sampleMs + 1;
  }

  /** Call this every `sampleMs`. */
  *sample(groups: Iterable<Group>, wallMs: number): Sliced {
    const standing = new Map<Group, Map<number, Standing>>();
    yield* eachOf(groups, (group) => {
      const before = this.#standing.get(group);
      const own = new Map<number, Standing>();
      for (const key of reportedKeys(group, this.#topics)) {
        const isBehind = partitionLag(group, key, this.#topics) > 0 && holdOf(group, key) !== 'retry';
        if (!isBehind && !hasMissed(group, key, this.#topics)) continue;
        const offset = group.offsets.get(key)?.offset;
        const known = before?.get(key);
        own.set(
          key,
          known !== undefined && known.offset === offset
            ? known
            : { offset, first: this.#samples + 1, sinceMs: wallMs },
        );
      }
      if (own.size > 0) standing.set(group, own);
    });
    this.#standing = standing;
    this.#samples++;
  }

  /** Visits those of `groups` that are stuck now. Expired records and full consumers count at once, without samples. */
  eachStuck(groups: Iterable<Group>, wallMs: number, visit: (stuck: Stuck) => void): Sliced {
    return eachOf(groups, (group) => {
      const standing = this.#standing.get(group);
      const byTopic = new Map<string, Stuck>();
      for (const key of new Set([...group.offsets.keys(), ...(standing?.keys() ?? [])])) {
        const known = standing?.get(key);
        const stands = known !== undefined && known.offset === group.offsets.get(key)?.offset;
        const { first, sinceMs } = stands ? known : { first: this.#samples, sinceMs: wallMs };
        const lastedMs = (this.#samples - first) * sampleMs;
        const lag = partitionLag(group, key, this.#topics);
        const hold = holdOf(group, key);
        const isMissed = hasMissed(group, key, this.#topics);
        const isStill = lastedMs >= groupStuckMs && lag > 0 && hold !== 'retry';
        const topic = isStill || isMissed || hold === 'full' ? this.#consumedTopic(group, key) : undefined;
        if (topic === undefined) continue;
        const stuck = byTopic.get(topic) ?? newStuck(group.name, topic, sinceMs);
        byTopic.set(topic, stuck);
        stuck.lag += lag;
        stuck.sinceMs = Math.min(stuck.sinceMs, sinceMs);
        stuck.lastedMs = Math.max(stuck.lastedMs, lastedMs);
        stuck.hasConsumer ||= group.ownerOf(key) !== undefined;
        stuck.isFull ||= hold === 'full';
        if (!isMissed) continue;
        const { name } = this.#topics.byId(topicIdOf(key))!;
        if (!stuck.missed.has(name)) stuck.missed.set(name, []);
        stuck.missed.get(name)!.push(partitionOf(key));
      }
      byTopic.forEach(visit);
    });
  }

  /** Undefined if the group has gone on to other topics. It keeps its offsets in the former ones. */
  #consumedTopic({ name: group, subscribedMs }: Group, key: number): string | undefined {
    const name = this.#topics.byId(topicIdOf(key))?.name;
    if (name === undefined || (subscribedMs.size > 0 && !subscribedMs.has(name))) return undefined;
    const origin = retriedTopic(name);
    return origin !== undefined && retryTopicNames(group, origin).includes(name) ? origin : name;
  }
}

function newStuck(group: string, topic: string, sinceMs: number): Stuck {
  return { group, topic, lag: 0, sinceMs, lastedMs: 0, hasConsumer: false, isFull: false, missed: new Map() };
}

/** What the partition's consumer has noted. A former consumer's note doesn't count. */
function holdOf(group: Group, key: number): Hold {
  return group.ownerOf(key) === undefined ? '' : readOffsetNote(group.offsets.get(key)?.metadata ?? '').hold;
}
