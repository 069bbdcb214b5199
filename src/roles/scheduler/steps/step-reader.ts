import { busy, ErrorCode, TaskdError } from '../../../base/errors.js';
import { releaseFor } from '../../../model/releases.js';
import { replayRulesLibraries } from '../../../model/replay-rules.js';
import { needsTypes } from '../../../model/values/detached.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { pageSize } from '../../../runtime/paging.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { JournalView } from '../core/derived/journal-view.js';
import type { Signal } from '../core/tables/journals/journal.js';
import { forgetOnCancel, noRun, type QueryService, waiterOf } from '../queries/query-service.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { AppPlaces } from './app-places.js';
import { firstReadEntries, inboxEntry, readAttempts, readEntries } from './step-entries.js';

type ReadCall = ServerCall<taskd.IReadStepsResponse>;

const pageEntriesMax = 4_096;
/** Size limit of the inbox in an answer. A full inbox fits if its names have up to 24 bytes. */
const inboxBytesMax = 400 * 1024;
/** The size of an `about` without its text. */
const aboutBytes = 4;
/** The size of an inbox's entry without the name. */
const signalBytes = 16;
/** About the memory of a full page while it is read. */
const longPageBytes = 2 * 1024 * 1024;
const waitMsMax = 60_000;
/** A long poll ends after this part of its deadline, so that the answer arrives in time. */
const waitShare = 0.9;

/** Serves ReadSteps. Entries are added only by committed records, so an answer never shows one that may be lost. */
export class StepReader {
  readonly #clock: Clock;
  readonly #apps: Pick<AppDirectory, 'nameOf'>;
  readonly #queries: QueryService;
  readonly #places: AppPlaces;

  constructor(clock: Clock, apps: Pick<AppDirectory, 'nameOf'>, queries: QueryService, places: AppPlaces) {
    this.#clock = clock;
    this.#apps = apps;
    this.#queries = queries;
    this.#places = places;
  }

  read(driver: ShardDriver, request: taskd.ReadStepsRequest, call: ReadCall): void {
    const isNeeded = ({ appId, run }: JournalView): boolean =>
      request.holdsPlace && (this.#places.areNeeded(appId) || driver.core.slots.isBudgetNeeded(run));
    const answer = (view: JournalView): void => {
      const need = view.entries.length === 0 && isNeeded(view) ? { isPlaceNeeded: true } : undefined;
      const mustWait = driver.journalPages !== undefined && view.entries.length > firstReadEntries;
      const read = mustWait ? this.#pageInTurn(driver, request, call) : this.#page(driver, request, view, call);
      read.then(
        (page) => call.reply({ ...page, ...need }),
        (error: unknown) => call.fail(error),
      );
    };
    this.#queries.whenApplied(driver, request.atLeast, call, () => {
      const view = this.#view(driver, request, call);
      if (!request.wait || view.entries.length > 0 || !view.isLive || isNeeded(view)) answer(view);
      else this.#awaitEntry(driver, view, request.holdsPlace, call, () => answer(this.#view(driver, request, call)));
    });
  }

  #view(driver: ShardDriver, { run, from, entriesMax }: taskd.ReadStepsRequest, call: ReadCall): JournalView {
    const view = driver.core.views.journal(
      run,
      from,
      Math.min(entriesMax || pageEntriesMax, pageSize(driver, pageEntriesMax)),
    );
    if (view === undefined) throw noRun(driver, run);
    this.#queries.checkMayView(view.appId, call.peer);
    return view;
  }

  #awaitEntry(
    driver: ShardDriver,
    { run, appId }: JournalView,
    holdsPlace: boolean,
    call: ReadCall,
    then: () => void,
  ): void {
    const waiter = waiterOf(call, then);
    const stops: (() => void)[] = [];
    const forget = (): void => {
      for (const stop of stops) stop();
    };
    const done = (error?: TaskdError): void => {
      forget();
      waiter.done(error);
    };
    const timer = this.#clock.timer(Math.min(waitMsMax, Math.max(0, waitShare * call.remainingMs())), () => done());
    stops.push(() => timer.cancel());
    const isBudgetNeeded = (): boolean => driver.core.slots.isBudgetNeeded(run);
    if (holdsPlace) stops.push(this.#places.watch(appId, { isBudgetNeeded, needed: done }));
    stops.push(driver.waiters.awaitStepped(run, { done }));
    forgetOnCancel(call, forget);
    driver.core.watchJournal(run);
  }

  /** After a restart, all running flows ask for their journals at once. A request holds no entries while it waits. */
  #pageInTurn(driver: ShardDriver, request: taskd.ReadStepsRequest, call: ReadCall): Promise<taskd.IReadStepsResponse> {
    return driver.journalPages!.use(longPageBytes, async () => {
      if (call.isCancelled || call.remainingMs() <= 0) throw busy('too many journals are being read: try again', 100);
      return this.#page(driver, request, this.#view(driver, request, call), call);
    });
  }

  async #page(
    driver: ShardDriver,
    { withTimeline, withHead }: taskd.ReadStepsRequest,
    view: JournalView,
    call: ReadCall,
  ): Promise<taskd.IReadStepsResponse> {
    const { run, length, isOver, isIdle, isForgotten } = view;
    const head = { length, isOver, isIdle, isForgotten, app: this.#apps.nameOf(view.appId), rules: driver.core.rules };
    const dispatched = withHead && { head: driver.core.views.journalHead(run) ?? null };
    const inbox = withTimeline ? listed(view.inbox) : [];
    const attempts = withTimeline ? await readAttempts(driver, view.attempts) : [];
    const worker = driver.sessions.on(call.peer);
    const entries = await readEntries(
      driver,
      run,
      view.entries,
      call,
      withHead || worker?.knowsTypes ? view.untyped : 0,
    );
    if (
      worker?.knowsTypes === false &&
      entries.some(({ step }) => needsTypes(step!.trailer) || needsTypes(step!.value))
    ) {
      driver.sessions.requireTypes(worker, run);
      const problem = "the run has got a value that this worker's library would misread";
      throw new TaskdError(
        ErrorCode.CONFLICT,
        `${problem}: upgrade the worker to ${releaseFor(replayRulesLibraries).name} or later`,
      );
    }
    return { ...head, ...dispatched, inbox, attempts, entries };
  }
}

function listed(inbox: readonly Signal[]): taskd.StepEntry.$Properties[] {
  let bytes = 0;
  return inbox
    .filter(
      ({ name, about }) =>
        (bytes += signalBytes + Buffer.byteLength(name) + (about ? aboutBytes + Buffer.byteLength(about) : 0)) <=
        inboxBytesMax,
    )
    .map(inboxEntry);
}
