import { ErrorCode } from '../../../../../src/base/errors.js';
import { partitionKey, partitionOf, topicIdOf } from '../../../../../src/base/partition-key.js';
import type { Assignor } from '../../../../../src/roles/broker/groups/assign/assignor.js';
import { StickyAssignor } from '../../../../../src/roles/broker/groups/assign/sticky-assignor.js';
import type { Group } from '../../../../../src/roles/broker/groups/core/group.js';
import {
  memberJoined,
  memberOut,
  offsetsCommitted,
  partitionsReleased,
  targetChanged,
} from '../../../../../src/roles/broker/groups/core/group-record.js';
import { GroupShard, type GroupVerdict } from '../../../../../src/roles/broker/groups/core/group-shard.js';
import { type KnownTopic, planTarget } from '../../../../../src/roles/broker/groups/core/target-plan.js';
import { topicPartitionsOf } from '../../../../../src/roles/broker/groups/core/topic-partitions.js';
import type { SeededRandom } from '../../../../../src/runtime/seeded-random.js';
import { BatchBuilder } from '../../../../../src/storage/batch/builder.js';
import { BatchClass, headerBytes } from '../../../../../src/storage/batch/header.js';
import { type NewRecord, readRecords, type StoredRecord } from '../../../../../src/storage/batch/record.js';

const groupName = 'g';

interface Push {
  readonly epoch: number;
  readonly assigned: ReadonlySet<number>;
}

/** A simulated member, with its own view of the group. Messages in both directions are delayed and stay in order. */
export class WorldMember {
  readonly id: string;
  readonly instanceId: string;
  topics: readonly string[];
  epoch = 0;
  /** Partitions that it consumes or still works on. */
  readonly held: Set<number> = new Set<number>();
  /** Partitions that were revoked and that it has not released yet. */
  readonly leaving: Set<number> = new Set<number>();
  readonly pushes: Push[] = [];
  readonly beats: { readonly epoch: number; readonly held: ReadonlySet<number> }[] = [];
  isConnected = false;
  /** How often a partition that it consumed was revoked. */
  revocations = 0;

  constructor(id: string, instanceId: string, topics: readonly string[]) {
    this.id = id;
    this.instanceId = instanceId;
    this.topics = topics;
  }

  take({ epoch, assigned }: Push): void {
    this.epoch = epoch;
    for (const key of this.held) {
      if (assigned.has(key)) this.leaving.delete(key);
      else if (!this.leaving.has(key)) {
        this.leaving.add(key);
        this.revocations++;
      }
    }
    for (const key of assigned) this.held.add(key);
  }

  release(key: number): void {
    this.leaving.delete(key);
    this.held.delete(key);
  }

  drop(): void {
    this.held.clear();
    this.leaving.clear();
    this.pushes.length = 0;
    this.beats.length = 0;
    this.epoch = 0;
    this.isConnected = false;
  }
}

/**
 * The core of one coordinator, and its members. Records are replayed some time after they were written, in order.
 * Pushes and heartbeats are delayed. `check` has the invariants that must hold after every step.
 */
export class GroupWorld {
  readonly topics: Map<string, KnownTopic> = new Map<string, KnownTopic>();
  readonly members: Map<string, WorldMember> = new Map<string, WorldMember>();
  readonly assignor: Assignor;
  shard: GroupShard = new GroupShard();
  movesPlanned = 0;
  steps = 0;
  readonly #random: SeededRandom;
  readonly #log: StoredRecord[] = [];
  /** Start of the log. */
  #start = 0;
  #pending: { readonly record: NewRecord; readonly done: (verdict: GroupVerdict) => void }[] = [];
  #planned = -1;
  #isPlanning = false;
  /** Joins whose record is not replayed yet. */
  readonly #joining = new Set<WorldMember>();
  readonly #releasing = new Set<WorldMember>();
  /** By partition key: the highest offset whose commit was acknowledged. */
  readonly #committed = new Map<number, number>();
  #commits = 0;

  constructor(random: SeededRandom, assignor: Assignor = new StickyAssignor()) {
    this.#random = random;
    this.assignor = assignor;
  }

  get group(): Group | undefined {
    return this.shard.groups.get(groupName);
  }

  get records(): number {
    return this.#log.length;
  }

  get pending(): number {
    return this.#pending.length;
  }

  write(record: NewRecord, done: (verdict: GroupVerdict) => void = () => {}): void {
    this.#pending.push({ record, done });
  }

  join(member: WorldMember): void {
    if (this.#joining.has(member)) return;
    this.members.set(member.id, member);
    this.#joining.add(member);
    // After opening a stream, a member ignores the previous one.
    member.isConnected = false;
    member.pushes.length = 0;
    const held = new Set(member.held);
    const { id: memberId, instanceId, topics, epoch: memberEpoch } = member;
    const fields = { group: groupName, memberId, instanceId, topics: [...topics], assignor: this.assignor.name };
    this.write(memberJoined({ ...fields, memberEpoch, sessionTimeoutMs: 1, releaseTimeoutMs: 1 }), ({ refusal }) => {
      this.#joining.delete(member);
      if (!this.members.has(memberId)) return;
      if (refusal !== undefined) {
        if (refusal.code === ErrorCode.MEMBER_FENCED) this.kill(member);
        member.drop();
        return;
      }
      const known = this.group!.members.get(memberId)!;
      for (const key of held) if (!known.owns(key)) throw new Error(`${memberId} holds ${key}, which it doesn't own`);
      member.isConnected = true;
      this.#push(memberId);
    });
  }

  /** The coordinator removes a member. Its process learns this from a later push. */
  removeMember(memberId: string): void {
    const known = this.group?.members.get(memberId);
    if (known === undefined) return;
    this.write(memberOut({ group: groupName, memberId, joinEpoch: known.joinEpoch, reason: this.#random.below(4) }));
  }

  /** The member's process ends, without the coordinator noticing. */
  kill(member: WorldMember): void {
    this.members.delete(member.id);
  }

  disconnect(member: WorldMember): void {
    member.isConnected = false;
    member.pushes.length = 0;
    member.beats.length = 0;
  }

  commit(member: WorldMember, key: number): void {
    const offset = ++this.#commits;
    const { epoch: memberEpoch, id: memberId } = member;
    const offsets = [{ topicId: topicIdOf(key), partition: partitionOf(key), offset }];
    this.write(offsetsCommitted({ group: groupName, memberId, memberEpoch, offsets }), ({ refusal, fenced }) => {
      const isTaken = refusal === undefined && !fenced.has(key);
      if (isTaken !== (this.group?.offsets.get(key)?.offset === offset))
        throw new Error(`the answer to a commit of ${key} is wrong`);
      if (isTaken && this.group?.ownerOf(key)?.memberId !== memberId)
        throw new Error(`${memberId} committed ${key}, which it doesn't own`);
      if (isTaken) this.#committed.set(key, offset);
    });
  }

  beat(member: WorldMember): void {
    if (member.isConnected) member.beats.push({ epoch: member.epoch, held: new Set(member.held) });
  }

  /** Delivers the oldest push to a member. */
  deliver(member: WorldMember): void {
    const push = member.pushes.shift();
    if (push !== undefined) member.take(push);
  }

  /** Delivers the oldest heartbeat of a member. */
  hear(member: WorldMember): void {
    const beat = member.beats.shift();
    const group = this.group;
    const known = group?.members.get(member.id);
    if (beat === undefined || group === undefined || known === undefined || this.#releasing.has(member)) return;
    const keys = group.releasedBy(known, beat.epoch, beat.held);
    if (keys.length === 0) return;
    this.#releasing.add(member);
    const partitions = topicPartitionsOf(keys);
    this.write(partitionsReleased({ group: groupName, memberId: member.id, memberEpoch: beat.epoch, partitions }), () =>
      this.#releasing.delete(member),
    );
  }

  plan(): void {
    const { group } = this;
    if (group === undefined || this.#isPlanning || group.epoch === this.#planned) return;
    this.#planned = group.epoch;
    const moves = planTarget(
      group,
      this.assignor,
      (name) => this.topics.get(name),
      () => 0,
    );
    if (moves.length === 0) return;
    for (const move of moves) for (const each of move.partitions ?? []) this.movesPlanned += each.partitions!.length;
    this.#isPlanning = true;
    this.write(targetChanged({ group: groupName, moves }), () => {
      this.#isPlanning = false;
    });
  }

  /** Call this when the topics have changed. The partitions are then assigned again. */
  replan(): void {
    this.#planned = -1;
  }

  replay(): void {
    const next = this.#pending.shift();
    if (next === undefined) return;
    const record = this.#store(next.record);
    const verdict = replayOne(this.shard, record);
    this.#drain();
    next.done(verdict);
    this.check();
  }

  /** Starts a new coordinator, which knows only what is in the log. All members must reconnect. */
  restart(): void {
    this.#pending = [];
    this.#joining.clear();
    this.#releasing.clear();
    this.#isPlanning = false;
    const before = this.shard.describe();
    this.shard = this.replayed();
    if (this.shard.describe() !== before)
      throw new Error('a replay of the log gives another state than the coordinator has');
    this.#planned = -1;
    for (const member of this.members.values()) this.disconnect(member);
  }

  /** Writes all groups again, and trims the log once they are read back. Other records may come in between. */
  rewrite(): void {
    // A coordinator does this only after its log has grown.
    if (this.#log.length === 0) return;
    const pieces = this.shard.pieces();
    const late = this.#random.below(3) === 0 ? this.#random.below(pieces.length) : -1;
    const before = this.shard.describe();
    let isWhole = true;
    for (const [i, piece] of pieces.entries()) {
      if (i === late) this.replay();
      if (replayOne(this.shard, this.#store(piece)).refusal !== undefined) isWhole = false;
    }
    if (isWhole && this.shard.describe() !== before) throw new Error('rewriting the groups has changed the state');
    if (isWhole) this.#start = this.shard.base!;
  }

  /** A shard replayed from the log. */
  replayed(): GroupShard {
    const shard = new GroupShard();
    for (const record of this.#log.slice(this.#start)) replayOne(shard, record);
    return shard;
  }

  check(): void {
    this.steps++;
    const group = this.group;
    if (group === undefined) return;
    const owners = new Map<number, string>();
    for (const known of group.members.values()) {
      const member = this.members.get(known.memberId);
      for (const key of [...known.assigned, ...known.revoking]) {
        if (owners.has(key)) throw new Error(`${key} is ${owners.get(key)}'s and ${known.memberId}'s`);
        owners.set(key, known.memberId);
        if (group.ownerOf(key) !== known) throw new Error(`${key} has another owner than ${known.memberId}`);
      }
      // A member's process must not hold a partition that the coordinator has assigned to another member.
      for (const key of member?.held ?? []) {
        if (!known.owns(key)) throw new Error(`${known.memberId} consumes ${key}, which is not its own`);
      }
    }
    for (const [key, offset] of this.#committed) {
      const stored = group.offsets.get(key)?.offset ?? 0;
      if (stored < offset) throw new Error(`offset ${offset} of ${key} was acknowledged, but ${stored} is stored`);
    }
  }

  /** Delivers all messages, releases all revoked partitions and replays all records, until nothing changes. */
  settle(): void {
    let rounds = 0;
    for (let isBusy = true; isBusy;) {
      isBusy = false;
      if (++rounds > 1_000) throw new Error('the group does not become stable');
      while (this.#pending.length > 0) {
        isBusy = true;
        this.replay();
      }
      this.plan();
      if (this.#pending.length > 0) isBusy = true;
      for (const member of this.members.values()) {
        if (!member.isConnected && !this.#joining.has(member)) {
          isBusy = true;
          this.join(member);
        }
        while (member.pushes.length > 0) {
          isBusy = true;
          this.deliver(member);
        }
        if (member.leaving.size > 0) {
          isBusy = true;
          for (const key of member.leaving) member.release(key);
          this.beat(member);
        } else if ((this.group?.members.get(member.id)?.revoking.size ?? 0) > 0) {
          isBusy = true;
          this.beat(member);
        }
        while (member.beats.length > 0) this.hear(member);
      }
    }
  }

  #push(memberId: string): void {
    const known = this.group?.members.get(memberId);
    const member = this.members.get(memberId);
    if (known === undefined || member?.isConnected !== true) return;
    member.pushes.push({ epoch: known.epoch, assigned: new Set(known.assigned) });
  }

  #drain(): void {
    for (const group of this.shard.touched) {
      for (const [{ memberId }, reason] of group.changes.gone) {
        this.members.get(memberId)?.drop();
        // Another process has taken the member's instance id, so the member stops.
        if (reason === 'replaced') this.members.delete(memberId);
      }
      for (const member of group.changes.members) this.#push(member.memberId);
      group.changes.gone.clear();
      group.changes.members.clear();
    }
    this.shard.touched.clear();
  }

  #store(record: NewRecord): StoredRecord {
    const stored = storedRecord(record, this.#log.length);
    this.#log.push(stored);
    return stored;
  }
}

/** The record as it is read from the log. */
export function storedRecord(record: NewRecord, offset: number): StoredRecord {
  const builder = new BatchBuilder();
  builder.append(record);
  const bytes = builder.finish({ baseTimestamp: 0, batchClass: BatchClass.OWNER });
  let stored: StoredRecord | undefined;
  readRecords(bytes.subarray(headerBytes), offset, 1, (each) => {
    stored = each;
  });
  return stored!;
}

function replayOne(shard: GroupShard, record: StoredRecord): GroupVerdict {
  const { offset } = record;
  return shard.replay(record, {
    baseOffset: offset,
    appendTimestampMs: 1_000 + offset,
    batchClass: BatchClass.OWNER,
    records: [record],
  });
}

/** Adds a topic, or changes its number of partitions. Topic ids start at 1. */
export function addTopic(world: GroupWorld, name: string, partitions: number): void {
  world.topics.set(name, { topicId: world.topics.get(name)?.topicId ?? world.topics.size + 1, partitions });
  world.replan();
}

export function allKeys(world: GroupWorld, names: Iterable<string>): number[] {
  const keys: number[] = [];
  for (const name of names) {
    const topic = world.topics.get(name);
    for (let i = 0; i < (topic?.partitions ?? 0); i++) keys.push(partitionKey(topic!.topicId, i));
  }
  return keys;
}
