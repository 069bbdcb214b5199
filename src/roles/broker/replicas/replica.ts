/**
 * This broker's replica of one partition. Decides when the replica gets Raft timer ticks, when it leads, and when it is
 * repaired.
 *
 * The leader of `__cluster` is the *leading broker*. Every other partition moves its leadership to that broker: the
 * replica on the leading broker campaigns immediately. If that replica's log is behind, another replica wins the
 * election, sends the missing records, and hands over leadership.
 *
 * A replica *sleeps* while its partition is idle: the partition's leader is on the leading broker, and has nothing to
 * send. A sleeping replica gets no ticks. An idle partition sends no heartbeats of its own, and relies on those of
 * `__cluster`. An awake replica follows Raft's usual timeouts. Safety never depends on ticks.
 *
 * ```
 *  intact ──a batch can't be read──▶ damaged ──another broker leads──▶ emptied ──caught up──▶ intact
 *    └────a write or sync fails──▶ failed, until the next start
 * ```
 *
 * A *damaged* replica doesn't campaign, but it still votes. An *emptied* replica has replaced its damaged log by an
 * empty one. It neither campaigns nor votes until it has caught up. Note that the Raft flag `HardState.isDamaged` is
 * set for an emptied replica, not for a damaged one.
 */

import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Logger } from '../../../base/logger.js';
import { partitionKey } from '../../../base/partition-key.js';
import { thrownMessage } from '../../../base/thrown.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Gap } from '../../../storage/log/gaps.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import type { Raft } from '../../../storage/raft/raft.js';
import { notLeading } from '../partitions/partition-errors.js';
import { newGaps } from '../partitions/scrub.js';
import { clusterTopic } from '../topics/cluster-shard.js';
import { maskOf } from './entries.js';
import { Leading } from './leading.js';
import { type DriverHost, RaftDriver } from './raft-driver.js';
import type { Outgoing } from './raft-wire.js';
import { waitsForRoom, withRoom } from './replica-log.js';
import { readStored } from './stored-log.js';

const { ReplicaKind: Kind } = taskd;

/** A leader stays awake for this many ticks after its last work, so that the followers learn what is committed. */
const leaderTicks = 6;
/** Ticks for which a follower stays awake after a vote request or a REPLICA_ASK. Longer than an election timeout. */
const followerTicks = 25;
/** Average interval at which a damaged replica sends REPLICA_ASK, to make a leader contact it. */
const askTicks = 10;
/** A partition with at most this many records counts as new. Elections and changes of the voters write a few. */
const newEndMax = 8;

export interface ReplicaHost extends DriverHost {
  readonly logger: Logger;
  /** The leading broker, if it is known. */
  readonly leader: number | undefined;
  /** The other brokers from which heartbeats arrive. */
  readonly peersUp: readonly number[];
  send(to: number, message: Outgoing): void;
  /**
   * Calls the replica's `pump` in this turn of the event loop. Then calls its `tick` regularly, until `tick` returns
   * false.
   */
  wake(replica: Replica): void;
  /** Called just before this replica stops leading a partition that the broker is serving. */
  lost(): void;
}

export class Replica {
  readonly topicId: number;
  readonly partition: number;
  readonly key: number;
  readonly #host: ReplicaHost;
  /** On a leader: the last message from each follower, by broker id. */
  readonly #followers = new Map<number, Pick<taskd.ReplicaMessage, 'logStart' | 'boot'>>();
  #log: PartitionLog;
  /** Undefined while the log is being read or replaced, and if it can't be read. */
  #driver: RaftDriver | undefined;
  #leading: Leading | undefined;
  #waiting: { resolve(leading: Leading): void; reject(error: Error): void } | undefined;
  #damage: string | undefined;
  #failure: string | undefined;
  #repairing: Promise<void> | undefined;
  #ticksLeft = 0;
  /** True if the leader's last append showed that this replica is missing committed records. */
  #isBehind = false;
  /** The committed end that the leader's last append named. */
  #leaderEnd = 0;
  #isStopped = false;

  private constructor(host: ReplicaHost, log: PartitionLog) {
    this.topicId = log.topicId;
    this.partition = log.partition;
    this.key = partitionKey(log.topicId, log.partition);
    this.#host = host;
    this.#log = log;
  }

  static async open(host: ReplicaHost, log: PartitionLog): Promise<Replica> {
    const replica = new Replica(host, log);
    await replica.#load();
    return replica;
  }

  get raft(): Raft<Uint8Array> | undefined {
    return this.#driver?.raft;
  }

  get log(): PartitionLog {
    return this.#driver?.disk.log ?? this.#log;
  }

  get isLeading(): boolean {
    return this.#leading !== undefined;
  }

  /** Why this replica is currently unfit to lead. Undefined if it has no problem. */
  get problem(): 'replicaFailed' | 'replicaDamaged' | 'replicaBehind' | 'replicaDiskFull' | undefined {
    const { raft, log } = this;
    if (this.#failure !== undefined) return 'replicaFailed';
    if (this.#damage !== undefined) return 'replicaDamaged';
    if (raft === undefined || log.keeper.state.raft!.isDamaged) return 'replicaBehind';
    // Another broker may win the first election of a new partition. That is no reason to give up leading all others.
    const isNew = this.#host.leader === raft.id && Math.max(log.logEnd, this.#leaderEnd) <= newEndMax;
    if ((this.#isBehind || !this.#isVoter) && !isNew) return 'replicaBehind';
    return waitsForRoom(log) ? 'replicaDiskFull' : undefined;
  }

  /** If false, this replica asks for no votes, but still votes. A damaged replica never asks for votes. */
  set mayCampaign(may: boolean) {
    if (this.#driver !== undefined) this.#driver.mayCampaign = may && this.#damage === undefined;
  }

  /** Resolves when this replica leads and all its batches are committed. Rejects if `release` is called before that. */
  lead(): Promise<Leading> {
    this.release();
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      this.#host.wake(this);
    });
  }

  /** Takes the log back from the `Partition` that is using it, and rejects a pending `lead` call. */
  release(): void {
    const leading = this.#leading;
    this.#waiting?.reject(notLeading());
    this.#waiting = this.#leading = undefined;
    leading?.depose();
  }

  /** Call this when the leading broker has changed, or a broker has connected. */
  wake(campaignsNow = false): void {
    if (campaignsNow && this.#driver?.mayCampaign === true) this.#driver.raft.campaign();
    if (this.raft?.role === 'leader') this.#ticksLeft = leaderTicks;
    this.#host.wake(this);
  }

  receive(from: number, fields: taskd.ReplicaMessage, payload: Uint8Array): void {
    const { kind, term } = fields;
    // Only the leading broker knows the topics.
    if (fields.isInternal) this.log.isInternal = true;
    const isFromLeader =
      (kind === Kind.REPLICA_APPEND || kind === Kind.REPLICA_RESTART) && term >= this.log.keeper.state.term;
    if (isFromLeader && (this.#damage !== undefined || this.#isStuckBelow(fields.logStart)))
      this.#repairing ??= this.#repair();
    const driver = this.#driver;
    if (driver === undefined) return;
    const { raft } = driver;
    driver.receive(from, fields, payload);
    if (raft.role === 'leader') {
      // `boot` is a random id that changes when the follower restarts or is repaired. An emptied follower is allowed to
      // vote again only after it gets an append that carries its new `boot`. So if `boot` has changed, stay awake to
      // send that append.
      const hasRestarted = this.#followers.get(from)?.boot !== fields.boot;
      this.#followers.set(from, fields);
      if (kind !== Kind.REPLICA_ACCEPTED || hasRestarted) this.#ticksLeft = leaderTicks;
      if (kind === Kind.REPLICA_ACCEPTED && raft.log.membership.learners.includes(from))
        raft.change({ kind: 'promote', replica: from });
    } else if (isFromLeader) {
      this.#ticksLeft = 0;
      this.#isBehind = kind === Kind.REPLICA_RESTART || fields.otherEnd > raft.log.committedEnd;
      this.#leaderEnd = kind === Kind.REPLICA_RESTART ? Number.POSITIVE_INFINITY : fields.otherEnd;
    } else if (kind === Kind.REPLICA_ASK) this.#ticksLeft = followerTicks;
    else if (kind === Kind.REPLICA_VOTE || kind === Kind.REPLICA_PRE_VOTE) {
      this.#ticksLeft = followerTicks;
      const isRefused = kind === Kind.REPLICA_VOTE && (raft.term !== term || raft.vote !== from);
      // If this replica has refused to vote for the leading broker, that broker's log may be behind. So campaign here,
      // in order to send it the missing records and then hand over. Begin with a pre-vote, which doesn't disturb an
      // existing leader: the refused request might be old, or the leading broker might have won without this vote.
      if (isRefused && from === this.#host.leader && !this.#isControl && driver.mayCampaign) raft.challenge();
    }
    this.#host.wake(this);
  }

  /**
   * Advances the replica's timers by one tick. `isLate` means that this process was paused (see `Raft.tick`). Returns
   * false if the replica can sleep, and so needs no more ticks.
   */
  tick(isLate: boolean): boolean {
    const { leader, peersUp, members } = this.#host;
    if (this.#isStopped || this.#failure !== undefined) return false;
    // A learner can't campaign. If the leading broker has created the partition as one, the voters must hear of it.
    const needsLeader = leader === members.self && this.raft?.leader === undefined && !this.#isVoter;
    if ((this.#damage !== undefined || needsLeader) && this.#host.random.below(askTicks) === 0) {
      for (const to of peersUp) this.#send(to, { fields: { kind: Kind.REPLICA_ASK } });
    }
    const driver = this.#driver;
    if (driver === undefined) return true;
    const { raft } = driver;
    if (!this.#isControl) {
      if (leader === undefined) return false;
      const isSettled =
        this.#damage === undefined &&
        raft.leader === leader &&
        (leader !== members.self || peersUp.every((id) => this.#hasAll(raft, id)));
      if (!isSettled) this.#ticksLeft = Math.max(this.#ticksLeft, raft.role === 'leader' ? leaderTicks : 1);
      if (this.#ticksLeft === 0) {
        driver.disk.forgetReads();
        return false;
      }
      this.#ticksLeft--;
      for (const id of peersUp) raft.heard(id);
    }
    raft.tick(isLate);
    this.#host.wake(this);
    return true;
  }

  pump(): void {
    const driver = this.#driver;
    if (driver === undefined) return;
    const { raft, disk } = driver;
    // A damaged leader may never become established, because it can't read the records that its followers lack.
    if (raft.isEstablished || (raft.role === 'leader' && this.#damage !== undefined)) this.#handOver(raft);
    driver.pump();
    const isLeader = raft.isEstablished && this.#damage === undefined;
    if (isLeader) this.#isBehind = false;
    if (this.#leading !== undefined && !(isLeader && raft.term === this.#leading.term)) {
      this.#host.lost();
      this.release();
    }
    this.#leading?.commit(driver.committedEnd);
    const waiting = this.#waiting;
    if (waiting === undefined || !isLeader || !raft.mayPropose || driver.committedEnd < raft.log.end) return;
    this.#waiting = undefined;
    this.#leading = new Leading(disk.log, raft.term, {
      propose: (batch, isOwn) => {
        this.#ticksLeft = leaderTicks;
        return driver.propose(batch, isOwn);
      },
      trim: (offset) => driver.trim(offset).then(() => this.wake()),
      snapshotSaved: () => this.wake(),
      foundDamage: (error) => this.#unreadable(error),
    });
    waiting.resolve(this.#leading);
  }

  /**
   * Marks the replica as damaged if its log has a gap. Also maintains the log, unless a `Partition` is using it. Call
   * this periodically.
   */
  maintain(): void {
    const [gap] = this.log.gaps;
    if (gap !== undefined) this.#damaged(`the records from offset ${gap.from} on can't be read`);
    if (this.#leading === undefined) this.log.maintain();
  }

  async scrub(pace: (bytes: number) => Promise<void>): Promise<readonly Gap[]> {
    const gaps = this.#driver === undefined ? [] : await newGaps(this.log, pace);
    this.maintain();
    return gaps;
  }

  /** Resolves when the log may be closed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.release();
    await this.#repairing;
    await this.#stopDriver();
  }

  get #isControl(): boolean {
    return this.topicId === clusterTopic.topicId;
  }

  get #isVoter(): boolean {
    return this.raft?.log.membership.voters.includes(this.#host.members.self) === true;
  }

  /**
   * True if the log waits for a full disk, and the leader has trimmed all its records. Such a log must be dropped: it can't
   * trim what it hasn't written, and it may be what fills the disk.
   */
  #isStuckBelow(leaderStart: number): boolean {
    const { log } = this;
    return leaderStart > log.syncedEnd && waitsForRoom(log);
  }

  #hasAll(raft: Raft<Uint8Array>, id: number): boolean {
    const hasTrimmed = (this.#followers.get(id)?.logStart ?? 0) >= this.log.logStart;
    return hasTrimmed && raft.matchedEnd(id) === raft.log.end && !raft.log.membership.learners.includes(id);
  }

  /** Transfers leadership to the leading broker. A damaged leader picks the most up-to-date peer instead. */
  #handOver(raft: Raft<Uint8Array>): void {
    const { leader, peersUp } = this.#host;
    if (this.#damage !== undefined) {
      const [best] = [...peersUp].sort((a, b) => raft.matchedEnd(b) - raft.matchedEnd(a));
      if (best !== undefined) raft.transfer(best);
    } else if (leader !== undefined && leader !== raft.id) raft.transfer(leader);
  }

  async #load(): Promise<void> {
    const log = this.#log;
    if (!log.isReadable) return this.#fail(log.problem);
    if (log.problem !== undefined) return void this.#damaged(log.problem);
    try {
      const stored = await readStored(this.#host.members, log);
      this.#driver = new RaftDriver(this.#host, log, stored, {
        send: (to, message) => this.#send(to, message),
        changed: () => this.#host.wake(this),
        failed: (error) => this.#damagedOrFailed(error),
        unreadable: (error) => this.#unreadable(error),
      });
      this.maintain();
    } catch (error) {
      this.#damagedOrFailed(error);
    }
  }

  #damagedOrFailed(error: unknown): void {
    if (!this.#unreadable(error)) this.#fail(error);
  }

  /** If the error is DATA_LOSS, calls `#damaged`. Returns true if the replica was marked as damaged. */
  #unreadable(error: unknown): boolean {
    return isTaskdError(error, ErrorCode.DATA_LOSS) && this.#damaged(error.message);
  }

  /**
   * Marks the replica as damaged, and returns true.
   *
   * If the replica is the only voter, there is no other copy to repair it from. It then continues with its readable
   * records, and this method returns false. But if the log couldn't be loaded, the stored list of voters might be
   * outdated. In that case, even a replica listed as the only voter is marked as damaged, and waits for another leader.
   */
  #damaged(reason: string): boolean {
    const isOnlyVoter = this.log.keeper.state.raft!.voters === maskOf([this.#host.members.self]);
    if (isOnlyVoter && this.#driver !== undefined) return false;
    if (this.#damage === undefined) {
      const fields = { topicId: this.topicId, partition: this.partition, reason };
      this.#host.logger.error(
        fields,
        "a replica is damaged: it will be replaced with a copy from another broker. Check this broker's disk",
      );
    }
    this.#damage = reason;
    this.mayCampaign = false;
    this.#host.wake(this);
    return true;
  }

  /**
   * Replaces a damaged or stuck log by an empty one. This is safe: it is called only after a message from another broker that
   * leads the partition, and a leader has all committed records.
   */
  async #repair(): Promise<void> {
    if (this.#isStopped || this.#failure !== undefined) return;
    if (this.#leading !== undefined) {
      this.#host.lost();
      this.release();
    }
    try {
      await this.#stopDriver();
      const { term, raft } = this.#log.keeper.state;
      const seed = { term, raft: { ...raft!, isDamaged: true, startOffset: 0, startTerm: 0 } };
      const replace = (): Promise<PartitionLog> => this.#host.store.replace(this.#log, 0, seed);
      this.#log = await withRoom(this.#host.clock, () => this.#isStopped, replace);
      this.#damage = undefined;
      await this.#load();
      for (const to of this.#host.peersUp) this.#send(to, { fields: { kind: Kind.REPLICA_ASK } });
    } catch (error) {
      this.#fail(error);
    }
    this.#repairing = undefined;
  }

  async #stopDriver(): Promise<void> {
    const disk = this.#driver?.disk;
    this.#driver = undefined;
    if (disk === undefined) return;
    this.#log = disk.log;
    await disk.stop();
    this.#log = disk.log;
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    this.#failure = thrownMessage(error);
    const fields = { topicId: this.topicId, partition: this.partition, reason: this.#failure };
    this.#host.logger.error(fields, 'a replica has failed: repair the disk, then restart this broker');
    this.#host.wake(this);
  }

  #send(to: number, message: Outgoing): void {
    message.fields.topicId = this.topicId;
    message.fields.partition = this.partition;
    if (this.log.isInternal) message.fields.isInternal = true;
    // The receiver needs the voters if it has to create its replica.
    const { voters } = this.log.keeper.state.raft!;
    if (voters !== this.#host.members.founders) message.fields.voters ??= voters;
    this.#host.send(to, message);
  }
}
