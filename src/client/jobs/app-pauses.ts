/** Pauses and resumes apps, processors and workers, and waits until every shard and worker has acted on that. */

import { checkOptions, nearestName } from '../../base/options.js';
import { coversWorker, workerNameIn } from '../../base/worker-name.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { checkName } from '../../model/job-definition.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appStats } from '../../net/wire/methods.js';
import type { Controls } from './controls.js';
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

/** What `apps.pause` and `apps.resume` return. */
export interface PauseResult {
  /** What is paused after the call. Absent if nothing is. */
  readonly paused?: Paused;
  /**
   * Set if a name looks mistyped, because no worker, job or run has it, or if a worker may still begin a step. The call
   * has still taken effect.
   */
  readonly warning?: string;
}

/** A pause that `apps.pauseWorker` has set. */
export interface PausedWorker {
  /** The id or name that the call was given. No such worker need be connected. */
  readonly workerId: string;
  /** When the pause began, in milliseconds since 1970. */
  readonly sinceMs: number;
}

/** What `apps.pauseWorker` and `apps.resumeWorker` return. */
export interface WorkerPauseResult {
  /** Set if the id looks mistyped, or changes when the worker restarts. The call has still taken effect. */
  readonly warning?: string;
}

/** @internal */
export class AppPauses {
  readonly #controls: Controls;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;

  constructor(controls: Controls, schedulers: Schedulers, log: ShardLog) {
    this.#controls = controls;
    this.#schedulers = schedulers;
    this.#log = log;
  }

  async ofApp(verb: 'pause' | 'resume', appName: string, options: PauseOptions): Promise<PauseResult> {
    checkOptions(options, `apps.${verb}`, { processor: true });
    const { processor } = options;
    if (processor !== undefined) checkName(processor, 'the processor');
    const resume = verb === 'resume';
    const what = `the ${verb} of the app`;
    const lookup = { verb: 'manage', create: !resume } as const;
    const answers = await this.#schedulers.changeApp(appName, lookup, async (app, deadline) => {
      const value = taskd.AppPause.encode({ appId: app.appId, processor: processor ?? '', pause: !resume }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.APP_PAUSE, value, deadline);
      return this.#controls.confirm(verb, what, app, stored, deadline);
    });
    const shown = pausedIn(answers[0]!);
    const known = [...new Set(answers.flatMap(({ processors }) => processors))];
    // After a resume, an unknown name matters only if it leaves something paused.
    const mistyped = resume && shown.paused === undefined ? '' : nameWarning(appName, processor, known);
    const warning = mistyped || (resume ? '' : holdWarning(answers));
    return warning === '' ? shown : { ...shown, warning };
  }

  async ofWorker(verb: 'pause' | 'resume', appName: string, workerId: string): Promise<WorkerPauseResult> {
    checkName(workerId, 'the worker id');
    const pause = verb === 'pause';
    const what = `the ${verb} of a worker`;
    return this.#schedulers.changeApp(appName, { verb: 'manage', create: pause }, async (app, deadline) => {
      // Ask first: a worker that has just been paused opens a new session, and is not listed meanwhile.
      const before = await this.#schedulers.ask(app.shard, appStats, appFields(app), deadline);
      const value = taskd.WorkerPause.encode({ appId: app.appId, workerId, pause }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.WORKER_PAUSE, value, deadline);
      await this.#controls.confirm(pause ? { workerId } : 'resume', what, app, stored, deadline);
      const warning = (pause ? pauseWarning : resumeWarning)(workerId, before);
      return warning === '' ? {} : { warning };
    });
  }
}

/** Converts the field `paused` of a scheduler's answer. @internal */
export function pausedIn({ paused }: { readonly paused?: taskd.Paused.$Properties | null | undefined }): {
  readonly paused?: Paused;
} {
  return paused == null ? {} : { paused: { app: paused.wholeApp === true, processors: paused.processors ?? [] } };
}

function holdWarning(answers: readonly taskd.CheckPauseResponse[]): string {
  const workers = [...new Set(answers.flatMap(({ unheld }) => unheld))].join(', ');
  if (workers === '') return '';
  const cause = 'these workers are blocked or cut off, so their running attempts may begin a step';
  return `${cause}: ${workers}; repeat the call to wait longer`;
}

function nameWarning(app: string, processor: string | undefined, known: readonly string[]): string {
  if (known.length === 0) return `the app "${app}" has no worker, job or run so far: check its name`;
  if (processor === undefined || known.includes(processor)) return '';
  const nearest = nearestName(processor, known);
  const remedy = nearest === undefined ? 'check the name' : `did you mean "${nearest}"?`;
  return `no worker, job or run of the app "${app}" has the processor "${processor}": ${remedy}`;
}

function pauseWarning(workerId: string, { workers }: taskd.AppStatsResponse): string {
  const ids = workers.map((each) => each.workerId!);
  const known = [...ids, ...ids.flatMap((id) => workerNameIn(id) ?? [])];
  if (!known.includes(workerId)) return `no worker "${workerId}" is connected: ${remedy(workerId, known)}`;
  const name = workerNameIn(workerId);
  if (name === undefined) return '';
  return `an HTTP or Python worker gets a new id when it restarts: to pause all workers with its name, pause "${name}"`;
}

function resumeWarning(workerId: string, { pausedWorkers }: taskd.AppStatsResponse): string {
  const ids = pausedWorkers.map((each) => each.workerId!);
  if (ids.length === 0 || ids.includes(workerId)) return '';
  return `"${workerId}" was not paused, but other workers are: ${remedy(workerId, ids)}`;
}

function remedy(workerId: string, ids: readonly string[]): string {
  const nearest = ids.find((id) => coversWorker(workerId, id)) ?? nearestName(workerId, ids);
  return nearest === undefined ? 'check the id' : `did you mean "${nearest}"?`;
}
