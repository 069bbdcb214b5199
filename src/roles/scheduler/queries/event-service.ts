/**
 * Answers `readEvents` (proto/events.proto). Each request says where its reader is, so nothing is stored for a reader,
 * and any owner of the shard can continue.
 */

import { notReady } from '../../../base/errors.js';
import { historyPageBytes, historyPageMax } from '../../../model/history-limits.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { pageSize } from '../../../runtime/paging.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { EventPosition } from '../core/queries/app-ends.js';
import { isAfter } from '../core/tables/ended/ended-runs.js';
import type { HistoryWriter } from '../history/history-writer.js';
import type { SchedulerDeps } from '../scheduler-deps.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { detachOfRun } from './detached-trailers.js';
import { forgetOnCancel, type QueryService, waiterOf } from './query-service.js';
import { runDetails, runView } from './run-view.js';

/** Short, because a reader learns of the app's new shards only from an answer. */
const waitMs = 2_000;

type Answer = taskd.IReadEventsResponse;
type Call = ServerCall<Answer>;

interface Sources {
  readonly jobsTopicId: number;
  readonly apps: AppDirectory;
  readonly queries: QueryService;
  /** Undefined if the history is off. */
  readonly history: Pick<HistoryWriter, 'written'> | undefined;
}

export class EventService {
  readonly #runtime: Runtime;
  readonly #deps: SchedulerDeps;
  readonly #sources: Sources;
  #id: number | undefined;

  constructor(runtime: Runtime, deps: SchedulerDeps, sources: Sources) {
    this.#runtime = runtime;
    this.#deps = deps;
    this.#sources = sources;
  }

  /** A replaced log gets a new service. So marks that this one has issued need no check. */
  get #checkerId(): number {
    this.#id ??= 1 + this.#runtime.random.below(2 ** 31);
    return this.#id;
  }

  read(driver: ShardDriver, request: taskd.ReadEventsRequest, call: Call): void {
    const { queries, jobsTopicId } = this.#sources;
    const { appId, from, mark } = request;
    queries.checkMayView(appId, call.peer);
    // The reader may come from an owner that had read further.
    const atLeast = from?.cause ? from.cause - (from.run ? 0 : 1) : undefined;
    const proceed = (): void =>
      queries.whenApplied(driver, atLeast, call, () => {
        if (driver.core.nextOffset <= (atLeast ?? -1)) call.reply({ isReplaced: true });
        else this.#answer(driver, request, call, request.wait);
      });
    if (mark == null || request.checkedBy === this.#checkerId) {
      proceed();
      return;
    }
    const marks = [{ topicId: jobsTopicId, partition: driver.shard, offset: mark.offset!, appendMs: mark.appendMs! }];
    this.#deps
      .checkMarks(new taskd.CheckMarksRequest({ marks }), jobsTopicId)
      .then(({ replaced }) => (replaced ? call.reply({ isReplaced: true }) : proceed()))
      .catch((error: unknown) => call.fail(error));
  }

  #answer(driver: ShardDriver, request: taskd.ReadEventsRequest, call: Call, mayWait: boolean): void {
    const { core } = driver;
    const { appId } = request;
    if (!core.unwritten.isSorted) throw notReady('many runs have just ended, and are being sorted: try again', 250);
    const { offset, appendMs } = driver.sessions.lastRead;
    const extraShards = this.#sources.queries.extraShards(appId);
    const reply = (answer: Answer): void =>
      call.reply({ ...answer, mark: { offset, appendMs }, checkedBy: this.#checkerId, extraShards });
    const replyEnd = (): void => reply({ next: core.appEnds.counted(appId, { cause: core.nextOffset, run: 0 }) });
    if (request.from == null) return void replyEnd();
    const from = request.from as taskd.EventPosition;
    const { ids, missing } = core.appEnds.page(
      appId,
      from,
      Math.min(request.countMax || historyPageMax, pageSize(driver, historyPageMax)),
    );
    if (missing < 0) call.reply({ isReplaced: true });
    else if (missing > 0) reply({ isForgotten: true, next: this.#historyEnd(driver, appId, from) });
    else if (ids.length > 0) {
      if (driver.staleGuard.isLogAway) throw notReady("the scheduler can't read results from its broker", 500);
      endedRuns(driver, this.#sources.apps.nameOf(appId), ids).then(
        (runs) => reply({ runs }),
        (error: unknown) => call.fail(error),
      );
    } else if (mayWait) this.#wait(driver, request, call, from.count);
    else replyEnd();
  }

  /** Returns the position up to which the history has the app's runs. Null if it has none from `from` on. */
  #historyEnd(driver: ShardDriver, appId: number, from: EventPosition): EventPosition | null {
    const { history } = this.#sources;
    if (history === undefined) return null;
    const written = history.written(driver);
    if (written === undefined) throw notReady(`runs of shard ${driver.shard} are not in the history yet`, 500);
    const end = { cause: written.cause, run: written.run + 1 };
    return isAfter(end, from) ? driver.core.appEnds.counted(appId, end) : null;
  }

  /** Answers when more than `count` runs of the app have ended, or after `waitMs`. */
  #wait(driver: ShardDriver, request: taskd.ReadEventsRequest, call: Call, count: number): void {
    const { core, waiters } = driver;
    const answer = waiterOf(call, () => this.#answer(driver, request, call, false));
    let forget = (): void => {};
    const timer = this.#runtime.clock.timer(waitMs, () => {
      forget();
      answer.done(undefined);
    });
    const watch = (): void => {
      forget = waiters.awaitProgress(core.nextOffset, {
        done(error) {
          if (error === undefined && core.appEnds.total(request.appId) === count) return watch();
          timer.cancel();
          answer.done(error);
        },
      });
    };
    watch();
    forgetOnCancel(call, () => {
      timer.cancel();
      forget();
    });
  }
}

/** Reads the runs' arguments and outcomes from the log. Returns only as many runs as fit into a page. */
async function endedRuns(driver: ShardDriver, app: string, ids: readonly number[]): Promise<taskd.IEndedRun[]> {
  const { core, records, shard } = driver;
  const runs = ids.map((id) => core.views.run(id)!);
  const read = await records.all(runs.flatMap((run) => [run.isReplay ? run.run : -1, run.argumentsAt, run.causeAt]));
  const page: taskd.IEndedRun[] = [];
  let bytes = 0;
  for (const [i, run] of runs.entries()) {
    const cause = read[3 * i + 2] ?? (await records.undamagedAt(run.causeAt));
    const view = Object.assign(runView(shard, app, run), runDetails(run, read[3 * i], read[3 * i + 1], cause));
    bytes += taskd.RunView.encode(view).len;
    if (bytes > historyPageBytes && i > 0) break;
    page.push({ run: detachOfRun(view), cause: run.causeAt });
  }
  return page;
}
