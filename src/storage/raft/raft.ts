/**
 * One replica of a Raft group, as a pure state machine. It follows Ongaro's dissertation, with pre-vote, check-quorum,
 * learners, leadership transfer, and single-replica membership changes.
 *
 * ```
 *  follower ──timeout──▶ precandidate ──majority──▶ candidate ──majority──▶ leader
 *     ▲                                                                        │
 *     └───────────── a higher term, no quorum, or its own removal ─────────────┘
 * ```
 *
 * The inputs are `step`, `tick` and the leader commands, such as `propose`. After an input, the caller (the *driver*)
 * calls `ready()` to get the pending writes and messages. It must handle each `Ready` in this order:
 * 1. Send `sendNow`.
 * 2. Perform `writes` and sync them, after the writes of all earlier `Ready`s.
 * 3. Send `sendAfterSync`. Messages to this replica itself go to its own `step`.
 *
 * This order ensures that votes and acknowledgements are durable before they are sent or counted, including a replica's
 * own. It also lets a leader sync in parallel with its followers.
 */
import { assert } from '../../base/errors.js';
import type { Random } from '../../runtime/random.js';
import { Leadership, type ReadEntries } from './leadership.js';
import type {
  Append,
  Body,
  Entry,
  HardState,
  LogStart,
  Membership,
  Message,
  Stored,
  VoteReply,
  VoteRequest,
  Write,
} from './messages.js';
import { RaftLog } from './raft-log.js';

/** The driver calls `tick` at this interval. */
export const tickMs = 50;
export const heartbeatTicks = 2;
/** Minimum election timeout, in ticks. The actual timeout is random, up to twice this value. */
const electionTicks = 10;

export type Role = 'follower' | 'precandidate' | 'candidate' | 'leader' | 'stopped';

export interface Ready<T> {
  readonly writes: Write<T>[];
  readonly sendNow: Message<T>[];
  readonly sendAfterSync: Message<T>[];
}

export interface Change {
  readonly kind: 'addLearner' | 'promote' | 'remove';
  readonly replica: number;
}

/** Why a command was refused. Nothing was appended. */
export type Refusal =
  'not the leader' | 'handing over' | 'not established' | 'change in flight' | 'not caught up' | 'invalid';

export class Raft<T> {
  readonly id: number;
  readonly #boot: number;
  readonly #random: Random;
  readonly #read: ReadEntries<T>;
  #log: RaftLog;
  #state: HardState;
  #role: Role = 'follower';
  #leader: number | undefined;
  #leadership: Leadership<T> | undefined;
  /** The replicas that have granted their vote or pre-vote in the current campaign. */
  readonly #votes = new Set<number>();
  /**
   * Ticks since the last message from the leader, or since the campaign began. On a leader: ticks since its election.
   */
  #ticks = 0;
  #timeoutTicks = 0;
  /** True if the current campaign is forced: replicas answer its requests even while their leader is alive. */
  #isForced = false;
  /** Lets a learner campaign until there is a leader. If it wins, it resigns once its first entry is committed. */
  #isNeeded = false;
  #transfer: { readonly to: number; ticksLeft: number } | undefined;
  #ready: Ready<T> = { writes: [], sendNow: [], sendAfterSync: [] };

  /** `read` must be able to return every entry that `ready()` has handed out, even if it isn't synced yet. */
  constructor(id: number, { state, start, entries, boot }: Stored, random: Random, read: ReadEntries<T>) {
    this.id = id;
    this.#boot = boot;
    this.#random = random;
    this.#read = read;
    this.#state = state;
    this.#log = new RaftLog(start);
    for (const entry of entries) this.#log.append(entry);
    this.#resetTimer();
  }

  get role(): Role {
    return this.#role;
  }

  get term(): number {
    return this.#state.term;
  }

  /** The leader of the current term, if it is known. */
  get leader(): number | undefined {
    return this.#leader;
  }

  /** The candidate that this replica voted for in the current term. */
  get vote(): number | undefined {
    return this.#state.vote;
  }

  get log(): Pick<RaftLog, 'start' | 'end' | 'committedEnd' | 'membership' | 'membershipAt' | 'termAt'> {
    return this.#log;
  }

  /**
   * True if this replica is the leader and has committed an entry of its own term. Until then, it must not report the
   * log's end to clients.
   *
   * A proposed entry is known to be committed if `committedEnd` passes it during the term in which it was proposed. If
   * the term ends first, the entry's outcome is unknown.
   */
  get isEstablished(): boolean {
    return this.#leadership?.isEstablished === true;
  }

  ready(): Ready<T> {
    this.#leadership?.stream();
    const ready = this.#ready;
    this.#ready = { writes: [], sendNow: [], sendAfterSync: [] };
    return ready;
  }

  /**
   * Advances the timers by one tick. Pass `isLate` if this process was paused. A follower then restarts its election
   * timer, because it couldn't receive heartbeats during the pause.
   */
  tick(isLate = false): void {
    if (this.#role === 'stopped') return;
    const leadership = this.#leadership;
    this.#ticks = isLate && leadership === undefined ? 0 : this.#ticks + 1;
    if (leadership === undefined) {
      if (this.#ticks >= this.#timeoutTicks) this.#campaign('preVote');
      return;
    }
    if (this.#transfer !== undefined && --this.#transfer.ticksLeft === 0) this.#transfer = undefined;
    if (this.#ticks % heartbeatTicks === 0) leadership.heartbeat();
    if (this.#ticks % electionTicks === 0 && !leadership.checkQuorum()) this.#follow(this.term, undefined);
  }

  step(message: Message<T>): void {
    if (this.#role === 'stopped' || message.to !== this.id || !this.#admits(message)) return;
    switch (message.kind) {
      case 'vote':
      case 'preVote':
        this.#vote(message);
        return;
      case 'voteReply':
      case 'preVoteReply':
        this.#countVote(message);
        return;
      case 'append':
        this.#follow(message.term, message.from);
        this.#receive(message);
        return;
      case 'restart':
        this.#follow(message.term, message.from);
        this.#restart(message.start, message.from);
        return;
      case 'accepted':
      case 'rejected':
        this.#leadership?.replied(message.from, message);
        this.#afterReply(message.from);
        return;
      case 'takeOver':
        if (this.#role === 'follower') this.#campaign('vote', true);
        return;
      case 'resign':
        this.#leader = undefined;
        // Spread the campaigns over a short time, to avoid a split vote.
        this.#ticks = Math.max(this.#ticks, this.#timeoutTicks - 1 - this.#random.below(electionTicks / 2));
    }
  }

  /** Campaigns at once, even if a leader is alive. */
  campaign(): void {
    if (this.#role !== 'leader' && this.#role !== 'stopped') this.#campaign('vote', true);
  }

  /** Like `campaign`, but begins with a pre-vote. If this replica can't win, the current leader is not disturbed. */
  challenge(): void {
    if (this.#role === 'follower') this.#campaign('preVote', true);
  }

  // Leader commands.

  /** Offset up to which a replica's log is known to be synced and to match this leader's. */
  matchedEnd(replica: number): number {
    return this.#leadership?.matchedEnd(replica) ?? 0;
  }

  /**
   * Counts a replica as alive in the next quorum check. Call this when a broker-level heartbeat shows that it is up.
   */
  heard(replica: number): void {
    this.#leadership?.heard(replica);
  }

  /** True if `propose` would succeed. */
  get mayPropose(): boolean {
    return this.#refusal() === undefined;
  }

  /** Appends a batch of `count` records. */
  propose(data: T, count: number): Entry<T> | Refusal {
    return this.#refusal() ?? this.#appendOwn(count, { data });
  }

  change({ kind, replica }: Change): Entry<T> | Refusal {
    const refusal = this.#refusal();
    if (refusal !== undefined) return refusal;
    // Refuse until an entry of this term is committed. Otherwise this change and an earlier leader's uncommitted change
    // could produce two memberships whose majorities don't overlap.
    if (!this.isEstablished) return 'not established';
    if (this.#log.isChanging) return 'change in flight';
    const membership = changed(this.#log.membership, kind, replica);
    if (membership === undefined) return 'invalid';
    if (kind === 'promote' && this.#leadership!.matchedEnd(replica) < this.#log.committedEnd) return 'not caught up';
    const entry = this.#appendOwn(1, { membership });
    this.#leadership!.membershipChanged();
    return entry;
  }

  /**
   * Transfers leadership to the voter `to` once it has the whole log. Other commands are refused until the transfer
   * ends. The transfer is abandoned after `electionTicks`.
   */
  transfer(to: number): Refusal | undefined {
    const refusal = this.#refusal();
    if (refusal !== undefined) return refusal;
    if (to === this.id || !this.#log.membership.voters.includes(to)) return 'invalid';
    this.#transfer = { to, ticksLeft: electionTicks };
    this.#afterReply(to);
    return undefined;
  }

  // The log.

  /** Call this before committed entries below `offset` are deleted. Returns the start that must be stored. */
  trim(offset: number): LogStart {
    this.#log.trim(offset);
    return this.#log.start;
  }

  /**
   * Stops this replica for good. Call this if a write or a sync has failed. Afterwards, send the next `Ready`'s
   * `sendNow` messages, but drop all `sendAfterSync` messages.
   */
  stop(): void {
    if (this.#role === 'leader') this.resign();
    this.#role = 'stopped';
    this.#leader = undefined;
  }

  // Terms and elections.

  /** Handles the term of a message. Returns false if the message must be ignored. */
  #admits(message: Message<T>): boolean {
    const { kind, term, from } = message;
    if (term < this.term) {
      // Tell a former leader about the new term. Also tell a precandidate, whose term would otherwise stay behind.
      if (kind === 'append' || kind === 'restart') this.#sendAfterSync(from, this.#rejection(-1, 0));
      else if (kind === 'preVote') this.#send(from, { kind: 'preVoteReply', isGranted: false });
      return false;
    }
    if (kind === 'vote' || kind === 'preVote') {
      // Ignore vote requests while the leader is alive, so that a partitioned or removed replica can't depose it.
      const hasLeader = this.#role === 'leader' || (this.#leader !== undefined && this.#ticks < electionTicks);
      if (hasLeader && !message.isTransfer) return false;
    }
    const isHypothetical = kind === 'preVote' || (kind === 'preVoteReply' && message.isGranted);
    if (term > this.term && !isHypothetical) this.#follow(term, undefined);
    return true;
  }

  #follow(term: number, leader: number | undefined): void {
    assert(leader === undefined || this.#role !== 'leader', 'a term has one leader');
    if (term > this.term) this.#store({ term, vote: undefined });
    // A higher term alone doesn't reset a follower's election timer. Otherwise a candidate that can't win could keep
    // the others from campaigning.
    if (this.#role !== 'follower') this.#resetTimer();
    else if (leader !== undefined) this.#ticks = 0;
    this.#role = 'follower';
    this.#leader = leader;
    if (leader !== undefined) this.#isNeeded = false;
    this.#leadership = this.#transfer = undefined;
  }

  #resetTimer(): void {
    this.#ticks = 0;
    this.#timeoutTicks = electionTicks + this.#random.below(electionTicks);
  }

  #campaign(kind: VoteRequest['kind'], isTransfer = false): void {
    const log = this.#log;
    this.#resetTimer();
    this.#leader = undefined;
    // A replica whose removal is not committed yet still campaigns, because it might be the only one whose log is
    // recent enough to win.
    const isVoter =
      log.membership.voters.includes(this.id) || (log.isChanging && log.formerMembership.voters.includes(this.id));
    if (!(isVoter || this.#isNeeded) || this.#state.isDamaged) return;
    const term = this.term + 1;
    this.#votes.clear();
    this.#isForced = isTransfer;
    this.#role = kind === 'vote' ? 'candidate' : 'precandidate';
    if (kind === 'vote') this.#store({ term, vote: this.id });
    for (const to of log.membership.voters) {
      const request = { kind, lastTerm: log.lastTerm, logEnd: log.end, isTransfer };
      const own = { kind: `${kind}Reply`, isGranted: true } as const;
      this.#sendAfterSync(to, to === this.id ? own : request, term);
    }
  }

  /**
   * Answers a vote or pre-vote request. A replica votes even if its own log doesn't list it as a voter, because it
   * might not have learned of its promotion yet.
   */
  #vote({ kind, from, term, lastTerm, logEnd }: Message<T> & VoteRequest): void {
    const { vote, isDamaged } = this.#state;
    const isFree = term > this.term || vote === undefined || vote === from;
    const isGranted = isFree && !isDamaged && !this.#log.isAheadOf(lastTerm, logEnd);
    if (kind === 'preVote') {
      this.#send(from, { kind: 'preVoteReply', isGranted }, isGranted ? term : this.term);
      // If two precandidates granted each other's pre-votes, they would split the vote. So the higher id withdraws.
      if (isGranted && this.#role === 'precandidate' && from < this.id) this.#role = 'follower';
      // The sender needs this learner's vote, but has an older log. So maybe only this learner can win.
      if (this.#log.membership.learners.includes(this.id) && this.#log.isAheadOf(lastTerm, logEnd))
        this.#isNeeded = true;
      return;
    }
    if (isGranted) {
      this.#store({ vote: from });
      this.#resetTimer();
    }
    this.#sendAfterSync(from, { kind: 'voteReply', isGranted });
  }

  #countVote({ kind, from, term, isGranted }: Message<T> & VoteReply): void {
    const isAwaited =
      kind === 'voteReply' ? this.#role === 'candidate' : this.#role === 'precandidate' && term === this.term + 1;
    if (!isAwaited || !isGranted) return;
    this.#votes.add(from);
    const { voters } = this.#log.membership;
    if (voters.filter((voter) => this.#votes.has(voter)).length <= voters.length / 2) return;
    if (kind === 'preVoteReply') this.#campaign('vote', this.#isForced);
    else this.#lead();
  }

  // Leading.

  #lead(): void {
    this.#role = 'leader';
    this.#leader = this.id;
    this.#isNeeded = false;
    this.#ticks = 0;
    const read: ReadEntries<T> = (offset) => {
      // Read the newest entries from the pending `Ready`, because the driver hasn't received them yet.
      const fresh = this.#ready.writes.flatMap((write) => (write.kind === 'append' ? [write.entry] : []));
      return offset >= (fresh[0]?.offset ?? Number.POSITIVE_INFINITY)
        ? fresh.filter((entry) => entry.offset >= offset)
        : this.#read(offset);
    };
    this.#leadership = new Leadership(this.id, this.term, this.#log, read, (to, body) => this.#send(to, body));
    // Append a no-op entry. Committing it also commits the entries of earlier terms.
    this.#appendOwn(1, {});
  }

  #refusal(): Refusal | undefined {
    if (this.#role !== 'leader') return 'not the leader';
    const isLeaving = !this.#log.membership.voters.includes(this.id);
    return isLeaving || this.#transfer !== undefined ? 'handing over' : undefined;
  }

  #appendOwn(count: number, content: Pick<Entry<T>, 'data' | 'membership'>): Entry<T> {
    const offset = this.#log.end;
    const entry = { offset, end: offset + count, term: this.term, ...content };
    this.#append(entry);
    this.#accept(this.id, entry.end);
    return entry;
  }

  #afterReply(from: number): void {
    if (this.#leadership === undefined) return;
    const isLeaving = !this.#log.isChanging && !this.#log.membership.voters.includes(this.id);
    if (isLeaving && this.isEstablished) this.resign();
    else if (this.#transfer?.to === from && this.#leadership.matchedEnd(from) === this.#log.end)
      this.#send(from, { kind: 'takeOver' });
  }

  /** Steps down, and tells the other voters to start an election without waiting for their full timeout. */
  resign(): void {
    for (const to of this.#log.membership.voters) if (to !== this.id) this.#send(to, { kind: 'resign' });
    this.#follow(this.term, undefined);
  }

  // Following.

  #receive({ from, prevEnd, prevTerm, entries, committedEnd, boot, endAtBoot }: Message<T> & Append<T>): void {
    const log = this.#log;
    if (prevEnd >= log.start.offset && log.termAt(prevEnd) !== prevTerm) {
      this.#sendAfterSync(from, this.#rejection(prevEnd, prevTerm));
      return;
    }
    for (const entry of entries) {
      // Skip entries that this log already has, so that a late or duplicate append doesn't truncate newer entries.
      if (entry.end <= log.start.offset || log.termAt(entry.end) === entry.term) continue;
      if (entry.offset < log.end) {
        log.truncate(entry.offset);
        this.#ready.writes.push({ kind: 'truncate', end: entry.offset });
      }
      this.#append(entry);
    }
    // Commit only up to `matchedEnd`. Later entries may come from an earlier leader and not match.
    const matchedEnd = Math.max(entries.at(-1)?.end ?? prevEnd, log.committedEnd);
    log.commit(Math.min(committedEnd, matchedEnd));
    // A *damaged* replica has lost synced entries, and must not vote. It is repaired once its log matches the leader's
    // up to `endAtBoot`. That range includes every committed entry that the replica could have held before it
    // restarted.
    if (this.#state.isDamaged && boot === this.#boot && matchedEnd >= endAtBoot) this.#store({ isDamaged: false });
    this.#accept(from, matchedEnd);
  }

  #restart(start: LogStart, leader: number): void {
    // Keep the log if it already matches at `start`, because the leader may have counted our entries after `start`
    // towards a commit.
    if (start.offset > this.#log.committedEnd && this.#log.termAt(start.offset) !== start.term) {
      this.#log = new RaftLog(start);
      this.#ready.writes.push({ kind: 'restart', start });
    }
    this.#log.commit(start.offset);
    this.#accept(leader, this.#log.committedEnd);
  }

  #rejection(prevEnd: number, prevTerm: number): Body<T> {
    const hintEnd = this.#log.lastUpTo(prevEnd, prevTerm) ?? this.#log.start.offset;
    return { kind: 'rejected', prevEnd, hintEnd, hintTerm: this.#log.termAt(hintEnd)!, boot: this.#boot };
  }

  // Effects.

  #store(change: Partial<HardState>): void {
    this.#state = { ...this.#state, ...change };
    this.#ready.writes.push({ kind: 'state', state: this.#state });
  }

  #append(entry: Entry<T>): void {
    this.#log.append(entry);
    this.#ready.writes.push({ kind: 'append', entry });
  }

  #accept(to: number, end: number): void {
    this.#sendAfterSync(to, { kind: 'accepted', end, boot: this.#boot });
  }

  #send(to: number, body: Body<T>, term: number = this.term): void {
    // The spread comes last, because V8 is slow at adding fields after a spread.
    this.#ready.sendNow.push({ from: this.id, to, term, ...body });
  }

  #sendAfterSync(to: number, body: Body<T>, term: number = this.term): void {
    this.#ready.sendAfterSync.push({ from: this.id, to, term, ...body });
  }
}

/** Returns undefined if the change doesn't apply to this membership, or would leave no voter. */
function changed({ voters, learners }: Membership, kind: Change['kind'], replica: number): Membership | undefined {
  const isMember = voters.includes(replica) || learners.includes(replica);
  const without = (list: readonly number[]): number[] => list.filter((each) => each !== replica);
  if (kind === 'addLearner') return isMember ? undefined : { voters, learners: [...learners, replica] };
  if (kind === 'promote')
    return learners.includes(replica) ? { voters: [...voters, replica], learners: without(learners) } : undefined;
  return isMember && without(voters).length > 0 ? { voters: without(voters), learners: without(learners) } : undefined;
}
