/**
 * Coordinates the groups of one partition of `__groups`.
 *
 * States: reading (the log is being replayed, and every request fails with NOT_READY) → active → closed. If the log
 * can't be read any further, the coordinator ends in the state "lost".
 *
 * Every decision is first written as a record, and takes effect when the record is read back. Only then does a member
 * get a partition, or the answer to a commit. Offset commits are queued, and the queue is flushed before any other
 * record is written. After a batch is replayed:
 * 1. End the streams of removed members. (Each member keeps a stream open to the coordinator.)
 * 2. Send the new assignments on the members' streams.
 * 3. Tell the callers of `write` whether their records were applied (the *verdicts*).
 * 4. At the end of the event-loop turn, rebalance groups whose members or topics have changed.
 *
 * A heartbeat causes a record only if it reports that the member has released partitions. So nothing is written for a
 * group that doesn't change.
 *
 * Timeouts are used only to remove members. All timeouts restart when the coordinator becomes active. They also restart
 * when `tick` is called late, which means that this process was paused and could not receive heartbeats.
 */

import { addCount } from '../../../base/counts.js';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { groupBeatMs } from '../../../base/limits.js';
import { loggedText } from '../../../base/logged-error.js';
import type { Logger } from '../../../base/logger.js';
import { partitionKey, partitionOf, topicIdOf } from '../../../base/partition-key.js';
import { schedulerSessionMs, schedulersGroup } from '../../../model/group-partition.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { AgeClock } from '../../../runtime/age-clock.js';
import { formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { setBackMsMax } from '../../../storage/batch/append-time.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { TrimmableLog } from '../../../storage/state-machine/task-log.js';
import { knownTypes } from '../../../storage/state-machine/unknown-records.js';
import type { Assignor } from './assign/assignor.js';
import type { GroupTopics } from './broker-topics.js';
import { CommitQueue } from './commit-queue.js';
import type { Group } from './core/group.js';
import {
  GroupRecord,
  groupRemoved,
  memberJoined,
  memberOut,
  offsetsCommitted,
  partitionsReleased,
  targetChanged,
  topicGone,
} from './core/group-record.js';
import { GroupShard, type GroupVerdict, replaced, unknownMember } from './core/group-shard.js';
import type { Member } from './core/member.js';
import { partitionKeysOf, topicPartitionsOf } from './core/topic-partitions.js';
import { groupsToForget, offsetsKeptMs } from './group-expiry.js';
import { GroupLog, type GroupLogOptions } from './group-log.js';
import {
  earlierTimeline,
  groupFull,
  groupMembersMax,
  groupsMax,
  memberlessGroupsPerClientMax,
  notOwned,
  notReady,
  refusedOffset,
  releaseMs,
  sessionMs,
  stopping,
  tooManyGroups,
  tooManyMemberless,
} from './group-rules.js';
import { MemberSession, type MemberStream } from './member-session.js';
import type { Preference } from './own-scheduler.js';
import { TargetPlanner } from './target-planner.js';

/** The assignor that balances by the load that members report in their heartbeats. */
const byLoad = 'least-dispatched';

/** Approximate memory for the owner and the offset of one partition in one group. */
const partitionBytes = 300;

const Reason = taskd.MemberOutReason;

export class GroupCoordinator {
  readonly shard: GroupShard = new GroupShard();
  readonly commits: CommitQueue;
  readonly memberless: MemberlessGroups = new MemberlessGroups((name) => {
    const group = this.shard.groups.get(name);
    return group === undefined ? this.commits.hasPending(name) || this.#joining.has(name) : group.members.size === 0;
  });
  readonly #runtime: Runtime;
  readonly #topics: GroupTopics;
  readonly #log: GroupLog;
  readonly #sessions = new Map<Member, MemberSession>();
  /** Number of joins and offset resets being written, by group. They count towards the limits on groups and members. */
  readonly #joining = new Map<string, number>();
  readonly #planner: TargetPlanner;
  /** By group. */
  readonly #preferences = new Map<string, Preference | undefined>();
  readonly #removing = new Set<string>();
  readonly #ages: AgeClock;
  #state: 'reading' | 'active' | 'closed' | 'lost' = 'reading';
  #trouble: TaskdError | undefined;
  #activeSinceMs = 0;
  /** Number of groups that were forgotten, for metrics. */
  expiredTotal = 0;

  constructor(
    runtime: Runtime,
    partition: TrimmableLog,
    topics: GroupTopics,
    assignors: ReadonlyMap<string, Assignor>,
    options: GroupLogOptions = {},
  ) {
    this.#runtime = runtime;
    this.#topics = topics;
    this.#ages = new AgeClock(runtime.clock);
    const check = knownTypes(runtime, 'the log of the groups', GroupRecord);
    this.#log = new GroupLog(this.shard, partition, runtime.logger, options, check);
    this.commits = new CommitQueue(
      runtime,
      (records) => this.#log.write(records),
      (key) => refusedOffset(runtime, topicIdOf(key), partitionOf(key), notOwned()),
    );
    this.#planner = new TargetPlanner(runtime, assignors, topics, {
      write: (record) => this.write([record]),
      loadOf: (key, owner) => (owner === undefined ? 0 : (this.#sessions.get(owner)?.load.get(key) ?? 0)),
      preferenceOf: (group) => this.#preferences.get(group.name),
      isCurrent: (group) => this.#state === 'active' && this.shard.groups.get(group.name) === group,
    });
    this.shard.onReplayed = () => this.#replayed();
    this.shard.onCaughtUp = () => this.#caughtUp();
    this.shard.onTrouble = (error) => {
      this.#trouble = error;
    };
    this.shard.onLost = () => this.#lost();
  }

  /** The error to return for every request while this coordinator is unavailable; otherwise undefined. */
  get refusal(): TaskdError | undefined {
    if (this.#trouble !== undefined) return this.#trouble;
    if (this.#state === 'active') return undefined;
    return this.#state === 'reading' ? notReady() : stopping();
  }

  /** Counters for metrics, see `TargetPlanner`. */
  get planner(): { readonly rebalancesTotal: number; readonly movesTotal: number } {
    return this.#planner;
  }

  get memberCount(): number {
    return this.#sessions.size;
  }

  start(): void {
    this.#log.start();
  }

  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    const reason = stopping();
    this.commits.close(reason);
    for (const session of this.#sessions.values()) session.end(reason);
    this.#sessions.clear();
    this.#log.close(reason);
  }

  session(member: Member): MemberSession | undefined {
    return this.#sessions.get(member);
  }

  /** Writes all waiting commits, then `records`. Resolves with each record's replay verdict. */
  write(records: readonly NewRecord[]): Promise<readonly GroupVerdict[]> {
    this.commits.flush();
    return this.#log.write(records);
  }

  /** Returns an error if there is no room for the new `group`, because of the limit `most`, or for lack of memory. */
  limitError(group: string, most: number, partitions: number): TaskdError | undefined {
    const count = this.shard.groups.size + this.#joining.size + this.commits.newGroups;
    if (count >= most) return tooManyGroups(group);
    if (group === schedulersGroup) return undefined;
    return this.#runtime.tableRoom?.refusal('groups', () => count, partitions * partitionBytes);
  }

  /** Like `write`, for a record that might create `group`. During the write, `limitError` counts that group. */
  async writeNew(group: string, record: NewRecord): Promise<GroupVerdict> {
    addCount(this.#joining, group, 1);
    try {
      const [verdict] = await this.write([record]);
      return verdict!;
    } finally {
      addCount(this.#joining, group, -1);
    }
  }

  // ---- requests of members

  /** `request` must have passed `joinProblem`. */
  join(request: taskd.JoinGroupRequest, stream: MemberStream): void {
    const group = this.shard.groups.get(request.group);
    const refusal = this.refusal ?? earlierTimeline(request, this.#topics.timelineStart) ?? this.#full(request, group);
    if (refusal !== undefined) {
      stream.end(refusal);
      return;
    }
    const known = group?.members.get(request.memberId);
    if (known !== undefined) this.#sessions.get(known)?.seen(this.#runtime.clock.monotonicMs());
    addCount(this.#joining, request.group, 1);
    this.write([this.#joinRecord(request, stream)]).then(
      ([verdict]) => {
        addCount(this.#joining, request.group, -1);
        if (verdict!.refusal === undefined) this.#joined(request, stream);
        else stream.end(verdict!.refusal);
      },
      (error: unknown) => {
        addCount(this.#joining, request.group, -1);
        stream.end(error);
      },
    );
  }

  beat(beat: taskd.GroupBeat): void {
    const group = this.shard.groups.get(beat.group);
    const member = group?.members.get(beat.memberId);
    const session = member === undefined ? undefined : this.#sessions.get(member);
    if (group === undefined || session === undefined || this.#state !== 'active') return;
    const nowMs = this.#runtime.clock.monotonicMs();
    session.seen(nowMs);
    session.heard(beat.number, nowMs);
    session.beat(beat, new Set(partitionKeysOf(beat.owned)));
    this.#release(group, session);
  }

  /** Resolves when the member is no longer in the group. */
  async leave({ group, memberId }: taskd.LeaveGroupRequest): Promise<void> {
    if (this.refusal !== undefined) throw this.refusal;
    await this.write([memberOut({ group, memberId, reason: Reason.MEMBER_OUT_REASON_LEFT })]);
  }

  /** Moves a partition to a member. Resolves once the move is in the log, even if the partition isn't released yet. */
  async move({ group: name, memberId, topic: topicName, partition }: taskd.MovePartitionRequest): Promise<void> {
    if (this.refusal !== undefined) throw this.refusal;
    const group = this.shard.groups.get(name);
    const member = group?.members.get(memberId);
    const topic = this.#topics.named(topicName);
    if (member === undefined || topic === undefined || !member.topics.includes(topicName)) {
      const message = `no member "${memberId}" of the group "${name}" consumes the topic "${topicName}": see taskctl groups describe`;
      throw new TaskdError(ErrorCode.NOT_FOUND, message);
    }
    if (partition >= topic.partitions) {
      const message = `the topic "${topicName}" has no partition ${partition}: it has ${topic.partitions}`;
      throw new TaskdError(ErrorCode.NOT_FOUND, message);
    }
    const moves = [{ memberId, partitions: [{ topicId: topic.topicId, partitions: [partition] }] }];
    this.#preferences.get(name)?.movedByHand.set(partitionKey(topic.topicId, partition), memberId);
    await this.write([targetChanged({ group: name, moves })]);
  }

  // ---- time

  /**
   * Removes overdue members. Must be called several times a second. `wasLate` is true if this call comes much later
   * than planned, because this process was paused.
   */
  tick(nowMs: number, wasLate: boolean): void {
    if (this.#state !== 'active') return;
    this.#planner.planSoon();
    this.#log.tidy();
    for (const session of this.#sessions.values()) {
      if (wasLate) session.restartTimers(nowMs);
      const reason = session.overdue(nowMs);
      if (reason !== undefined) this.#removeMember(session, reason);
    }
  }

  /**
   * Must be called regularly. Forgets groups that are no longer used. Rebalances groups whose assignor balances by
   * load.
   */
  sweep(): void {
    if (this.#state !== 'active') return;
    for (const group of this.shard.groups.values()) if (group.assignor === byLoad) this.#planner.changed(group);
    const nowMs = this.#runtime.clock.wallMs();
    const keptMs = (group: Group): number => (group.offsets.size === 0 ? 0 : offsetsKeptMs);
    const unused: Group[] = [];
    for (const group of this.shard.groups.values()) {
      if (group.members.size > 0 || group.idleSince === 0 || this.#joining.has(group.name)) continue;
      if (this.#ages.isOlder(group.idleSinceMs, keptMs(group))) unused.push(group);
      else if (group.idleSinceMs > nowMs + setBackMsMax) this.#idleSinceNow(group);
    }
    for (const group of groupsToForget(unused, this.shard.groups.size, this.#topics))
      this.#forget(group, keptMs(group));
  }

  /** Sets the member that the plans of the group `name` prefer, if any. */
  prefer(name: string, preference: Preference | undefined): void {
    this.#preferences.set(name, preference);
    const group = this.shard.groups.get(name);
    if (group !== undefined) this.#planner.changed(group);
  }

  /** Must be called after topics were created or deleted, or got more partitions. */
  topicsChanged(): void {
    if (this.#state !== 'active') return;
    const gone = new Set<number>();
    for (const group of this.shard.groups.values()) {
      this.#planner.changed(group);
      for (const keys of [group.partitionKeys(), group.offsets.keys()]) {
        for (const key of keys) if (!this.#topics.has(topicIdOf(key))) gone.add(topicIdOf(key));
      }
    }
    if (gone.size > 0) this.#logFailure(this.write([...gone].map((topicId) => topicGone(topicId))));
  }

  // ---- internals

  #full(request: taskd.JoinGroupRequest, group: Group | undefined): TaskdError | undefined {
    if (group === undefined) {
      const partitions = request.topics.reduce((sum, name) => sum + (this.#topics.named(name)?.partitions ?? 0), 0);
      return this.limitError(request.group, groupsMax, partitions);
    }
    if (group.members.has(request.memberId)) return undefined;
    if (request.instanceId !== '' && group.memberOfInstance(request.instanceId) !== undefined) return undefined;
    const count = group.members.size + (this.#joining.get(request.group) ?? 0);
    if (count >= groupMembersMax) return groupFull(request.group);
    if (request.group === schedulersGroup) return undefined;
    return this.#runtime.tableRoom?.refusal('group members', () => this.memberCount);
  }

  #joinRecord(request: taskd.JoinGroupRequest, { peer }: MemberStream): NewRecord {
    const { group, memberId, instanceId, topics, memberEpoch } = request;
    return memberJoined({
      group,
      memberId,
      instanceId,
      topics,
      assignor: request.assignor || 'sticky',
      sessionTimeoutMs: sessionMs(request),
      releaseTimeoutMs: releaseMs(request),
      memberEpoch,
      clientId: request.clientId || peer.clientId,
      host: formatAddress(peer.address),
    });
  }

  #joined(request: taskd.JoinGroupRequest, stream: MemberStream): void {
    const group = this.shard.groups.get(request.group);
    const member = group?.members.get(request.memberId);
    if (group === undefined || member === undefined || this.#state !== 'active') {
      // The member has been removed again by a later record, or this process is stopping.
      const wasReplaced = group?.wasReplaced(request.memberId) === true;
      stream.end(
        this.refusal ?? (wasReplaced ? replaced(request.memberId) : unknownMember(request.group, request.memberId)),
      );
      return;
    }
    const nowMs = this.#runtime.clock.monotonicMs();
    const session = this.#sessionOf(member, nowMs);
    const held = new Set(request.memberEpoch === 0 ? [] : partitionKeysOf(request.owned));
    if (session.isReleaseOverdue(nowMs) && [...member.revoking.keys()].some((key) => held.has(key))) {
      // The member did not release its revoked partitions in time, so we stopped confirming its heartbeats. That made
      // it rejoin. There is no need to wait for its lease to expire (see `MemberSession.overdue`): a rejoining member
      // starts no work until it gets an assignment. So remove it now.
      stream.end(unknownMember(request.group, request.memberId));
      this.#removeMember(session, Reason.MEMBER_OUT_REASON_RELEASE_TIMEOUT);
      return;
    }
    const before = session.connect(stream, nowMs);
    before?.end(new TaskdError(ErrorCode.SUPERSEDED, 'this member has opened another stream'));
    stream.onClose(() => this.#closed(session, stream, request.leavesOnClose));
    for (const key of held) {
      if (member.owns(key)) continue;
      this.#removeMember(session, Reason.MEMBER_OUT_REASON_WRONG_CLAIM);
      return;
    }
    session.heldEpoch = request.memberEpoch;
    session.held = held;
    session.push();
    this.#release(group, session);
  }

  #closed(session: MemberSession, stream: MemberStream, leavesOnClose: boolean): void {
    if (!session.disconnect(stream)) return;
    // Shorten the member's session timeout, except in three cases in which the member will probably reconnect:
    // - The member has an instance id, so it may be restarting.
    // - This server asked the member to disconnect.
    // - This coordinator became active within the last session timeout.
    const nowMs = this.#runtime.clock.monotonicMs();
    const { instanceId, sessionTimeoutMs } = session.member;
    if (instanceId !== '' || stream.peer.isSentAway || nowMs - this.#activeSinceMs <= sessionTimeoutMs) return;
    session.peerClosed(nowMs);
    if (leavesOnClose) this.#removeMember(session, Reason.MEMBER_OUT_REASON_DISCONNECTED);
  }

  #release(group: Group, session: MemberSession): void {
    const { member } = session;
    if (session.isReleasePending || member.revoking.size === 0) return;
    const memberEpoch = session.heldEpoch;
    const keys = group.releasedBy(member, memberEpoch, session.held);
    if (keys.length === 0) return;
    session.isReleasePending = true;
    const { memberId } = member;
    const partitions = topicPartitionsOf(keys);
    const written = this.write([partitionsReleased({ group: group.name, memberId, memberEpoch, partitions })]);
    this.#logFailure(written, (isWritten) => {
      session.isReleasePending = false;
      // After a failure, leave the retry to the next heartbeat. An immediate retry could loop and block the process.
      if (isWritten && this.#sessions.get(member) === session) this.#release(group, session);
    });
  }

  #removeMember(session: MemberSession, reason: taskd.MemberOutReason): void {
    const { member } = session;
    if (session.isRemovalPending) return;
    session.isRemovalPending = true;
    const { group, memberId, joinEpoch } = member;
    this.#logFailure(this.write([memberOut({ group, memberId, reason, joinEpoch })]), () => {
      session.isRemovalPending = false;
    });
  }

  #forget(group: Group, keptMs: number): void {
    if (this.#removing.has(group.name)) return;
    this.#removing.add(group.name);
    const record = groupRemoved({ group: group.name, idleSince: group.idleSince, keptMs });
    this.#logFailure(this.write([record]), () => {
      this.#removing.delete(group.name);
      if (this.shard.groups.get(group.name) !== group) this.expiredTotal++;
    });
  }

  /** Resets `idleSinceMs` to now, by writing an empty commit. Needed if a wrong clock has put it in the future. */
  #idleSinceNow({ name }: Group): void {
    this.#logFailure(this.write([offsetsCommitted({ group: name, offsets: [] })]));
  }

  // ---- the log

  #caughtUp(): void {
    this.#trouble = undefined;
    if (this.#state !== 'reading') return;
    this.#state = 'active';
    const nowMs = this.#runtime.clock.monotonicMs();
    this.#activeSinceMs = nowMs;
    for (const group of this.shard.groups.values()) {
      for (const member of group.members.values()) this.#sessionOf(member, nowMs);
    }
    this.topicsChanged();
  }

  #replayed(): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    for (const group of this.shard.touched) {
      const { gone, members } = group.changes;
      if (this.#state === 'active') {
        for (const [member, reason] of gone) this.#memberRemoved(member, reason);
        for (const member of members) {
          const session = this.#sessionOf(member, nowMs);
          session.changed(nowMs);
          session.push();
        }
        this.#planner.replayed(group);
      }
      gone.clear();
      members.clear();
    }
    this.shard.touched.clear();
  }

  #memberRemoved(member: Member, reason: taskd.MemberOutReason | 'replaced'): void {
    logRemoval(this.#runtime.logger, member, reason);
    const session = this.#sessions.get(member);
    this.#sessions.delete(member);
    if (session === undefined) return;
    if (reason === 'replaced') session.end(replaced(member.memberId));
    else if (reason === Reason.MEMBER_OUT_REASON_LEFT) session.end();
    else session.end(outBecause(member, reason));
  }

  #sessionOf(member: Member, nowMs: number): MemberSession {
    let session = this.#sessions.get(member);
    if (session === undefined) {
      session = new MemberSession(member, nowMs, groupBeatMs);
      this.#sessions.set(member, session);
    }
    return session;
  }

  #lost(): void {
    const message =
      'the log of the consumer groups cannot be read any further: see docs/reference/procedures/repair.md';
    this.#trouble = new TaskdError(ErrorCode.DATA_LOSS, message);
    this.commits.close(this.#trouble);
    for (const session of this.#sessions.values()) session.end(this.#trouble);
    this.#sessions.clear();
    this.#state = 'lost';
  }

  /** Calls `done` when a background write ends, and logs a failure. Doesn't retry: a later tick or heartbeat does. */
  #logFailure(write: Promise<readonly GroupVerdict[]>, done: (isWritten: boolean) => void = () => {}): void {
    write.then(
      () => done(true),
      (error: unknown) => {
        done(false);
        if (this.#state !== 'active') return;
        this.#runtime.logger.warn({ error: loggedText(error) }, 'a consumer group record could not be written');
      },
    );
  }
}

/**
 * Limits how many groups without members each client may create, so that one client can't use up the shared limit,
 * `memberlessGroupsMax`. Such a group is created by a commit without a member id, or by a reset of offsets.
 *
 * Creators are tracked by client id, and only in memory. So groups from before this process started count only towards
 * the shared limit.
 */
export class MemberlessGroups {
  /** By group: the id of the client that created it. */
  readonly #creators = new Map<string, string>();
  readonly #isMemberless: (group: string) => boolean;

  /** `isMemberless` returns true if the group exists or is being created, and has no members. */
  constructor(isMemberless: (group: string) => boolean) {
    this.#isMemberless = isMemberless;
  }

  /**
   * Returns a QUOTA error if the client can't create `group` because it has reached its limit. Groups that were deleted
   * or have members don't count, and this method removes them from `#creators`.
   */
  problem(group: string, clientId: string): TaskdError | undefined {
    let count = 0;
    for (const [name, creator] of this.#creators) {
      if (!this.#isMemberless(name)) this.#creators.delete(name);
      else if (creator === clientId && name !== group) count++;
    }
    return count >= memberlessGroupsPerClientMax ? tooManyMemberless(group, clientId) : undefined;
  }

  /**
   * Records the client as the group's creator. Call this as soon as the write that creates the group has been started.
   * If several clients race to create the group, the first one counts as its creator.
   */
  created(group: string, clientId: string): void {
    if (!this.#creators.has(group)) this.#creators.set(group, clientId);
  }
}

function outBecause(member: Member, reason: taskd.MemberOutReason): TaskdError {
  const { group, memberId, sessionTimeoutMs, releaseTimeoutMs } = member;
  const why: Partial<Record<taskd.MemberOutReason, string>> = {
    [Reason.MEMBER_OUT_REASON_SESSION_TIMEOUT]: `sent no heartbeat for ${sessionTimeoutMs} ms`,
    [Reason.MEMBER_OUT_REASON_RELEASE_TIMEOUT]: `did not release its revoked partitions within ${releaseTimeoutMs} ms`,
    [Reason.MEMBER_OUT_REASON_DISCONNECTED]: 'closed its connection',
    [Reason.MEMBER_OUT_REASON_WRONG_CLAIM]: 'claimed partitions that it does not own',
  };
  const message = `member "${memberId}" of group "${group}" ${why[reason] ?? 'was removed'}: drop all partitions and join again with epoch 0`;
  return new TaskdError(ErrorCode.UNKNOWN_MEMBER, message);
}

/** Logs that a member was removed. The line is a warning if a scheduler has missed its heartbeats. */
function logRemoval(logger: Logger, { group, memberId }: Member, reason: taskd.MemberOutReason | 'replaced'): void {
  const why =
    typeof reason === 'string' ? reason : taskd.MemberOutReason[reason].replace('MEMBER_OUT_REASON_', '').toLowerCase();
  if (group !== schedulersGroup || why !== 'session_timeout') {
    logger.info({ group, memberId, why }, 'a member was removed from its consumer group');
    return;
  }
  const cause = `it has crashed, was cut off, or did not run for ${schedulerSessionMs} ms`;
  const remedy = 'if this repeats, check its CPU, memory and network';
  logger.warn(
    { memberId, why, movesShards: true },
    `a scheduler was removed from its group and loses its shards, because ${cause}: ${remedy}`,
  );
}
