/**
 * The partitions of a member of a group: takes those that the coordinator assigns, commits their progress, and releases
 * them.
 *
 * A partition is released in this order:
 *
 * 1. Reading stops. A queued record is still handled only if a later record has already started (see `work-queue.ts`).
 * 2. The member waits for running handlers. It aborts their signals after 80 % of the time limit. The limit is
 *    `releaseTimeoutMs`, or `closeTimeoutMs` if the consumer is closing.
 * 3. `onRevoked` is called.
 * 4. The progress is committed durably.
 * 5. The member reports to the coordinator that it has released the partition.
 *
 * A partition is *lost* if it might already belong to another member, for example after missed heartbeats. The member
 * skips these steps for a lost partition, and aborts the signals of its handlers immediately. It commits no
 * more progress for the partition, and moves no more of its records to a retry topic.
 */

import { ErrorCode, type TaskdError } from '../../base/errors.js';
import { commitPartitionsMax } from '../../base/limits.js';
import { GroupSession, type SessionEvents } from '../../link/group/group-session.js';
import { byTopic, type Holding, MemberCore } from '../../link/group/member-core.js';
import { readOffsetNote } from '../../model/offset-note.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { describeTopics, fetchOffsets } from '../../net/wire/methods.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { elapse, within } from '../../runtime/waiting.js';
import { Committer, type Progress } from './committer.js';
import { CrashGuard, type Taken } from './crash-guard.js';
import { OpenPartition } from './open-partition.js';
import type { ConsumerParts, PartitionSource } from './partition-source.js';
import { offsetOf, positionsMs, StartPosition } from './positions.js';

/** Delay before retrying a failed lookup. */
const againMs = 500;
/** Minimum time allowed for a final commit or for leaving the group, even if the deadline has passed. */
const commitLeastMs = 500;
/** A failure is saved at once, but at most this often. */
const savePauseMs = 200;

/** @internal */
export class GroupSource implements PartitionSource {
  readonly #parts: ConsumerParts;
  readonly #clock: Clock;
  readonly #from: StartPosition;
  readonly #core: MemberCore<OpenPartition>;
  readonly #session: GroupSession<OpenPartition>;
  readonly #committer: Committer;
  readonly #crashGuard: CrashGuard | undefined;
  #commitTimer: Timer | undefined;
  #isSaving = false;
  /** True if `held` was called after the last commit that it has started. */
  #hasUnsaved = false;
  /** Called during shutdown, once the member holds no more partitions. */
  #allGone: (() => void) | undefined;

  constructor(parts: ConsumerParts, retryTopics: readonly string[]) {
    const { network, settings, leaders, runner, callbacks } = parts;
    const { runtime } = network;
    const { group } = settings;
    const memberId = `member-${runtime.random.u32().toString(36)}${runtime.random.u32().toString(36)}`;
    this.#parts = parts;
    this.#clock = runtime.clock;
    this.#from = new StartPosition(network.topics, settings.from);
    this.#core = new MemberCore(settings.sessionTimeoutMs);
    const events: SessionEvents<OpenPartition> = {
      take: (holdings) => void this.#take(holdings),
      release: (holdings) => {
        for (const holding of holdings) void this.#release(holding);
      },
      lose: (holdings) => this.#lose(holdings),
      mayStart: () => runner.plan(),
      trouble: (error) => callbacks.trouble(error),
      fatal: (error) => parts.fail(error),
    };
    this.#session = new GroupSession(runtime, leaders, this.#core, events, {
      group,
      memberId,
      instanceId: settings.instanceId,
      topics: [...settings.topics, ...retryTopics],
      assignor: settings.assignor,
      sessionTimeoutMs: settings.sessionTimeoutMs,
      credentials: network.credentials,
      releaseTimeoutMs: settings.releaseTimeoutMs,
      nameServers: network.nameServers,
      nodes: network.nodes,
      beatsWhileBlocked: true,
    });
    this.#committer = new Committer(parts.network.runtime.clock, leaders, group, memberId, {
      partitions: () => parts.consumption.partitions,
      epoch: () => this.#core.epoch,
      unknown: () => this.#session.unknown(),
      refused: (partition, error) => this.#refused(partition, error),
    });
    if (settings.autoCommit && settings.hasRetries)
      this.#crashGuard = new CrashGuard(runtime, parts.queue, runner, this.#committer, callbacks);
  }

  start(): void {
    this.#session.start();
    this.#lookUpTopics().catch(() => {});
    this.#planCommit();
  }

  mayStart(nowMs: number): boolean {
    return this.#core.mayStart(nowMs);
  }

  async commit(offsets?: readonly Progress[]): Promise<void> {
    const { releaseTimeoutMs } = this.#parts.settings;
    for (const { partition, offset } of offsets ?? []) this.#parts.consumption.formerOffsets.check(partition, offset);
    if (offsets === undefined) await this.#committer.commit(releaseTimeoutMs);
    else if (offsets.length > 0) await this.#committer.commitExactly(offsets.map(upToHeld), releaseTimeoutMs);
  }

  held(): void {
    this.#hasUnsaved = true;
    if (!this.#isSaving) void this.#saveHeld();
  }

  /** Releases all partitions, and leaves the group. */
  async close(): Promise<void> {
    this.#commitTimer?.cancel();
    const clock = this.#clock;
    const endMs = clock.monotonicMs() + this.#parts.settings.closeTimeoutMs;
    await within(clock, endMs, this.#releaseAll());
    await within(clock, Math.max(endMs, clock.monotonicMs() + commitLeastMs), this.#session.leave());
    this.#crashGuard?.close();
  }

  async #lookUpTopics(): Promise<void> {
    const { group, topics: names } = this.#parts.settings;
    const { topics } = await this.#parts.network.topics.ask(describeTopics, { names: [...names], verb: 'consume' });
    this.#from.topicsAtStart = topics;
    // A group waits for a topic that doesn't exist yet. Without this warning, a misspelt name would go unnoticed.
    for (const topic of names.filter((name) => !topics.some((each) => each.name === name))) {
      this.#parts.network.runtime.logger.warn({ group, topic }, 'the topic does not exist: the consumer waits for it');
    }
  }

  #planCommit(): void {
    this.#commitTimer = this.#clock.timer(this.#parts.settings.commitIntervalMs, () => {
      if (this.#parts.state() !== 'running') return;
      void this.#commitRegularly();
      this.#planCommit();
    });
  }

  /** Without `autoCommit`, commits only the notes. */
  #commitAutomatically(deadlineMs: number): Promise<void> {
    return this.#parts.settings.autoCommit ? this.#committer.commit(deadlineMs) : this.#committer.saveNotes(deadlineMs);
  }

  async #commitRegularly(): Promise<void> {
    try {
      await this.#commitAutomatically(this.#parts.settings.commitIntervalMs * 10);
    } catch (error) {
      this.#parts.callbacks.trouble(error as Error);
    }
  }

  async #saveHeld(): Promise<void> {
    this.#isSaving = true;
    while (this.#hasUnsaved && this.#parts.state() === 'running') {
      this.#hasUnsaved = false;
      await this.#commitRegularly();
      await elapse(this.#clock, savePauseMs);
    }
    this.#isSaving = false;
  }

  // ---- taking partitions

  /**
   * Starts to consume newly assigned partitions (`holdings`), once the names of their topics have been looked up. If a
   * topic isn't found, or replaces one that is still open, `#takeLater` handles it in the background. The other
   * topics' partitions start anyway.
   */
  async #take(holdings: readonly Holding<OpenPartition>[]): Promise<void> {
    const ids = [...new Set(holdings.map(({ topicId }) => topicId))];
    const found = await Promise.all(ids.map((id) => this.#parts.leaders.look(id)));
    const topics = found.map((topic) =>
      topic && this.#parts.consumption.replacedBy(topic).length === 0 ? topic : undefined,
    );
    ids.forEach((id, i) => {
      if (topics[i] === undefined) void this.#takeLater(holdings.filter(({ topicId }) => topicId === id));
    });
    const names = new Map(topics.flatMap((topic) => (topic === undefined ? [] : [[topic.topicId, topic.name]])));
    await this.#consume(holdings, names);
  }

  /**
   * Starts to consume partitions of one topic. Retries the topic lookup until it succeeds, or until none of the
   * partitions belongs to this member any more.
   */
  async #takeLater(holdings: readonly Holding<OpenPartition>[]): Promise<void> {
    while (this.#parts.state() === 'running' && holdings.some(isWanted)) {
      try {
        const topic = await this.#parts.leaders.topic(holdings[0]!.topicId);
        await this.#parts.consumption.awaitReplaced(topic);
        await this.#consume(holdings, new Map([[topic.topicId, topic.name]]));
        return;
      } catch (error) {
        if (this.#parts.state() !== 'running') return;
        this.#parts.callbacks.trouble(error as Error);
        await elapse(this.#clock, againMs);
      }
    }
  }

  /** Calls `onAssigned` and starts reading. Skips partitions whose topic is not in `names` (topic names by id). */
  async #consume(holdings: readonly Holding<OpenPartition>[], names: ReadonlyMap<number, string>): Promise<void> {
    let taken: OpenPartition[] = [];
    for (const holding of holdings) {
      const name = names.get(holding.topicId);
      if (name === undefined || !isWanted(holding)) continue;
      holding.work = new OpenPartition(name, holding.topicId, holding.partition, holding);
      this.#parts.consumption.partitions.add(holding.work);
      taken.push(holding.work);
    }
    const { from, autoCommit, callbacks } = this.#parts.settings;
    // Commit the start offsets before `onAssigned`. If the only member ended during that callback, its successor would
    // otherwise start at a later 'latest', and skip records.
    if (from === 'latest' && autoCommit && callbacks.onAssigned !== undefined) {
      try {
        const starts = await this.#startOffsets(taken);
        const missing = starts.filter(({ partition }) => isHeld(partition) && partition.committedEnd < 0);
        if (missing.length > 0) await this.#committer.commitExactly(missing, positionsMs);
      } catch (error) {
        if (this.#parts.state() === 'running') this.#parts.callbacks.trouble(error as Error);
      }
      taken = taken.filter(isHeld);
    }
    if (taken.length === 0) return;
    for (const partition of taken) partition.wasAnnounced = true;
    await this.#parts.callbacks.assigned(taken);
    for (let open = taken.filter(isHeld); open.length > 0; open = open.filter(isHeld)) {
      try {
        await this.#begin(open);
        return;
      } catch (error) {
        if (this.#parts.state() === 'closed') return;
        this.#parts.callbacks.trouble(error as Error);
        await elapse(this.#clock, againMs);
      }
    }
  }

  /** Looks up the group's committed offsets of these partitions, and reads from there. */
  async #begin(partitions: readonly OpenPartition[]): Promise<void> {
    const taken = await this.#startOffsets(partitions);
    const open = (): Taken[] => taken.filter(({ partition }) => isHeld(partition) && partition.work === undefined);
    await this.#crashGuard?.taken(open(), positionsMs);
    for (const each of open()) {
      this.#parts.consumption.open(each.partition, each.offset);
      this.#crashGuard?.opened(each);
    }
  }

  /** Returns the committed offset of each partition, or else that of the option `from`. Notes what is committed. */
  async #startOffsets(partitions: readonly OpenPartition[]): Promise<Taken[]> {
    const { leaders, settings } = this.#parts;
    const { group, topics } = settings;
    const committed = new Map<string, taskd.FetchOffsetsResponse['offsets'][number]>();
    // When the group began to consume each topic.
    const subscribedMs = new Map<unknown, number>();
    for (let first = 0; first < partitions.length; first += commitPartitionsMax) {
      const request = { group, partitions: byTopic(partitions.slice(first, first + commitPartitionsMax)) };
      const answer = await leaders.askCoordinator(group, fetchOffsets, request, positionsMs);
      for (const each of answer.offsets) committed.set(`${each.topicId}/${each.partition}`, each);
      for (const { topic, sinceMs } of answer.subscriptions) subscribedMs.set(topic, sinceMs!);
    }
    return Promise.all(
      partitions.map(async (partition) => {
        const stored = committed.get(`${partition.topicId}/${partition.partition}`);
        const isRetryTopic = !topics.includes(partition.topic);
        const from = isRetryTopic ? 'earliest' : await this.#from.in(partition, subscribedMs.get(partition.topic));
        const offset = stored?.offset ?? (await offsetOf(leaders, partition, from, positionsMs));
        partition.committedEnd = stored?.offset ?? -1;
        partition.isNew ||= stored === undefined;
        partition.note = readOffsetNote(stored?.metadata ?? '');
        return { partition, offset, note: partition.note.crashes };
      }),
    );
  }

  // ---- releasing partitions

  /** Releases a partition in the steps that are listed at the top of the file. */
  async #release(holding: Holding<OpenPartition>): Promise<void> {
    const partition = holding.work;
    const clock = this.#clock;
    const { settings, consumption, queue, callbacks } = this.#parts;
    const isClosing = this.#parts.state() === 'closing';
    const limitMs = isClosing ? settings.closeTimeoutMs : settings.releaseTimeoutMs;
    if (partition !== undefined) {
      // Wait for the handlers for at most 85 % of the time limit, to leave time for the final commits.
      const drainEndMs = clock.monotonicMs() + limitMs * 0.85;
      const endMs = clock.monotonicMs() + limitMs * 0.9;
      const drained = consumption.drain(partition, limitMs, isClosing ? 'closing' : 'revoked');
      await within(clock, drainEndMs, drained);
      if (holding.isGone) return;
      if (partition.work !== undefined && !queue.isIdle(partition.work)) {
        // A handler still runs although its signal was aborted. Commit the progress so far. The record that this
        // handler is working on stays uncommitted.
        await this.#commitUntil(endMs, holding);
        if (!isClosing) await drained;
        if (holding.isGone) return;
      }
      // Call `onRevoked` only if `onAssigned` was called for this partition.
      if (partition.wasAnnounced) await callbacks.revoked(partition, endMs);
      await this.#commitUntil(endMs, holding);
      if (holding.isGone) return;
      consumption.forget(partition, 'revoked');
    }
    this.#core.released(holding, clock.monotonicMs());
    this.#session.perform();
    if (this.#core.heldCount === 0) this.#allGone?.();
  }

  /** Commits the progress. Retries a failed commit until `endMs`. */
  async #commitUntil(endMs: number, holding: Holding<OpenPartition>): Promise<void> {
    const clock = this.#clock;
    do {
      try {
        await this.#commitAutomatically(Math.max(commitLeastMs, endMs - clock.monotonicMs()));
        return;
      } catch (error) {
        this.#parts.callbacks.trouble(error as Error, holding.work);
        await elapse(clock, 100);
      }
    } while (!holding.isGone && clock.monotonicMs() < endMs);
  }

  #lose(holdings: readonly Holding<OpenPartition>[]): void {
    const lost: OpenPartition[] = [];
    for (const { work: partition } of holdings) {
      if (partition === undefined || partition.isOver) continue;
      this.#parts.consumption.forget(partition, 'lost');
      lost.push(partition);
    }
    if (lost.length > 0) void this.#parts.callbacks.call('onLost', lost);
    if (this.#core.heldCount === 0) this.#allGone?.();
  }

  #refused(partition: OpenPartition, error: TaskdError): void {
    this.#parts.callbacks.trouble(error, partition);
    const { holding } = partition;
    // OFFSET_OUT_OF_RANGE means that the log was truncated, not that the partition was reassigned. Keep the partition.
    // Its `PartitionReader` gets the same error from a fetch, and the consumer then applies the `outOfRange` option.
    if (error.code === ErrorCode.OFFSET_OUT_OF_RANGE) return;
    if (holding === undefined || holding.isGone) return;
    this.#core.refused(holding, this.#clock.monotonicMs());
    this.#session.perform();
  }

  async #releaseAll(): Promise<void> {
    const gone = new Promise<void>((resolve) => {
      this.#allGone = resolve;
    });
    this.#core.releaseAll();
    this.#session.perform();
    if (this.#core.heldCount > 0) await gone;
  }
}

/** Keeps a program's commit from passing a record that a failure holds back, and remembers the rest for later. */
function upToHeld({ partition, offset }: Progress): Progress {
  const wanted = Math.max(offset, partition.deferredEnd);
  const allowed = Math.min(wanted, partition.work?.heldOffset(offset) ?? wanted);
  partition.deferredEnd = allowed < wanted ? wanted : -1;
  return { partition, offset: allowed };
}

/** True while the partition belongs to this member and is not being released. */
function isWanted({ isReleasing, isGone }: Holding<OpenPartition>): boolean {
  return !isReleasing && !isGone;
}

/** Like `isWanted`, but takes an open partition. Also false once the consumer has removed that partition. */
function isHeld({ holding, isOver }: OpenPartition): boolean {
  return !isOver && holding !== undefined && isWanted(holding);
}
