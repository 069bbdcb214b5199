/**
 * The partitions of a consumer without a group: all partitions of its topics, or those in the option `partitions`.
 *
 * ```
 *   looked up ──► READING ── stopAtEnd: everything stored at the start is processed ──► ended
 *       ▲            │
 *       │            └── the topic is deleted ──► WAITING (with stopAtEnd: the consumer fails)
 *       └─────── a topic with that name exists ─────┘
 * ```
 * If a topic is deleted and created again, it is a new topic, so it is read from its beginning.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { partitionKey } from '../../base/partition-key.js';
import type { TopicMetadata } from '../../link/topic-directory.js';
import type { Timer } from '../../runtime/clock.js';
import { elapse, within } from '../../runtime/waiting.js';
import { OpenPartition } from './open-partition.js';
import type { ConsumerParts, PartitionSource } from './partition-source.js';
import { offsetOf, positionsMs, StartPosition } from './positions.js';

/** Time limit for looking up a topic. */
const findMs = 15_000;
/** How often to check whether a deleted topic exists again. */
const lookMs = 1_000;
/** How often to check whether a topic has gained partitions. */
const growthMs = 10_000;

/** @internal */
export class GrouplessSource implements PartitionSource {
  readonly #parts: ConsumerParts;
  readonly #from: StartPosition;
  /** With `stopAtEnd`: the end offset of each partition when reading began. */
  readonly #ends = new Map<OpenPartition, number>();
  /**
   * The offset at which to resume each partition that has disappeared, by `partitionKey`. A deleted topic never returns
   * with the same id. But a topic also disappears if the broker is started with a different data folder. When the
   * broker uses the original folder again, the topic returns with the same id, and reading resumes at these offsets.
   */
  readonly #resumeOffsets = new Map<number, number>();
  #growthTimer: Timer | undefined;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
    this.#from = new StartPosition(parts.network.topics, parts.settings.from);
  }

  start(): void {
    this.#readAll().catch((error: unknown) => this.#parts.fail(error));
  }

  mayStart(): boolean {
    return true;
  }

  /** With `stopAtEnd`, ends the consumer once every partition is done. */
  progressed(): void {
    if (!this.#parts.settings.stopAtEnd || !this.#isRunning) return;
    for (const partition of this.#parts.consumption.partitions) {
      const end = this.#ends.get(partition);
      if (end === undefined || (partition.work?.doneEnd ?? -1) < end) return;
    }
    this.#parts.end();
  }

  /** Stops reading a deleted topic. */
  gone({ topic, topicId }: OpenPartition): void {
    if (!this.#isRunning) return;
    const gone = [...this.#parts.consumption.partitions].filter((each) => each.topicId === topicId);
    for (const partition of gone) {
      if (partition.work !== undefined) this.#resumeOffsets.set(keyOf(partition), partition.work.doneEnd);
      this.#parts.consumption.forget(partition, 'lost');
    }
    void this.#parts.callbacks.call('onLost', gone);
    if (this.#parts.settings.stopAtEnd) {
      this.#parts.fail(new TaskdError(ErrorCode.NOT_FOUND, `topic "${topic}" was deleted while being read`));
      return;
    }
    const message = `topic "${topic}" was deleted: when it is created again, the consumer will read it from its beginning`;
    this.#parts.callbacks.trouble(new TaskdError(ErrorCode.NOT_FOUND, message));
    void this.#await(topic);
  }

  stopped(error: TaskdError): void {
    this.#parts.fail(error);
  }

  async close(): Promise<void> {
    this.#growthTimer?.cancel();
    const { network, settings, consumption } = this.#parts;
    const { clock } = network.runtime;
    const limitMs = settings.closeTimeoutMs;
    const endMs = clock.monotonicMs() + limitMs;
    const drained = [...consumption.partitions].map((each) => consumption.drain(each, limitMs, 'closing'));
    await within(clock, endMs, Promise.all(drained));
  }

  get #isRunning(): boolean {
    return this.#parts.state() === 'running';
  }

  async #readAll(): Promise<void> {
    const { network, settings } = this.#parts;
    const found: TopicMetadata[] = [];
    for (const topic of settings.topics) found.push(await network.topics.lookUp(topic, findMs, 'consume'));
    const partitions = found.flatMap((metadata) => this.#partitionsOf(metadata));
    await this.#read(partitions, { isNew: false });
    this.progressed();
    if (!settings.stopAtEnd && settings.partitions === undefined) this.#planGrowthCheck();
  }

  #planGrowthCheck(): void {
    if (!this.#isRunning) return;
    this.#growthTimer = this.#parts.network.runtime.clock.timer(growthMs, () => {
      // Errors are not reported here: the readers of the other partitions report outages, and the next check retries.
      void Promise.allSettled(this.#parts.settings.topics.map((topic) => this.#readAdded(topic))).then(() =>
        this.#planGrowthCheck(),
      );
    });
  }

  async #readAdded(topic: string): Promise<void> {
    const metadata = await this.#parts.network.topics.find(topic);
    if (metadata === undefined || !this.#isRunning) return;
    const open = [...this.#parts.consumption.partitions].filter(({ topicId }) => topicId === metadata.topicId);
    // If no partition with this topic id is open, the topic was deleted and recreated. `#await` handles that case.
    if (open.length === 0) return;
    const known = new Set(open.map(({ partition }) => partition));
    const added = this.#partitionsOf(metadata).filter(({ partition }) => !known.has(partition));
    if (added.length > 0) await this.#read(added, { isNew: true });
  }

  /** Waits until a deleted topic exists again, then starts reading it. */
  async #await(topic: string): Promise<void> {
    while (this.#isRunning) {
      try {
        const metadata = await this.#parts.network.topics.find(topic);
        if (!this.#isRunning) return;
        if (metadata !== undefined) {
          await this.#read(this.#partitionsOf(metadata), { isNew: true });
          return;
        }
      } catch (error) {
        if (!this.#isRunning) return;
        if (!(error instanceof TaskdError) || error.code === ErrorCode.INVALID) this.#parts.fail(error);
        else this.#parts.callbacks.trouble(error);
      }
      await elapse(this.#parts.network.runtime.clock, lookMs);
    }
  }

  #partitionsOf({ name, topicId, partitions }: TopicMetadata): OpenPartition[] {
    const chosen = this.#parts.settings.partitions ?? Array.from({ length: partitions }, (_, i) => i);
    return chosen.map((number) => {
      if (number < partitions) return new OpenPartition(name, topicId, number);
      const message = `topic "${name}" has no partition ${number}, only 0 to ${partitions - 1}`;
      const remedy = 'none of its partitions is read until you add that one, or change the option partitions';
      throw new TaskdError(ErrorCode.NOT_FOUND, `${message}: ${remedy}`);
    });
  }

  /** Starts reading these partitions. `isNew` is true if they appeared after the consumer started. */
  async #read(partitions: readonly OpenPartition[], { isNew }: { readonly isNew: boolean }): Promise<void> {
    for (const partition of partitions) this.#parts.consumption.partitions.add(partition);
    await this.#parts.callbacks.assigned(partitions);
    let offsets: number[];
    try {
      offsets = await Promise.all(partitions.map((partition) => this.#startOf(partition, isNew)));
    } catch (error) {
      if (isNew && this.#isRunning) {
        // Forget these partitions, because the next attempt will add them again.
        for (const partition of partitions) this.#parts.consumption.forget(partition, 'lost');
        void this.#parts.callbacks.call('onLost', partitions);
      }
      throw error;
    }
    for (const [i, partition] of partitions.entries()) {
      if (this.#isRunning && !partition.isOver) this.#parts.consumption.open(partition, offsets[i]!);
    }
  }

  /** Returns the offset at which to start reading. With `stopAtEnd`, also notes the end offset. */
  async #startOf(partition: OpenPartition, isNew: boolean): Promise<number> {
    if (this.#parts.settings.stopAtEnd) {
      this.#ends.set(partition, await offsetOf(this.#parts.leaders, partition, 'latest', positionsMs));
    }
    const from = isNew ? 'earliest' : await this.#from.in(partition);
    return this.#resumeOffsets.get(keyOf(partition)) ?? offsetOf(this.#parts.leaders, partition, from, positionsMs);
  }
}

function keyOf({ topicId, partition }: OpenPartition): number {
  return partitionKey(topicId, partition);
}
