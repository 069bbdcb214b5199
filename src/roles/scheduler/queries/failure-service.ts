import { notReady } from '../../../base/errors.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { pageSize } from '../../../runtime/paging.js';
import { inSlices } from '../../../runtime/slices.js';
import { elapse, within } from '../../../runtime/waiting.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunError } from '../core/derived/run-error.js';
import { type ErrorText, type Group, shownLengthMax } from '../core/queries/failure-groups.js';
import { mayViewApp } from '../rights.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { QueryService } from './query-service.js';
import { readErrorsAt, withCauses } from './run-errors.js';

const groupsMax = 100;
const textsMax = 5;
/** How long an answer waits for errors to be read. After that, it is partial. */
const waitMsMax = 60;
/** How long a search of a group waits for all errors to be read. */
const wholeWaitMsMax = 3_000;
/** Number of runs that one search for unread ones returns. */
const roundSize = 10_000;
/** Number of errors that are read at once. Grouping them blocks the event loop for a few milliseconds. */
const stepSize = 250;
/** The pause after a step, for each shard that is being read. It leaves time for dispatching runs. */
const restMs = 2;
/** Longer than a pattern, so that the length of an error's ids doesn't decide where its pattern ends. */
const comparedLengthMax = 2_000;
const shownErrorsMax = 1_000;

/** The most frequent texts, and of equally frequent ones the latest. */
const shownTexts = ({ texts }: Group): ErrorText[] =>
  [...texts.values()].sort((a, b) => b.count - a.count || b.last.at - a.last.at).slice(0, textsMax);

/**
 * Answers questions about groups of failures. A question makes the shard's owner read the errors of all dead letters
 * that have no group yet, newest first, and if it asks for them, those of the runs that wait for a retry. The reading
 * continues after the answer. Without questions, nothing is read.
 */
export class FailureService {
  readonly #clock: Clock;
  readonly #apps: AppDirectory;
  readonly #queries: QueryService;
  readonly #reading = new Map<ShardDriver, { readonly withRetries: boolean; readonly done: Promise<void> }>();
  /** The errors that answers have shown, by run and offset. */
  readonly #shown = new WeakMap<ShardDriver, Map<string, string>>();

  constructor(clock: Clock, apps: AppDirectory, queries: QueryService) {
    this.#clock = clock;
    this.#apps = apps;
    this.#queries = queries;
  }

  list(driver: ShardDriver, request: taskd.ListFailuresRequest, call: ServerCall<taskd.IListFailuresResponse>): void {
    this.#afterReading(driver, request.withRetries, call, async () =>
      call.reply(await this.#answer(driver, request, call.peer)),
    );
  }

  runs(driver: ShardDriver, request: taskd.ListRunsRequest, call: ServerCall<taskd.IListRunsResponse>): void {
    this.#queries.checkMayView(request.appId, call.peer);
    this.#afterReading(driver, false, call, () => this.#queries.listRuns(driver, request, call));
  }

  /** Resolves when the runs that have failed so far have their groups. Rejects with NOT_READY if that takes long. */
  async grouped(driver: ShardDriver): Promise<void> {
    const endMs = this.#clock.monotonicMs() + wholeWaitMsMax;
    // A reading that has begun may have passed a run that failed since.
    await within(this.#clock, endMs, this.#reading.get(driver)?.done ?? Promise.resolve());
    let isDone = false;
    await within(
      this.#clock,
      endMs,
      this.#begin(driver, true).then(() => (isDone = true)),
    );
    if (!isDone) throw notReady('the scheduler is still reading the errors of many runs: try again', 250);
  }

  #afterReading<A>(driver: ShardDriver, withRetries: boolean, call: ServerCall<A>, answer: () => unknown): void {
    this.#queries.whenApplied(driver, undefined, call, () => {
      within(this.#clock, this.#clock.monotonicMs() + waitMsMax, this.#begin(driver, withRetries))
        .then(answer)
        .catch((error: unknown) => call.fail(error));
    });
  }

  #begin(driver: ShardDriver, withRetries: boolean): Promise<void> {
    if (driver.staleGuard.isLogAway) {
      throw notReady("the scheduler can't reach its broker, which has the errors of the dead letters: try again", 500);
    }
    const reading = this.#reading.get(driver);
    if (reading?.withRetries === false && withRetries) return reading.done.then(() => this.#begin(driver, true));
    if (reading !== undefined) return reading.done;
    const done = this.#read(driver, withRetries).finally(() => this.#reading.delete(driver));
    this.#reading.set(driver, { withRetries, done });
    return done;
  }

  async #read(driver: ShardDriver, withRetries: boolean): Promise<void> {
    const { failures } = driver.core;
    const size = pageSize(driver, roundSize);
    for (let isLast = false; !isLast;) {
      const unread = await inSlices(this.#clock, failures.unread(size, withRetries));
      isLast = unread.length < size;
      for (let from = 0; from < unread.length; from += stepSize) {
        if (from > 0) await elapse(this.#clock, restMs * this.#reading.size);
        const some = unread.slice(from, from + stepSize);
        failures.assign(some, await readErrorsAt(driver, some, comparedLengthMax, withCauses));
      }
    }
  }

  async #answer(
    driver: ShardDriver,
    { app, job, processor, withRetries }: taskd.ListFailuresRequest,
    peer: Peer,
  ): Promise<taskd.IListFailuresResponse> {
    const directory = this.#apps;
    const isWanted = (appId: number): boolean => {
      const name = directory.nameOf(appId);
      return name !== '' && (app === '' || name === app) && mayViewApp(name, peer);
    };
    const { groups, apps } = await inSlices(
      this.#clock,
      driver.core.failures.tally(isWanted, { job, processor }, groupsMax, withRetries),
    );
    const texts = groups.map(shownTexts);
    const errorOf = await this.#errorsOf(
      driver,
      [...groups, ...texts.flat()].map(({ last }) => last),
    );
    const sum = (field: 'total' | 'retrying' | 'unread'): number =>
      [...apps.values()].reduce((all, tally) => all + tally[field], 0);
    const splits = [...directory.splits.all()].filter((split) => isWanted(split.app.appId));
    const listed = (appId: number): number =>
      groups.reduce((sum, group) => sum + (group.appId === appId ? group.count + group.retrying : 0), 0);
    return {
      groups: groups.map(({ appId, last, ...group }, i) => ({
        ...group,
        lastRun: last.run,
        app: directory.nameOf(appId),
        error: errorOf(last),
        texts: texts[i]!.map(({ last, count }) => ({ error: errorOf(last), count })),
        isPartial: apps.get(appId)!.unread > 0,
      })),
      processor,
      total: sum('total'),
      retrying: withRetries ? sum('retrying') : null,
      unread: sum('unread'),
      incompleteApps: splits.flatMap(({ app: { appId, name } }) =>
        (apps.get(appId)?.total ?? 0) + (apps.get(appId)?.retrying ?? 0) > listed(appId) ? [name] : [],
      ),
      extraShards: [...new Set(splits.flatMap((split) => (split.app.shard === driver.shard ? split.used : [])))],
    };
  }

  async #errorsOf(driver: ShardDriver, failed: readonly RunError[]): Promise<(failed: RunError) => string> {
    let shown = this.#shown.get(driver);
    if (shown === undefined || shown.size > shownErrorsMax) this.#shown.set(driver, (shown = new Map()));
    const keyOf = ({ run, at }: RunError): string => `${run} ${at}`;
    const missing = [...new Map(failed.map((each) => [keyOf(each), each])).values()].filter(
      (each) => !shown.has(keyOf(each)),
    );
    for (const [i, error] of (await readErrorsAt(driver, missing, shownLengthMax, withCauses)).entries())
      shown.set(keyOf(missing[i]!), error);
    return (each) => shown.get(keyOf(each))!;
  }
}
