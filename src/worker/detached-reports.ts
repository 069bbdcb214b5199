import { ErrorCode, isTaskdError } from '../base/errors.js';
import { ClusterNetwork } from '../client/client-network.js';
import type { ClusterEntry } from '../discovery/connection-string.js';
import { Schedulers } from '../link/schedulers.js';
import { isFinal } from '../model/run.js';
import { getRun } from '../net/wire/methods.js';
import type { Runtime } from '../runtime/runtime.js';
import { BatchClass } from '../storage/batch/header.js';
import { type Report, reportRecord } from './attempts/report.js';

/**
 * Identifies one attempt. The run id (`shard` and `run`) and the lease's `token` aren't enough: they can be reused
 * after the broker's data folder is replaced or restored from a backup. `jobsTopicId` and the run's `createdMs` tell
 * the old run from the new one.
 */
export interface LeaseId {
  readonly jobsTopicId: number;
  readonly createdMs: number;
  readonly shard: number;
  readonly run: number;
  readonly token: number;
}

/**
 * Reports the end of detached attempts. A detached attempt continues outside any worker, for example in an HTTP
 * service, until that service calls back with the outcome. This class appends the reports directly to the shard's log,
 * so it needs no session. It keeps no state about the attempts.
 */
export class DetachedReports {
  readonly #app: string;
  readonly #network: ClusterNetwork;
  readonly #schedulers: Schedulers;

  constructor(runtime: Runtime, { servers, credentials }: ClusterEntry, app: string, workerId: string) {
    this.#app = app;
    this.#network = new ClusterNetwork(runtime, servers, { clientId: workerId, kind: 'worker', credentials });
    this.#schedulers = new Schedulers(this.#network);
  }

  /** Looks up the `LeaseId` fields that the worker lacks. */
  async prepare(shard: number, run: number): Promise<Pick<LeaseId, 'jobsTopicId' | 'createdMs'>> {
    const { app } = await this.#schedulers.locateIn(this.#app, shard, { verb: 'work' });
    const { jobsTopicId } = app;
    const answer = await this.#schedulers.ask(shard, getRun, { shard, run, jobsTopicId });
    return { jobsTopicId, createdMs: answer.run!.createdMs! };
  }

  /**
   * Appends the report to the shard's log. Resolves with true once the report is on disk and has ended the attempt.
   * Resolves with false if the attempt had already ended, or if the run no longer exists.
   */
  async report({ jobsTopicId, createdMs, shard, run, token }: LeaseId, report: Report): Promise<boolean> {
    try {
      const before = await this.#schedulers.ask(shard, getRun, { shard, run, jobsTopicId });
      if (before.run!.createdMs !== createdMs || isFinal(before.run!.state!)) return false;
      const record = reportRecord({ ...report, run, token });
      const [offset] = await this.#network.sender.sendAll(jobsTopicId, shard, [record], BatchClass.WORKER);
      const after = await this.#schedulers.ask(shard, getRun, { shard, run, jobsTopicId, atLeast: offset! });
      return after.cause === offset;
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.DATA_REPLACED)) return false;
      throw error;
    }
  }

  close(): Promise<void> {
    this.#schedulers.close();
    return this.#network.close();
  }
}
