import { isTaskdError, Retry } from '../base/errors.js';
import type { NewRecord } from '../batch/record.js';
import type { Runtime } from '../runtime/runtime.js';
import { taskd } from '../wire/generated/messages.js';
import type { ClusterJobs } from './cluster-jobs.js';
import { argumentsOf } from './core/arguments-cache.js';
import type { DispatchEffect } from './core/effects.js';
import type { SessionStream } from './session-stream.js';
import type { ShardDriver } from './shard-driver.js';

/** Sends dispatches that need a log read first, for the run's arguments or for the results of upstream jobs. */
export class LateDispatcher {
  readonly #runtime: Runtime;
  readonly #driver: ShardDriver;
  readonly #jobs: Pick<ClusterJobs, 'withResults'>;
  readonly #append: (reports: readonly NewRecord[]) => void;

  constructor(
    runtime: Runtime,
    driver: ShardDriver,
    jobs: Pick<ClusterJobs, 'withResults'>,
    append: (reports: readonly NewRecord[]) => void,
  ) {
    this.#runtime = runtime;
    this.#driver = driver;
    this.#jobs = jobs;
    this.#append = append;
  }

  /**
   * Reads the missing data from the log, then sends the dispatch. Sends nothing if the session or the lease ends during
   * the read.
   */
  dispatch(session: SessionStream, effect: DispatchEffect): void {
    const { sessions, records, core } = this.#driver;
    if (sessions.find(session.id) !== session) return;
    const given =
      effect.arguments === undefined
        ? records.at(effect.argumentsAt).then((record) => record && argumentsOf(record))
        : { arguments: effect.arguments };
    Promise.all([given, this.#jobs.withResults(effect.links)]).then(
      ([found, links]) => {
        const lease = core.leaseOf(effect.run, effect.token);
        if (sessions.find(session.id) !== session || lease === 'ended') return;
        if (found === undefined) {
          this.#fail(session, effect, 'the arguments of the run could not be read: they are no longer in the log');
          return;
        }
        session.dispatch({ ...effect, ...found, links });
        // If the run was cancelled during the log read, the worker got the cancel before the dispatch, and ignored it.
        // So send the cancel again.
        if (lease === 'cancelling') session.cancel(effect.token);
        session.flush();
      },
      (error: unknown) => {
        if (isTaskdError(error) && error.retry === Retry.AFTER) {
          this.#runtime.clock.timer(error.retryAfterMs, () => this.dispatch(session, effect));
        } else if (sessions.find(session.id) === session) {
          const inputs = effect.links?.inputs?.length ? ', or the results of the jobs before it,' : '';
          this.#fail(session, effect, `the arguments of the run${inputs} could not be read: ${String(error)}`);
        }
      },
    );
  }

  /**
   * Reports a non-retryable failure for a run whose input can't be read. No worker has received the run, so without
   * this report it would stay leased forever.
   */
  #fail(session: SessionStream, effect: DispatchEffect, error: string): void {
    const { shard, core } = this.#driver;
    const report = {
      run: effect.run,
      token: effect.token,
      outcome: taskd.Outcome.OUTCOME_FAILED,
      error,
      nonRetryable: true,
    };
    this.#runtime.logger.error({ shard, run: effect.run }, report.error);
    this.#append(core.report(session.id, [report]));
  }
}
