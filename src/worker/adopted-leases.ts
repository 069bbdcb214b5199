import { ErrorCode, isTaskdError } from '../base/errors.js';
import type { ClientNetwork } from '../client/client-network.js';
import { Schedulers } from '../link/schedulers.js';
import { findLease } from '../net/wire/methods.js';
import { BatchClass } from '../storage/batch/header.js';
import { type Report, reportRecord } from './attempts/report.js';

const ranMsMax = 2 ** 32 - 1;

export interface FoundLease {
  readonly app: string;
  readonly shard: number;
  readonly run: number;
  readonly token: number;
  readonly workerId: string;
  /** From `Adoption.noteOf`. A restored log can reuse tokens, so compare the note with what the worker says. */
  readonly note: Uint8Array;
  readonly ranMs: number;
  readonly jobsTopicId: number;
}

/**
 * Ends the attempts of workers outside the process (see adoption.ts), whichever process holds their session. It needs
 * only the right to work in the attempt's app, and keeps no state about the attempts.
 */
export class AdoptedLeases {
  readonly #network: ClientNetwork;
  readonly #schedulers: Schedulers;

  /** `close` closes `network` too. */
  constructor(network: ClientNetwork) {
    this.#network = network;
    this.#schedulers = new Schedulers(network);
  }

  /** Resolves with undefined if no such lease has begun, or if it has ended. A report would then be of no use. */
  async find(shard: number, token: number): Promise<FoundLease | undefined> {
    try {
      const found = await this.#schedulers.ask(shard, findLease, { shard, token });
      const { app, run, workerId, note, ranMs, jobsTopicId } = found;
      return { app, shard, run, token, workerId, note: new Uint8Array(note), ranMs, jobsTopicId };
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND)) return undefined;
      throw error;
    }
  }

  /** Resolves once the report is on disk. It has no effect if the attempt has ended meanwhile. */
  async report({ jobsTopicId, shard, run, token, ranMs }: FoundLease, report: Report): Promise<void> {
    const record = reportRecord({ ...report, run, token, ranMs: Math.min(ranMs, ranMsMax) });
    await this.#network.sender.send(jobsTopicId, shard, record, BatchClass.WORKER);
  }

  close(): Promise<void> {
    this.#schedulers.close();
    return this.#network.close();
  }
}
