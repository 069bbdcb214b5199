import type { Logger } from '../../../base/logger.js';
import type { Clock } from '../../../runtime/clock.js';
import { wokenWithin } from '../../../runtime/waiting.js';
import type { Gap } from '../../../storage/log/gaps.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';

type Pace = (bytes: number) => Promise<void>;

interface Scrubbed {
  readonly topicId: number;
  readonly partition: number;
  scrub(pace: Pace): Promise<readonly Gap[]>;
}

/** Re-reads all segments of a log except the one being written. Resolves with the newly found gaps. */
export async function newGaps(log: PartitionLog, pace: Pace): Promise<readonly Gap[]> {
  const known = new Set(log.gaps.map(({ from }) => from));
  await log.keeper.scrub(pace);
  return log.gaps.filter(({ from }) => !known.has(from));
}

/** Minimum time between the starts of two rounds over all partitions. */
const roundMsMin = 3_600_000;

/**
 * Re-reads full segments (those that are no longer written) at a limited rate, so that bit rot is found before a reader
 * runs into it. Each range of lost records (a gap) is logged and appears in the partition's description. Readers get
 * DATA_LOSS with the bounds of the gap.
 */
export class Scrub {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #bytesPerSecond: number;
  readonly #partitions: () => Iterable<Scrubbed>;
  #isStopped = false;
  #endPause: () => void = () => {};
  /** For metrics: bytes read since the start. */
  bytesRead = 0;
  /** For metrics: completed rounds over all partitions. */
  rounds = 0;
  /** For metrics: gaps that were not known before. */
  gapsFound = 0;

  constructor(clock: Clock, logger: Logger, bytesPerSecond: number, partitions: () => Iterable<Scrubbed>) {
    this.#clock = clock;
    this.#logger = logger;
    this.#bytesPerSecond = bytesPerSecond;
    this.#partitions = partitions;
  }

  /** Starts reading in the background, until `stop` is called. Does nothing if `bytesPerSecond` is 0. */
  start(): void {
    if (this.#bytesPerSecond > 0) void this.#run();
  }

  stop(): void {
    this.#isStopped = true;
    this.#endPause();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const nextMs = this.#clock.monotonicMs() + roundMsMin;
      await this.round();
      await this.#pause(Math.max(0, nextMs - this.#clock.monotonicMs()));
    }
  }

  /** Reads every full segment once. */
  async round(): Promise<void> {
    for (const partition of [...this.#partitions()]) {
      if (this.#isStopped) return;
      const { topicId, partition: number } = partition;
      try {
        const found = await partition.scrub((bytes) => this.#pace(bytes));
        this.gapsFound += found.length;
        for (const { from, to } of found) {
          this.#logger.error({ topicId, partition: number, from, to }, 'the disk has lost records of a log');
        }
      } catch (error) {
        if (!this.#isStopped)
          this.#logger.warn({ topicId, partition: number, error }, 'a log could not be scanned for bit rot');
      }
    }
    this.rounds++;
  }

  /** Waits as long as reading `bytes` takes at the configured rate. Rejects after `stop`. */
  async #pace(bytes: number): Promise<void> {
    await this.#pause((bytes / this.#bytesPerSecond) * 1_000);
    if (this.#isStopped) throw new Error('the broker is stopping');
    this.bytesRead += bytes;
  }

  async #pause(ms: number): Promise<void> {
    if (this.#isStopped) return;
    await wokenWithin(this.#clock, ms, (wake) => void (this.#endPause = wake));
  }
}
