/**
 * Replay creates an invalid run too, and puts its code and reason into `ShardState.bad`. The owner's RunRefused then
 * ends it, and counts it for the metric and the alarm. `runOfRecord` never returns such a run, so each submit that
 * waits for its id gets the reason instead. A new reason needs a row in test/e2e/refusals.long.test.ts.
 */

import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { metaBytesMax } from '../../../base/limits.js';
import type { Sliced } from '../../../base/sliced.js';
import { endedParts, isFinal } from '../../../model/run.js';
import { formatRunId, restoreGapMin } from '../../../model/run-id.js';
import { settingsLength } from '../../../model/run-settings.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { pageSize } from '../../../runtime/paging.js';
import { inSlices } from '../../../runtime/slices.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { Verdict } from '../core/tables/log/verdicts.js';
import { versionOf } from '../core/tables/log/versioned.js';
import { deadConversationProblem } from '../core/tables/relations/dead-conversations.js';
import { checkMayViewApp, mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { detachOfRun, withResultDetached } from './detached-trailers.js';
import { JobPage } from './job-page.js';
import { queryProcessors } from './processor-query.js';
import { errorCopyIn, jobView, listedRunView, runOutcome, showsErrorCopy, statusIn, wholeRunView } from './run-view.js';
import { taskPage } from './task-page.js';

/** Maximum number of runs, parts or fires in one page. */
const pageMax = 1_000;
/** This many processors fit into a frame, even with the longest names. */
const processorsMax = 500;
/** Limit on the results and errors in one page of parts, so that the page fits into the meta section of a frame. */
const pageOutcomeBytesMax = metaBytesMax / 2;
/** Limit on the total length of the errors and settings in one page of runs, so that the page fits into a frame. */
const pageTextLengthMax = 128 * 1024;

/** The part of a call that is needed while it waits. */
export type Query = Pick<ServerCall<unknown>, 'isCancelled' | 'onCancel' | 'fail'>;

/**
 * Answers clients' queries about a shard, using the state in its `ShardCore`. Most answers contain the offset up to
 * which the log has been applied.
 *
 * Normally only the shard's owner answers, because the state of other schedulers may be stale. A scheduler also answers
 * if it has read the whole log, but can't write the Acquire record that would make it the owner. See
 * `ShardDriver.isReadOnly`.
 */
export class QueryService {
  readonly clock: Clock;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];

  constructor(clock: Clock, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#drivers = drivers;
    this.clock = clock;
    this.#apps = apps;
  }

  getJob(driver: ShardDriver, request: taskd.GetJobRequest, call: ServerCall<taskd.IGetJobResponse>): void {
    this.checkMayView(request.appId, call.peer);
    const answer = (): void => {
      const job = driver.core.views.job(request.appId, request.name);
      if (job === undefined) call.fail(new TaskdError(ErrorCode.NOT_FOUND, `there is no job "${request.name}"`));
      else {
        const view = jobView(driver.shard, this.#apps.nameOf(request.appId), job, true);
        const mayRecall = request.decided != null && driver.core.views.isJobLimited(request.appId, request.name);
        call.reply({ job: view, applied: driver.core.nextOffset - 1, mayRecall });
      }
    };
    const proposal = request.decided;
    const atLeast = proposal == null ? request.atLeast : Math.max(request.atLeast ?? 0, proposal);
    this.whenApplied(driver, atLeast, call, () => {
      if (proposal == null) answer();
      else {
        this.#decided(driver, proposal, call, () => {
          const verdict = driver.core.views.verdict(proposal);
          // While the log is unreachable, a missing job or verdict doesn't prove that the proposal failed. The log
          // might have been replaced, for example by a backup. The client has then written its proposal to the new log,
          // but our state was built from the old log and knows nothing about it.
          const isMissing = verdict === undefined || driver.core.views.job(request.appId, request.name) === undefined;
          if (isMissing && driver.staleGuard.isLogAway) call.fail(unconfirmed(request.name));
          else if (verdict === undefined || verdict.accepted) answer();
          else call.fail(refusalOf(verdict));
        });
      }
    });
  }

  listJobs(driver: ShardDriver, request: taskd.ListJobsRequest, call: ServerCall<taskd.IListJobsResponse>): void {
    this.checkMayView(request.appId, call.peer);
    this.whenApplied(driver, undefined, call, () => {
      const { appId, after, countMax, withArguments } = request;
      const page = new JobPage(driver, countMax, withArguments);
      this.afterScan(page.add(appId, this.#apps.nameOf(appId), after), call, () => call.reply(page.answer));
    });
  }

  searchJobs(driver: ShardDriver, request: taskd.SearchJobsRequest, call: ServerCall<taskd.IListJobsResponse>): void {
    const { app, afterApp, after, countMax } = request;
    if (app !== '') checkMayViewApp(app, call.peer);
    this.whenApplied(driver, undefined, call, () => {
      const page = new JobPage(driver, countMax, true, request);
      const apps = app === '' ? this.#apps.list() : [this.#apps.find(app) ?? []].flat();
      function* scan(): Sliced {
        for (const { name, appId, shard } of apps) {
          if (shard !== driver.shard || name < afterApp || !mayViewApp(name, call.peer)) continue;
          yield* page.add(appId, name, name === afterApp ? after : '');
        }
      }
      this.afterScan(scan(), call, () => call.reply(page.answer));
    });
  }

  getRun(driver: ShardDriver, request: taskd.GetRunRequest, call: ServerCall<taskd.IGetRunResponse>): void {
    const answer = (): void => {
      const { views } = driver.core;
      const run = request.wantsReplay ? views.replayOrRun(request.run) : views.run(request.run);
      if (run === undefined && request.atLeast != null && driver.staleGuard.isLogAway) {
        // The broker may have been restored from an older copy, and the run may be in that log.
        const message = `the scheduler can't reach its broker, and doesn't know run ${driver.shard}:${request.run}: try again`;
        call.fail(notReady(message, 500));
        return;
      }
      if (run === undefined) {
        call.fail(noRun(driver, request.run));
        return;
      }
      this.checkMayView(run.appId, call.peer);
      const app = this.#apps.nameOf(run.appId);
      const read = (offset: number): Promise<StoredRecord | undefined> =>
        request.withoutValues ? Promise.resolve(undefined) : driver.records.undamagedAt(offset);
      Promise.all([
        wholeRunView(driver.shard, app, run, read),
        run.statusAt === undefined ? undefined : read(run.statusAt),
        showsErrorCopy(run) ? read(run.causeAt) : undefined,
      ]).then(
        ([view, status, cause]) => {
          if (cause !== undefined) view.errorCopy = errorCopyIn(cause);
          if (status !== undefined) view.status = statusIn(status) ?? null;
          if (this.#hasUndoneCaller(driver, view)) view.hasUndoneCaller = true;
          if (view.hasUndoneCaller || this.#hasSupersededCaller(view)) view.hasSupersededCaller = true;
          call.reply({ run: detachOfRun(view), applied: driver.core.nextOffset - 1, cause: Math.max(0, run.causeAt) });
        },
        (error: unknown) => call.fail(error),
      );
    };
    this.whenApplied(driver, request.atLeast, call, () => {
      const run = driver.core.views.run(request.run);
      if (run !== undefined) this.checkMayView(run.appId, call.peer);
      if (!request.untilFinal || run === undefined || isFinal(run.state)) answer();
      else if (request.seenState) this.#changed(driver, request, call, answer);
      else this.#ended(driver, request.run, call, answer);
    });
  }

  #hasSupersededCaller({ state, links }: taskd.IRunView): boolean {
    if (links?.caller == null || (state !== taskd.RunState.DEAD && state !== taskd.RunState.TIMED_OUT)) return false;
    const callers = [...(links.ancestors ?? []), { shard: links.callerShard, run: links.caller }];
    return callers.some(({ shard, run }) => {
      const driver = this.#drivers[shard ?? -1];
      return driver?.isLoading === false && driver.core.views.isSuperseded(run!);
    });
  }

  #hasUndoneCaller(own: ShardDriver, { state, run: id, links: given }: taskd.IRunView): boolean {
    if (state !== taskd.RunState.DEAD && state !== taskd.RunState.TIMED_OUT) return false;
    const links = given?.parent == null ? given : own.core.views.run(given.parent)?.links;
    if (links?.caller == null || own.core.views.isHalfUndone(id!)) return false;
    return [...(links.ancestors ?? []), { shard: links.callerShard, run: links.caller }].some(({ shard, run }) => {
      const driver = shard == null ? own : this.#drivers[shard];
      return driver?.isLoading === false && driver.core.views.undoes(run!);
    });
  }

  listRuns(driver: ShardDriver, request: taskd.ListRunsRequest, call: ServerCall<taskd.IListRunsResponse>): void {
    this.checkMayView(request.appId, call.peer);
    const answer = (before: number | undefined): void => {
      const { runs, nextBefore } = driver.core.views.runs({
        appId: request.appId,
        states: request.states,
        job: request.job,
        failure: request.failure || undefined,
        before,
        max: Math.min(request.countMax || pageMax, pageSize(driver, pageMax)),
      });
      const app = this.#apps.nameOf(request.appId);
      const reply = (views: taskd.IRunView[]): void => {
        let length = 0;
        const page = views.filter(
          (view) => (length += (view.error?.length ?? 0) + settingsLength(view)) <= pageTextLengthMax,
        );
        const next = page.length < views.length ? page.at(-1)!.run! : (nextBefore ?? null);
        call.reply({ runs: page, nextBefore: next, extraShards: this.extraShards(request.appId) });
      };
      // Error texts are read from the log, so omit them while the log is unreachable.
      const read = async (offset: number): Promise<StoredRecord | undefined> =>
        driver.staleGuard.isLogAway ? undefined : driver.records.at(offset);
      Promise.all(runs.map((run) => listedRunView(driver.shard, app, run, read))).then(reply, (error: unknown) =>
        call.fail(error),
      );
    };
    this.whenApplied(driver, undefined, call, () => {
      const { before, beforeMs } = request;
      if (before != null || beforeMs == null) answer(before ?? undefined);
      else this.afterScan(driver.core.views.offsetAt(beforeMs), call, answer);
    });
  }

  appStats(driver: ShardDriver, request: taskd.AppStatsRequest, call: ServerCall<taskd.IAppStatsResponse>): void {
    this.checkMayView(request.appId, call.peer);
    this.whenApplied(driver, request.atLeast, call, () => {
      const { workers, earliestDueMs: _, ...counts } = driver.core.views.stats(request.appId);
      const attached = workers.map(({ sessionId, ...worker }) => ({
        ...worker,
        processors: [...worker.processors],
        lacks: [...worker.lacks],
        tags: [...worker.tags],
        peer: driver.sessions.peerOf(sessionId),
      }));
      call.reply({
        ...counts,
        workers: [...attached, ...driver.core.views.orphanedWorkers(request.appId)],
        pausedWorkers: driver.core.views.app(request.appId)?.pauses?.shownWorkers() ?? null,
        extraShards: this.extraShards(request.appId),
        applied: driver.core.nextOffset - 1,
      });
    });
  }

  listProcessors(
    driver: ShardDriver,
    { appId, allApps, names }: taskd.ListProcessorsRequest,
    call: ServerCall<taskd.IListProcessorsResponse>,
  ): void {
    if (!allApps) this.checkMayView(appId, call.peer);
    const isListed = (id: number): boolean => {
      const name = this.#apps.nameOf(id);
      return name !== '' && !driver.core.views.app(id)!.isDeleted && mayViewApp(name, call.peer);
    };
    this.whenApplied(driver, undefined, call, () => {
      const ids = allApps ? [...driver.core.views.appIds()].filter(isListed) : [appId];
      const only = allApps || names.length === 0 ? undefined : names.slice(0, processorsMax);
      const { processors, omitted } = queryProcessors(driver, this.#apps, this.clock, [ids], processorsMax, only);
      call.reply({
        processors: processors.map((each) => ({ ...each, app: this.#apps.nameOf(each.appId) })),
        omitted,
        extraShards: allApps ? [] : this.extraShards(appId),
      });
    });
  }

  listTasks(driver: ShardDriver, request: taskd.ListTasksRequest, call: ServerCall<taskd.IListTasksResponse>): void {
    this.checkMayView(request.appId, call.peer);
    this.whenApplied(driver, undefined, call, () =>
      this.afterScan(taskPage(driver, this.#apps.nameOf(request.appId), request), call, (page) => call.reply(page)),
    );
  }

  findRun(driver: ShardDriver, request: taskd.FindRunRequest, call: ServerCall<taskd.IFindRunResponse>): void {
    const { appId, atLeast, idempotencyKey: key, earlier } = request;
    this.checkMayView(appId, call.peer);
    if (earlier.length > pageMax) {
      throw new TaskdError(ErrorCode.TOO_LARGE, `ask about at most ${pageMax} earlier records at a time`);
    }
    this.whenApplied(driver, atLeast, call, () => {
      const { views } = driver.core;
      if (key !== '') {
        const run = views.runWithKey(appId, key);
        if (run === undefined) throw noSuchRun();
        call.reply({ run });
        return;
      }
      const found = runOfRecord(driver, appId, atLeast ?? 0);
      if (found === undefined) {
        const fail = (error: unknown): void => call.fail(error);
        whyNoRun(driver, appId, atLeast ?? 0).then(fail, fail);
        return;
      }
      const answers: taskd.IFindRunResponse[] = [];
      for (const offset of earlier) {
        const answer = runOfRecord(driver, appId, offset);
        if (answer === undefined) return call.reply(found);
        answers.push(answer);
      }
      call.reply({ ...found, earlier: answers });
    });
  }

  outboxRows(driver: ShardDriver, request: taskd.OutboxRowsRequest, call: ServerCall<taskd.IOutboxRowsResponse>): void {
    const { appId, atLeast, keys, readAt } = request;
    this.checkMayView(appId, call.peer);
    if (keys.length > pageMax) throw new TaskdError(ErrorCode.TOO_LARGE, `ask about at most ${pageMax} keys at a time`);
    this.whenApplied(driver, atLeast, call, () => call.reply(driver.core.views.outboxRows(appId, keys, readAt)));
  }

  listParts(driver: ShardDriver, request: taskd.ListPartsRequest, call: ServerCall<taskd.IListPartsResponse>): void {
    this.whenApplied(driver, request.atLeast, call, () => {
      const { views } = driver.core;
      const run = views.run(request.run);
      if (run === undefined) throw noRun(driver, request.run);
      this.checkMayView(run.appId, call.peer);
      const group = views.group(request.run);
      const total = group?.total ?? 0;
      const length = Math.max(
        0,
        Math.min(request.countMax || pageMax, pageSize(driver, pageMax), total - request.from),
      );
      const parts = Array.from({ length }, (_, i) => {
        const index = request.from + i;
        const { run = -1, state = 0, cause = -1 } = group!.parts[index] ?? {};
        return {
          index,
          run: run < 0 || run >= driver.core.nextOffset ? null : run,
          state: state || views.stateOf(run),
          workerId: group!.workers[index] ?? '',
          cause,
        };
      });
      withOutcomes(driver, parts).then(
        (page) => call.reply({ parts: page, total, app: this.#apps.nameOf(run.appId) }),
        (error: unknown) => call.fail(error),
      );
    });
  }

  jobFires(driver: ShardDriver, request: taskd.JobFiresRequest, call: ServerCall<taskd.IJobFiresResponse>): void {
    const { appId, name, fromMs, countMax, forBackfill } = request;
    this.checkMayView(appId, call.peer);
    this.whenApplied(driver, undefined, call, () => {
      const { views } = driver.core;
      const endMs = forBackfill ? views.backfillEndMs(appId, name, this.clock.monotonicMs()) : request.toMs;
      const toMs = Math.min(request.toMs, endMs);
      const firesMs = views.fires(appId, name, fromMs, toMs, Math.min(countMax || pageMax, pageMax));
      if (firesMs === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no job "${name}"`);
      call.reply({ firesMs });
    });
  }

  appSettings(
    driver: ShardDriver,
    request: taskd.AppSettingsRequest,
    call: ServerCall<taskd.IAppSettingsResponse>,
  ): void {
    const { appId, atLeast, calendar: name, budget } = request;
    this.checkMayView(appId, call.peer);
    this.whenApplied(driver, atLeast, call, () => {
      if (atLeast != null) checkAccepted(driver, atLeast);
      const app = driver.core.views.app(appId);
      const calendar = app?.calendars.get(name);
      call.reply({
        limits: app?.limits ?? null,
        limitsVersion: versionOf(app?.limits),
        retention: app?.retention ?? null,
        retentionVersion: versionOf(app?.retention),
        ancestorsFrom: driver.core.ancestorsFrom,
        mayRecall: (app?.limitedAt ?? 0) > 0,
        calendarNames: [...(app?.calendars.keys() ?? [])].sort(),
        calendar: calendar === undefined ? null : { name, ...calendar.lists(), version: versionOf(calendar) },
        budgets: budget == null ? [] : driver.core.views.budgetsOf(appId, this.clock.monotonicMs(), request),
        extraShards: this.extraShards(appId),
      });
    });
  }

  /** See `AppDirectory.extraShards`. */
  extraShards(appId: number): number[] {
    return this.#apps.extraShards(appId);
  }

  /** Throws FORBIDDEN if the client's token doesn't allow it to see this app. */
  checkMayView(appId: number, peer: Peer): void {
    if (peer.principal !== undefined) checkMayViewApp(this.#apps.nameOf(appId), peer);
  }

  // ---- waiting

  /** Does `scan` in slices, and passes its result to `then`. Stops if the caller gives up. */
  afterScan<A, T>(scan: Sliced<T>, call: ServerCall<A>, then: (result: T) => void): void {
    inSlices(this.clock, scan, () => checkAwaited(call))
      .then(then)
      .catch((error: unknown) => call.fail(error));
  }

  /**
   * Runs the callback `then` once the record at offset `atLeast` has been applied. Even without `atLeast`, the callback
   * waits while the state may be stale (see `StaleGuard`). Fails the call unless this process owns the shard or serves
   * it read-only.
   */
  whenApplied(driver: ShardDriver, atLeast: number | null | undefined, call: Query, then: () => void): void {
    const answer = (): void => {
      try {
        this.#whenApplied(driver, atLeast, call, then);
      } catch (error) {
        call.fail(error);
      }
    };
    if (answersQueries(driver)) driver.staleGuard.whenFresh(answer, atLeast != null);
    else answer();
  }

  #whenApplied(driver: ShardDriver, atLeast: number | null | undefined, call: Query, then: () => void): void {
    if (!answersQueries(driver)) call.fail(driver.notOwner());
    else if (atLeast == null || atLeast < driver.core.nextOffset) then();
    else {
      const waiter = waiterOf(call, then);
      forgetOnCancel(call, driver.waiters.awaitApplied(atLeast, this.clock.monotonicMs(), waiter));
      driver.checkLog();
    }
  }

  #decided<A>(driver: ShardDriver, proposal: number, call: ServerCall<A>, then: () => void): void {
    forgetOnCancel(call, driver.waiters.awaitDecided(proposal, waiterOf(call, then)));
    driver.core.watchProposal(proposal);
    driver.planEffects();
  }

  /** Calls `then` once the run's state, attempt or number of ended parts differs from what the caller has seen. */
  #changed<A>(driver: ShardDriver, request: taskd.GetRunRequest, call: ServerCall<A>, then: () => void): void {
    const run = driver.core.views.run(request.run);
    if (run === undefined || !isAsSeen(run, request)) {
      then();
      return;
    }
    const waiter = waiterOf(call, () => this.#changed(driver, request, call, then));
    forgetOnCancel(call, driver.waiters.awaitChanged(request.run, waiter));
    driver.core.watchJournal(request.run);
    driver.planEffects();
  }

  #ended<A>(driver: ShardDriver, run: number, call: ServerCall<A>, then: () => void): void {
    forgetOnCancel(call, driver.waiters.awaitEnded(run, waiterOf(call, then)));
    driver.core.watchRun(run);
    driver.planEffects();
  }
}

/** True if the run has not ended, and nothing has changed that the request waits for. */
export function isAsSeen(run: RunSnapshot, request: taskd.GetRunRequest): boolean {
  const { seenState, seenAttempt, seenParts, untilOutput } = request;
  if (run.state !== seenState || run.attempt !== seenAttempt || isFinal(run.state)) return false;
  if (seenParts != null && seenParts !== endedParts(run.links?.parts)) return false;
  return !untilOutput || run.outputLeases === undefined;
}

export const refusalOf = ({ code, message, hint }: Omit<Verdict, 'accepted'>): TaskdError =>
  new TaskdError(code as ErrorCode, message, { hint: hint ?? '' });

const noSuchRun = (): TaskdError => new TaskdError(ErrorCode.NOT_FOUND, 'the app has no such run');

/**
 * Returns the run that the record at `offset` has created, repeated or updated. Returns undefined if there is none, or
 * if it was refused: `whyNoRun` then has the reason. Without `appId`, the run may belong to any app.
 */
export function runOfRecord(
  { core: { views } }: ShardDriver,
  appId: number | undefined,
  offset: number,
): taskd.IFindRunResponse | undefined {
  if (views.verdict(offset)?.accepted === false) return undefined;
  const run = views.original(offset);
  if (run !== offset) return { run, isUpdate: views.isUpdate(offset), state: views.originalState(offset) ?? null };
  const itsApp = views.appOf(run);
  return itsApp === undefined || itsApp !== (appId ?? itsApp) || views.isRefused(run) ? undefined : { run };
}

/** A refused run has its own reason, so the answer is the same at each owner, and after any number of other refusals. */
async function whyNoRun(
  { shard, core: { views }, records }: ShardDriver,
  appId: number,
  offset: number,
): Promise<TaskdError> {
  const verdict = views.verdict(offset);
  if (verdict?.accepted === false) return refusalOf(verdict);
  const run = views.run(offset);
  if (run?.appId !== appId) return noSuchRun();
  const pending = views.pendingRefusal(offset);
  if (pending !== undefined) return refusalOf(pending);
  const cause = run.isErased ? undefined : await records.at(run.causeAt);
  if (cause?.type === taskd.RecordType.RUN_REFUSED) return refusalOf(taskd.RunRefused.decode(cause.value!));
  const unknown = `run ${formatRunId(shard, offset)} was refused, and the reason is no longer stored: submit it again`;
  return new TaskdError(ErrorCode.CONFLICT, runOutcome(run, cause).error || unknown);
}

/** Adds results and errors to the parts. Returns only as many parts as fit into a page. */
async function withOutcomes(
  driver: ShardDriver,
  parts: readonly (taskd.PartView.$Properties & { cause: number })[],
): Promise<taskd.PartView.$Properties[]> {
  const records = await driver.records.all(parts.map(({ cause }) => cause));
  const page: taskd.PartView.$Properties[] = [];
  let bytes = 0;
  for (const [i, part] of parts.entries()) {
    const record = records[i] ?? (part.cause < 0 ? undefined : await driver.records.undamagedAt(part.cause));
    const { result, resultArtifact = '', error } = runOutcome({ state: part.state!, attempt: 0 }, record);
    bytes += result.length + 3 * error.length;
    if (bytes > pageOutcomeBytesMax && i > 0) break;
    const isErased = part.cause < 0 && isFinal(part.state!);
    const shownError = isErased ? 'the run was erased or has expired' : error;
    page.push(withResultDetached({ ...part, result, resultArtifact, error: shownError }));
  }
  return page;
}

/** Throws the scheduler's reason if it has refused the command at `offset`. */
export function checkAccepted({ shard, core }: ShardDriver, offset: number): void {
  const verdict = core.views.verdict(offset);
  if (verdict?.deadLetter !== undefined) throw deadConversation(formatRunId(shard, verdict.deadLetter));
  if (verdict?.accepted === false) throw refusalOf(verdict);
  if (verdict !== undefined || !core.views.mayLackVerdict(offset)) return;
  const text = 'the command is stored, but so many others have followed that the scheduler has forgotten its outcome';
  throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${text}: check the result before you repeat the call`);
}

function deadConversation(id: string): TaskdError {
  return new TaskdError(ErrorCode.CONFLICT, deadConversationProblem(id), { hint: id });
}

export function noRun({ shard, core }: ShardDriver, run: number): TaskdError {
  const missing = `there is no run ${formatRunId(shard, run)}, or it ended too long ago`;
  const mayBeLost = core.nextOffset >= restoreGapMin;
  return new TaskdError(
    ErrorCode.NOT_FOUND,
    mayBeLost ? `${missing}, or it was lost when the cluster was restored` : missing,
  );
}

function unconfirmed(job: string): TaskdError {
  const text = `the change of job ${job} is stored, but the scheduler can't read its log to confirm it`;
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `${text}: check the result before you repeat the call`);
}

export function answersQueries(driver: ShardDriver): boolean {
  return driver.state === 'active' || driver.isReadOnly;
}

/**
 * If the caller cancels the call, calls `forget` and fails the call. Even a cancelled call needs an answer, or it would
 * stay in flight forever.
 */
export function forgetOnCancel(call: Query, forget: () => void): void {
  call.onCancel(() => {
    forget();
    call.fail(new TaskdError(ErrorCode.CANCELLED, 'the caller gave up'));
  });
}

/** Throws if nobody waits for the call's answer any more. */
export function checkAwaited<A>(call: ServerCall<A>): void {
  if (call.isCancelled) throw new TaskdError(ErrorCode.CANCELLED, 'the caller gave up');
}

export function waiterOf(call: Query, then: () => void): { done(error: TaskdError | undefined): void } {
  return {
    done(error) {
      if (call.isCancelled) return;
      if (error !== undefined) call.fail(error);
      else {
        try {
          then();
        } catch (thrown) {
          call.fail(thrown);
        }
      }
    },
  };
}
