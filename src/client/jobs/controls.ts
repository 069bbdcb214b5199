/** Waits until a *control* holds in every shard and at every worker: a pause, or the limits of an app, a job or a budget. */

import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { type App, appFields, type Schedulers, type Stored } from '../../link/schedulers.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { checkPause } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';

/** Longer than the lease of a worker that has died. */
const confirmMsMax = 15_000;
/**
 * How long to wait for workers that start no more runs, but may begin a step. The call then succeeds, because a
 * processor that computes can keep a healthy worker from answering for any time.
 */
const holdMsMax = 11_000;
const pollMsMin = 5;
const pollMsMax = 250;

/** An object stands for the pause of that worker, or the limits of that job or budget, which are only in the home shard. */
type Control =
  'pause' | 'resume' | 'limits' | { readonly workerId?: string; readonly job?: string; readonly budget?: string };

/** @internal */
export class Controls {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;

  constructor(clock: Clock, schedulers: Schedulers) {
    this.#clock = clock;
    this.#schedulers = schedulers;
  }

  /** Resolves with the last answer of each shard, home shard first. `what` names the record `stored` in errors. */
  async confirm(
    control: Control,
    what: string,
    app: App,
    stored: Stored,
    deadline: Deadline,
  ): Promise<taskd.CheckPauseResponse[]> {
    const named = typeof control === 'string' ? undefined : control;
    const isOfHome = named !== undefined && named.workerId === undefined;
    const beganMs = this.#clock.monotonicMs();
    const fields = { ...appFields(app), offset: stored.offset, limits: control === 'limits' || isOfHome, ...named };
    const confirmed = async (shard: number): Promise<taskd.CheckPauseResponse> => {
      for (let polls = 0; ; polls++) {
        const pollMs = doubledMs(pollMsMin, pollMsMax, polls);
        const answer = await (shard === app.shard
          ? this.#schedulers.confirm(what, app, stored, checkPause, fields, deadline)
          : this.#askExtra(what, { ...fields, shard }, deadline));
        // The wait for workers has its own limit, which depends on their leases.
        deadline.renew(this.#clock.monotonicMs() + pollMs);
        const waitedMs = this.#clock.monotonicMs() - beganMs;
        const holds = answer.unconfirmed.length === 0 && (answer.unheld.length === 0 || waitedMs >= holdMsMax);
        if (answer.isApplied && (control === 'resume' || holds)) return answer;
        if (waitedMs >= confirmMsMax) throw unconfirmed(what, obstacle(app, shard, answer));
        await elapse(this.#clock, pollMs);
      }
    };
    const home = await confirmed(app.shard);
    return isOfHome ? [home] : [home, ...(await Promise.all(home.extraShards.map(confirmed)))];
  }

  async #askExtra(
    what: string,
    request: taskd.ICheckPauseRequest & { shard: number },
    deadline: Deadline,
  ): Promise<taskd.CheckPauseResponse> {
    try {
      return await this.#schedulers.ask(request.shard, checkPause, request, deadline);
    } catch (cause) {
      if (!(cause instanceof TaskdError) || cause.code === ErrorCode.DATA_REPLACED) throw cause;
      throw unconfirmed(what, `shard ${request.shard} has not confirmed it (${cause.message})`);
    }
  }
}

function obstacle(app: App, shard: number, { isApplied, unconfirmed }: taskd.CheckPauseResponse): string {
  if (!isApplied) return `shard ${shard} has not copied it from shard ${app.shard} yet`;
  return `these workers don't answer, and may still start runs that they hold: ${unconfirmed.join(', ')}`;
}

function unconfirmed(what: string, why: string): TaskdError {
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${what} is stored, but ${why}; repeat the call to wait longer`);
}
