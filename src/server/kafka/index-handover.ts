/**
 * Keeps a stopping scheduler until another one has read all runs of its index. It uses two states of indexer-choice.ts:
 *
 * 1. Its beats say `resigning`, so no other scheduler relies on its index any more. The log orders the beats: of two
 *    indexers that stop at once, the second no longer counts on the first.
 * 2. If no ready index has all its runs, its beats say `behind`. Other schedulers then copy the index, and replace it.
 *
 * A restart of one of two indexers ends after step 1, and moves no index.
 */
import type { Runtime } from '../../runtime/runtime.js';
import { orAfter } from '../../runtime/waiting.js';
import type { IndexerChoice, Succession } from './indexer-choice.js';

/** Leaves the other steps of the stop enough of its 15 s. */
const handOverMsMax = 8_000;

export class IndexHandover {
  /** What the beats report for an index that is ready. */
  state: 'resigning' | 'behind' = 'resigning';
  readonly #runtime: Runtime;
  readonly #choice: IndexerChoice;
  #end: ((outcome: Succession) => void) | undefined;

  constructor(runtime: Runtime, choice: IndexerChoice) {
    this.#runtime = runtime;
    this.#choice = choice;
  }

  /** Logs the outcome, unless another index had the runs already. */
  async run(): Promise<void> {
    const { clock, logger } = this.#runtime;
    const ended = new Promise<Succession>((resolve) => (this.#end = resolve));
    // A scheduler that is alone needs no beat, so it stops at once even while Kafka is down.
    if (this.#choice.succession() === 'alone') this.#end!('alone');
    const outcome = await orAfter(clock, handOverMsMax, ended, () => 'pending');
    this.#end = undefined;
    if (outcome === 'pending') {
      const text = 'the time did not suffice to hand over the index of the history';
      logger.warn({ handOverMsMax }, `${text}: keep this data folder, and start this scheduler again`);
    } else if (outcome === 'alone') {
      logger.info({}, 'no other scheduler is running to take over the index of the history: keep this data folder');
    } else if (this.state === 'behind') logger.info({}, 'another scheduler has taken over the index of the history');
  }

  /** Call this after reading back an own beat, if all later beats report the same state. */
  onOwnBeat(): void {
    if (this.#end === undefined) return;
    const outcome = this.#choice.succession();
    if (outcome !== 'pending') return void this.#end(outcome);
    if (this.state === 'resigning') this.#runtime.logger.info({}, 'handing over the index of the history');
    this.state = 'behind';
  }
}
