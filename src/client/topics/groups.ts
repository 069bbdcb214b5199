import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { checkBoolean, isCount } from '../../base/option-values.js';
import { checkNotMisplaced, checkOptions, type OptionNames, shown } from '../../base/options.js';
import { failureIn } from '../../link/dead-records/failure.js';
import { Deadline } from '../../link/deadline.js';
import { LeaderCaller } from '../../link/group/leader-caller.js';
import type { BrokerNetwork } from '../../link/topic-directory.js';
import { checkName } from '../../model/job-definition.js';
import { retryTopicName } from '../../model/retry-ladder.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { describeGroup, listGroups, movePartition, removeGroup, resetOffsets } from '../../net/wire/methods.js';
import { formatAddress } from '../../runtime/net.js';
import { pageSize } from '../../runtime/paging.js';
import type { TopicPartition } from '../consumer/open-partition.js';
import { type CheckedPosition, checkPartitions, checkPosition, type Position } from '../consumer/positions.js';
import { readTopic } from '../consumer/read-topic.js';
import { Topics } from './topics.js';

/** The state of a consumer group. `MOVING` means that some partitions are being moved from one member to another. */
export type GroupState = 'EMPTY' | 'STABLE' | 'MOVING';

/** A consumer group as `groups.list` returns it. `groups.describe` has the details. */
export interface GroupSummary {
  /** The name that consumers give as their option `group`. */
  readonly name: string;
  /** Whether the group is empty, stable, or moving partitions between its members. */
  readonly state: GroupState;
  /** Number of consumers that are in the group now. */
  readonly members: number;
  /** How partitions are distributed among the members, as in the consumers' option `assignor`. */
  readonly assignor: string;
  /** Only in a list for one topic: the number of its records that the group has not committed yet. */
  readonly lag?: number;
}

/** The options of `groups.list`. */
export interface GroupListOptions {
  /** Only groups that read this topic, or have offsets in it. Each group then has its `lag` there. */
  readonly topic?: string;
}

const listNames: OptionNames<GroupListOptions> = { topic: true };

/** One consumer in a group, as the broker sees it. */
export interface GroupMemberInfo {
  /** Identifies the member within its group. `groups.move` takes it. */
  readonly memberId: string;
  /** The consumer's `instanceId` option; empty if the consumer didn't set it. */
  readonly instanceId: string;
  /** The `clientId` of the client that created the consumer. */
  readonly clientId: string;
  /** The address from which the member has connected. */
  readonly host: string;
  /** The names of the topics that the member wants to read. */
  readonly topics: readonly string[];
  /** The partitions that are assigned to the member now. */
  readonly partitions: readonly TopicPartition[];
  /** Milliseconds since the member's last heartbeat. */
  readonly heardAgoMs: number;
}

/** A group's progress in one partition. */
export interface GroupPartitionInfo extends TopicPartition {
  /** Offset of the next record to consume; undefined if nothing was committed. */
  readonly committed: number | undefined;
  /** Offset of the oldest record that the partition still has. */
  readonly logStart: number;
  /** Offset after the partition's newest record. */
  readonly logEnd: number;
  /** Number of records that the group has not committed yet. */
  readonly lag: number;
  /** The member that consumes the partition; empty if there is none. */
  readonly memberId: string;
}

/** What `groups.describe` returns: a consumer group's members, and its progress in each partition. */
export interface GroupDescription {
  /** The name that consumers give as their option `group`. */
  readonly name: string;
  /** Whether the group is empty, stable, or moving partitions between its members. */
  readonly state: GroupState;
  /** How partitions are distributed among the members, as in the consumers' option `assignor`. */
  readonly assignor: string;
  /** Number of records that the group has not committed yet, in all partitions together. */
  readonly lag: number;
  /** The consumers that are in the group now. */
  readonly members: readonly GroupMemberInfo[];
  /** The group's offset, lag and consumer in each partition. */
  readonly partitions: readonly GroupPartitionInfo[];
}

/** Tells `groups.reset` which offsets to move, and to where. */
export interface OffsetReset {
  /** The name of the topic whose offsets are moved. */
  readonly topic: string;
  /** Where the group goes on: at the beginning or the end of each partition, at a time, or at an offset. */
  readonly to: Position;
  /** The numbers of the partitions whose offsets are moved. An empty list moves none. Default: all partitions. */
  readonly partitions?: readonly number[];
  /** True: reports the changes without making them. */
  readonly dryRun?: boolean;
}

const resetNames: OptionNames<OffsetReset> = { topic: true, to: true, partitions: true, dryRun: true };

/** How `groups.reset` has moved a group's offset in one partition, or would move it in a dry run. */
export interface OffsetChange {
  /** The partition's number within the topic, from 0. */
  readonly partition: number;
  /** The committed offset before the reset. Undefined if the group had committed none. */
  readonly from: number | undefined;
  /** The offset of the record with which the group goes on. */
  readonly to: number;
}

const deadlineMs = 15_000;
const pageGroups = 1_000;

const stateNames: Readonly<Record<number, GroupState>> = {
  [taskd.GroupState.GROUP_STATE_EMPTY]: 'EMPTY',
  [taskd.GroupState.GROUP_STATE_STABLE]: 'STABLE',
  [taskd.GroupState.GROUP_STATE_MOVING]: 'MOVING',
};

/** Lists, describes, resets and removes consumer groups. */
export class Groups {
  readonly #network: BrokerNetwork;
  readonly #leaders: LeaderCaller;

  /** @internal */
  constructor(network: BrokerNetwork) {
    this.#network = network;
    this.#leaders = new LeaderCaller(network);
  }

  /** All groups whose names begin with `prefix`, sorted by name. */
  async list(prefix = '', options: GroupListOptions = {}): Promise<readonly GroupSummary[]> {
    if (typeof prefix !== 'string') {
      throw invalid(`the prefix is ${shown(prefix)}: give a string, and put topic into the second argument`);
    }
    checkOptions(options, 'groups.list', listNames);
    const { topic } = options;
    if (topic !== undefined) checkName(topic, 'the topic');
    const deadline = new Deadline(this.#network.runtime.clock, deadlineMs);
    const { topicId, partitions } = await this.#leaders.groups(deadline);
    // By name, because a broker is asked twice if it becomes the leader of another partition during this call.
    const found = new Map<string, GroupSummary>();
    const asked = new Set<string>();
    const limit = pageSize(this.#network.runtime, pageGroups);
    for (let partition = 0; partition < partitions; partition++) {
      const address = this.#network.topics.leader(topicId, partition);
      // A broker lists the groups of all partitions that it leads, so ask each broker only once. If a partition has no
      // leader, the request below waits until it has a leader.
      if (address !== undefined && asked.has(formatAddress(address))) continue;
      if (address !== undefined) asked.add(formatAddress(address));
      for (let after = ''; ;) {
        const request = { prefix, after, limit, ...(topic !== undefined && { topic }) };
        const { groups } = await this.#leaders.askLeader({ topicId, partition }, listGroups, request, deadline);
        deadline.renew();
        for (const summary of groups.map(summaryOf)) found.set(summary.name, summary);
        if (groups.length < limit) break;
        after = groups.at(-1)!.group ?? '';
      }
    }
    return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /**
   * Returns the group's members and offsets. Rejects with NOT_FOUND if the group was removed, has expired, or never had
   * a member.
   */
  async describe(name: string): Promise<GroupDescription> {
    checkName(name, 'the group');
    const members: taskd.IGroupMember[] = [];
    const offsets: taskd.IGroupOffset[] = [];
    let answer: taskd.DescribeGroupResponse;
    // A large group arrives in several pages. The group may change between two pages.
    do {
      const { topicId, partition } = offsets.at(-1) ?? {};
      const afterMember = members.at(-1)?.memberId ?? '';
      const request = { group: name, afterMember, afterTopicId: topicId ?? 0, afterPartition: partition ?? 0 };
      answer = await this.#leaders.askCoordinator(name, describeGroup, request, deadlineMs);
      members.push(...answer.members);
      offsets.push(...answer.offsets);
    } while (answer.more && answer.members.length + answer.offsets.length > 0);
    const { state, assignor } = summaryOf(answer.summary ?? {});
    const topics = new Map(offsets.map(({ topicId, topic }) => [topicId ?? 0, topic ?? '']));
    const partitions = offsets.map((offset) => partitionOf(offset as taskd.GroupOffset));
    return {
      name,
      state,
      assignor,
      lag: partitions.reduce((sum, { lag }) => sum + lag, 0),
      members: members.map((member) => memberOf(member as taskd.GroupMember, topics)),
      partitions,
    };
  }

  /**
   * Changes the committed offsets of a group. The change is on disk when this resolves. Rejects with CONFLICT while the
   * group has members. Returns all selected partitions, including those whose offset did not change.
   */
  async reset(name: string, options: OffsetReset, misplaced?: never): Promise<readonly OffsetChange[]> {
    checkNotMisplaced(misplaced, 'groups.reset', 'two', 'put dryRun into the second argument, beside topic');
    checkName(name, 'the group');
    checkOptions(options, 'groups.reset', resetNames);
    const { topic, dryRun = false } = options;
    checkBoolean(dryRun, 'dryRun');
    const partitions = checkPartitions(options.partitions, 'partitions');
    const to = checkPosition(options.to, 'to');
    checkName(topic, 'the topic');
    // In the request, an empty list means all partitions.
    if (partitions?.length === 0) return [];
    const request = { group: name, topic, partitions: [...(partitions ?? [])], dryRun, ...target(to) };
    const { changes } = await this.#leaders.askCoordinator(name, resetOffsets, request, deadlineMs);
    return changes.map((change) => ({
      partition: change.partition ?? 0,
      from: Object.hasOwn(change, 'from') ? (change.from ?? undefined) : undefined,
      to: change.to ?? 0,
    }));
  }

  /**
   * Assigns a partition to another member of the group. The assignment lasts until the group's assignor moves the
   * partition again.
   */
  async move(name: string, topic: string, partition: number, memberId: string): Promise<void> {
    checkName(name, 'the group');
    if (!isCount(partition)) throw invalid(`the partition is ${shown(partition)}: give a whole number of 0 or more`);
    await this.#leaders.askCoordinator(name, movePartition, { group: name, memberId, topic, partition }, deadlineMs);
  }

  /**
   * Deletes a group, its offsets and its retry topics, but not its dead letters. Rejects with CONFLICT while the group
   * has members. Retries that aren't due yet end up in the topic `dlq.delay`. Delete a group before the topics that it
   * reads, or its empty retry topics stay.
   */
  async remove(name: string): Promise<void> {
    await this.removeAndListKept(name);
  }

  /**
   * Like `remove`. Returns the topics that are named like the group's retry topics, but were not deleted.
   * @internal
   */
  async removeAndListKept(name: string): Promise<readonly string[]> {
    checkName(name, 'the group');
    const deadline = new Deadline(this.#network.runtime.clock, deadlineMs);
    try {
      await this.#leaders.askCoordinator(name, removeGroup, { group: name }, deadline);
    } catch (error) {
      // An earlier call may have been interrupted after it deleted the group. If retry topics are left, delete them and
      // report success.
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      const { removed, kept } = await this.#removeRetries(name);
      // A try whose answer was lost may have deleted the group too.
      if (removed === 0 && !deadline.mayHaveChanged) throw error;
      return kept;
    }
    return (await this.#removeRetries(name)).kept;
  }

  /**
   * Deletes the group's retry topics. If they remained, a new group with the same name would consume the old retries.
   * `kept` omits topics that are named after another group.
   */
  async #removeRetries(group: string): Promise<{ removed: number; kept: string[] }> {
    const topics = new Topics(this.#network.topics);
    const prefix = retryTopicName(group, '');
    const names = new Set((await topics.list()).map(({ name }) => name));
    // Retry topics that taskd's first release created have ambiguous names. For example, `retry.a.b.c` could belong to
    // the group `a` or to the group `a.b`.
    const others = (await this.list(`${group}.`)).map(({ name }) => `retry.${name}.`);
    let removed = 0;
    const kept: string[] = [];
    for (const name of names) {
      if (!name.startsWith(prefix)) continue;
      const origin = name.slice(prefix.length);
      const isOthersName = others.some((other) => name.startsWith(other));
      // Users may give their own topics such names too, so the records decide. The name decides only for an empty topic.
      if ((await this.#holdsOnlyRetries(name, group, origin)) ?? (names.has(origin) && !isOthersName)) {
        await topics.remove(name);
        removed++;
      } else if (!isOthersName) kept.push(name);
    }
    return { removed, kept };
  }

  /** True if all records of the topic `name` are the group's retries from `origin`. Undefined if it has no records. */
  async #holdsOnlyRetries(name: string, group: string, origin: string): Promise<boolean | undefined> {
    let isOwn: boolean | undefined;
    await readTopic(this.#network, name, {}, ({ headers }) => {
      const failure = failureIn(headers);
      isOwn = failure?.group === group && failure.topic === origin;
      return isOwn;
    });
    return isOwn;
  }

  /** `client.close` calls this to end the calls to the groups' coordinators. You don't need to call it. */
  close(): void {
    this.#leaders.close();
  }
}

function target(to: CheckedPosition): { to: taskd.ResetTo; timeMs?: number; offset?: number } {
  if (to === 'earliest') return { to: taskd.ResetTo.RESET_TO_START };
  if (to === 'latest') return { to: taskd.ResetTo.RESET_TO_END };
  if ('timeMs' in to) return { to: taskd.ResetTo.RESET_TO_TIME, timeMs: to.timeMs };
  return { to: taskd.ResetTo.RESET_TO_OFFSET, offset: to.offset };
}

function summaryOf(summary: taskd.IGroupSummary): GroupSummary {
  const { group, state, members, assignor } = summary;
  return {
    name: group ?? '',
    state: stateNames[state ?? 0] ?? 'EMPTY',
    members: members ?? 0,
    assignor: assignor ?? '',
    ...(Object.hasOwn(summary, 'topicLag') && { lag: summary.topicLag! }),
  };
}

function memberOf(member: taskd.GroupMember, topicNames: ReadonlyMap<number, string>): GroupMemberInfo {
  const { memberId, instanceId, clientId, host, topics, assigned, beatAgeMs } = member;
  const partitions = assigned.flatMap(({ topicId, partitions: of }) =>
    (of ?? []).map((partition) => ({ topic: topicNames.get(topicId ?? 0) ?? `#${topicId}`, partition })),
  );
  return { memberId, instanceId, clientId, host, topics, partitions, heardAgoMs: beatAgeMs };
}

function partitionOf(offset: taskd.GroupOffset): GroupPartitionInfo {
  const { topic, partition, logStart, logEnd, lag, memberId } = offset;
  // Read through `hasOwn`: an absent optional field inherits the value 0 from the message's prototype.
  const committed = Object.hasOwn(offset, 'committed') ? (offset.committed ?? undefined) : undefined;
  return { topic, partition, committed, logStart, logEnd, lag, memberId };
}
