import { notReady } from '../../../base/errors.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { pageSize } from '../../../runtime/paging.js';
import { elapse, within } from '../../../runtime/waiting.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { QueryService } from './query-service.js';
import { readErrors } from './run-errors.js';

const groupsMax = 100;
/** How long an answer waits for errors to be read. After that, it is partial. */
const waitMsMax = 60;
/** Number of dead letters that one search for unread ones returns. */
const roundSize = 10_000;
/** Number of errors that are read at once. Grouping them blocks the event loop for a few milliseconds. */
const stepSize = 250;
/** The pause after a step, for each shard that is being read. It leaves time for dispatching runs. */
const restMs = 2;
/** Longer than a pattern, so that the length of an error's ids doesn't decide where its pattern ends. */
const comparedLengthMax = 2_000;
const shownLengthMax = 300;
const shownErrorsMax = 1_000;

/**
 * Answers questions about groups of failures. A question makes the shard's owner read the errors of all dead letters
 * that have no group yet, newest first. The reading continues after the answer. Without questions, nothing is read.
 */
export class FailureService {
  readonly #clock: Clock;
  readonly #apps: AppDirectory;
  readonly #queries: QueryService;
  readonly #reading = new Map<ShardDriver, Promise<void>>();
  /** The errors that answers have shown, by run. */
  readonly #shown = new WeakMap<ShardDriver, Map<number, string>>();

  constructor(clock: Clock, apps: AppDirectory, queries: QueryService) {
    this.#clock = clock;
    this.#apps = apps;
    this.#queries = queries;
  }

  list(driver: ShardDriver, request: taskd.ListFailuresRequest, call: ServerCall<taskd.IListFailuresResponse>): void {
    this.#afterReading(driver, call, async () => call.reply(await this.#answer(driver, request, call.peer)));
  }

  runs(driver: ShardDriver, request: taskd.ListRunsRequest, call: ServerCall<taskd.IListRunsResponse>): void {
    this.#queries.checkMayView(request.appId, call.peer);
    this.#afterReading(driver, call, () => this.#queries.listRuns(driver, request, call));
  }

  #afterReading<A>(driver: ShardDriver, call: ServerCall<A>, answer: () => unknown): void {
    this.#queries.whenApplied(driver, undefined, call, () => {
      if (driver.staleGuard.isLogAway) {
        throw notReady(
          "the scheduler can't reach its broker, which has the errors of the dead letters: try again",
          500,
        );
      }
      let reading = this.#reading.get(driver);
      if (reading === undefined) {
        reading = this.#read(driver).finally(() => this.#reading.delete(driver));
        this.#reading.set(driver, reading);
      }
      within(this.#clock, this.#clock.monotonicMs() + waitMsMax, reading)
        .then(answer)
        .catch((error: unknown) => call.fail(error));
    });
  }

  async #read(driver: ShardDriver): Promise<void> {
    const { failures } = driver.core;
    const size = pageSize(driver, roundSize);
    for (let isLast = false; !isLast; ) {
      const unread = failures.unread(size);
      isLast = unread.length < size;
      for (let from = 0; from < unread.length; from += stepSize) {
        if (from > 0) await elapse(this.#clock, restMs * this.#reading.size);
        const ids = unread.slice(from, from + stepSize);
        failures.assign(ids, await readErrors(driver, ids, comparedLengthMax));
      }
    }
  }

  async #answer(
    driver: ShardDriver,
    { app, job }: taskd.ListFailuresRequest,
    peer: Peer,
  ): Promise<taskd.IListFailuresResponse> {
    const directory = this.#apps;
    const isWanted = (appId: number): boolean => {
      const name = directory.nameOf(appId);
      return name !== '' && (app === '' || name === app) && mayViewApp(name, peer);
    };
    const { groups, apps } = driver.core.failures.tally(isWanted, job, groupsMax);
    const lastRuns = groups.map(({ lastRun }) => lastRun);
    const errors = await this.#errorsOf(driver, lastRuns);
    const splits = [...directory.splits.all()].filter((split) => isWanted(split.app.appId));
    const listed = (appId: number): number =>
      groups.reduce((sum, group) => sum + (group.appId === appId ? group.count : 0), 0);
    return {
      groups: groups.map(({ appId, lastCause: _, ...group }, i) => ({
        ...group,
        app: directory.nameOf(appId),
        error: errors[i]!,
        isPartial: apps.get(appId)!.unread > 0,
      })),
      total: [...apps.values()].reduce((sum, { total }) => sum + total, 0),
      unread: [...apps.values()].reduce((sum, { unread }) => sum + unread, 0),
      incompleteApps: splits.flatMap(({ app: { appId, name } }) =>
        (apps.get(appId)?.total ?? 0) > listed(appId) ? [name] : [],
      ),
      extraShards: [...new Set(splits.flatMap((split) => (split.app.shard === driver.shard ? split.used : [])))],
    };
  }

  async #errorsOf(driver: ShardDriver, runs: readonly number[]): Promise<string[]> {
    let shown = this.#shown.get(driver);
    if (shown === undefined || shown.size > shownErrorsMax) this.#shown.set(driver, (shown = new Map()));
    const missing = runs.filter((run) => !shown.has(run));
    for (const [i, error] of (await readErrors(driver, missing, shownLengthMax)).entries())
      shown.set(missing[i]!, error);
    return runs.map((run) => shown.get(run)!);
  }
}
