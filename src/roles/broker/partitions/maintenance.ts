import type { Logger } from '../../../base/logger.js';
import { aligned, type Clock, type Timer } from '../../../runtime/clock.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import type { Partitions } from './partitions.js';

/** Pause between two rounds. As a result, expired records can remain for this long before they are deleted. */
const roundMs = 10_000;
/** How often to check whether the disk is short of space. */
const checkMs = 1_000;

/**
 * Periodically enforces retention on all partitions, finishes interrupted deletions of old records, and retries the
 * topics that could not be opened. While the disk is short of space, it also frees what it can, every `checkMs`.
 */
export class Maintenance {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #store: LogStore;
  readonly #partitions: Partitions;
  readonly #reopen: () => void;
  readonly #relieve: () => Promise<void>;
  #checks = 0;
  #timer: Timer | undefined;
  #round: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(
    clock: Clock,
    logger: Logger,
    store: LogStore,
    partitions: Partitions,
    reopen: () => void,
    relieve: () => Promise<void>,
  ) {
    this.#clock = clock;
    this.#logger = logger;
    this.#store = store;
    this.#partitions = partitions;
    this.#reopen = reopen;
    this.#relieve = relieve;
  }

  start(): void {
    if (this.#isStopped) return;
    this.#timer = this.#clock.timer(aligned(this.#clock, checkMs), () => {
      this.#round = this.#check().then(() => this.start());
    });
  }

  async #check(): Promise<void> {
    if (++this.#checks % (roundMs / checkMs) === 0) await this.round();
    if (!this.#store.space.isShort || this.#isStopped) return;
    try {
      await this.#store.maintain();
      await this.#relieve();
    } catch (error) {
      this.#logger.debug({ error }, 'no disk space could be freed; trying again');
    }
  }

  /** Stops scheduling rounds. Resolves when the current round has finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#round;
  }

  /** Runs one round. A failure in one partition is logged, and the next round tries again. */
  async round(): Promise<void> {
    this.#reopen();
    try {
      await this.#store.maintain();
    } catch (error) {
      this.#logger.warn({ error }, 'the data folder could not be cleaned up');
    }
    for (const partition of [...this.#partitions.all()]) {
      if (this.#isStopped) return;
      try {
        await partition.maintain();
      } catch (error) {
        const { topicId, partition: number } = partition;
        this.#logger.warn({ topicId, partition: number, error }, 'a partition could not be cleaned up');
      }
    }
  }
}
