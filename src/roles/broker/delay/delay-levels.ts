/**
 * Manages this broker's delay levels and the movers between them. A *level* is an internal topic in which delayed
 * records wait (see model/delay-level.ts). Levels 0 to 12 are the *fixed-wait levels*: the higher the number, the longer
 * the wait. A record moves from levels with long waits to levels with short waits. Finally it enters the *last level*,
 * number 13, which delivers it to its target topic. Each level is created when it is first needed.
 *
 * All records of a fixed-wait level wait equally long, so they leave the level in log order. Therefore the level needs
 * no index, and its waiting records use no memory.
 *
 * A delayed record has the same partition number in every level. So all levels have the same number of partitions. The
 * last level is always created first, and the others copy its partition count.
 */
import type { MetricSet } from '../../../base/counters.js';
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { headersMax } from '../../../base/limits.js';
import { Mutex } from '../../../base/mutex.js';
import { type DelayedId, delayPartition, delayTopicName, lastDelayLevel } from '../../../model/delay-level.js';
import type { Principal } from '../../../net/rpc/access.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { BatchHeader } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { Partition } from '../partitions/partition.js';
import type { Partitions } from '../partitions/partitions.js';
import type { Cluster } from '../topics/cluster.js';
import type { TopicInfo } from '../topics/cluster-shard.js';
import type { TopicService } from '../topics/topic-service.js';
import { ClockError } from './clock-error.js';
import { admitCancel, admitDelayed, cancelTarget } from './delayed-gate.js';
import { type Backlog, type ForwardedRecord, originOf } from './delayed-record.js';
import type { Cancel } from './fire-records.js';
import type { Pending } from './fire-target.js';
import { type Destination, LastLevel, type LastLevelHost } from './last-level.js';
import { Lateness } from './lateness.js';
import { LevelMover, type MoverHost } from './level-mover.js';
import { parked, parkedUntilMs, parkingLevels } from './parked-record.js';
import { StuckTargets } from './stuck-targets.js';

/** Delayed records go to this topic if their target topic was deleted. */
const delayDeadLetters = 'dlq.delay';

const createRetryMs = 5_000;
/** If a partition is not active yet, check it again after this time. */
const serveRetryMs = 5_000;

export interface DelayLevelsOptions {
  /** Number of partitions of each level. Only used when the levels are created. Default 4. */
  readonly partitions?: number;
  /** Limit on the records in memory, for each partition of the last level. Default 100,000. */
  readonly heldMax?: number;
  /**
   * Minimum size at which a level's log is trimmed. A trim frees only whole segments, so trimming a small log would
   * gain nothing. Default 96 MiB.
   */
  readonly trimBytes?: number;
}

export class DelayLevels implements MoverHost, LastLevelHost {
  readonly runtime: Runtime;
  readonly clockError: ClockError;
  readonly trimBytes: number;
  readonly heldMax: number | undefined;
  readonly lateness: Lateness = new Lateness();
  readonly stuck: StuckTargets;
  readonly #partitions: Partitions;
  readonly #retries = new Set<Timer>();
  readonly #cluster: Cluster;
  readonly #topics: TopicService;
  readonly #newPartitions: number;
  /** The topics, indexed by level. An entry is undefined until that topic exists. */
  readonly #levels: (TopicInfo | undefined)[] = [];
  readonly #byTopic = new Map<number, number>();
  readonly #opening = new Map<number, Promise<TopicInfo>>();
  /** By level, then by partition. A partition that is not active has no mover. */
  readonly #movers: (LevelMover | undefined)[][] = [];
  readonly #lastLevels: (LastLevel | undefined)[] = [];
  /** Names of topics that are being created, or whose creation failed a moment ago. */
  readonly #making = new Set<string>();
  /** One search for a parked record at a time, which bounds their memory. */
  readonly #searching = new Mutex();
  #isStopped = false;
  /** Number of records that were sent to `dlq.delay`, for metrics. */
  deadLetters = 0;
  /** Number of undeliverable records that were sent back to a fixed-wait level (see parked-record.ts), for metrics. */
  parked = 0;

  constructor(
    runtime: Runtime,
    partitions: Partitions,
    cluster: Cluster,
    topics: TopicService,
    options: DelayLevelsOptions = {},
  ) {
    this.runtime = runtime;
    this.stuck = new StuckTargets(runtime.clock, runtime.logger);
    this.#partitions = partitions;
    this.#cluster = cluster;
    this.#topics = topics;
    this.#newPartitions = options.partitions ?? 4;
    this.clockError = new ClockError(runtime.clock);
    this.heldMax = options.heldMax;
    this.trimBytes = options.trimBytes ?? 96 * 1024 * 1024;
  }

  /** Starts the levels that exist. Their partitions must be open. */
  start(): void {
    for (let level = lastDelayLevel; level >= 0; level--) {
      const topic = this.#cluster.shard.topicNamed(delayTopicName(level));
      if (topic !== undefined) this.#take(level, topic);
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#retries) timer.cancel();
    for (const movers of this.#movers) for (const mover of movers ?? []) mover?.stop();
    for (const last of this.#lastLevels) last?.stop();
  }

  wasDeleted(topicId: number): boolean {
    return this.#cluster.shard.wasDeleted(topicId);
  }

  /**
   * Returns a function that validates each record sent to this partition. Returns undefined if the partition belongs
   * to no delay level. Throws BUSY if the level accepts no records now.
   */
  admission(
    topicId: number,
    partition: number,
    principal: Principal | undefined,
  ): ((record: StoredRecord, header: BatchHeader) => void) | undefined {
    const level = this.#byTopic.get(topicId);
    if (level === undefined) return undefined;
    return admitDelayed(this, level, partition, this.runtime.clock.wallMs(), principal);
  }

  topic(topicId: number): TopicInfo | undefined {
    return this.#cluster.shard.topic(topicId);
  }

  /**
   * Returns the topic of a level. Creates the topic if needed, along with those of all levels to which its records can
   * move. Rejects with INVALID if `level` is out of range.
   */
  async open(level: number): Promise<TopicInfo> {
    if (!(Number.isInteger(level) && level >= 0 && level <= lastDelayLevel)) {
      throw new TaskdError(
        ErrorCode.INVALID,
        `there is no delay level ${level}; the levels are 0 to ${lastDelayLevel}`,
      );
    }
    const known = this.#levels[level];
    if (known !== undefined) return known;
    let opening = this.#opening.get(level);
    if (opening === undefined) {
      opening = this.#openOnce(level);
      this.#opening.set(level, opening);
      const over = (): void => {
        this.#opening.delete(level);
      };
      opening.then(over, over);
    }
    return opening;
  }

  /**
   * Cancels a delayed record. Resolves once the cancel is durable. The result is true if this call prevented the
   * delivery. Rejects with INVALID if the due time in `id` is too far ahead. Rejects with FORBIDDEN if the client's
   * token doesn't allow it to produce to the record's target topic. Rejects with STORAGE_FAILED if the record is due, and
   * may be stuck on its way to a partition that accepts no records.
   */
  async cancel(id: DelayedId, principal?: Principal): Promise<boolean> {
    const { partition, level, offset, deliverAtMs: dueMs } = id;
    const nowMs = this.runtime.clock.wallMs();
    admitCancel(dueMs, nowMs);
    const last = this.#lastLevels[partition];
    const stored = this.#partitions.findExisting(this.#levels[level]?.topicId ?? 0, partition);
    // A record gets its id when it is first stored. At that time, its partition number already exists in the level that
    // stores the record, and also in the last level. So if either partition is missing, no record has this id.
    const ofLast = this.#partitions.findExisting(this.#levels[lastDelayLevel]?.topicId ?? 0, partition);
    if (ofLast === undefined || stored === undefined) return false;
    if (last === undefined) refuseUnloaded(ofLast);
    const topicId = await cancelTarget(stored, id, principal, nowMs, (target) => this.topic(target)?.name);
    if (topicId === undefined) return false;
    const cancel = { origin: originOf(level, offset), dueMs, topicId };
    // What has left a level by now precedes the Cancel in the last level's log.
    const unmoved = parkingLevels.map((each) => this.#movers[each]?.[partition]?.firstUnmoved ?? 0);
    if (await last.cancel(cancel)) return true;
    if (dueMs > this.runtime.clock.wallMs() || last.core.isCancelled(cancel.origin, topicId)) return false;
    if (await this.#cancelParked(last, partition, cancel, unmoved)) return true;
    this.#refuseStuck(topicId, partition);
    return false;
  }

  /**
   * Returns false if the record isn't parked. Like a record that is not due yet, a parked one can't reach the last level
   * before a known time, so it gets a Cancel with that time. `unmoved` has the offset from which to search each level.
   */
  async #cancelParked(
    last: LastLevel,
    number: number,
    cancel: Omit<Cancel, 'carried'>,
    unmoved: readonly number[],
  ): Promise<boolean> {
    if (last.core.isFiredTo(cancel.origin, (topicId) => this.#byTopic.has(topicId))) throw moving();
    const stretches = parkingLevels.flatMap((level, i) => {
      const topic = this.#levels[level];
      const partition = topic && this.#partitions.findExisting(topic.topicId, number);
      const from = Math.max(unmoved[i]!, partition?.logStart ?? 0);
      const to = partition?.moverEnd(last.producerId) ?? 0;
      return partition !== undefined && from < to ? [{ level, partition, from, to }] : [];
    });
    if (stretches.length === 0) return false;
    const dueMs = await this.#searching.run(() => parkedUntilMs(this.runtime.clock, stretches, cancel));
    if (dueMs === undefined) return false;
    if (dueMs > this.runtime.clock.wallMs() && (await last.cancel({ ...cancel, dueMs }))) return true;
    throw moving();
  }

  /** Throws if a partition of the topic is read-only, and gets its delayed records through the partition `through`. */
  #refuseStuck(topicId: number, through: number): void {
    const { name, partitions = 0 } = this.topic(topicId) ?? {};
    for (let partition = 0; partition < partitions; partition++) {
      if (delayPartition(topicId, partition, this.#levels[lastDelayLevel]!.partitions) !== through) continue;
      const problem = this.#partitions.find(topicId, partition)?.problem;
      if (problem === undefined) continue;
      const fate = 'the record was not cancelled, and may still arrive';
      throw new TaskdError(ErrorCode.STORAGE_FAILED, `${fate}, because ${name}/${partition} is read-only: ${problem}`);
    }
  }

  /**
   * Returns where the delayed records for `target` wait, the levels with the shortest waits first. All levels are seen at
   * the same moment, so a record that moves while they are read is not missed. Throws NOT_READY while one is being loaded.
   */
  backlogs(target: TopicInfo): Backlog[] {
    const count = this.#levels[lastDelayLevel]?.partitions;
    if (count === undefined) return [];
    const numbers = new Set(
      Array.from({ length: target.partitions }, (_, partition) => delayPartition(target.topicId, partition, count)),
    );
    const levels = [lastDelayLevel, ...Array(lastDelayLevel).keys()].filter((level) => this.#levels[level]);
    return levels.flatMap((level) =>
      Array.from(numbers, (number): Backlog => {
        const partition = this.#partitions.get(this.#levels[level]!.topicId, number);
        const last = this.#lastLevels[number];
        const waiting = (level === lastDelayLevel ? last : this.#movers[level]![number])?.snapshot();
        if (waiting === undefined) refuseUnloaded(partition);
        return { ...waiting, level, partition, isCancelled: (...record) => last!.core.isCancelled(...record) };
      }),
    );
  }

  /** True if this partition of the last level accepts more records. */
  hasRoom(partition: number): boolean {
    return this.#lastLevels[partition]?.hasRoom ?? false;
  }

  destination(level: number, partition: number): Partition | undefined {
    const topic = this.#levels[level];
    if (topic === undefined) {
      this.#make(delayTopicName(level), () => this.open(level));
      return undefined;
    }
    if (level === lastDelayLevel && !this.hasRoom(partition)) return undefined;
    return this.#partitions.find(topic.topicId, partition);
  }

  target(topicId: number, partition: number): Destination {
    const topic = this.#cluster.shard.topic(topicId);
    if (topic === undefined) return { kind: 'gone', instead: this.#deadLetters() };
    const found = this.#partitions.find(topicId, partition);
    if (found === undefined || !takesRecords(found)) return { kind: 'away', why: found?.problem ?? 'it is not open' };
    if (this.#byTopic.has(topicId)) return { kind: 'serving', partition: found, rewrite: parked, isLevel: true };
    if (topic.name !== delayDeadLetters) return { kind: 'serving', partition: found, rewrite: delivered };
    return { kind: 'serving', partition: found, rewrite: (record, delta) => this.#deadLetter(record, delta, topicId) };
  }

  parking(level: number, partition: number): number | undefined {
    const found = this.destination(level, partition);
    return found !== undefined && takesRecords(found) ? found.topicId : undefined;
  }

  hasPassed(partition: number, dueMs: number): boolean {
    // Check the fixed-wait levels from the longest wait to the shortest, the direction in which records move. Parked
    // records (see parked-record.ts) move the other way, so this loop could miss them. That is harmless, because
    // the Cancel of a parked record has the time at which the record leaves its level.
    for (let level = lastDelayLevel - 1; level >= 0; level--) {
      if (this.#levels[level] !== undefined && !this.#movers[level]?.[partition]?.hasPassed(dueMs)) return false;
    }
    return true;
  }

  /** Records in memory, over all levels. */
  get held(): number {
    let held = 0;
    for (const movers of this.#movers) for (const mover of movers ?? []) held += mover?.held ?? 0;
    for (const last of this.#lastLevels) held += last?.core.held ?? 0;
    return held;
  }

  registerMetrics(metrics: MetricSet): void {
    for (let level = 0; level <= lastDelayLevel; level++) {
      const labels = { level: level === lastDelayLevel ? 'last' : String(level) };
      const help = 'Pending delayed records, by level (approximate)';
      metrics.gauge('delay_waiting_records', help, () => this.#waiting(level), labels);
    }
    const last = (read: (last: LastLevel) => number): number =>
      this.#lastLevels.reduce((sum, each) => sum + (each === undefined ? 0 : read(each)), 0);
    metrics.gauge('delay_held_records', 'Delayed records in memory', () => this.held);
    metrics.gauge('delay_held_bytes', 'Bytes of delayed records in memory', () =>
      last(({ core }) => core.payloadBytes),
    );
    metrics.counter('delay_fires_total', 'Batches of due records whose delivery was started', () =>
      last(({ core }) => core.fires),
    );
    metrics.gauge('delay_live_cancels', 'Cancels whose record has not reached the last level yet', () =>
      last(({ core }) => core.liveCancels),
    );
    metrics.counter('delay_cancelled_total', 'Delayed records cancelled', () =>
      last(({ core }) => core.cancelledCount),
    );
    metrics.counter(
      'delay_dead_letters_total',
      'Delayed records whose target topic was deleted',
      () => this.deadLetters,
    );
    const help = 'Target partitions that have refused all due records for at least 30 seconds';
    metrics.gauge('delay_stuck_targets', help, () => this.stuck.count);
    metrics.counter(
      'delay_parked_total',
      'Due records sent back to a fixed-wait delay level, because their target accepts no records',
      () => this.parked,
    );
    this.lateness.register(metrics);
  }

  async #openOnce(level: number): Promise<TopicInfo> {
    const below = level === 0 ? lastDelayLevel : level - 1;
    const partitions = level === lastDelayLevel ? this.#newPartitions : (await this.open(below)).partitions;
    const there = this.#cluster.shard.topicNamed(delayTopicName(level));
    const wanted = { name: delayTopicName(level), partitions: there?.partitions ?? partitions, replicas: 1 };
    const topic = await this.#topics.create({ ...wanted, ifAbsent: true });
    if (this.#levels[level] === undefined && !this.#isStopped) this.#take(level, topic);
    return topic;
  }

  #take(level: number, topic: TopicInfo): void {
    this.#levels[level] = topic;
    this.#byTopic.set(topic.topicId, level);
    this.#movers[level] = [];
    for (let partition = 0; partition < topic.partitions; partition++) this.#move(level, topic, partition);
  }

  /**
   * Starts to move the records of one partition. If the partition is not active yet, for example because the disk is
   * full, tries again later.
   */
  #move(level: number, topic: TopicInfo, number: number, tries = 0): void {
    const partition = this.#partitions.find(topic.topicId, number);
    if (this.#isStopped || this.wasDeleted(topic.topicId)) return;
    if (partition?.isActive !== true) {
      const fields = { topic: topic.name, partition: number };
      const message = 'a partition of a delay level is not active, so its delayed records wait';
      if (tries === 0) this.runtime.logger.error(fields, message);
      this.#later(serveRetryMs, () => this.#move(level, topic, number, tries + 1));
    } else if (level === lastDelayLevel) {
      const last = new LastLevel(this, partition);
      this.#lastLevels[number] = last;
      last.start();
    } else {
      const mover = new LevelMover(this, partition, level);
      this.#movers[level]![number] = mover;
      mover.start();
    }
  }

  /** Starts to create a topic, unless that is already under way or has failed in the last few seconds. */
  #make(name: string, make: () => Promise<unknown>): void {
    if (this.#making.has(name) || this.#isStopped) return;
    this.#making.add(name);
    make().then(
      () => this.#making.delete(name),
      (error) => {
        this.runtime.logger.warn({ topic: name, error }, 'a topic for delayed records could not be created');
        this.#later(createRetryMs, () => this.#making.delete(name));
      },
    );
  }

  #later(delayMs: number, retry: () => void): void {
    if (this.#isStopped) return;
    const timer = this.runtime.clock.timer(delayMs, () => {
      this.#retries.delete(timer);
      retry();
    });
    this.#retries.add(timer);
  }

  #deadLetters(): number | undefined {
    const topic = this.#cluster.shard.topicNamed(delayDeadLetters);
    if (topic !== undefined && this.#partitions.find(topic.topicId, 0)?.isActive) return topic.topicId;
    const partitions = topic?.partitions ?? 1;
    const wanted = { name: delayDeadLetters, partitions, replicas: 1, ifAbsent: true };
    this.#make(delayDeadLetters, () => this.#topics.create(wanted));
    return undefined;
  }

  /**
   * Converts a record for delivery to `dlq.delay`. Adds headers with its original target, its due time and the error.
   * Any of these headers that would exceed `headersMax` are left out.
   */
  #deadLetter(record: Pending, timestampDelta: number, deadLettersId: number): ForwardedRecord {
    const { topicId, partition } = record.target;
    if (topicId === deadLettersId) return delivered(record, timestampDelta);
    this.deadLetters++;
    const forwarded = delivered(record, timestampDelta);
    const added = [
      { name: 'delay.target', value: Buffer.from(`${topicId}/${partition}`) },
      { name: 'delay.deliverAtMs', value: Buffer.from(String(record.dueMs)) },
      { name: 'delay.error', value: Buffer.from('NOT_FOUND: its topic was deleted') },
    ];
    return { ...forwarded, headers: [...forwarded.headers, ...added].slice(0, headersMax) };
  }

  #waiting(level: number): number {
    if (level === lastDelayLevel) return this.#lastLevels.reduce((sum, last) => sum + (last?.core.pending ?? 0), 0);
    return (this.#movers[level] ?? []).reduce((sum, mover) => sum + (mover?.waiting ?? 0), 0);
  }
}

function moving(): TaskdError {
  const message = 'the delayed record is moving between two levels: try again in a moment';
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 200 });
}

/** Throws the reason why the records of a level's partition are not loaded. */
function refuseUnloaded(partition: Partition): never {
  partition.assertWritable();
  const options = { retry: Retry.AFTER, retryAfterMs: 1_000 };
  throw new TaskdError(ErrorCode.NOT_READY, 'delayed records are being loaded: try again in a moment', options);
}

/**
 * True if the partition accepts records. After a disk failure or damage to its log, a partition accepts none until an
 * operator has repaired it.
 */
function takesRecords({ isActive, problem }: Partition): boolean {
  return isActive && problem === undefined;
}

function delivered({ record }: Pending, timestampDelta: number): ForwardedRecord {
  const { key, value, headers } = record!;
  const targetTopicId = 0;
  return { key, value, headers, timestampDelta, type: 0, deliverAtMs: 0, targetTopicId, targetPartition: 0, origin: 0 };
}
