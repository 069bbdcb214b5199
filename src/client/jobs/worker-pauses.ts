/** Pauses and resumes single workers, and waits until every shard and the worker have acted on that. */

import { nearestName } from '../../base/options.js';
import { coversWorker, workerNameIn } from '../../base/worker-name.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { checkName } from '../../model/job-definition.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appStats } from '../../net/wire/methods.js';
import type { Controls } from './controls.js';
import type { ShardLog } from './shard-log.js';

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
export class WorkerPauses {
  readonly #controls: Controls;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;

  constructor(controls: Controls, schedulers: Schedulers, log: ShardLog) {
    this.#controls = controls;
    this.#schedulers = schedulers;
    this.#log = log;
  }

  async change(verb: 'pause' | 'resume', appName: string, workerId: string): Promise<WorkerPauseResult> {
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
