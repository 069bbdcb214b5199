import { type AbortOptions, abortableIterator } from '../../base/abortable.js';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkNotMisplaced, checkOptions, isGeneratorFunction, isPromise, shown } from '../../base/options.js';
import { copyable } from '../../base/signal-context.js';
import type { BrokerNetwork } from '../../link/topic-directory.js';
import { inScope, outsideScope } from '../../runtime/node/scope.js';
import { ShutdownPromise } from '../../runtime/node/who-awaits.js';
import { type BlockingRecord, blockingRecords } from './blocked-keys.js';
import type { Progress } from './committer.js';
import { ConsumerDriver } from './consumer-driver.js';
import {
  type ConsumerOptions,
  type ConsumerSettings,
  type ConsumerState,
  consumerSettings,
} from './consumer-options.js';
import type { ConsumerRecord } from './consumer-record.js';
import { abortShare } from './consumption.js';
import {
  type BatchHandler,
  BatchHandlerContext,
  type Handling,
  type RecordHandler,
  SingleContext,
} from './handler-context.js';
import type { OpenPartition, TopicPartition } from './open-partition.js';

/** The current state of a consumer. */
export interface ConsumerStats {
  /** 'new' until the consumer is started. 'closing' while it waits for its handlers and leaves its group. */
  readonly state: ConsumerState;
  /** Number of running handlers. */
  readonly running: number;
  /** How long the oldest running handler has been running. If this keeps growing, the handler is stuck. */
  readonly oldestHandlerMs: number;
  /** Bytes of records in memory. */
  readonly bufferedBytes: number;
  /** Number of records that were processed or copied to a retry or dead-letter topic. */
  readonly handled: number;
  /** Number of failed attempts. */
  readonly failed: number;
  /** Number of times the consumer reset its position because the next offset was out of range. */
  readonly resets: number;
  /** The progress in each partition that this consumer reads now. */
  readonly partitions: readonly PartitionStats[];
}

/** A consumer's progress in one partition, and what holds it up. */
export interface PartitionStats extends TopicPartition {
  /** All records below this offset are processed. */
  readonly doneOffset: number | undefined;
  /** The group's committed offset; undefined if it has committed nothing. */
  readonly committedOffset: number | undefined;
  /** True if `consumer.pause` has paused this partition, or the whole consumer. */
  readonly isPaused: boolean;
  /** True while reading waits, because the partition has reached its limit of records or bytes in memory. */
  readonly isFull: boolean;
  /** The failed records that hold up later records with the same key, oldest first. */
  readonly blocking: readonly BlockingRecord[];
  /** Why the consumer has stopped reading the partition; undefined while it reads. */
  readonly problem: Error | undefined;
}

/** The offset of the next record to consume in a partition. */
export interface PartitionOffset extends TopicPartition {
  /** The next record to consume: one more than the offset of the last processed record. */
  readonly offset: number;
}

/**
 * Consumes topics, as a member of a group or alone. Each record is delivered at least once. Its offset is committed
 * only after its handler has returned, or after the record was copied to a retry topic. After a crash, records that
 * were processed since the last commit are delivered again. To start the consumer, call `run`, `runBatch` or `records`.
 * It can be started only once. `close` ends the consumer.
 */
export class Consumer {
  readonly #network: BrokerNetwork;
  readonly #settings: ConsumerSettings;
  readonly #ended: (consumer: Consumer) => void;
  #driver: ConsumerDriver | undefined;
  #isClosed = false;
  /** When `close` was first called. */
  #closedMs = Number.POSITIVE_INFINITY;
  #isPaused = false;

  /**
   * Throws INVALID for an invalid option. The message lists the allowed values. `ended` is called once the consumer has
   * ended.
   * @internal
   */
  constructor(network: BrokerNetwork, options: ConsumerOptions, ended: (consumer: Consumer) => void = () => {}) {
    this.#network = network;
    this.#ended = ended;
    this.#settings = consumerSettings(options);
  }

  /**
   * Calls `handler` for each record. If it returns an array of promises, all are awaited. Resolves after `close`;
   * rejects if the consumer can't continue.
   */
  async run(handler: RecordHandler, misplaced?: never): Promise<void> {
    checkNotMisplaced(misplaced, 'run', 'one', optionsRemedy);
    if (!isCallable(handler)) throw notAHandler('run', handler, 'record');
    return this.#run('one', (handling) =>
      allOf(inScope(handling.scope, () => handler(handling.records[0]!, copyable(new SingleContext(handling))))),
    );
  }

  /**
   * Calls `handler` with the waiting records of one partition, up to `batchRecords`. If the handler throws, all records
   * of the batch are retried, except those that were passed to `context.deadLetter`. Retries are batched too. If a
   * batch fails at a record's last attempt, that record is passed once more, alone, and only that call can make it a
   * dead letter.
   */
  async runBatch(handler: BatchHandler, misplaced?: never): Promise<void> {
    checkNotMisplaced(misplaced, 'runBatch', 'one', optionsRemedy);
    if (!isCallable(handler)) throw notAHandler('runBatch', handler, 'records');
    // Pass a copy, because the program may change the array.
    return this.#run('batch', (handling) =>
      allOf(inScope(handling.scope, () => handler([...handling.records], copyable(new BatchHandlerContext(handling))))),
    );
  }

  /**
   * Returns the records one by one, for `for await`. A record counts as processed when the loop asks for the next one.
   * Leaving the loop, or an abort, closes the consumer without committing the current record. That record will be
   * delivered again.
   *
   * In a group, it throws INVALID unless the option `autoCommit` is given. `true` is safe for a loop that finishes each
   * record before it takes the next. Streams and `pipeline` read ahead, so give them `false`, and pass offsets to `commit`.
   */
  records(options: AbortOptions = {}): AsyncGenerator<ConsumerRecord, void, undefined> {
    return abortableIterator(options, (stop) => this.#records(options, stop));
  }

  async *#records(options: AbortOptions, stop: AbortSignal): AsyncGenerator<ConsumerRecord, void, undefined> {
    checkOptions(options, 'records', { signal: true });
    if (this.#settings.group !== '' && !this.#settings.isAutoCommitGiven) throw invalid(autoCommitNeeded);
    const waiting: { handling: Handling; done: () => void }[] = [];
    let wake: () => void = () => {};
    let isOver = false;
    const running = this.#run('one', (handling) => {
      const { signal } = handling;
      this.#driver!.runner.hold(handling);
      return new Promise<void>((resolve, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason as Error));
        waiting.push({ handling, done: resolve });
        wake();
      });
    }).finally(() => {
      isOver = true;
      wake();
    });
    // `running` is awaited below. Until then, its rejection must not be reported as unhandled.
    running.catch(() => {});
    stop.addEventListener('abort', () => wake());
    try {
      for (;;) {
        if (stop.aborted) return;
        const next = waiting.shift();
        if (next !== undefined) {
          if (this.#isClosed) next.handling.abort('closing');
          // Skip the record if its partition was revoked or lost, or if the consumer is closing.
          if (next.handling.abortCause !== undefined) continue;
          this.#driver!.runner.begin(next.handling);
          yield next.handling.records[0]!;
          next.done();
        } else if (isOver) break;
        else {
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      }
      await running;
    } finally {
      const closed = this.close();
      // Abort the record that the loop was processing, so that `close` doesn't wait for it. It will be delivered again.
      this.#driver?.runner.abort('closing');
      await closed;
    }
  }

  /**
   * Commits everything that is processed so far. If `offsets` is given, commits only those offsets; each is the offset
   * of the next record to consume in its partition. The commit is on disk when this resolves. Meant for
   * `autoCommit: false`. Rejects with INVALID if the consumer has no group, or if a given partition is not assigned to
   * this consumer. Rejects with CONFLICT if an offset is from a deleted topic with the same name.
   *
   * In a handler, `commit()` doesn't include the handler's own record, and with `autoCommit: false` neither does
   * `close`.
   *
   * A commit stops at a record that waits for its retry in place, or behind such a record. The first commit after these
   * records adds the rest.
   *
   * A record from a retry topic shows its original offset. Committing that offset plus 1 never moves the group back, and
   * commits the retry itself if the retries before it have ended. The consumer remembers its last 20,000 retries for this.
   */
  async commit(offsets?: readonly PartitionOffset[]): Promise<void> {
    if (this.#settings.group === '')
      throw invalid('a consumer without a group has no offsets to commit: set the option group');
    if (offsets != null && !Array.isArray(offsets))
      throw invalid("commit needs a list such as [{ topic: 'orders', partition: 0, offset: 8 }]");
    await this.#driver?.commit(offsets ? this.#steps(offsets) : undefined);
  }

  /**
   * Starts no more handlers for these partitions until `resume` is called. Running handlers continue. Partitions that
   * are not currently assigned to this consumer are ignored. A paused partition that is revoked and later reassigned is
   * no longer paused. To pause new partitions, call this in `onAssigned`. Retries of a paused partition's records
   * continue, unless they are retried in place.
   *
   * Without `partitions`, pauses the whole consumer, retries included. This also works before `run` is called. A loop
   * over `records()` may still get up to `concurrency` records.
   */
  pause(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, true);
  }

  /** `resume()` undoes only `pause()`, and `resume(partitions)` only `pause(partitions)`. */
  resume(partitions?: readonly TopicPartition[]): void {
    this.#setPaused(partitions, false);
  }

  /** The partitions that are assigned to this consumer, without those of retry topics. */
  get assignment(): readonly TopicPartition[] {
    return this.#partitions()
      .filter(({ topic }) => this.#settings.topics.includes(topic))
      .map(({ topic, partition }) => ({ topic, partition }));
  }

  /** A snapshot of the consumer's counters and partitions. It is computed in this process, without a call. */
  get stats(): ConsumerStats {
    const driver = this.#driver;
    return {
      state: this.#isClosed && driver === undefined ? 'closed' : (driver?.state ?? 'new'),
      running: driver?.queue.runningCount ?? 0,
      oldestHandlerMs: driver?.runner.oldestMs() ?? 0,
      bufferedBytes: driver?.queue.bytes ?? 0,
      handled: driver?.runner.handledTotal ?? 0,
      failed: driver?.runner.failedTotal ?? 0,
      resets: driver?.consumption.resetsTotal ?? 0,
      partitions: this.#partitions().map((each) => ({
        topic: each.topic,
        partition: each.partition,
        doneOffset: each.work?.doneEnd,
        committedOffset: each.committedEnd < 0 ? undefined : each.committedEnd,
        isPaused: each.isPaused || this.#isPaused,
        isFull: each.reader?.isFull ?? false,
        blocking: each.work === undefined ? [] : blockingRecords(each.work),
        problem: each.problem,
      })),
    };
  }

  /**
   * Stops reading, waits up to `closeTimeoutMs` for running handlers, commits, and leaves the group, so that its other
   * members can take over immediately. Never rejects. It may be called at any time, and more than once.
   *
   * A handler may await `close` without deadlocking. The promise then resolves without waiting for that handler. The
   * handler's record is committed after the handler returns.
   */
  close(): Promise<void> {
    return Consumer.closing([this], this.closeAll());
  }

  /**
   * Returns `ended`, which waits for `consumers` to close, in a form that their handlers can await.
   * @internal
   */
  static closing(consumers: readonly Consumer[], ended: Promise<void>): Promise<void> {
    if (consumers.length === 0) return ended;
    return new ShutdownPromise(consumers[0]!.#network.runtime, {
      ended,
      hasLimit: true,
      // A record is committed only after its handler has returned.
      isRepeatable: () => true,
      abortMs: (handler) => Math.min(...consumers.map((each) => each.#abortMs(handler))),
      waitForOthers: (handler) => consumers.flatMap((each) => each.#waitForOthers(handler) ?? [])[0],
    });
  }

  /**
   * Closes the consumer, and waits for all of its handlers.
   * @internal
   */
  async closeAll(): Promise<void> {
    this.#isClosed = true;
    this.#closedMs = Math.min(this.#closedMs, this.#network.runtime.clock.monotonicMs());
    await outsideScope(() => this.#driver?.close());
    this.#ended(this);
  }

  /** See `Shutdown`. */
  #abortMs(caller: object | undefined): number {
    const { closeTimeoutMs, handlerTimeoutMs } = this.#settings;
    const byCloseMs = this.#closedMs + closeTimeoutMs * abortShare;
    if (this.#driver?.isCallback(caller)) return byCloseMs;
    const runner = this.#driver?.runner;
    if (runner === undefined || !runner.isRunning(caller)) return Number.POSITIVE_INFINITY;
    return handlerTimeoutMs === 0 ? byCloseMs : Math.min(byCloseMs, caller.startedMs + handlerTimeoutMs);
  }

  /** See `Shutdown`. For `onRevoked`, it resolves at once. */
  #waitForOthers(caller: object | undefined): Promise<void> | undefined {
    if (this.#driver?.isCallback(caller)) return Promise.resolve();
    const runner = this.#driver?.runner;
    return runner?.isRunning(caller) === true ? runner.waitForOthers(caller) : undefined;
  }

  #run(perCall: 'one' | 'batch', call: (handling: Handling) => unknown): Promise<void> {
    if (this.#driver !== undefined || this.#isClosed) {
      const message = this.#isClosed ? 'the consumer is closed' : 'a consumer can run only once';
      return Promise.reject(new TaskdError(ErrorCode.CONFLICT, `${message}: create a new one`));
    }
    this.#driver = new ConsumerDriver(this.#network, this.#settings, perCall === 'batch', call);
    if (this.#isPaused) this.#driver.pauseAll(true);
    return outsideScope(() => this.#driver!.run()).finally(() => this.#ended(this));
  }

  /** What to commit for the program's offsets. If it names a partition several times, the highest offset counts. */
  #steps(offsets: readonly PartitionOffset[]): Progress[] {
    const open = this.#partitions();
    const steps = new Map<OpenPartition, Progress>();
    for (const given of offsets) {
      const translated = this.#driver?.consumption.retriedOffsets.translate(given, given.offset, open);
      for (const step of translated ?? [this.#progress(given)]) {
        if (step.offset > (steps.get(step.partition)?.offset ?? -1)) steps.set(step.partition, step);
      }
    }
    return [...steps.values()];
  }

  #progress({ topic, partition, offset }: PartitionOffset): Progress {
    const open = this.#partitions().find((each) => each.topic === topic && each.partition === partition);
    if (open === undefined) {
      const remedy = 'if it has moved or the consumer is closed, its records are delivered again; commit in onRevoked';
      throw invalid(`${topic}/${partition} is not assigned to this consumer: ${remedy}`);
    }
    if (Number.isSafeInteger(offset) && offset >= 0) return { partition: open, offset };
    throw invalid(`offset is ${shown(offset)}: give a whole number of 0 or more`);
  }

  #setPaused(partitions: readonly TopicPartition[] | undefined, isPaused: boolean): void {
    if (partitions === undefined) {
      this.#isPaused = isPaused;
      this.#driver?.pauseAll(isPaused);
      return;
    }
    // Programs that were written for KafkaJS give `{ topic }` or `{ topic, partitions }`.
    for (const given of partitions as readonly { topic: string; partition?: number; partitions?: number[] }[]) {
      const numbers = given?.partition === undefined ? given?.partitions : [given.partition];
      if (typeof given?.topic !== 'string' || numbers?.some((each) => typeof each !== 'number')) {
        const example = "[{ topic: 'orders', partition: 0 }]";
        throw invalid(`${isPaused ? 'pause' : 'resume'} needs a list such as ${example}`);
      }
      for (const open of this.#partitions()) {
        if (open.topic === given.topic && (numbers?.includes(open.partition) ?? true))
          this.#driver!.pause(open, isPaused);
      }
    }
  }

  #partitions(): readonly OpenPartition[] {
    return this.#driver === undefined ? [] : [...this.#driver.consumption.partitions];
  }
}

/** Joins an array of promises. `items.map(async …)` without `Promise.all` returns before the work is done. */
function allOf(result: unknown): unknown {
  if (!Array.isArray(result) || !result.some(isPromise)) return result;
  // Wait for all of them even if one rejects, so that none overlaps with the retry or with the next call.
  return Promise.allSettled(result).then(() => Promise.all(result));
}

const autoCommitNeeded =
  'records() in a group needs the option autoCommit, because a stream reads ahead, and would commit records that it has not stored: ' +
  'use run() or runBatch(); or give client.consumer() autoCommit: true if a "for await" loop finishes each record before it takes the next; ' +
  'or give it autoCommit: false, and pass offsets to commit()';

const optionsRemedy = 'give options such as autoCommit to client.consumer()';

/** False for a generator function too: a call would return at once, without running its body. */
const isCallable = (given: unknown): boolean => typeof given === 'function' && !isGeneratorFunction(given);

function notAHandler(method: string, given: unknown, parameter: string): TaskdError {
  const remedy = `give a function, as in ${method}(async (${parameter}) => { … })`;
  return invalid(`the handler is ${isGeneratorFunction(given) ? 'a generator' : shown(given)}: ${remedy}`);
}
