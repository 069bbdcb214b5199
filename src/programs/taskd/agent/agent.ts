/**
 * Copies each line of a set of log files into a topic exactly once. The agent works in *rounds* of three steps:
 *
 * 1. Read new lines into batches, and give each batch a producer id and sequence numbers.
 * 2. Save the batches together with the new positions in the files.
 * 3. Send the batches until the broker has stored them.
 *
 * After a restart, the agent begins with step 3. The broker detects duplicate batches by their producer id and sequence
 * numbers. The saved batches keep their producer id, but each agent process gets a new id for its new batches. This
 * matters if the agent starts from an old copy of its state folder. With the old id, it would reuse sequence numbers,
 * and the broker would mistake new lines for duplicates.
 *
 * While a step waits for the broker or the disk, the agent keeps scanning for new files, so that it opens them before
 * log rotation deletes them.
 */

import type { MetricSet } from '../../../base/counters.js';
import { ErrorCode, isTaskdError, mayRepeat } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { Follower } from '../../../follow/follower.js';
import type { Selection } from '../../../follow/listing.js';
import type { Beginning } from '../../../follow/scanner.js';
import type { TopicDirectory, TopicMetadata } from '../../../link/topic-directory.js';
import { initProducer, produce } from '../../../net/wire/methods.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse, wokenWithin } from '../../../runtime/waiting.js';
import { BatchClass, readBatch, sequenceBatch } from '../../../storage/batch/header.js';
import type { AgentState, OutgoingBatch } from './agent-state.js';
import { Round } from './log-records.js';

/** The pause after a round that has read everything. */
const pollMs = 50;
/** Timeout of one request to the broker. */
const tryMs = 10_000;
/** The pause before a retry. */
const retryMs = 1_000;
/** While retries keep failing, repeat the warning at this interval. */
const warnMs = 60_000;
/** After `stop`, wait this long for the broker to store the last batches. */
const stopMs = 5_000;

export interface AgentOptions {
  readonly selection: Selection;
  /** If set, a line that doesn't match this pattern continues the previous record. */
  readonly recordStart: RegExp | undefined;
  /** At the first start, skip the existing content of the files. */
  readonly fromEnd: boolean;
  readonly topic: string;
  readonly host: string;
}

interface ProducerId {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** The next sequence number, by topic id and partition. */
  readonly sequences: Map<string, number>;
}

class Stopped extends Error {}

export class Agent {
  readonly #runtime: Runtime;
  readonly #topics: TopicDirectory;
  readonly #state: AgentState;
  readonly #options: AgentOptions;
  readonly #beginning: Beginning;
  readonly #follower: Follower;
  readonly #totals = { lines: 0, bytes: 0, lostBytes: 0 };
  #producer: ProducerId | undefined;
  #stopByMs = Number.POSITIVE_INFINITY;
  #warnedMs: number | undefined;

  constructor(runtime: Runtime, topics: TopicDirectory, state: AgentState, options: AgentOptions) {
    this.#runtime = runtime;
    this.#topics = topics;
    this.#state = state;
    this.#options = options;
    const beginning = state.beginning ?? { sinceMs: runtime.clock.wallMs(), skipsOld: options.fromEnd };
    this.#beginning = beginning;
    const saved = state.beginning === undefined ? undefined : state.sources.values();
    this.#follower = new Follower(runtime.clock, runtime.logger, { ...options, beginning, saved });
  }

  registerMetrics(metrics: MetricSet): void {
    const { sources, scanner } = this.#follower;
    metrics.counter('agent_lines_total', 'Lines that the broker has stored', () => this.#totals.lines);
    metrics.counter(
      'agent_bytes_total',
      'Total size of the lines that the broker has stored',
      () => this.#totals.bytes,
    );
    metrics.counter(
      'agent_lost_bytes_total',
      'Bytes that were gone before they were read',
      () => this.#totals.lostBytes,
    );
    metrics.counter('agent_truncations_total', 'Truncations of followed files', () => sources.truncations);
    metrics.gauge('agent_files', 'Files that match the patterns', () => scanner.selected);
    metrics.gauge('agent_unread_bytes', 'Bytes of followed files that wait to be read', () =>
      sources.all().reduce((sum, { unread }) => sum + unread, 0),
    );
  }

  /** Resolves after `stop`. Rejects if the broker refuses the first request, for example because of the token. */
  async run(): Promise<void> {
    try {
      await this.#follower.scan();
      const { selected } = this.#follower.scanner;
      this.#runtime.logger.info(
        { topic: this.#options.topic, files: selected },
        'the agent has started to follow the files',
      );
      if (selected === 0) this.#runtime.logger.warn({}, 'no file matches the patterns yet');
      if (this.#state.beginning === undefined) await this.#save([]);
      await this.#persistently(() => this.#topic(), mayRepeat);
      await this.#send(this.#state.batches, { wasSent: true });
      while (this.#stopByMs === Number.POSITIVE_INFINITY)
        if (!(await this.#round())) await elapse(this.#runtime.clock, pollMs);
      if (this.#state.batches.length > 0) {
        await this.#persistently(() => this.#state.save(this.#beginning, new Map(), []));
      }
    } catch (error) {
      if (!(error instanceof Stopped)) throw error;
    } finally {
      this.#follower.close();
    }
  }

  stop(): void {
    this.#stopByMs = Math.min(this.#stopByMs, this.#runtime.clock.monotonicMs() + stopMs);
  }

  /** Runs one round. Returns true if it reached its size limit, so the next round should start without a pause. */
  async #round(): Promise<boolean> {
    const { clock, logger } = this.#runtime;
    const follower = this.#follower;
    const { changes, losses } = follower.sources;
    const [topic, producer] = await this.#persistently(() => this.#target());
    if (follower.isScanDue) await follower.scan();
    const round = new Round(topic, this.#options.host, clock.wallMs());
    for (const loss of losses.splice(0)) {
      logger.error({ path: loss.name, bytes: loss.bytes }, `lines are lost: ${loss.why}`);
      this.#totals.lostBytes += loss.bytes;
      round.loss(loss);
    }
    await follower.read(round);
    const batches = sequenced(round.finish(), producer);
    if (batches.length + changes.size + this.#state.batches.length > 0) await this.#save(batches);
    await this.#send(batches);
    this.#totals.lines += round.lines;
    this.#totals.bytes += round.bytes;
    return round.isFull;
  }

  async #save(batches: readonly OutgoingBatch[]): Promise<void> {
    const { changes } = this.#follower.sources;
    // Copy the state of each changed file (its *source*), because scans keep modifying that state during the save.
    const saved = new Map([...changes].map(([number, source]) => [number, source && { ...source }]));
    changes.clear();
    await this.#persistently(() => this.#state.save(this.#beginning, saved, batches));
  }

  /** Sends the batches until all are stored. `wasSent` is true if an earlier process may already have sent them. */
  async #send(all: readonly OutgoingBatch[], { wasSent = false } = {}): Promise<void> {
    const unsent = new Set(all);
    const tries = new Map(all.map((batch) => [batch, Number(wasSent)]));
    const sendAll = async (partition: number): Promise<void> => {
      for (const batch of unsent) {
        if (batch.partition !== partition) continue;
        const request = { topicId: batch.topicId, partition, batchClass: BatchClass.CLIENT };
        await this.#topics.anyBroker('bulk', tryMs, (caller, deadlineMs) => {
          tries.set(batch, tries.get(batch)! + 1);
          return caller.call(produce, request, { payload: [batch.bytes], deadlineMs });
        });
        unsent.delete(batch);
      }
    };
    if (unsent.size === 0) return;
    await this.#persistently(async () => {
      const partitions = [...new Set([...unsent].map(({ partition }) => partition))];
      for (const outcome of await Promise.allSettled(partitions.map(sendAll))) {
        if (outcome.status === 'rejected' && !needsNewProducer(outcome.reason)) throw outcome.reason;
      }
    });
    if (unsent.size === 0) return;
    if ([...unsent].some((batch) => tries.get(batch)! > 1)) {
      this.#runtime.logger.warn(
        {},
        "the broker no longer knows this agent's last batches: their lines may be stored twice",
      );
    }
    this.#producer = undefined;
    this.#topics.forgetNamed(this.#options.topic);
    await elapse(this.#runtime.clock, pollMs);
    const [{ topicId, partitions }, producer] = await this.#persistently(() => this.#target());
    const moved = [...unsent].map(({ partition, bytes }) => ({
      topicId,
      partition: partition % partitions,
      bytes: Buffer.from(bytes),
    }));
    sequenced(moved, producer);
    await this.#persistently(() => this.#state.save(this.#beginning, new Map(), moved));
    await this.#send(moved);
  }

  #topic(): Promise<TopicMetadata> {
    return this.#topics.named(this.#options.topic, tryMs, 'produce');
  }

  async #target(): Promise<[TopicMetadata, ProducerId]> {
    const topic = await this.#topic();
    if (this.#producer === undefined) {
      const { producerId, producerEpoch } = await this.#topics.ask(initProducer, {}, tryMs);
      this.#producer = { producerId, producerEpoch, sequences: new Map() };
    }
    return [topic, this.#producer];
  }

  /** Retries `step` until it succeeds, or until `isRepeated` returns false for its error. Keeps scanning meanwhile. */
  async #persistently<T>(step: () => Promise<T>, isRepeated: (error: unknown) => boolean = () => true): Promise<T> {
    const { clock, logger } = this.#runtime;
    for (;;) {
      try {
        const result = await this.#scanningUntil(step());
        if (this.#warnedMs !== undefined) logger.info({}, 'the agent continues');
        this.#warnedMs = undefined;
        return result;
      } catch (error) {
        if (error instanceof Stopped || !isRepeated(error)) throw error;
        if (this.#warnedMs === undefined || clock.monotonicMs() - this.#warnedMs > warnMs) {
          logger.warn({ error: loggedText(error) }, "lines can't be stored now: they wait in their files");
          this.#warnedMs = clock.monotonicMs();
        }
        await this.#scanningUntil(elapse(this.#runtime.clock, retryMs));
      }
    }
  }

  /** Scans for files until `work` settles. Throws `Stopped` if `stop()` was called more than `stopMs` ago. */
  async #scanningUntil<T>(work: Promise<T>): Promise<T> {
    const { clock } = this.#runtime;
    let isOver = false;
    let wake = (): void => {};
    const over = (): void => {
      isOver = true;
      wake();
    };
    work.then(over, over);
    for (;;) {
      if (!isOver) await wokenWithin(clock, pollMs, (resolve) => void (wake = resolve));
      if (isOver) return work;
      if (clock.monotonicMs() >= this.#stopByMs) throw new Stopped();
      if (this.#follower.isScanDue) await this.#follower.scan();
    }
  }
}

/** True if the broker has forgotten the producer, or if the topic or the broker's data folder was replaced. */
function needsNewProducer(error: unknown): boolean {
  const { UNKNOWN_PRODUCER, OUT_OF_ORDER_SEQUENCE, PRODUCER_FENCED, NOT_FOUND } = ErrorCode;
  return isTaskdError(error, UNKNOWN_PRODUCER, OUT_OF_ORDER_SEQUENCE, PRODUCER_FENCED, NOT_FOUND);
}

/** Writes the producer id, the epoch and the next sequence numbers into the batch headers. */
function sequenced(batches: OutgoingBatch[], { producerId, producerEpoch, sequences }: ProducerId): OutgoingBatch[] {
  for (const { topicId, partition, bytes } of batches) {
    const key = `${topicId}:${partition}`;
    const sequence = sequences.get(key) ?? 0;
    sequenceBatch(bytes, 0, producerId, producerEpoch, sequence);
    sequences.set(key, sequence + (readBatch(bytes, 0) as { recordCount: number }).recordCount);
  }
  return batches;
}
