/** Producers, a consumer and a worker that use a cluster without a break, and note what they see. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import type { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import { Worker } from '../../../src/worker/worker.js';
import type { Library } from '../../support/library.js';
import type { Append, History, Read } from './history.js';

const topic = 'load';
const app = 'load';
export const partitions = 2;
/** Each is a client with one record in flight per partition. With several, the order in real time is worth checking. */
const writers = 2;
const appendPauseMs = 5;
const runPauseMs = 20;
const resultMs = 60_000;

export const activities = ['produce', 'consume', 'runs'] as const;
/** The longest time without progress, in milliseconds. */
export type Gaps = Record<(typeof activities)[number], number>;

/** One sequence of events, such as the acknowledgements of one writer for one partition. */
interface Progress {
  readonly activity: keyof Gaps;
  lastMs: number;
  gapMs: number;
}

export class Load {
  /** The errors of calls that have failed. */
  readonly failures: string[] = [];
  runs = 0;
  topicId = 0;
  readonly #servers: string;
  readonly #library: Pick<Library, 'TaskdClient' | 'Worker'>;
  readonly #clients: TaskdClient[] = [];
  readonly #appends: Append[] = [];
  readonly #reads: Read[] = [];
  readonly #progress: Progress[] = [];
  readonly #loops: Promise<void>[] = [];
  #worker: Worker | undefined;
  #consumer: Consumer | undefined;
  #isRunning = true;

  constructor(servers: string, library: Pick<Library, 'TaskdClient' | 'Worker'> = { TaskdClient, Worker }) {
    this.#servers = servers;
    this.#library = library;
  }

  /** The topic `load` must exist. Resolves when everything has made progress. */
  async start(): Promise<void> {
    const reader = this.#client();
    this.topicId = (await reader.topics.describe(topic)).topicId;
    for (let writer = 0; writer < writers; writer++) this.#write(writer);
    const read = Array.from({ length: partitions }, () => this.#track('consume'));
    this.#consumer = reader.consumer({ group: 'load', topics: [topic], from: 'earliest' });
    this.#consumer
      .run((record) => {
        this.#reads.push(readOf(record));
        read[record.partition]!();
      })
      .catch((error: unknown) => this.failures.push(`the consumer: ${error}`));
    const processors = { echo: async (value: unknown) => value };
    this.#worker = new this.#library.Worker({ servers: this.#servers, app, processors, logger: silentLogger });
    await this.#worker.start();
    const { runs } = this.#client();
    this.#repeat('runs', runPauseMs, async () => {
      const { id } = await runs.submit(app, { processor: 'echo', arguments: this.runs });
      const run = await runs.result(id, resultMs);
      if (run.state !== 'SUCCEEDED' || run.value !== this.runs) throw new Error(`run ${id} is ${run.state}`);
      this.runs++;
    });
    await this.gaps();
  }

  /** Waits until everything has made progress again. Returns the longest gaps since the last call. */
  async gaps(): Promise<Gaps> {
    const sinceMs = performance.now();
    for (let late = this.#progress; late.length > 0; late = late.filter(({ lastMs }) => lastMs <= sinceMs)) {
      if (performance.now() > sinceMs + resultMs)
        throw new Error(`no progress: ${late[0]!.activity}; ${this.failures}`);
      await sleep(10);
    }
    const gaps: Gaps = { produce: 0, consume: 0, runs: 0 };
    for (const each of this.#progress) {
      gaps[each.activity] = Math.max(gaps[each.activity], Math.round(each.gapMs));
      each.gapMs = 0;
    }
    return gaps;
  }

  /** Stops the load, and reads the log. `skipped` counts the records that the group has passed over. */
  async finish(): Promise<History & { readonly skipped: number }> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    const log = await this.readLog();
    await this.#consumer?.close();
    const seen = new Set(this.#reads.map(({ value }) => value));
    const endOf = (of: number): number => this.#reads.findLast(({ partition }) => partition === of)?.offset ?? 0;
    const skipped = log.filter(({ value, partition, offset }) => !seen.has(value) && offset < endOf(partition)).length;
    return { appends: this.#appends, reads: this.#reads, log, skipped };
  }

  async readLog(): Promise<Read[]> {
    const log: Read[] = [];
    const reader = this.#clients[0]!.consumer({ topics: [topic], from: 'earliest', stopAtEnd: true });
    await reader.run((record) => void log.push(readOf(record)));
    return log;
  }

  async close(): Promise<void> {
    this.#isRunning = false;
    await this.#worker?.drain();
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  #client(): TaskdClient {
    const client = new this.#library.TaskdClient({ servers: this.#servers, logger: silentLogger });
    this.#clients.push(client);
    return client;
  }

  #write(writer: number): void {
    const producer = this.#client().producer();
    for (let partition = 0; partition < partitions; partition++) {
      this.#repeat('produce', appendPauseMs, async () => {
        const value = `w${writer}-${this.#appends.length}`;
        const append: Append = { partition, value, beganMs: performance.now(), endedMs: 0, outcome: 'unknown' };
        this.#appends.push(append);
        try {
          append.outcome = (await producer.send(topic, { value, partition })).offset;
        } catch (error) {
          if (!isTaskdError(error, ErrorCode.OUTCOME_UNKNOWN)) append.outcome = 'refused';
          throw error;
        } finally {
          append.endedMs = performance.now();
        }
      });
    }
  }

  #repeat(activity: keyof Gaps, pauseMs: number, step: () => Promise<void>): void {
    const progressed = this.#track(activity);
    const loop = async (): Promise<void> => {
      while (this.#isRunning) {
        await step().then(progressed, (error: unknown) => this.failures.push(`${activity}: ${error}`));
        await sleep(pauseMs);
      }
    };
    this.#loops.push(loop());
  }

  /** Returns the function to call at each event. */
  #track(activity: keyof Gaps): () => void {
    const progress: Progress = { activity, lastMs: performance.now(), gapMs: 0 };
    this.#progress.push(progress);
    return () => {
      const nowMs = performance.now();
      progress.gapMs = Math.max(progress.gapMs, nowMs - progress.lastMs);
      progress.lastMs = nowMs;
    };
  }
}

function readOf({ partition, offset, value }: ConsumerRecord): Read {
  return { partition, offset, value: Buffer.from(value ?? []).toString() };
}
