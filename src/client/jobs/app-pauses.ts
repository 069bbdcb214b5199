/** Pauses and resumes apps, and waits until every shard and worker has acted on that. */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import { checkOptions, nearestName } from '../../base/options.js';
import { type App, appFields, type Schedulers } from '../../link/schedulers.js';
import { checkName } from '../../model/job-definition.js';
import { timingRules } from '../../model/policy.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { checkPause } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';
import type { ShardLog } from './shard-log.js';

export interface PauseOptions<P extends string = string> {
  /** Only the runs of this processor. Default: the whole app. */
  readonly processor?: P | undefined;
}

/** What is paused in an app. */
export interface Paused {
  /** True if the whole app is paused. */
  readonly app: boolean;
  /** The processors that were paused by name. */
  readonly processors: readonly string[];
}

export interface PauseResult {
  /** What is paused after the call. Absent if nothing is. */
  readonly paused?: Paused;
  /** Set if a name looks mistyped, because no worker, job or run has it. The call has still taken effect. */
  readonly warning?: string;
}

/** Longer than the lease of a worker that has died. */
const confirmMsMax = 15_000;
const pollMsMin = 5;
const pollMsMax = 250;

/** @internal */
export class AppPauses {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;

  constructor(clock: Clock, schedulers: Schedulers, log: ShardLog) {
    this.#clock = clock;
    this.#schedulers = schedulers;
    this.#log = log;
  }

  async change(verb: 'pause' | 'resume', appName: string, options: PauseOptions): Promise<PauseResult> {
    checkOptions(options, `apps.${verb}`, { processor: true });
    const { processor } = options;
    if (processor !== undefined) checkName(processor, 'the processor');
    const resume = verb === 'resume';
    const what = `the ${verb} of the app`;
    const answers = await this.#schedulers.using(appName, !resume, 'manage', async (app) => {
      await this.#schedulers.awaitRules(app, timingRules, what);
      const value = taskd.AppPause.encode({ appId: app.appId, processor: processor ?? '', pause: !resume }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.APP_PAUSE, value);
      const endMs = this.#clock.monotonicMs() + confirmMsMax;
      const confirmed = async (shard: number): Promise<taskd.CheckPauseResponse> => {
        const request = { ...appFields(app), shard, offset: stored.offset };
        for (let pollMs = pollMsMin; ; pollMs = Math.min(2 * pollMs, pollMsMax)) {
          const answer = await (shard === app.shard
            ? this.#schedulers.confirm(what, app, stored, checkPause, request)
            : this.#askExtra(what, request));
          if (answer.isApplied && (resume || answer.unconfirmed.length === 0)) return answer;
          if (this.#clock.monotonicMs() >= endMs) throw unconfirmed(what, obstacle(app, shard, answer));
          await elapse(this.#clock, pollMs);
        }
      };
      const home = await confirmed(app.shard);
      return [home, ...(await Promise.all(home.extraShards.map(confirmed)))];
    });
    const shown = pausedIn(answers[0]!);
    const known = [...new Set(answers.flatMap(({ processors }) => processors))];
    // After a resume, an unknown name matters only if it leaves something paused.
    const warning = resume && shown.paused === undefined ? '' : nameWarning(appName, processor, known);
    return warning === '' ? shown : { ...shown, warning };
  }

  async #askExtra(
    what: string,
    request: taskd.ICheckPauseRequest & { shard: number },
  ): Promise<taskd.CheckPauseResponse> {
    try {
      return await this.#schedulers.ask(request.shard, checkPause, request);
    } catch (cause) {
      if (!(cause instanceof TaskdError) || cause.code === ErrorCode.DATA_REPLACED) throw cause;
      throw unconfirmed(what, `shard ${request.shard} has not confirmed it (${cause.message})`);
    }
  }
}

/** Converts the field `paused` of a scheduler's answer. @internal */
export function pausedIn({ paused }: { readonly paused?: taskd.Paused.$Properties | null | undefined }): {
  readonly paused?: Paused;
} {
  return paused == null ? {} : { paused: { app: paused.wholeApp === true, processors: paused.processors ?? [] } };
}

function nameWarning(app: string, processor: string | undefined, known: readonly string[]): string {
  if (known.length === 0) return `the app "${app}" has no worker, job or run so far: check its name`;
  if (processor === undefined || known.includes(processor)) return '';
  const nearest = nearestName(processor, known);
  const remedy = nearest === undefined ? 'check the name' : `did you mean "${nearest}"?`;
  return `no worker, job or run of the app "${app}" has the processor "${processor}": ${remedy}`;
}

function obstacle(app: App, shard: number, { isApplied, unconfirmed }: taskd.CheckPauseResponse): string {
  if (!isApplied) return `shard ${shard} has not copied it from shard ${app.shard} yet`;
  return `these workers don't answer, and may still start runs that they hold: ${unconfirmed.join(', ')}`;
}

function unconfirmed(what: string, why: string): TaskdError {
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${what} is stored, but ${why}; repeat the call to wait longer`);
}
