import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { commitPartitionsMax } from '../../../base/limits.js';
import { isPartition, partitionKey, partitionOf, topicIdOf } from '../../../base/partition-key.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { GroupTopics } from './broker-topics.js';
import { type CommitCall, offsetsWaitingMax } from './commit-queue.js';
import type { GroupCoordinator } from './coordinator.js';
import type { Group, StoredOffset } from './core/group.js';
import { offsetBytes } from './core/group-pieces.js';
import { offsetsCommitted } from './core/group-record.js';
import { hasMembers } from './core/group-shard.js';
import {
  beyondLog,
  busy,
  commitProblem,
  earlierTimeline,
  groupNameProblem,
  memberlessGroupsMax,
  metadataProblem,
  notOwned,
  refusedOffset,
  tooMany,
} from './group-rules.js';

type Commit = taskd.CommittedOffset.$Properties;
type Change = taskd.OffsetChange.$Properties;

/** Size limit for the offsets in one answer. It keeps the answer's Protobuf message below `metaBytesMax`. */
const answerBytesMax = 900_000;

/** Handles commits, requests for committed offsets, and resets. */
export class OffsetService {
  readonly #runtime: Runtime;
  readonly #topics: GroupTopics;

  constructor(runtime: Runtime, topics: GroupTopics) {
    this.#runtime = runtime;
    this.#topics = topics;
  }

  /**
   * Commits offsets, and replies once all accepted offsets are durable. Each offset is checked twice. The first check
   * keeps invalid offsets out of the log. The second happens when the record is read back, because the member might
   * have been removed from the group by then.
   */
  commit(coordinator: GroupCoordinator, request: taskd.CommitOffsetsRequest, call: CommitCall): void {
    const { commits, shard } = coordinator;
    const isWithoutMember = request.memberId === '';
    const problem =
      commitProblem(request) ??
      coordinator.refusal ??
      earlierTimeline(request, this.#topics.timelineStart) ??
      (isWithoutMember
        ? memberlessProblem(coordinator, request.group, call.peer.clientId, request.offsets.length)
        : undefined) ??
      (commits.waiting > offsetsWaitingMax ? busy(commits.waiting) : undefined);
    const verdict = problem !== undefined || isWithoutMember ? undefined : shard.judgeCommit(request);
    const refusal = problem ?? verdict?.refusal;
    if (refusal !== undefined) {
      call.fail(refusal);
      return;
    }
    const group = shard.groups.get(request.group);
    const member = group?.members.get(request.memberId);
    if (member !== undefined) coordinator.session(member)?.seen(this.#runtime.clock.monotonicMs());
    const results: taskd.CommitResult.$Properties[] = [];
    const taken: Commit[] = [];
    const isQuiet = !commits.hasPending(request.group);
    for (const offset of request.offsets) {
      const { topicId, partition } = whereOf(offset);
      const isFenced = verdict?.fenced.has(partitionKey(topicId, partition)) === true;
      const why = this.#commitProblem(offset) ?? (isFenced ? notOwned() : undefined);
      if (why !== undefined) results.push(refusedOffset(this.#runtime, topicId, partition, why));
      else if (isQuiet && isStored(group, offset)) results.push({ topicId, partition });
      else taken.push(offset);
    }
    if (taken.length === 0) call.reply({ results });
    else {
      commits.add(request, taken, call, results, group === undefined);
      if (isWithoutMember && group === undefined) coordinator.memberless.created(request.group, call.peer.clientId);
    }
  }

  /** Returns the committed offsets, including every commit that was answered before the request came. */
  fetch(coordinator: GroupCoordinator, request: taskd.FetchOffsetsRequest): taskd.FetchOffsetsResponse.$Properties {
    const refusal = groupNameProblem(request.group) ?? coordinator.refusal;
    if (refusal !== undefined) throw refusal;
    const group = coordinator.shard.groups.get(request.group);
    const stored = group?.offsets ?? new Map<number, StoredOffset>();
    const keys = request.partitions.length === 0 ? [...stored.keys()] : requestedKeys(request);
    const offsets: Commit[] = [];
    let bytes = 0;
    for (const key of keys) {
      const found = stored.get(key);
      if (found === undefined) continue;
      bytes += offsetBytes(found.metadata);
      if (bytes > answerBytesMax) {
        const message = `the response would exceed ${answerBytesMax} bytes: request fewer partitions`;
        throw new TaskdError(ErrorCode.TOO_LARGE, message);
      }
      offsets.push({ topicId: topicIdOf(key), partition: partitionOf(key), ...found });
    }
    const subscriptions = [...new Set(keys.filter((key) => !stored.has(key)).map(topicIdOf))].flatMap((topicId) => {
      const topic = this.#topics.byId(topicId)?.name ?? '';
      const sinceMs = group?.subscribedMs.get(topic);
      return sinceMs === undefined ? [] : [{ topic, sinceMs }];
    });
    return { offsets, subscriptions };
  }

  /**
   * Sets a group's offsets. The group must have no members. Resolves when the offsets are durable. For a dry run, only
   * checks the request and returns the changes.
   */
  async reset(
    coordinator: GroupCoordinator,
    request: taskd.ResetOffsetsRequest,
    clientId: string,
  ): Promise<taskd.ResetOffsetsResponse.$Properties> {
    const refusal =
      groupNameProblem(request.group) ??
      coordinator.refusal ??
      memberlessProblem(coordinator, request.group, clientId, 0);
    if (refusal !== undefined) throw refusal;
    const changes = await this.#changes(coordinator, request);
    // Check again that the topic exists. For a reset to a time, `#changes` reads the log from disk, and the topic might
    // have been deleted during that read.
    for (const change of changes) {
      const problem = this.#problem(change);
      if (problem !== undefined) throw problem;
    }
    if (request.dryRun || changes.length === 0) return { changes };
    const { group } = request;
    const offsets = changes.map(({ topicId, partition, to }) => ({
      topicId: topicId!,
      partition: partition!,
      offset: to!,
    }));
    const limitError = memberlessProblem(coordinator, group, clientId, offsets.length);
    if (limitError !== undefined) throw limitError;
    const written = coordinator.writeNew(group, offsetsCommitted({ group, offsets }));
    if (!coordinator.shard.groups.has(group)) coordinator.memberless.created(group, clientId);
    const verdict = await written;
    if (verdict.refusal !== undefined) throw verdict.refusal;
    return { changes };
  }

  /**
   * Checks one offset of a commit. Returns an error if the partition doesn't exist, the metadata is too long, or the
   * offset is beyond the end of the log. The last check is skipped while the partition is not active, because the end
   * of its log is then unknown.
   */
  #commitProblem(commit: Commit): TaskdError | undefined {
    const problem = this.#problem(commit);
    if (problem !== undefined) return problem;
    const { topicId, partition } = whereOf(commit);
    const logEnd = this.#topics.ends(topicId, partition)?.logEnd;
    const offset = commit.offset ?? 0;
    return logEnd === undefined || offset <= logEnd ? undefined : beyondLog(topicId, partition, offset, logEnd);
  }

  #problem(offset: Pick<Commit, 'topicId' | 'partition' | 'metadata'>): TaskdError | undefined {
    const { topicId, partition } = whereOf(offset);
    const topic = this.#topics.byId(topicId);
    if (topic !== undefined && partition < topic.partitions) return metadataProblem(offset.metadata ?? '');
    const message = `there is no partition ${partition} of a topic with id ${topicId}: was the topic deleted?`;
    return new TaskdError(ErrorCode.NOT_FOUND, message);
  }

  async #changes(coordinator: GroupCoordinator, request: taskd.ResetOffsetsRequest): Promise<Change[]> {
    const topic = this.#topics.named(request.topic);
    if (topic === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no topic "${request.topic}"`);
    const { topicId } = topic;
    const partitions =
      request.partitions.length === 0
        ? Array.from({ length: topic.partitions }, (_, i) => i)
        : [...new Set(request.partitions)];
    const beyond = partitions.find((partition) => partition >= topic.partitions);
    if (beyond !== undefined) {
      const message = `topic "${request.topic}" has ${topic.partitions} partitions, so there is no partition ${beyond}`;
      throw new TaskdError(ErrorCode.NOT_FOUND, message);
    }
    const changes: Change[] = [];
    for (const partition of partitions) {
      const to = await this.#resetTo(topicId, partition, request);
      const from = coordinator.shard.groups.get(request.group)?.offsets.get(partitionKey(topicId, partition))?.offset;
      changes.push(from === undefined ? { topicId, partition, to } : { topicId, partition, from, to });
    }
    return changes;
  }

  async #resetTo(
    topicId: number,
    partition: number,
    { to, timeMs, offset }: taskd.ResetOffsetsRequest,
  ): Promise<number> {
    const ends = this.#topics.ends(topicId, partition);
    if (ends === undefined) {
      const message = `partition ${partition} of topic ${topicId} is not active, so its first and last offset are not known`;
      throw new TaskdError(ErrorCode.NOT_READY, message);
    }
    const within = (wanted: number): number => Math.min(Math.max(wanted, ends.start), ends.end);
    switch (to) {
      case taskd.ResetTo.RESET_TO_START:
        return ends.start;
      case taskd.ResetTo.RESET_TO_END:
        return ends.end;
      case taskd.ResetTo.RESET_TO_TIME:
        return within(await this.#topics.offsetForTime(topicId, partition, timeMs));
      case taskd.ResetTo.RESET_TO_OFFSET:
        return within(offset);
      default:
        throw new TaskdError(ErrorCode.INVALID, `offsets cannot be reset to ${String(to)}`);
    }
  }
}

function whereOf({ topicId, partition }: Pick<Commit, 'topicId' | 'partition'>): {
  topicId: number;
  partition: number;
} {
  return { topicId: topicId ?? 0, partition: partition ?? 0 };
}

function isStored(group: Group | undefined, commit: Commit): boolean {
  const { topicId, partition } = whereOf(commit);
  const stored = group?.offsets.get(partitionKey(topicId, partition));
  return stored?.offset === (commit.offset ?? 0) && stored.metadata === (commit.metadata ?? '');
}

function memberlessProblem(
  coordinator: GroupCoordinator,
  name: string,
  clientId: string,
  partitions: number,
): TaskdError | undefined {
  const group = coordinator.shard.groups.get(name);
  if (group === undefined) {
    return (
      coordinator.limitError(name, memberlessGroupsMax, partitions) ?? coordinator.memberless.problem(name, clientId)
    );
  }
  return group.members.size > 0 ? hasMembers(name, group.members.size) : undefined;
}

function requestedKeys({ partitions }: taskd.FetchOffsetsRequest): number[] {
  const keys = new Set<number>();
  let count = 0;
  for (const each of partitions) {
    count += each.partitions?.length ?? 0;
    if (count > commitPartitionsMax) throw tooMany('a request for offsets', count);
    for (const partition of each.partitions ?? []) {
      if (isPartition(partition)) keys.add(partitionKey(each.topicId ?? 0, partition));
    }
  }
  return [...keys];
}
