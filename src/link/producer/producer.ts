import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { partitionKey } from '../../base/partition-key.js';
import type { Caller } from '../../net/rpc/caller.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { initProducer, produce } from '../../net/wire/methods.js';
import type { Runtime } from '../../runtime/runtime.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { BatchMemory } from '../../storage/batch/batch-memory.js';
import { Compression } from '../../storage/batch/body.js';
import type { BatchClass } from '../../storage/batch/header.js';
import { type NewRecord, recordLength, recordProblem } from '../../storage/batch/record.js';
import { Timers } from '../../timer/timers.js';
import { Deadline } from '../deadline.js';
import type { LogMark, Marks } from '../log-mark.js';
import { type CallerSource, type LeaderDirectory, lookupDeadlineMs } from '../topic-directory.js';
import { MarkGuard } from './mark-guard.js';
import { type ProducerOptions, type ProducerSettings, producerSettings } from './producer-options.js';
import { BufferedCall, type RecordOutcome, SendBuffer } from './send-buffer.js';
import { type Failure, type QueuedBatch, SendQueue } from './send-queue.js';

/** The position of a stored record. */
export interface Delivered {
  /** The number of the partition that has the record, from 0. */
  readonly partition: number;
  /** Offset of the record in its partition or, for a delayed record, in the internal delay queue. */
  readonly offset: number;
  /** When the broker stored the record, in milliseconds since 1970 on its clock. */
  readonly appendTimestampMs: number;
  /** Set for delayed records: pass it to `cancelDelayed` to cancel the delivery. */
  readonly delayedId?: string;
  /** The deleted topics among the targets of the delayed records in this record's batch, if any. @internal */
  readonly deletedTargets?: readonly number[];
  /** See `ProduceResponse.runs`. @internal */
  readonly run?: number | undefined;
}

interface QueueState {
  readonly topicId: number;
  readonly partition: number;
  readonly queue: SendQueue<BufferedCall>;
  readonly guard: MarkGuard;
  /**
   * The producer id last given to this queue. If the queue has lost its id (see `SendQueue.isIdentified`), it must not
   * get the same id again. `#identify` uses this field to prevent that.
   */
  usedId: number;
  /** When the queue's timer fires, or Infinity if no timer is set. */
  wakeMs: number;
  isDirty: boolean;
}

/** Timeout of one produce request. When it expires, the batch is resent. */
const attemptMs = 30_000;
const idRetryMs = 200;
const slowMs = 1_000;
/**
 * The largest batch for an internal topic, such as the shards' logs. On Kafka, a batch must fit into one message of
 * 1,000,000 bytes, together with Kafka's framing of each record.
 */
const internalBatchBytesMax = 768 * 1024;
const nothing: readonly NewRecord[] = [];

/**
 * The idempotent producer. Each record is stored exactly once, or its promise rejects. Within a partition, records are
 * stored in call order. Both guarantees hold across lost connections and broker restarts.
 *
 * If a promise rejects with OUTCOME_UNKNOWN, the record may have been stored. With any other error, it was not stored.
 *
 * Batches are sent at the end of an event-loop turn, so a partition's records from the same turn share a batch. While
 * an earlier batch of the partition is unacknowledged, the next batch can collect records for several turns.
 * @internal
 */
export class Producer {
  readonly #runtime: Runtime;
  readonly #callers: CallerSource;
  readonly #topics: LeaderDirectory;
  readonly #timers: Timers;
  readonly #settings: ProducerSettings;
  readonly #buffer: SendBuffer;
  readonly #memory = new BatchMemory();
  readonly #queues = new Map<number, QueueState>();
  readonly #forgetTopics: () => void;
  #dirty: QueueState[] = [];
  #isFlushing = false;
  /** Wall-clock time of the first record in this event-loop turn, shared by all batches started in the turn. */
  #turnWallMs = 0;
  /** The latest producer id that a broker has assigned, or 0 if there is none yet. */
  #producerId = 0;
  /** If true, a queue sends the first batch of each producer epoch alone, and waits for its acknowledgement. */
  #isFirstAlone = false;
  /** Set while a producer id is being requested. */
  #idDeadline: Deadline | undefined;
  /** Error of the last failed request for a producer id. */
  #idProblem: TaskdError | undefined;
  #isClosed = false;

  constructor(runtime: Runtime, callers: CallerSource, topics: LeaderDirectory, options: ProducerOptions = {}) {
    this.#runtime = runtime;
    this.#callers = callers;
    this.#topics = topics;
    this.#timers = new Timers(runtime.clock);
    this.#settings = producerSettings(options);
    this.#buffer = new SendBuffer(this.#settings.bufferBytesMax, (call) => this.#enter(call));
    this.#forgetTopics = topics.onChange((noRoute) =>
      noRoute === undefined ? this.#touchAll() : this.#giveUp(noRoute),
    );
  }

  /** Total size of the records in the send buffer that have not yet succeeded or failed. */
  get bufferedBytes(): number {
    return this.#buffer.bytes;
  }

  /**
   * Stores one record and resolves once the broker has acknowledged it. The delivery timeout is measured from `sinceMs`
   * (default: now).
   *
   * `mark` identifies an earlier record that this record depends on. If the broker's data was restored from a copy that
   * lacks the earlier record, the call rejects with DATA_REPLACED.
   *
   * `findRun` asks for `run` in the result.
   */
  send(
    topicId: number,
    partition: number,
    record: NewRecord,
    batchClass: BatchClass,
    sinceMs?: number,
    mark?: LogMark,
    findRun = false,
  ): Promise<Delivered> {
    return new Promise((resolve, reject) => {
      this.#deliver(
        topicId,
        partition,
        [record],
        batchClass,
        sinceMs,
        mark,
        ({ offsets, appendTimestampMs, deletedTargets, runs, error }) => {
          const offset = offsets[0]!;
          if (error !== undefined) reject(error);
          else if (runs !== undefined) resolve({ partition, offset, appendTimestampMs, run: runs[0] });
          else if (deletedTargets !== undefined) resolve({ partition, offset, appendTimestampMs, deletedTargets });
          else resolve({ partition, offset, appendTimestampMs });
        },
        findRun,
      );
    });
  }

  /**
   * Stores records of one partition in order. Resolves with their offsets once the broker has acknowledged all of them.
   */
  sendAll(
    topicId: number,
    partition: number,
    records: readonly NewRecord[],
    batchClass: BatchClass,
    mark?: Marks,
  ): Promise<readonly number[]> {
    if (records.length === 0) return Promise.resolve([]);
    return new Promise((resolve, reject) => {
      this.#deliver(topicId, partition, records, batchClass, undefined, mark, ({ offsets, error }) => {
        if (error === undefined) resolve(offsets);
        else reject(error);
      });
    });
  }

  /**
   * Like `sendAll`, but resolves with the outcome that `send` would give for each record. If it rejects, no record was
   * stored. `records` must not be empty.
   */
  sendEach(
    topicId: number,
    partition: number,
    records: readonly NewRecord[],
    batchClass: BatchClass,
    mark?: LogMark,
    sinceMs?: number,
    findRuns = false,
  ): Promise<readonly RecordOutcome[]> {
    return new Promise((resolve, reject) => {
      const outcomes: RecordOutcome[] = [];
      const done = ({ error }: BufferedCall): void => (outcomes.length > 0 ? resolve(outcomes) : reject(error));
      this.#deliver(topicId, partition, records, batchClass, sinceMs, mark, done, findRuns, outcomes);
    });
  }

  /** Number of pending batches for the partition. The partition chooser uses it to favor short queues. */
  queued(topicId: number, partition: number): number {
    return this.#queues.get(partitionKey(topicId, partition))?.queue.queued ?? 0;
  }

  /**
   * The last error of the partition's oldest pending batch, or else the error of a failed request for a producer id.
   * Undefined if there is neither.
   */
  problem(topicId: number, partition: number): TaskdError | undefined {
    return this.#queues.get(partitionKey(topicId, partition))?.queue.problem ?? this.#idProblem;
  }

  /** True if the partition's oldest record has been pending for at least a second. */
  isSlow(topicId: number, partition: number): boolean {
    const oldestMs = this.#queues.get(partitionKey(topicId, partition))?.queue.oldestMs;
    return oldestMs !== undefined && oldestMs + slowMs <= this.#runtime.clock.monotonicMs();
  }

  /** Resolves once every record sent so far has succeeded or failed, or after `withinMs` at the latest. */
  flush(withinMs?: number): Promise<void> {
    const listen = (wake: () => void): void => this.#buffer.whenOver(wake);
    return withinMs === undefined ? new Promise(listen) : wokenWithin(this.#runtime.clock, withinMs, listen);
  }

  /** Resolves once the send buffer has room for another call to `send` or `sendAll`. */
  room(): Promise<void> {
    return new Promise((resolve) => this.#buffer.whenRoom(resolve));
  }

  /** Rejects all pending records. To wait for them instead, call `flush` first. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#forgetTopics();
    this.#timers.close();
    const error = new TaskdError(ErrorCode.CANCELLED, 'the producer was closed before the records were stored');
    this.#buffer.close(error);
    for (const { queue } of this.#queues.values()) this.#fail(queue.abandon(error));
  }

  #deliver(
    topicId: number,
    partition: number,
    records: readonly NewRecord[],
    batchClass: BatchClass,
    sinceMs: number | undefined,
    mark: Marks | undefined,
    done: (call: BufferedCall) => void,
    findRuns = false,
    outcomes?: RecordOutcome[],
  ): void {
    let bytes = 0;
    for (const record of records) {
      const problem = recordProblem(record);
      if (problem !== undefined) throw new TaskdError(ErrorCode.TOO_LARGE, problem);
      bytes += recordLength(record);
    }
    if (this.#isClosed) throw new TaskdError(ErrorCode.CANCELLED, 'the producer is closed');
    const beganMs = sinceMs ?? this.#runtime.clock.monotonicMs();
    const call = new BufferedCall(topicId, partition, records, batchClass, bytes, beganMs, done, mark);
    call.outcomes = outcomes;
    if (findRuns) call.runs = [];
    this.#buffer.arrive(call);
  }

  #enter(call: BufferedCall): void {
    const { topicId, partition, records, batchClass, sinceMs } = call;
    const state = this.#queueOf(topicId, partition);
    this.#touch(state);
    const wallMs = this.#turnWallMs;
    for (let i = 0; i < records.length; i++) state.queue.add(records[i]!, batchClass, call, sinceMs, wallMs, i);
    call.records = nothing;
  }

  #queueOf(topicId: number, partition: number): QueueState {
    const key = partitionKey(topicId, partition);
    let state = this.#queues.get(key);
    if (state === undefined) {
      // Records of internal topics are not compressed, because brokers read them.
      const isInternal = this.#topics.known(topicId)?.internal;
      const compression = isInternal ? Compression.NONE : this.#settings.compression;
      // A user's topic is looked up before its first record. The shards' topic may still be unknown here.
      const batchBytesMax = isInternal === false ? undefined : internalBatchBytesMax;
      const options = { ...this.#settings, compression, batchBytesMax };
      const queue = new SendQueue<BufferedCall>(this.#runtime.random, options, this.#memory);
      state = {
        topicId,
        partition,
        queue,
        guard: new MarkGuard(),
        usedId: 0,
        wakeMs: Number.POSITIVE_INFINITY,
        isDirty: false,
      };
      this.#queues.set(key, state);
    }
    return state;
  }

  /**
   * Removes the queue of a topic that is gone. The topic can come back, with the broker's right data folder. A new queue
   * must then use another producer id, or the broker would take its batches for repetitions of the old queue's.
   */
  #removeQueue({ topicId, partition, usedId }: QueueState): void {
    this.#queues.delete(partitionKey(topicId, partition));
    if (usedId === this.#producerId) this.#producerId = 0;
  }

  /** Calls `#pump` for the queue at the end of this turn. */
  #touch(state: QueueState): void {
    if (state.isDirty || this.#isClosed) return;
    state.isDirty = true;
    this.#dirty.push(state);
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    this.#turnWallMs = this.#runtime.clock.wallMs();
    this.#runtime.clock.defer(() => {
      const dirty = this.#dirty;
      this.#dirty = [];
      this.#isFlushing = false;
      for (const each of dirty) {
        each.isDirty = false;
        this.#pump(each);
      }
    });
  }

  #touchAll(): void {
    for (const state of this.#queues.values()) if (!state.queue.isEmpty) this.#touch(state);
  }

  /** Fails the waiting records before their delivery timeout. */
  #giveUp(error: TaskdError): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    for (const { queue } of this.#queues.values()) if (!queue.isEmpty) this.#fail(queue.giveUp(error, nowMs));
  }

  #pump(state: QueueState): void {
    if (this.#isClosed) return;
    const { queue, topicId, partition } = state;
    const nowMs = this.#runtime.clock.monotonicMs();
    this.#fail(queue.expire(nowMs, this.#idDeadline?.cause ?? this.#idProblem));
    this.#buffer.expire(nowMs - this.#settings.deliveryTimeoutMs, () => noRoom(this.#settings.deliveryTimeoutMs));
    if (queue.isEmpty) return;
    // Sending requires a producer id and the partition's leader. While either is unknown, the queue's timer is set only
    // for the next delivery timeout. `#touchAll` wakes the queue when the id or the leader becomes known.
    let dueMs = queue.expiryMs();
    if (queue.isIdentified || this.#identify(state)) {
      const leader = this.#topics.locate(topicId, partition);
      if (leader instanceof TaskdError) {
        this.#fail(queue.giveUp(leader, nowMs));
        if (queue.isEmpty && this.#topics.known(topicId) === undefined) this.#removeQueue(state);
      } else if (leader !== undefined) {
        const caller = this.#callers.to(leader);
        for (let batch = queue.next(nowMs); batch !== undefined; batch = queue.next(nowMs)) {
          this.#dispatch(state, caller, batch);
        }
        if (!queue.isIdentified) this.#touch(state);
        dueMs = queue.dueMs();
      }
    }
    this.#arm(state, nowMs, dueMs);
  }

  #dispatch(state: QueueState, caller: Caller, batch: QueuedBatch<BufferedCall>): void {
    const { topicId, partition, queue, guard } = state;
    const marks = marksOf(batch);
    const fail = (error: unknown): void => {
      const problem = isTaskdError(error) ? error : unexpected(error);
      if (problem.code === ErrorCode.NOT_FOUND) this.#topics.forget(topicId);
      else if (leaderMayBeElsewhere(problem)) this.#topics.stale(topicId);
      this.#fail(queue.refused(batch, problem, this.#runtime.clock.monotonicMs()));
      this.#touch(state);
    };
    const send = (startId: number): void => {
      // The batch may have timed out while its marks were checked.
      if (batch.state !== 'inFlight') return;
      const findRuns = batch.parts.some(({ owner }) => owner.runs !== undefined) || null;
      const request = { topicId, partition, batchClass: batch.batchClass, startId, findRuns };
      caller.call(produce, request, { payload: [batch.bytes], deadlineMs: attemptMs }).then(
        ({ message }) => {
          const nowMs = this.#runtime.clock.monotonicMs();
          if (!queue.acknowledged(batch, nowMs)) return;
          this.#store(batch, message);
          this.#touch(state);
        },
        (error) => guard.refused(caller, marks, error, fail),
      );
    };
    guard.send(caller, marks, send, fail);
  }

  #store(batch: QueuedBatch<BufferedCall>, answer: taskd.ProduceResponse): void {
    const { appendTimestampMs, runs } = answer;
    if (!Object.hasOwn(answer, 'baseOffset')) {
      this.#fail([{ batch, error: offsetsUnknown() }]);
      return;
    }
    if (answer.deletedTargets.length > 0)
      for (const { owner } of batch.parts) owner.deletedTargets = answer.deletedTargets;
    const baseOffset = answer.baseOffset ?? 0;
    let at = 0;
    for (const { owner, from, count } of batch.parts) {
      if (owner.runs !== undefined) for (let i = 0; i < count; i++) owner.runs[from + i] = runs[at + i] || undefined;
      if (owner.stored(from, count, baseOffset + at, appendTimestampMs)) this.#buffer.leave(owner);
      at += count;
    }
  }

  #fail(failures: readonly Failure<BufferedCall>[]): void {
    for (const { batch, error } of failures) {
      for (const { owner, from, count } of batch.parts) if (owner.failed(from, count, error)) this.#buffer.leave(owner);
    }
  }

  /** Gives the queue a producer id that it has not used before. Returns false while a new id is being requested. */
  #identify(state: QueueState): boolean {
    if (this.#producerId === 0 || this.#producerId === state.usedId) {
      void this.#askId();
      return false;
    }
    state.usedId = this.#producerId;
    state.queue.identify(this.#producerId, this.#isFirstAlone);
    return true;
  }

  async #askId(): Promise<void> {
    if (this.#idDeadline !== undefined) return;
    this.#idDeadline = new Deadline(this.#runtime.clock, lookupDeadlineMs);
    try {
      const { producerId, firstBatchAlone } = await this.#topics.ask(initProducer, {}, this.#idDeadline);
      this.#isFirstAlone = firstBatchAlone;
      this.#producerId = producerId;
      this.#idProblem = undefined;
      this.#idDeadline = undefined;
      this.#touchAll();
    } catch (error) {
      this.#idProblem = isTaskdError(error) ? error : unexpected(error);
      if (lacksRoute(error)) this.#giveUp(this.#idProblem);
      else this.#runtime.logger.warn({ error }, 'could not get a producer id from any broker; retrying');
      this.#timers.after(idRetryMs, () => {
        this.#idDeadline = undefined;
        this.#touchAll();
      });
    }
  }

  /** Schedules `#pump` for `dueMs`. Does nothing if an earlier timer is set, because an early `#pump` is harmless. */
  #arm(state: QueueState, nowMs: number, dueMs: number | undefined): void {
    if (dueMs === undefined || dueMs >= state.wakeMs) return;
    state.wakeMs = dueMs;
    this.#timers.after(dueMs - nowMs, () => {
      if (state.wakeMs === dueMs) state.wakeMs = Number.POSITIVE_INFINITY;
      this.#touch(state);
    });
  }
}

function marksOf({ parts }: QueuedBatch<BufferedCall>): LogMark[] {
  const marks: LogMark[] = [];
  let last: Marks | undefined;
  for (const { owner } of parts) {
    if (owner.mark === undefined || owner.mark === last) continue;
    last = owner.mark;
    if (Array.isArray(last)) marks.push(...last);
    else marks.push(last as LogMark);
  }
  return marks;
}

function leaderMayBeElsewhere(error: TaskdError): boolean {
  return (
    error.retry === Retry.OTHER ||
    isTaskdError(error, ErrorCode.NOT_LEADER, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.WRONG_NODE)
  );
}

function unexpected(cause: unknown): TaskdError {
  return new TaskdError(ErrorCode.INTERNAL, 'the request could not be made', { retry: Retry.SAME, cause });
}

function offsetsUnknown(): TaskdError {
  const message =
    'the records are stored, but their offsets are unknown: the batch was resent, and the broker no longer remembers the offsets of the first copy';
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message);
}

function noRoom(timeoutMs: number): TaskdError {
  const message = `the records waited ${timeoutMs} ms for room in the producer's send buffer and were not sent`;
  return new TaskdError(ErrorCode.DEADLINE, message, { retry: Retry.SAME });
}

/** Waits two turns: a producer hands its batches to the connection in one, and the connection writes them in the next. */
export function letSend(clock: Runtime['clock']): Promise<void> {
  return new Promise((resolve) => clock.defer(() => clock.defer(resolve)));
}
