import { type AbortOptions, abortable } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { appShardsMax } from '../../base/limits.js';
import { checkBoolean, checkInteger } from '../../base/option-values.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { coversWorker } from '../../base/worker-name.js';
import type { Deadline } from '../../link/deadline.js';
import { type App, anyShard, appFields, type Schedulers } from '../../link/schedulers.js';
import { retentionMsMax, retentionMsMin } from '../../model/erasure.js';
import { type VersionCheck, versionFields, versionNames } from '../../model/expected-version.js';
import type { Retention } from '../../model/generated/answers/outcomes.js';
import { type AppLimits, limitFields, limitsIn } from '../../model/policy.js';
import { floorRelease, ownRelease, type Release } from '../../model/releases.js';
import type { AnyTasks, TaskMap } from '../../model/tasks.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings, appStats, listApps, splitApp, wipeBrokers, wipeShard } from '../../net/wire/methods.js';
import type { AppEvents, AppEventsOptions } from '../events/app-events.js';
import { EventIterator } from '../events/event-iterator.js';
import type { EventSources } from '../events/shard-events.js';
import {
  AppPauses,
  type Paused,
  type PausedWorker,
  type PauseOptions,
  type PauseResult,
  pausedIn,
  type WorkerPauseResult,
} from './app-pauses.js';
import { allProcessors, type ProcessorList, processorsOf } from './app-processors.js';
import type { Controls } from './controls.js';
import { completed, type Erased, type RunEraser } from './run-eraser.js';
import type { Runs } from './runs.js';
import type { ShardLog } from './shard-log.js';

export type { Retention } from '../../model/generated/answers/outcomes.js';

/** As the number of an app's shards: the scheduler chooses it. */
const automaticGroups = 0;
/** How long each of the two steps of a wipe may take. */
const wipeMsMax = 600_000;

/** The options of `apps.remove`. */
export interface RemoveAppOptions {
  /** Also erases all runs of the app and their children, as `runs.erase` does. Default: false. */
  readonly erase?: boolean | undefined;
  /** True: the runs end at once, and don't undo their steps. Default: false. */
  readonly force?: boolean | undefined;
  /** With `erase`: as in `runs.erase`. Default: if a run has `isUndoIncomplete`, the app stays, and the call rejects. */
  readonly withUndoIncomplete?: boolean | undefined;
}

/** What `apps.wipe` returns. */
export interface Wiped {
  /** What taskd could not remove, such as values in the audit trail or the records that Kafka keeps, as sentences for people. */
  readonly left: readonly string[];
}

const retentionNames: OptionNames<Retention & VersionCheck> = { succeededMs: true, failedMs: true, ...versionNames };
const removeNames: OptionNames<RemoveAppOptions> = { erase: true, force: true, withUndoIncomplete: true };

/** An app as `apps.list` returns it: its name, and the shards that store its jobs and runs. */
export interface AppPlacement {
  /** The name that clients and workers use for the app. */
  readonly name: string;
  /** The number that stands for the app in taskd's own records. */
  readonly appId: number;
  /** The app's home shard. */
  readonly shard: number;
  /**
   * The shards that the app uses. Set only if the app has extra shards, or if `apps.split(name, 1)` has pinned it to
   * one shard.
   */
  readonly split?: AppSplit;
  /** Absent if neither the app nor a processor is paused. */
  readonly paused?: Paused;
}

/** The shards over which an app's runs are spread. */
export interface AppSplit {
  /** The shards that accept new runs, home shard first. */
  readonly shards: readonly number[];
  /** Shards that no longer accept new runs, but still have unfinished ones. */
  readonly merging: readonly number[];
  /** True if `apps.split` has set the number of shards. */
  readonly byHand: boolean;
}

/** A processor that a worker fails where other workers succeed. The worker gets only probes of it, until one succeeds. */
export interface HeldBack {
  /** The name of the processor that keeps failing on this worker. */
  readonly processor: string;
  /** Number of attempts that have failed in a row. */
  readonly failures: number;
  /** When the scheduler began to hold the worker back. */
  readonly sinceMs: number;
  /** The first line of the last error, cut to 200 characters. */
  readonly error: string;
}

/** A connected worker as the scheduler sees it: what it can run, and how busy it is. */
export interface AttachedWorker {
  /** The worker's option `workerId`, or the random name that it chose. */
  readonly workerId: string;
  /** Changes with each start of the worker, so it tells a restarted worker from the earlier one. */
  readonly incarnation: number;
  /** Number of runs that the worker can execute at once. */
  readonly slots: number;
  /** Number of slots in use. */
  readonly busy: number;
  /** Maximum number of runs that can be leased to this worker at once: its slots and its prefetch. */
  readonly capacity: number;
  /** Current number of leases: the runs that the worker executes, and those that it has prefetched. */
  readonly leases: number;
  /** The names of the processors that the worker can run. */
  readonly processors: readonly string[];
  /** The processors that the worker runs in batches, each of which takes one slot. Absent if there are none. */
  readonly batches?: readonly { readonly processor: string; readonly size: number; readonly waitMs: number }[];
  /** Set if the worker gets the runs of all processors that no other worker names, as an executor of XXL-JOB does. */
  readonly anyProcessor?: true;
  /** The processors that such a worker lacked when it last got a run of them. Absent if there are none. */
  readonly lacks?: readonly string[];
  /** The worker's tags. Absent if it has none. */
  readonly tags?: readonly string[];
  /** The worker's zone. Absent if it has none. */
  readonly zone?: string;
  /** The processors for which the scheduler holds this worker back. Absent if there are none. */
  readonly heldBack?: readonly HeldBack[];
  /**
   * Present if the worker is an XXL-JOB executor that has attempts, while no gateway serves it. It gets no new runs, and
   * its attempts are lost after an hour.
   */
  readonly isOrphaned?: true;
  /** Present if `apps.pauseWorker` has paused the worker. Once `leases` is 0, it executes nothing. */
  readonly isPaused?: true;
  /** The worker's address as the scheduler sees it. */
  readonly peer: string;
}

/** A budget, key or processor whose runs wait because of a `Throttled`. */
export interface AppThrottle {
  /** Whether `name` is that of a budget, a key or a processor. */
  readonly scope: 'budget' | 'key' | 'processor';
  /** Empty for a key of which no run is next in line. */
  readonly name: string;
  /** Set if only one value of a budget with `per` is throttled. Empty if no run of that value is next in line. */
  readonly value?: string;
  /** When the runs may start again, in milliseconds since 1970. */
  readonly untilMs: number;
}

/**
 * Statistics of an app: the number of its runs in each state, totals since the shard's log began, and its connected
 * workers.
 */
export interface AppStats {
  /** Number of runs that are not due yet, or that wait in a step for a time, a signal or a child. */
  readonly scheduled: number;
  /** Number of runs that are due, and wait for a worker or a limit. */
  readonly ready: number;
  /** Number of runs that workers execute now, including those that are being cancelled. */
  readonly running: number;
  /** Number of runs that wait for their next attempt. */
  readonly retryWait: number;
  /** Number of dead letters: DEAD and TIMED_OUT runs that can still be replayed. */
  readonly dead: number;
  /** Number of runs that were created, by submissions and by jobs. Each part counts as a run. */
  readonly submittedTotal: number;
  /** Number of runs that have ended as SUCCEEDED. */
  readonly succeededTotal: number;
  /** Number of attempts that have failed or timed out, whether or not they were retried. */
  readonly failedAttemptsTotal: number;
  /** Number of attempts whose worker disappeared. */
  readonly lostTotal: number;
  /** Number of runs that have ended as CANCELLED. */
  readonly cancelledTotal: number;
  /** Number of runs that ended because of their `startWithinMs`. */
  readonly expiredTotal: number;
  /** Number of runs that were created by replaying a dead letter. */
  readonly replayedTotal: number;
  /** How often a run has waited because it threw `Throttled`. Absent if none has. */
  readonly throttledTotal?: number;
  /** Number of submitted runs that ended as REFUSED. Skips by `overlap` don't count. Absent if there is none. */
  readonly refusedTotal?: number;
  /** Number of runs that have ended with `isUndoIncomplete`. Absent if there is none. */
  readonly undoIncompleteTotal?: number;
  /** At most 20 of the throttles in force. Absent if there is none. */
  readonly throttles?: readonly AppThrottle[];
  /** The workers that are connected for this app now. */
  readonly workers: readonly AttachedWorker[];
  /** The pauses of workers, connected or not, oldest first. Absent if there is none. */
  readonly pausedWorkers?: readonly PausedWorker[];
  /** Absent if neither the app nor a processor is paused. */
  readonly paused?: Paused;
}

/** Lists, pauses, limits, splits, deletes and wipes the apps of the cluster. */
export class Apps<T extends TaskMap<T> = AnyTasks> {
  readonly #events: EventSources;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #controls: Controls;
  readonly #pauses: AppPauses;
  readonly #runs: Pick<Runs, 'erasing'>;

  /** @internal */
  constructor(
    schedulers: Schedulers,
    log: ShardLog,
    controls: Controls,
    events: EventSources,
    runs: Pick<Runs, 'erasing'>,
  ) {
    this.#runs = runs;
    this.#events = events;
    this.#controls = controls;
    this.#pauses = new AppPauses(controls, schedulers, log);
    this.#log = log;
    this.#schedulers = schedulers;
  }

  /** The release whose replay rules all shards have. Once that is this one, no scheduler is asked again. @internal */
  async clusterRelease(): Promise<Release> {
    return (await this.#schedulers.isUpgraded()) ? ownRelease : floorRelease;
  }

  /** Returns the apps, each with its shards and with what is paused in it. */
  async list(): Promise<readonly AppPlacement[]> {
    const { apps } = await this.#schedulers.ask(anyShard, listApps, {});
    return (apps as taskd.AppInfo[]).map((app) => {
      const { name, appId, shard, extraShards, mergingShards: merging, byHand } = app;
      const isSplit = extraShards.length + merging.length > 0 || byHand;
      const split = { shards: [shard, ...extraShards], merging, byHand };
      return { name, appId, shard, ...(isSplit && { split }), ...pausedIn(app) };
    });
  }

  /**
   * Stops the app's runs from starting, or only those of one processor, until `resume`. Submissions are still accepted
   * and jobs still fire, as far as their `overlap` allows. Running attempts go on, also one that is still
   * downloading its arguments. Retries, and runs that continue after a wait, don't start. Runs that workers have
   * prefetched come back without using an attempt. The app and the processor need not exist yet.
   *
   * Resolves once no further attempt or step can begin. That takes about 10 s if a worker has died with runs. Rejects
   * with OUTCOME_UNKNOWN if a worker or a shard may still start runs after 15 s; the pause is then stored, and stays.
   * If a worker starts no more runs, but hasn't confirmed the same for steps after 11 s, resolves with a `warning`.
   */
  pause(appName: string, options: PauseOptions<keyof T & string> = {}): Promise<PauseResult> {
    return this.#pauses.ofApp('pause', appName, options);
  }

  /**
   * Ends the pause of the app. Its processors and workers keep their own pauses. With `processor`, ends only that
   * one's pause, and rejects with CONFLICT while the whole app is paused. Does nothing if there is no such pause.
   */
  resume(appName: string, options: PauseOptions<keyof T & string> = {}): Promise<PauseResult> {
    return this.#pauses.ofApp('resume', appName, options);
  }

  /**
   * Takes a worker out of service until `resumeWorker`, also if it restarts with the same `workerId`. It finishes its
   * running attempts. Runs that it has prefetched go to other workers without using an attempt. Only `jobs.run` with
   * `worker` still gives it a run. For HTTP and Python workers, whose ids change, give their `name`: that pauses all of them.
   *
   * Resolves once the worker can start no further attempt. Waits and rejects as `pause` does. The worker need not be
   * connected. Rejects with QUOTA if 1,000 workers of the app are paused.
   */
  pauseWorker(appName: string, workerId: string): Promise<WorkerPauseResult> {
    return this.#pauses.ofWorker('pause', appName, workerId);
  }

  /**
   * Ends the pause that `pauseWorker` has set for this id or name. Does nothing if there is none. Rejects with CONFLICT
   * if it is given the id of a worker whose name is paused.
   */
  resumeWorker(appName: string, workerId: string): Promise<WorkerPauseResult> {
    return this.#pauses.ofWorker('resume', appName, workerId);
  }

  /** Returns the limits on all runs of the app together, as `setLimits` has set them. `version` is 0 if there are none. */
  async limits(appName: string): Promise<AppLimits & { readonly version: number }> {
    const { limits, limitsVersion } = await this.#schedulers.queryApp(appName, (app, deadline) =>
      this.#schedulers.ask(app.shard, appSettings, appFields(app), deadline),
    );
    return { ...limitsIn(limits), version: limitsVersion };
  }

  /**
   * Replaces the limits for all runs of the app. `{}` removes them. Attempts that have started continue. If they exceed
   * the new `concurrency`, those with steps suspend before their next step, and continue within it.
   *
   * Resolves once the limits hold at every worker, also for prefetched runs. Waits and rejects as `pause` does.
   */
  async setLimits(appName: string, limits: AppLimits<Duration> & VersionCheck): Promise<void> {
    const fields = limitFields(limits);
    await this.#schedulers.changeApp(appName, { verb: 'manage', create: true }, async (app, deadline) => {
      const what = 'the change of the limits';
      const value = taskd.AppLimits.encode({ ...fields, appId: app.appId }).finish();
      const { stored, settings } = await this.#log.command(app, what, taskd.RecordType.APP_LIMITS, value, deadline);
      if (settings.mayRecall) await this.#controls.confirm('limits', what, app, stored, deadline);
    });
  }

  /** Returns what `setRetention` has set. */
  async retention(appName: string): Promise<Retention & { readonly version: number }> {
    const { retention, retentionVersion: version } = await this.#schedulers.queryApp(appName, (app, deadline) =>
      this.#schedulers.ask(app.shard, appSettings, appFields(app), deadline),
    );
    const { succeededMs, failedMs } = retention ?? {};
    return { ...(succeededMs ? { succeededMs } : {}), ...(failedMs ? { failedMs } : {}), version };
  }

  /**
   * Sets how long the app's ended runs are kept, with their steps, logs and artifacts. Replaces both times; `{}` returns
   * to the server's limits. It also applies to the runs that have already ended: a run is gone about 20 s after its time
   * is over, and a longer time doesn't bring it back. The app need not exist yet, and keeps the times if it is removed.
   */
  async setRetention(appName: string, retention: Retention<Duration> & VersionCheck): Promise<void> {
    const { succeededMs, failedMs } = checkOptions(retention, 'the retention', retentionNames);
    checkInteger(succeededMs, 'succeededMs', retentionMsMin, retentionMsMax);
    checkInteger(failedMs, 'failedMs', retentionMsMin, retentionMsMax);
    const what = 'the change of the retention';
    const fields = {
      retention: { succeededMs: succeededMs ?? 0, failedMs: failedMs ?? 0 },
      ...versionFields(retention),
    };
    await this.#schedulers.changeApp(appName, { verb: 'manage', create: true }, async (app, deadline) => {
      const value = taskd.AppRetention.encode({ ...fields, appId: app.appId }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.APP_RETENTION, value, deadline);
      await this.#log.obeyed(app, what, stored, deadline);
    });
  }

  /**
   * Cancels all runs of the app, and deletes its jobs, dead letters, calendars, limits, budgets, pauses and idempotency
   * keys. The app is no longer listed until something is stored under its name again. Its history expires as usual.
   *
   * Unfinished runs first get 10 s to undo their steps. If one needs longer or has no worker, the app stays, and the call
   * rejects with CONFLICT, which names that run. Repeat it later, or give `force`.
   *
   * With `erase`, its runs are erased too. That also works for an app that was removed before. If the call fails, repeat it.
   */
  remove(appName: string, options: RemoveAppOptions & { readonly erase: true }): Promise<Erased>;
  remove(appName: string, options?: RemoveAppOptions): Promise<void>;
  async remove(appName: string, options: RemoveAppOptions = {}): Promise<unknown> {
    checkOptions(options, 'apps.remove', removeNames);
    const { erase = false, force = false, withUndoIncomplete } = options;
    checkBoolean(erase, 'erase');
    checkBoolean(force, 'force');
    checkBoolean(withUndoIncomplete, 'withUndoIncomplete');
    if (withUndoIncomplete && !erase)
      throw invalid('withUndoIncomplete is an option of an erasure: omit it, or give erase');
    let stopped: Erased | undefined;
    const what = erase ? 'the erasure of the app' : 'the deletion of the app';
    const deletedAt = new Map<number, number>();
    await this.#schedulers.changeApp(appName, { verb: 'manage' }, async (app, deadline) => {
      const value = taskd.AppDelete.encode({
        appId: app.appId,
        ...(erase && { erase }),
        ...(force && { force }),
      }).finish();
      const { extraShards } = await this.#schedulers.ask(app.shard, appSettings, appFields(app), deadline);
      const extras = await Promise.all(
        extraShards.map((shard) => this.#schedulers.locateIn(appName, shard, { deadline })),
      );
      if (erase) {
        const prepare = async (eraser: RunEraser): Promise<void> => {
          if (!force && (await eraser.awaitUndoingsOf(appName))) deadline.renew();
          await eraser.findNotUndoneOf(appName, deadline);
        };
        stopped = completed(await this.#runs.erasing(prepare, { withUndoIncomplete }));
      }
      await this.#setGroups(appName, automaticGroups, deadline);
      // Delete in the home shard last, so that the app keeps its jobs and limits if an earlier step fails.
      for (const place of [...extras.map((extra) => extra.app), app]) {
        const remove = (): ReturnType<ShardLog['command']> =>
          this.#log.command(place, what, taskd.RecordType.APP_DELETE, value, deadline);
        // Reading all unfinished runs takes long, so a plain removal does it only if the shard finds an undoing at stake.
        const { stored } = await remove().catch(async (error: unknown) => {
          if (erase || !isTaskdError(error, ErrorCode.CONFLICT)) throw error;
          completed(await this.#runs.erasing((eraser) => eraser.cancelRunsOf(appName)), 'the removal is not complete');
          deadline.renew();
          return remove();
        });
        deletedAt.set(place.shard, stored.offset);
        if (erase) await this.#log.obeyed(place, what, stored, deadline);
      }
    });
    if (!erase) return undefined;
    const rest = await this.#runs.erasing((eraser) => eraser.eraseChildrenOf(appName, deletedAt), {
      force,
      withUndoIncomplete,
    });
    return completed({
      ...rest,
      undoIncomplete: [...new Set([...(stopped?.undoIncomplete ?? []), ...rest.undoIncomplete])],
    });
  }

  /**
   * Removes the bytes of erased and expired runs from the disks of all brokers, which otherwise happens within a day. It
   * rewrites files and can take minutes, so call it once after many erasures. Rejects with NOT_READY, and names the
   * broker, if one is down: repeat the call when it is back. An abort ends only the wait.
   */
  async wipe(appName: string, options: AbortOptions = {}): Promise<Wiped> {
    checkOptions(options, 'apps.wipe', { signal: true });
    const { signal } = options;
    return abortable(signal, async () => {
      const deadline = this.#schedulers.queryDeadline();
      const { appId, jobsTopicId } = (await this.#schedulers.locate(appName, { verb: 'manage', deadline })).app;
      // Callers and children in other apps hold values of the app too, so any shard can have some.
      const shards = await this.#schedulers.usedShards(deadline);
      const patiently = { tryMs: wipeMsMax, signal };
      const ofShards = await Promise.all(
        shards.map((shard) =>
          this.#schedulers.ask(shard, wipeShard, { shard, appId, jobsTopicId }, wipeMsMax, patiently),
        ),
      );
      const { left } = await this.#events.brokers.ask(wipeBrokers, { app: appName }, wipeMsMax);
      return { left: [...ofShards.flatMap((answer) => answer.left), ...left] };
    });
  }

  /** Returns the app's run counts and connected workers. Rejects with NOT_FOUND if the app has never been used. */
  async stats(appName: string): Promise<AppStats> {
    return this.#schedulers.queryApp(appName, (app, deadline) => statsOf(this.#schedulers, app, deadline));
  }

  /**
   * Returns each processor's backlog, rate, failures and times. Without a name, it covers all apps that the token may see.
   * Rejects with NOT_FOUND if the named app has never been used.
   */
  async processors(appName?: string): Promise<ProcessorList> {
    if (appName === undefined) return allProcessors(this.#schedulers);
    return this.#schedulers.queryApp(appName, (app, deadline) => processorsOf(this.#schedulers, app, deadline));
  }

  /**
   * Yields each run of the app when it ends, with its value or error. That includes the runs of jobs, parts and children.
   * Runs come in the order in which they ended; in a split app, this holds within each shard. Once it has begun, the
   * iterator waits for as long as the cluster is unavailable.
   *
   * `after` continues from a cursor without a gap or a repeat. It reaches back to the latest 100,000 ended runs of the
   * shard, and further as long as the history has all of the app's runs since the cursor. The iteration rejects with:
   * - OFFSET_OUT_OF_RANGE if a run after the cursor is no longer stored
   * - DATA_REPLACED if the cursor is from another cluster, or if a restore has lost what it had seen
   * - INVALID if it is from another app
   */
  events(appName: string, options: AppEventsOptions = {}): AppEvents<T> {
    return new EventIterator(this.#events, appName, options) as AppEvents<T>;
  }

  /**
   * Spreads the app's new runs over several shards, so that several schedulers share its work. `groups` is the number
   * of shards. That number stays fixed until the next `split` or `merge`, so passing 1 prevents automatic splits.
   * Resolves with the shards, home shard first. Rejects with CONFLICT if `groups` is above 1 and the app has limits
   * (see `setLimits`).
   */
  async split(appName: string, groups: number): Promise<readonly number[]> {
    checkInteger(groups ?? null, 'groups', 1, appShardsMax);
    return this.#setGroups(appName, groups);
  }

  /**
   * Undoes a split: new runs go to the app's home shard again, and the other shards finish their existing runs. Also
   * re-enables automatic splitting.
   */
  async merge(appName: string): Promise<void> {
    await this.#setGroups(appName, automaticGroups);
  }

  async #setGroups(
    appName: string,
    groups: number,
    deadline: Deadline = this.#schedulers.changeDeadline(),
  ): Promise<readonly number[]> {
    return this.#schedulers.changeApp(appName, { verb: 'manage', deadline }, async (app) => {
      const request = { ...appFields(app), groups, via: this.#log.via };
      return (await this.#schedulers.ask(app.shard, splitApp, request, deadline)).shards;
    });
  }
}

/** Asks each shard of an app for its statistics, and adds them up. */
async function statsOf(schedulers: Schedulers, app: App, deadline: Deadline): Promise<AppStats> {
  const ask = (shard: number): Promise<taskd.AppStatsResponse> =>
    schedulers.ask(shard, appStats, { ...appFields(app), shard }, deadline);
  const home = await ask(app.shard);
  const answers = [home, ...(await Promise.all(home.extraShards.map(ask)))];
  const sum = (name: Exclude<keyof AppStats, 'workers' | 'paused' | 'pausedWorkers' | 'throttles'>): number =>
    answers.reduce((total, answer) => total + answer[name], 0);
  // The home shard has a copy of the other shards' throttles.
  const throttles = home.throttles.map(
    ({ scope, name, value, untilMs }) => ({ scope, name, ...(value != null && { value }), untilMs }) as AppThrottle,
  );
  const pausedWorkers = (home.pausedWorkers as taskd.PausedWorker[]).map(({ workerId, sinceMs }) => ({
    workerId,
    sinceMs,
  }));
  const marked = (worker: AttachedWorker): AttachedWorker =>
    pausedWorkers.some(({ workerId }) => coversWorker(workerId, worker.workerId))
      ? { ...worker, isPaused: true }
      : worker;
  return {
    scheduled: sum('scheduled'),
    ready: sum('ready'),
    running: sum('running'),
    retryWait: sum('retryWait'),
    dead: sum('dead'),
    submittedTotal: sum('submittedTotal'),
    succeededTotal: sum('succeededTotal'),
    failedAttemptsTotal: sum('failedAttemptsTotal'),
    lostTotal: sum('lostTotal'),
    cancelledTotal: sum('cancelledTotal'),
    expiredTotal: sum('expiredTotal'),
    replayedTotal: sum('replayedTotal'),
    ...(sum('refusedTotal') > 0 && { refusedTotal: sum('refusedTotal') }),
    ...(sum('undoIncompleteTotal') > 0 && { undoIncompleteTotal: sum('undoIncompleteTotal') }),
    ...(sum('throttledTotal') > 0 && { throttledTotal: sum('throttledTotal') }),
    ...(throttles.length > 0 && { throttles }),
    workers: workersOf(answers).map(marked),
    ...(pausedWorkers.length > 0 && { pausedWorkers }),
    ...pausedIn(home),
  };
}

/** Merges the shards' worker lists. A worker connected to several shards appears once, with its runs summed. */
function workersOf(answers: readonly taskd.AppStatsResponse[]): AttachedWorker[] {
  const workers: (AttachedWorker & {
    leases: number;
    busy: number;
    heldBack?: readonly HeldBack[];
    anyProcessor?: true;
    lacks?: readonly string[];
  })[] = [];
  for (const answer of answers) {
    const earlier = new Map(workers.map((worker) => [`${worker.incarnation} ${worker.workerId}`, worker]));
    for (const view of answer.workers as taskd.WorkerView[]) {
      const { workerId, incarnation, slots, busy, capacity, leases, processors, peer, tags, zone } = view;
      const known = earlier.get(`${incarnation} ${workerId}`);
      if (known !== undefined) known.leases += leases;
      else {
        const placement = { ...(tags.length === 0 ? {} : { tags }), ...(zone === '' ? {} : { zone }) };
        const orphaned = view.isOrphaned ? { isOrphaned: true as const } : {};
        const batches = (view.batches as taskd.ProcessorBatch[]).map(({ processor, size, waitMs }) => ({
          processor,
          size,
          waitMs,
        }));
        workers.push({
          workerId,
          incarnation,
          slots,
          busy: 0,
          capacity,
          leases,
          processors,
          peer,
          ...placement,
          ...orphaned,
          ...(batches.length > 0 && { batches }),
        });
      }
      const worker = known ?? workers.at(-1)!;
      // A slot is free again before the scheduler has stored the end of its run.
      worker.busy = Math.min(worker.slots, worker.busy + busy);
      if (view.anyProcessor) worker.anyProcessor = true;
      if (view.lacks.length > 0) worker.lacks = [...new Set([...(worker.lacks ?? []), ...view.lacks])];
      for (const { processor, failures, sinceMs, error } of view.heldBack as taskd.HeldBack[]) {
        const { heldBack = [] } = worker;
        if (heldBack.some((each) => each.processor === processor)) continue;
        worker.heldBack = [...heldBack, { processor, failures, sinceMs, error }];
      }
    }
  }
  return workers;
}
