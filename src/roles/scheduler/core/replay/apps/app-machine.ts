import { ErrorCode } from '../../../../../base/errors.js';
import { nameLengthMax } from '../../../../../base/limits.js';
import { eachOf, isBreak, type Sliced } from '../../../../../base/sliced.js';
import { workerNameIn } from '../../../../../base/worker-name.js';
import { calendarProblem, calendarsMax, lengthProblem, limitsProblem } from '../../../../../model/policy-rules.js';
import { replayRulesCancels, replayRulesCentre, replayRulesResumptions } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { Calendar } from '../../../../../timer/calendar.js';
import { newestFirst } from '../../derived/newest-first.js';
import { isStricter } from '../../tables/apps/control.js';
import { Pauses, pausedProcessorsMax, pausedWorkersMax, wholeApp } from '../../tables/apps/pauses.js';
import type { Tables } from '../../tables/shard-state.js';
import type { JobMachine } from '../jobs/job-machine.js';
import type { RunMachine } from '../runs/run-machine.js';
import { checkVersion, versionAt } from './versions.js';

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'tasks'
  | 'budgets'
  | 'payments'
  | 'throttles'
  | 'relations'
  | 'receipts'
  | 'rules'
  | 'observer'
  | 'accept'
  | 'refuse'
>;

/** Applies the records that concern a whole app. */
export class AppMachine {
  readonly #state: State;
  readonly #runs: RunMachine;
  readonly #jobs: JobMachine;

  constructor(state: State, runs: RunMachine, jobs: JobMachine) {
    this.#state = state;
    this.#runs = runs;
    this.#jobs = jobs;
  }

  limited(limits: taskd.AppLimits, offset: number): boolean {
    const { concurrency, rate = null } = limits;
    const problem = limitsProblem(concurrency, rate);
    if (problem !== '') return this.#state.refuse(offset, ErrorCode.INVALID, problem);
    const before = this.#state.queues.apps.get(limits.appId)?.limits;
    if (!checkVersion(this.#state, limits, before, 'limits', offset)) return false;
    const app = this.#state.queues.app(limits.appId);
    const recalls = this.#state.rules >= replayRulesResumptions && isStricter(limits, before);
    const version = versionAt(this.#state, offset);
    app.limits = concurrency === 0 && rate === null ? undefined : { concurrency, rate, version };
    if (app.limits === undefined) app.limitedAt = 0;
    else if (recalls) {
      app.limitedAt = offset;
      this.#state.observer?.recalls.recall({ appId: app.id, limits: true });
    }
    app.isDeleted = false;
    return true;
  }

  paused({ appId, processor, pause }: taskd.AppPause, offset: number, appendMs: number): boolean {
    if (processor.length > nameLengthMax) {
      const text = `a processor's name has at most ${nameLengthMax} characters`;
      return this.#state.refuse(offset, ErrorCode.INVALID, text);
    }
    const app = this.#state.queues.app(appId);
    const pauses = app.pauses ?? new Pauses();
    const { names } = pauses;
    if (!pause) {
      if (processor !== wholeApp && names.has(wholeApp)) {
        const remedy = 'resume the app, or pause the other processors by name instead of the app';
        const text = `the whole app is paused, not just ${processor}: ${remedy}`;
        return this.#state.refuse(offset, ErrorCode.CONFLICT, text);
      }
      const endsAll = processor === wholeApp && this.#state.rules < replayRulesCancels;
      const ended = [...names].filter((name) => endsAll || name === processor);
      if (ended.length === 0) return false;
      for (const name of ended) pauses.resume(name, appendMs);
    } else {
      if (names.has(processor)) return false;
      if (processor !== wholeApp && names.size - Number(names.has(wholeApp)) >= pausedProcessorsMax) {
        const text = `at most ${pausedProcessorsMax} processors can be paused by name: pause the whole app`;
        return this.#state.refuse(offset, ErrorCode.QUOTA, text);
      }
      pauses.pause(processor, appendMs);
      app.isDeleted = false;
    }
    pauses.version = offset;
    app.pauses = pauses;
    if (pause) this.#state.observer?.recalls.recall({ appId });
    return true;
  }

  workerPaused({ appId, workerId, pause }: taskd.WorkerPause, offset: number, appendMs: number): boolean {
    const problem = workerId === '' ? 'the worker id is missing: give one' : lengthProblem('the worker id', workerId);
    if (problem !== '') return this.#state.refuse(offset, ErrorCode.INVALID, problem);
    const app = this.#state.queues.app(appId);
    const pauses = app.pauses ?? new Pauses();
    const { workers } = pauses;
    if (pause) {
      if (workers.has(workerId)) return false;
      if (workers.size >= pausedWorkersMax) {
        const text = `at most ${pausedWorkersMax} workers of an app can be paused: resume those that are gone, or pause the app`;
        return this.#state.refuse(offset, ErrorCode.QUOTA, text);
      }
      workers.set(workerId, appendMs);
      app.isDeleted = false;
    } else {
      const name = workerNameIn(workerId);
      if (name !== undefined && workers.has(name)) {
        const text = `all workers with the name ${name} are paused, not just ${workerId}: resume ${name}`;
        return this.#state.refuse(offset, ErrorCode.CONFLICT, text);
      }
      if (!workers.delete(workerId)) return false;
    }
    pauses.version = offset;
    app.pauses = pauses;
    this.#state.observer?.workerPausesChanged(appId);
    return true;
  }

  pausesCopied({ appId, state }: taskd.PauseCopy): boolean {
    const app = this.#state.queues.app(appId);
    if (state == null || state.homeEnd! < (app.pauses?.homeEnd ?? 0)) return false;
    app.pauses = Pauses.restored(state as taskd.PauseState);
    this.#state.observer?.recalls.recall({ appId });
    this.#state.observer?.workerPausesChanged(appId);
    return true;
  }

  calendarPut(message: taskd.CalendarPut, offset: number): boolean {
    const { queues, jobs } = this.#state;
    const { name, days, workdays: given } = (message.calendar ?? new taskd.Calendar()) as taskd.Calendar;
    const workdays = this.#state.rules >= replayRulesCentre ? given : [];
    const problem = calendarProblem({ name, days, workdays });
    if (problem !== '') return this.#state.refuse(offset, ErrorCode.INVALID, problem);
    const before = queues.apps.get(message.appId)?.calendars.get(name);
    if (!checkVersion(this.#state, message, before, 'calendar', offset)) return false;
    const app = queues.app(message.appId);
    const users = jobs.ofApp(app.id).filter((job) => job.isInForce && job.policy.calendars.includes(name));
    const calendars = new Map(app.calendars);
    if (!message.remove) {
      const kept = new Set(message.knowsWorkdays || workdays.length > 0 ? workdays : before?.workdays);
      for (const day of days) kept.delete(day);
      calendars.set(name, new Calendar({ days, workdays: [...kept], version: versionAt(this.#state, offset) }));
    } else if (!calendars.delete(name))
      return this.#state.refuse(offset, ErrorCode.NOT_FOUND, `there is no calendar ${name}`);
    else if (users.length > 0) {
      const text = `the job ${users[0]!.name} uses ${name}: change the job first`;
      return this.#state.refuse(offset, ErrorCode.CONFLICT, text);
    }
    if (calendars.size > calendarsMax) {
      const text = `an app can have at most ${calendarsMax} calendars: remove one first`;
      return this.#state.refuse(offset, ErrorCode.QUOTA, text);
    }
    app.calendars = calendars;
    app.isDeleted = false;
    for (const job of users) jobs.replan(job);
    return true;
  }

  /** Before `replayRulesTiming`, no app has keys, so the record is void. */
  outboxReleased({ appId, keys }: taskd.OutboxRelease, offset: number): boolean {
    return this.#state.queues.apps.get(appId)?.outboxKeys?.release(keys, offset) ?? false;
  }

  *deleted(appId: number, offset: number, appendMs: number): Sliced<boolean> {
    const { runs, queues, jobs, relations } = this.#state;
    const app = queues.app(appId);
    yield* eachOf(jobs.ofApp(appId), ({ name }) => this.#jobs.deleted(appId, name, offset, appendMs));
    const live = yield* newestFirst(runs, (row) => runs.isLive(row) && queues.of(row).app === app);
    yield* live.each((id) => this.#runs.stops.forced(id, offset, appendMs));
    for (let i = 0; app.dead.head !== 0; i++) {
      this.#runs.ends.discarded(runs.id.get(app.dead.head), offset, appendMs);
      if (isBreak(i)) yield;
    }
    // A part can still succeed while it is being cancelled. That must not repeat a summary.
    yield* eachOf(relations.groups, ([row, group]) => {
      if (queues.of(row).app === app) group.isProvisional = false;
    });
    if (app.idempotencyKeys) yield* app.idempotencyKeys.clear();
    yield* this.#state.receipts.appDeleted(appId);
    app.limits = app.idempotencyKeys = undefined;
    app.limitedAt = 0;
    app.pauses = undefined;
    this.#state.observer?.workerPausesChanged(appId);
    this.#state.throttles.appDeleted(app);
    app.calendars = new Map();
    this.#state.payments.appDeleted(appId);
    app.budgets.clear();
    this.#state.tasks.appDeleted(appId);
    this.#state.observer?.declarations.appDeleted(appId);
    app.outboxKeys?.releaseAll(offset);
    app.isDeleted = true;
    // Set the verdict last. If one of the app's jobs was never accepted, `#jobs.deleted` above has stored a refusal
    // under this record's offset. The AppDelete itself has succeeded, so overwrite that refusal.
    this.#state.accept(offset);
    return true;
  }
}
