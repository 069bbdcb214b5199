import { randomInt, randomUUID } from 'node:crypto';
import { ErrorCode, isTaskdError, TaskdClient } from '../../../src/client/client.js';

const lanes = 8;
const partitions = 4;

/** Submits runs and sends records, and remembers those that were acknowledged. */
export class PowerLoad {
  /** The arguments of each run, with its id. A server that has lost a run would use the id again. */
  readonly runs: Map<string, string> = new Map();
  /** The value of each record, with its partition and offset. */
  readonly records: Map<string, string> = new Map();
  readonly #client: TaskdClient;
  readonly #topic: string;
  readonly #lanes: Promise<void>[] = [];
  #isOver = false;

  constructor(listen: string, topic: string) {
    const logger = { debug() {}, info() {}, warn() {}, error: console.error };
    this.#client = new TaskdClient({ servers: [listen], logger });
    this.#topic = topic;
  }

  async sendRecords(flushIntervalMs: number): Promise<void> {
    await this.#client.topics.create(this.#topic, { partitions, flushIntervalMs });
    const producer = this.#client.producer();
    this.#repeat(async () => {
      const value = randomUUID().repeat(randomInt(1, 50));
      const { partition, offset } = await producer.send(this.#topic, { value, partition: randomInt(partitions) });
      this.records.set(value, `${partition}:${offset}`);
    });
  }

  submitRuns(): void {
    this.#repeat(async () => {
      const value = randomUUID();
      const { id } = await this.#client.runs.submit('demo', { processor: 'echo', arguments: value });
      this.runs.set(value, id);
    });
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#lanes);
  }

  close(): Promise<void> {
    this.#isOver = true;
    return this.#client.close();
  }

  /** Returns the acknowledged runs that are missing, have other arguments, or don't succeed. */
  async wrongRuns(): Promise<string[]> {
    const wrong: string[] = [];
    const runs = this.runs.entries();
    const check = async (): Promise<void> => {
      for (const [value, id] of runs) {
        const run = await this.#client.runs.result(id, 60_000).then(
          () => this.#client.runs.get(id),
          (error) => (isTaskdError(error, ErrorCode.NOT_FOUND) ? undefined : Promise.reject(error)),
        );
        if (run?.state !== 'SUCCEEDED' || this.#client.decode(run.arguments) !== value) wrong.push(id);
      }
    };
    await Promise.all(Array.from({ length: lanes }, check));
    return wrong;
  }

  /** Returns the acknowledged records that are not stored exactly once, at their offset. */
  async wrongRecords(): Promise<string[]> {
    const found = new Map<string, string>();
    const consumer = this.#client.consumer({ topics: [this.#topic], from: 'earliest', stopAtEnd: true });
    await consumer.run(({ partition, offset, value }) => {
      const text = Buffer.from(value ?? []).toString();
      found.set(text, found.has(text) ? 'twice' : `${partition}:${offset}`);
    });
    return [...this.records].flatMap(([value, place]) => (found.get(value) === place ? [] : place));
  }

  #repeat(write: () => Promise<void>): void {
    const lane = async (): Promise<void> => {
      // A write that fails promises nothing.
      while (!this.#isOver) await write().catch(() => new Promise((resolve) => setTimeout(resolve, 50)));
    };
    this.#lanes.push(...Array.from({ length: lanes }, lane));
  }
}
