import { type AbortOptions, abortable, abortableIterator, checkSignal } from '../../base/abortable.js';
import { crc32 } from '../../base/crc32.js';
import { ErrorCode, invalid, TaskdError, unlessNotFound } from '../../base/errors.js';
import { checkBoolean, checkInteger, countLimit } from '../../base/option-values.js';
import { checkNotMisplaced, checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { callersAwaitedRuns, waitsForSlot } from '../../model/awaited-runs.js';
import {
  type DeclaredTask,
  isTask,
  type SubmittedTask,
  type TaskRunId,
  type TaskValue,
} from '../../model/declared-task.js';
import { checkName, runSubmit, type Submission, submissionNames, type WorkFor } from '../../model/job-definition.js';
import { encodePayload, type Payload, type PayloadFormat, resultValue } from '../../model/payload.js';
import { checkedText } from '../../model/policy.js';
import { mapItemsMax } from '../../model/policy-rules.js';
import {
  type DescribedSubmitted,
  deadStates,
  finalStates,
  type Part,
  type Run,
  type RunState,
  type RunWithValue,
  runOf,
  type Submitted,
  type SucceededRun,
  stateNumber,
  type UnsuccessfulRun,
  withValue,
} from '../../model/run.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import type { RunStep, RunTimeline } from '../../model/steps.js';
import type { ReceivedValue, ReceivingId, Watched, WithStatus } from '../../model/task-sends.js';
import { namedMap } from '../../model/task-work.js';
import type { AnyTasks, OutputOf, ProcessorName, RunId, TaskMap, ValueOf } from '../../model/tasks.js';
import { itemsDigest } from '../../model/values/items-digest.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { findRun, getRun } from '../../net/wire/methods.js';
import { parseFailureId } from './failures.js';
import { firstRunAfter } from './first-run.js';
import { hurry } from './hurry.js';
import { KeyTurns } from './key-turns.js';
import { formatOfRun } from './known-classes.js';
import { otherAppsWith } from './other-apps.js';
import { OwnRuns } from './own-runs.js';
import { changeInPhase, type PhasedAction, type PhasedRun } from './phased-change.js';
import { type Chart, type ChartOptions, runChart } from './run-chart.js';
import type { RunConditions } from './run-conditions.js';
import { type CountOptions, notedPages, type RunCount, runCount } from './run-count.js';
import { completed, type Erased, type EraseOptions, type ErasureOutcome, RunEraser } from './run-eraser.js';
import { RunFolders } from './run-folders.js';
import {
  type HistoryFilter,
  type HistoryPage,
  type HistoryPageOptions,
  historyPage,
  historyRuns,
} from './run-history.js';
import { runList, runsPageMax } from './run-list.js';
import {
  logLines,
  logPage,
  type RunLogLine,
  type RunLogOptions,
  type RunLogPage,
  type RunLogPageOptions,
} from './run-logs.js';
import { formatOfId, RunLookup, type RunSources } from './run-lookup.js';
import { checkWatchValues, type OutputPage, type WatchOptions } from './run-output.js';
import { runParts } from './run-parts.js';
import { withReplay } from './run-replays.js';
import { runResult } from './run-result.js';
import {
  type FoundRun,
  foundPage,
  foundRuns,
  type RunSearch,
  type RunSearchPage,
  type RunSearchPageOptions,
} from './run-search.js';
import { type OpenJournal, RunSteps, type StoredTimeline } from './run-steps.js';
import { type EncodedEvent, openOutput, type RunEvent, RunWatch } from './run-watch.js';
import { foundRunOf, searchPages } from './search-pages.js';
import type { ShardLog } from './shard-log.js';
import { type KeyedRun, type ReplyOptions, replyNames, type SignalOptions, signalNames } from './signal-message.js';
import { Signals } from './signals.js';
import { checkManyRuns, submitMany } from './submit-many.js';
import { allStored } from './submit-outcomes.js';
import { Submitter } from './submitter.js';
import { unpreparedRuns } from './unprepared-runs.js';

interface ByHand {
  /**
   * Says that a person has asked for this run, so that the audit trail lists it. `taskctl runs submit` and the console
   * set it. Default: false.
   */
  readonly byHand?: boolean;
}

/** Selects the runs that `runs.list` returns. A run must meet all conditions that are given. */
export interface RunFilter extends AbortOptions {
  /** Only runs in these states. Default: all. */
  readonly states?: readonly RunState[];
  /** Only runs of the job with this name. */
  readonly job?: string;
  /** Only the dead letters of this group: the `id` of one of `dead.failures`. */
  readonly failure?: string;
  /** Maximum number of runs. Default 1,000. */
  readonly limit?: number;
  /** Returns only runs that are older than the run with this id. */
  readonly before?: string;
}

/** Limits how long `runs.result` waits. The run itself goes on. */
export interface ResultOptions extends AbortOptions {
  /** The call rejects with DEADLINE after this long. Default: no timeout. */
  readonly timeoutMs?: Duration;
}

/** The options of `runs.cancel`. */
export interface CancelOptions {
  /**
   * True: the run ends without undoing its steps any further, and gets `isUndoIncomplete` if work is left. False: the call
   * never cuts the undoing off, however often it is repeated.
   *
   * Default: as false, with one exception. If a flow declares no `undo`, and a client has cancelled it before, the call
   * cuts off the compensation in its `catch`.
   */
  readonly force?: boolean | undefined;
  /**
   * Frees the run's idempotency key at once, so that the next submit with it creates a run. This also works for a run that is
   * already CANCELLED. Default: the run keeps its key.
   */
  readonly freeKey?: boolean | undefined;
}

/** The options of `runs.parts`. */
export interface PartsOptions extends AbortOptions {
  /** Index of the first part. Default 0. */
  readonly from?: number;
}

const cancelNames: OptionNames<CancelOptions> = { force: true, freeKey: true };
const resultNames: OptionNames<ResultOptions> = { timeoutMs: true, signal: true };
const askNames = { ...signalNames, ...replyNames };
const partsNames: OptionNames<PartsOptions> = { from: true, signal: true };
/** A watch remembers the payload formats of this many runs. */
const formatsMax = 200;
const watchNames: OptionNames<WatchOptions> = { after: true, from: true, children: true, signal: true };
const filterNames: OptionNames<RunFilter> = {
  states: true,
  job: true,
  failure: true,
  limit: true,
  before: true,
  signal: true,
};
const filterRemedies = { state: "write states: ['DEAD']" };

/**
 * Options of `runs.map`. They apply to the run of each item, and to the final run of the `summary` processor. The
 * exception is `arguments`, which only the `summary` processor gets.
 */
export interface MapOptions<
  T extends TaskMap<T> = AnyTasks,
  P extends ProcessorName<T> = ProcessorName<T>,
  S extends ProcessorName<T> = ProcessorName<T>,
> extends Omit<
    Submission,
    | 'processor'
    | 'arguments'
    | 'parts'
    | 'broadcast'
    | 'runAtMs'
    | 'delayMs'
    | 'summary'
    | 'debounce'
    | 'ordered'
    | 'overlap'
    | 'idempotencyKey'
  > {
  /** The key of the whole map. If the task has an `idempotencyKey`, give a key here, or null. */
  readonly idempotencyKey?: Submission['idempotencyKey'] | null;
  /** Give null if the task has a `delayMs`, which a map can't apply. */
  readonly delayMs?: null;
  /** Likewise for the task's `overlap`. */
  readonly overlap?: null;
  /** Likewise for the task's `debounce`. */
  readonly debounce?: null;
  /** The name of the processor that is called once for each item. */
  readonly processor: P;
  /** The processor that runs once all items have succeeded. Its result becomes the result of the whole map. */
  readonly summary?: S;
  /** The arguments of `summary`. */
  readonly arguments?: NoInfer<T[S]['args']>;
  /** The arguments of each part. At most 1,000,000 items. */
  readonly items: readonly T[P]['args'][];
}

/**
 * Options of `runs.map` with tasks. `A` is the type of an item, and `B` that of the summary's arguments. The options replace
 * the settings of the task, as in `client.submit`.
 */
export interface TaskMapOptions<A = unknown, B = unknown, R = unknown, L = unknown>
  extends Omit<MapOptions, 'processor' | 'summary' | 'arguments' | 'items'> {
  /**
   * The task that is called once for each item. The parts have its settings, except `summary` and `allowFailures`.
   * A task with `parts` or `broadcast` is refused.
   */
  readonly processor: DeclaredTask<A> | string;
  /** The task that runs once all items have succeeded. Its result becomes the result of the whole map. */
  readonly summary?: DeclaredTask<B, R, unknown, L> | string;
  /** The arguments of `summary`. */
  readonly arguments?: NoInfer<B>;
  /** The arguments of each part. At most 1,000,000 items. */
  readonly items: readonly NoInfer<A>[];
}

const { parts: _parts, broadcast: _broadcast, runAtMs: _runAtMs, ...sharedNames } = submissionNames;
const submitRemedy = 'put all settings into the second argument, such as { processor, arguments, delayMs }';

const eraseNames: OptionNames<EraseOptions> = { force: true, withUndoIncomplete: true };
const mapNames: OptionNames<MapOptions> = { ...sharedNames, items: true };

/** A submission for one of the processors `P`, with the arguments of that processor. */
export type SubmissionFor<T extends TaskMap<T>, P extends ProcessorName<T>> = P extends unknown
  ? WorkFor<Submission, T, P>
  : never;

/** Submits, finds, cancels and erases runs, and waits for their results. */
export class Runs<T extends TaskMap<T> = AnyTasks> {
  /** @internal */
  readonly signals: Signals;
  readonly #sources: RunSources;
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #submitter: Submitter;
  #datingSubmitter: Submitter | undefined;
  readonly #own = new OwnRuns();
  readonly #steps: RunSteps;
  readonly #turns = new KeyTurns();

  /** @internal */
  constructor(sources: Omit<RunSources, 'folders'>, log: ShardLog) {
    this.#sources = { ...sources, folders: new RunFolders() };
    this.#schedulers = sources.schedulers;
    this.#log = log;
    this.#submitter = this.#submitterTo(log);
    this.#steps = new RunSteps(this.#sources);
    this.signals = new Signals(this.#sources, log);
  }

  #submitterTo(log: ShardLog, isDating = false): Submitter {
    return new Submitter(this.#sources, log, this.#own, this.#turns, isDating);
  }

  /** Checks a submission and returns its record. The submitter fills in the app's id. */
  #recordOf(submission: Submission, items?: number): taskd.RunSubmit.$Properties {
    return runSubmit(0, submission, this.#sources.clock, this.#sources.format, items);
  }

  /**
   * Resolves once the submission is on disk. After that, the run will reach a final state even if clients, workers or
   * servers crash.
   *
   * With `idempotencyKey`, `debounce`, `uses` or `overlap: 'skip'`, it also waits for the scheduler, and rejects if that
   * refuses the run. Any other submit needs no scheduler. If its run ends as REFUSED, the alarm `refused` reports that.
   */
  submit<P extends ProcessorName<T>>(
    appName: string,
    submission: WorkFor<Submission & ByHand, T, P>,
    misplaced?: never,
  ): Promise<Submitted<P>> {
    try {
      checkNotMisplaced(misplaced, 'runs.submit', 'two', submitRemedy);
      if (submission?.byHand !== undefined) return this.#submitByHand(appName, submission) as Promise<Submitted<P>>;
      return this.#submitter.submit(appName, this.#recordOf(submission)) as Promise<Submitted<P>>;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Like `submit`, but also describes the run. Only an earlier run is looked up. @internal */
  async submitDescribed(appName: string, { byHand, ...submission }: Submission & ByHand): Promise<DescribedSubmitted> {
    const submitter = byHand
      ? this.#submitterTo(this.#log.byHand(), true)
      : (this.#datingSubmitter ??= this.#submitterTo(this.#log, true));
    const submitted: DescribedSubmitted = await submitter.submit(appName, this.#recordOf(submission));
    if (submitted.createdMs !== undefined) return submitted;
    // The submission is stored, so a failed lookup must not fail the call.
    const earlier = await this.find(submitted.id).catch(() => undefined);
    return earlier ? { ...submitted, createdMs: earlier.createdMs, labels: earlier.labels ?? {} } : submitted;
  }

  #submitByHand(appName: string, { byHand, ...submission }: Submission & ByHand): Promise<Submitted> {
    checkBoolean(byHand, 'byHand');
    const submitter = byHand ? this.#submitterTo(this.#log.byHand()) : this.#submitter;
    return submitter.submit(appName, this.#recordOf(submission));
  }

  /**
   * Submits up to 100,000 runs, and resolves with an outcome for each, in the form of `Promise.allSettled`. The runs
   * are stored in the order given; in a split app, that holds within each shard. They are encoded 1,000 at a time, so
   * don't change them during the call.
   *
   * It is no transaction: each run succeeds or fails as it would with `submit`. If one fails, the others go on, and the
   * call rejects with `SubmitManyFailed`, which has all outcomes. If the servers fail or `signal` is aborted, the runs
   * that were not yet sent get NOT_SENT there. After any other error, nothing is stored.
   */
  async submitMany<P extends ProcessorName<T>>(
    appName: string,
    runs: readonly SubmissionFor<T, P>[],
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<PromiseSettledResult<Submitted<P>>[]> {
    checkOptions(options, 'runs.submitMany', { signal: true });
    if (!options.signal?.aborted) checkSignal(options.signal);
    checkName(appName, 'the app');
    if (!Array.isArray(runs)) throw invalid(`runs is ${shown(runs)}: give an array of { processor, arguments }`);
    checkManyRuns(runs.length);
    const outcomes = submitMany(
      [...runs],
      (run: Submission) => this.#recordOf(run),
      this.#submitter.queueOf(appName, runs as readonly Submission[]),
      this.#schedulers,
      options.signal,
    );
    return allStored(await this.#schedulers.command(outcomes)) as PromiseSettledResult<Submitted<P>>[];
  }

  /**
   * Runs a processor once for each item, and then runs the `summary` processor. Resolves with the id of the parent run
   * once all items are on disk. If the call fails, repeat it with the same `idempotencyKey` and the same items in the
   * same order. Only the missing items are then added. While items are missing, any other list is refused with
   * CONFLICT; a list of another length always is. A map can't be delayed.
   *
   * `processor` and `summary` may be tasks. If an item or the summary's arguments don't match their schema, the call rejects
   * with INVALID, and nothing is stored.
   */
  map<A, B, R, L = never>(
    appName: string,
    map: TaskMapOptions<A, B, R, L> & ({ readonly processor: DeclaredTask } | { readonly summary: DeclaredTask }),
  ): Promise<SubmittedTask<TaskValue<R, T, L>>>;
  map<P extends ProcessorName<T>, S extends ProcessorName<T> = ProcessorName<T>>(
    appName: string,
    map: MapOptions<T, P, S>,
    misplaced?: never,
  ): Promise<Submitted<never>>;
  async map(appName: string, map: TaskMapOptions, misplaced?: never): Promise<Submitted> {
    checkNotMisplaced(misplaced, 'runs.map', 'two', 'put all settings into the second argument, beside items');
    checkOptions(map, 'a map', mapNames);
    if (map.delayMs != null) throw invalid("a map can't have delayMs: let a delayed run submit the map");
    const { items, ...submission } = map;
    if (!Array.isArray(items)) throw invalid(`items is ${shown(items)}: give an array`);
    if (map.summary === undefined && map.arguments !== undefined) {
      throw invalid(
        'the "arguments" option goes only to the summary processor: set summary, or put the arguments into each item',
      );
    }
    if (!isTask(map.processor) && !isTask(map.summary))
      return this.#map(appName, submission as unknown as Submission, items, items);
    const given = [...items];
    for (const task of [map.processor, map.summary]) if (isTask(task)) this.#sources.classes?.add(task);
    const named = namedMap(appName, submission, given, this.#sources.format);
    return this.#schedulers.command(
      named.then((ready) => this.#map(appName, ready.submission, given, ready.items, ready.given)),
    );
  }

  /** `checked` has each of the `items`, or its bytes. `given`: see `NamedMap`. */
  #map(
    appName: string,
    submission: Submission,
    items: readonly unknown[],
    checked: readonly unknown[],
    given: readonly Uint8Array[] = [],
  ): Promise<Submitted> {
    const record = this.#recordOf(submission, items.length);
    const { format } = this.#sources;
    const encoded = Array.from(checked, (item, i) => encodePayload(item, `the arguments of item ${i}`, format));
    if (record.idempotencyKey) {
      record.itemsDigest = itemsDigest(items, given.length > 0 ? given : encoded, format);
      record.argumentsChecksum = crc32(record.itemsDigest);
    }
    return this.#submitter.map(appName, record, encoded);
  }

  /**
   * Yields a run's parts in index order, with their results. Throws NOT_FOUND if the history no longer has them. The
   * type parameter names the parts' processor, and gives `value` its type. A number as `options` means `from`.
   */
  parts<P extends ProcessorName<T> = never>(
    id: string,
    options: PartsOptions | number = 0,
  ): AsyncIterable<Part<ValueOf<T, P>>> {
    const given = typeof options === 'object' ? options : { from: options };
    const sources = this.#sources;
    return abortableIterator(given, async function* (stop) {
      checkOptions(given, 'runs.parts', partsNames);
      checkInteger(given.from, 'from', 0, mapItemsMax);
      yield* runParts(sources, id, given.from ?? 0, stop);
    }) as AsyncIterable<Part<ValueOf<T, P>>>;
  }

  /** Returns the run that currently holds this idempotency key, or undefined if no run does or if it has expired. */
  async withKey(appName: string, idempotencyKey: string): Promise<Run | undefined> {
    checkedText(idempotencyKey, 'the idempotency key');
    return unlessNotFound(
      this.#schedulers.queryApp(appName, async (app, deadline) => {
        const { run } = await this.#schedulers.ask(app.shard, findRun, { ...appFields(app), idempotencyKey }, deadline);
        return this.#get(formatRunId(app.shard, run), deadline);
      }),
    );
  }

  /**
   * Returns a run with its arguments, its `status`, its result, and the result's decoded `value`. If the history has had
   * to drop the rest of large arguments or of a large result, only their first 8 KiB are returned.
   *
   * Rejects with NOT_FOUND if the run doesn't exist, ended too long ago, or was lost in the restore of a backup. If this
   * client submitted the run, rejects with DATA_REPLACED in two cases:
   * - The broker now uses a different data folder.
   * - A plain copy of the broker's folder was put back, and the id now belongs to a different run.
   */
  get<P extends ProcessorName<T> = never, D = unknown>(
    id: TaskRunId<unknown, D>,
  ): Promise<WithStatus<RunWithValue<ReceivedValue<D, ValueOf<T, P>>>, D>>;
  // No mock would fit the first signature alone. The type parameters must match, or the `id` of a mock would get no type.
  get<P extends ProcessorName<T> = never, D = unknown>(id: ReceivingId<P, D>): Promise<RunWithValue<ValueOf<T, P>>>;
  async get(id: string): Promise<RunWithValue> {
    return this.#get(id, undefined, true);
  }

  async #get(id: string, deadline?: Deadline, followsReplays = false): Promise<RunWithValue> {
    let run = await this.find(id, deadline);
    if (followsReplays && deadStates.includes(run.state)) run = await withReplay(this.#sources, run);
    if (waitsForSlot(run)) callersAwaitedRuns()?.asked(id, () => this.find(id));
    const { payloads } = this.#sources;
    const hasArtifact = (run.argumentsArtifact ?? run.resultArtifact) !== undefined;
    return withValue(
      hasArtifact ? await payloads.run(run, { withArguments: true }) : run,
      formatOfRun(this.#sources, run),
    );
  }

  /** Like `get`, but doesn't load artifacts. @internal */
  async find(id: string, deadline: Deadline = this.#schedulers.queryDeadline()): Promise<Run> {
    return new RunLookup(this.#sources, id).find(deadline);
  }

  /**
   * Yields the waiting, running and ended runs that match, newest first. Each run comes once, also if it ends during the
   * search. A search by `labels`, `key` or `parent` uses an index. Rejects with NOT_FOUND if `app` has never been used.
   * Logs one warning if it may miss runs: see `RunSearchPage.unpreparedTasks`.
   */
  search<P extends ProcessorName<T> = never>(search: RunSearch<P> = {}): AsyncIterable<FoundRun<ValueOf<T, P>>> {
    const found = abortableIterator(search, (stop) => foundRuns(this.#sources, search, stop));
    return found as AsyncIterable<FoundRun<ValueOf<T, P>>>;
  }

  /**
   * Like `search`, but returns a single page. It has fewer than `limit` runs if there are no more, if the search has
   * taken 2 s, or if their values have 32 MiB.
   */
  searchPage<P extends ProcessorName<T> = never>(
    options: RunSearchPageOptions<P> = {},
  ): Promise<RunSearchPage<ValueOf<T, P>>> {
    const page = abortable(options?.signal, () => foundPage(this.#sources, options));
    return page as Promise<RunSearchPage<ValueOf<T, P>>>;
  }

  /**
   * Counts the waiting, running and ended runs that `search` would find, in all or for each value of `by`. Runs go on
   * meanwhile, so one that begins or changes during the call may or may not count.
   */
  count(conditions: RunConditions<ProcessorName<T>> = {}, options: CountOptions = {}): Promise<RunCount> {
    return abortable(options?.signal, () => runCount(this.#sources, conditions, options));
  }

  /** Like `search`, for a checked filter. Yields pages of runs without values. @internal */
  async *matching(
    filter: taskd.RunFilter.$Properties,
    unprepared?: Set<string>,
  ): AsyncGenerator<readonly PhasedRun[], void, undefined> {
    const pages = unprepared === undefined ? searchPages : notedPages;
    for await (const { runs, unpreparedTasks } of pages(this.#sources, { filter })) {
      for (const name of unpreparedTasks) unprepared?.add(name);
      yield runs.map((found) => Object.assign(foundRunOf(found), found.phase && { phase: found.phase }));
    }
  }

  /** See unprepared-runs.ts. @internal */
  unprepared(filter: taskd.RunFilter.$Properties): Promise<Map<string, string>> {
    return unpreparedRuns(this.#sources, filter);
  }

  /** See other-apps.ts. @internal */
  otherAppsWith(filter: taskd.RunFilter.$Properties): Promise<string[]> {
    return otherAppsWith(this.#sources, filter);
  }

  /** Finds ended runs of all apps in the history, newest first, without arguments and results. */
  history(filter: HistoryFilter = {}): AsyncIterable<Run> {
    return abortableIterator(filter, (stop) => historyRuns(this.#sources, filter, stop));
  }

  /** Like `history`, but returns a single page, for callers that handle pagination themselves. */
  historyPage(options: HistoryPageOptions = {}): Promise<HistoryPage> {
    return abortable(options?.signal, () => historyPage(this.#sources, options));
  }

  /** Successes, failures, backlog, waiting time and duration over time, for all apps, an app, a job or a processor. */
  chart(options: ChartOptions = {}): Promise<Chart> {
    return abortable(options?.signal, () => runChart(this.#sources.brokers, this.#schedulers, options));
  }

  /** The runs of an app, newest first, without arguments and results. */
  async list(appName: string, filter: RunFilter = {}): Promise<readonly Run[]> {
    checkOptions(filter, 'the run filter', filterNames, filterRemedies);
    const { states: wanted = [] } = filter;
    if (!Array.isArray(wanted)) throw invalid(`states is ${shown(wanted)}: give an array, such as ['DEAD']`);
    const states = wanted.map(stateNumber);
    const limit = countLimit(filter.limit ?? runsPageMax, 'limit');
    if (filter.job !== undefined && filter.job !== '') checkName(filter.job, 'the job');
    const before = filter.before === undefined ? undefined : parseRunId(filter.before);
    const failure = filter.failure === undefined ? 0 : parseFailureId(filter.failure);
    if (failure !== 0 && wanted.some((state) => !deadStates.includes(state))) {
      throw invalid(`failure selects dead letters, so it applies only to the states ${deadStates.join(' and ')}`);
    }
    const query = { states, job: filter.job ?? '', failure, limit, before, signal: filter.signal };
    return abortable(query.signal, () =>
      this.#schedulers.queryApp(appName, (app, deadline) =>
        runList(this.#schedulers, app, query, (id) => this.find(id, deadline), deadline),
      ),
    );
  }

  /**
   * Cancels a run. A waiting run ends immediately. If the run is executing, its processor's signal is aborted, but the
   * run may still succeed. Resolves once the scheduler has handled the request. Rejects with NOT_FOUND, or with
   * CONFLICT if the run had already ended, unless it was cancelled and you give `freeKey`.
   *
   * A run that has stored steps cancels its children, and is CANCELLING while it undoes its steps. Only `force: true` skips
   * that. A second cancel changes nothing.
   */
  async cancel(id: string, options: CancelOptions = {}): Promise<Run> {
    checkOptions(options, 'runs.cancel', cancelNames);
    checkBoolean(options.force, 'force');
    checkBoolean(options.freeKey, 'freeKey');
    return this.cancelIn(id, undefined, options).catch(async (error: unknown) =>
      this.cancelIn(await firstRunAfter(this.#sources, id, error), undefined, options),
    );
  }

  /**
   * Like `cancel`, but also rejects with CONFLICT if `states` is given and the run is in none of them.
   * @internal
   */
  async cancelIn(
    id: string,
    states?: readonly RunState[],
    { force, freeKey = false }: CancelOptions = {},
  ): Promise<Run> {
    const { shard, run } = parseRunId(id);
    const deadline = this.#schedulers.changeDeadline();
    const storing = this.#schedulers.current(async () => {
      const { app: appName, state } = await needing('submit', this.#findWithoutValues(id, deadline));
      const ended = freeKey && state === 'CANCELLED' ? await this.find(id, deadline) : undefined;
      const onlyFrees = ended !== undefined && ended.duplicateOf === undefined;
      if (finalStates.has(state) && !onlyFrees) {
        const message = `run ${id} is already ${state}: only an unfinished run can be cancelled`;
        throw new TaskdError(ErrorCode.CONFLICT, message);
      }
      if (states?.includes(state) === false) throw new TaskdError(ErrorCode.CONFLICT, `run ${id} is ${state} now`);
      const app = await this.#schedulers.app(appName, { deadline });
      const [type, message] = onlyFrees
        ? [taskd.RecordType.KEYS_FREE, taskd.KeysFree.encode({ appId: app.appId, run })]
        : [taskd.RecordType.RUN_CANCEL, taskd.RunCancel.encode({ run, force: force ?? null, freeKey })];
      const stored = await this.#log.append({ ...app, shard }, type, message.finish(), deadline);
      return { stored, jobsTopicId: app.jobsTopicId, ended };
    }, deadline);
    const { stored, jobsTopicId, ended } = await this.#schedulers.command(storing);
    const request = { shard, run, atLeast: stored.offset, jobsTopicId };
    const what = `the cancellation of run ${id}`;
    if (ended !== undefined) {
      // The run may be only in the history.
      await unlessNotFound(this.#schedulers.confirm(what, request, stored, getRun, request, deadline));
      return ended;
    }
    const answer = await this.#schedulers.confirm(what, request, stored, getRun, request, deadline);
    return runOf(answer.run as taskd.RunView);
  }

  /**
   * Erases a run with its children and parts, in any app. When the call resolves, no call returns their arguments,
   * result, error, steps, signals, log, output, key or labels. Their ids, times and states stay. The bytes leave the disks within
   * a day, or with `apps.wipe`.
   *
   * A dead letter and its replays have copies of the same values, so the id of any of them erases them all.
   *
   * An unfinished run is cancelled first, and the call waits for up to 10 s while it undoes its steps. If a run needs
   * longer, the call erases nothing, and rejects with CONFLICT, which names that run. Repeat it later, or give `force`.
   * It also rejects if one of the runs has `isUndoIncomplete`, unless you give `withUndoIncomplete`. See `IncompleteError`.
   *
   * The token needs `manage` for the app of the run and for those of its children. If the call
   * fails, repeat it. If the run has expired, this erases its replay and its descendants, if they are still kept. Rejects with NOT_FOUND if
   * the run is unknown and has none.
   */
  async erase(id: string, options: EraseOptions = {}): Promise<Erased> {
    checkOptions(options, 'runs.erase', eraseNames);
    checkBoolean(options.withUndoIncomplete, 'withUndoIncomplete');
    checkBoolean(options.force, 'force');
    return completed(await this.erasing((eraser) => eraser.eraseNamed([id]), options));
  }

  /** See phased-change.ts. @internal */
  changeInPhase(action: PhasedAction, run: PhasedRun): Promise<unknown> {
    return changeInPhase(this.#sources, this.#log, action, run, (deadline) =>
      this.#findWithoutValues(run.id, deadline),
    );
  }

  /** For a change that must be stored soon. Reading the values from a busy log can take seconds, in which the run may start. */
  #findWithoutValues(id: string, deadline: Deadline): Promise<Run> {
    return new RunLookup(this.#sources, id).find(deadline, { withoutValues: true });
  }

  /** Drops the arguments that this client keeps of its submissions. @internal */
  forgetArguments(): void {
    this.#own.clear();
  }

  /** Calls `use` with a new eraser, as a command of this client. @internal */
  async erasing(use: (eraser: RunEraser) => Promise<unknown>, options: EraseOptions = {}): Promise<ErasureOutcome> {
    const eraser = new RunEraser(this.#sources, this.#log, this.#own, options);
    await this.#schedulers.command(use(eraser).catch((error) => Promise.reject(eraser.deadline.outcomeOf(error))));
    return eraser.outcome;
  }

  /**
   * Ends the wait of a run that is delayed, or waits for a retry, also that of a step or an undo. The run is then due, and waits for
   * its limits and a worker like any other. It gets no extra attempt. For a delayed run, `startWithinMs` counts from now.
   * If the run is due and a `Throttled` holds it, this ends that throttle, for all runs.
   *
   * Rejects with CONFLICT if the run is due and not throttled, executes, has ended, or waits only for a sleep, a signal
   * or a child. The message says which.
   */
  retryNow(id: string): Promise<Run> {
    return hurry('retry', this.#schedulers, this.#log, id, (deadline) => this.find(id, deadline));
  }

  /**
   * Lets a flow go on whose code doesn't fit the steps that it has stored so far. Its new steps then begin, also those that
   * repeat stored work under another name, or that lie in its past. Steps that it stores later count as usual.
   *
   * Rejects with CONFLICT if the run has ended, or has stored no step.
   */
  catchUp(id: string): Promise<Run> {
    return hurry('catch-up', this.#schedulers, this.#log, id, (deadline) => this.find(id, deadline));
  }

  /**
   * Waits until the run has ended. `value` is set only if `state` is SUCCEEDED. To get a typed value for an id that did
   * not come from `submit`, pass the processor name as a type argument: `result<'greet'>(id)`.
   *
   * If the scheduler no longer has the run, it is loaded from the history. Rejects with NOT_FOUND if the run was erased,
   * or if the result is above 8 KiB and has exceeded the history's budget for such values.
   *
   * Rejects with DEADLINE after `timeoutMs` (default: no timeout). A number as `options` means `timeoutMs`. Neither a
   * timeout nor an abort cancels the run.
   *
   * For a run with `duplicateOf`, it waits for that other run instead, and resolves with it.
   *
   * In a processor, use `context.call` instead. A processor that awaits `result` keeps its slot, which the awaited run
   * may need. The worker warns if all its slots are held that way. Without a timeout or a signal, the call rejects with
   * INVALID if the awaited run waits for the processor's own run to end, as a later run of the same ordered key does.
   *
   * If the broker is restarted with a different data folder, the call waits until the broker uses the run's folder
   * again. The call rejects with DATA_REPLACED in two cases:
   * - A plain copy of the broker's folder is put back, and the id now belongs to a different run.
   * - This client used folder A, then submitted the run in folder B, and the broker has now returned to folder A.
   */
  result<V, D = unknown>(
    id: TaskRunId<V, D>,
    options?: ResultOptions | number,
  ): Promise<WithStatus<SucceededRun<V> | UnsuccessfulRun, D>>;
  result<P extends ProcessorName<T> = never>(
    id: RunId<P>,
    options?: ResultOptions | number,
  ): Promise<SucceededRun<ValueOf<T, P>> | UnsuccessfulRun>;
  result<P extends ProcessorName<T>>(
    id: RunId<P>,
    options?: ResultOptions | number,
  ): Promise<SucceededRun<ValueOf<T, P>> | UnsuccessfulRun> {
    const hasOptions = typeof options === 'object' && options !== null;
    return hasOptions ? this.#resultWith(id, options) : runResult(this.#sources, this.#own, id, options);
  }

  async #resultWith<P extends ProcessorName<T>>(
    id: RunId<P>,
    options: ResultOptions,
  ): Promise<SucceededRun<ValueOf<T, P>> | UnsuccessfulRun> {
    const { timeoutMs, signal } = checkOptions(options, 'runs.result', resultNames);
    return abortable(signal, () => runResult(this.#sources, this.#own, id, timeoutMs, signal));
  }

  /**
   * Yields what happens to a run until it ends, through retries, waits of steps, and outages of the servers:
   * - `state`: the current state, and then each change of the state or the attempt. A state that is over before the
   *   client has asked again can be skipped.
   * - `progress` and `log`: each line of the run's log, from its first one. Beyond the log's limits, some values of
   *   the progress are skipped, but not the latest.
   * - `output`: each value that the processor has emitted, from the first one, or from the one behind the cursor `after`.
   * - `expired`: older output is no longer stored, and the watch goes on with the rest.
   * - `end`: always the last event. It has the run as `result` returns it.
   *
   * A run that has already ended yields its output, its lines and the end. Throws NOT_FOUND if the run is unknown, INVALID
   * if `after` is no cursor of this run, and OFFSET_OUT_OF_RANGE if the output behind its cursor or its last value has expired.
   */
  watch<P extends ProcessorName<T> = never, D = unknown, C extends boolean | undefined = undefined>(
    id: ReceivingId<P, D>,
    options: WatchOptions & { readonly children?: C } = {},
  ): AsyncIterable<RunEvent<ReceivedValue<D, ValueOf<T, P>>, Watched<D, C, OutputOf<T, P>>, D>> {
    const formats = new Map<string, PayloadFormat>();
    const events = this.#watch(id, options, async (bytes, runId: string = id) => {
      if (formats.size > formatsMax) formats.clear();
      if (!formats.has(runId)) formats.set(runId, await formatOfId(this.#sources, runId));
      return resultValue(bytes, formats.get(runId), 'the emitted values');
    });
    return events as AsyncIterable<RunEvent<ReceivedValue<D, ValueOf<T, P>>, Watched<D, C, OutputOf<T, P>>, D>>;
  }

  /** Like `watch`, but doesn't decode the output. @internal */
  watchEncoded(id: string, options: WatchOptions): AsyncIterable<EncodedEvent> {
    return this.#watch(id, options, (bytes) => bytes);
  }

  #watch<V>(
    id: string,
    options: WatchOptions,
    decode: (bytes: Uint8Array, runId: string | undefined) => V | Promise<V>,
  ): AsyncIterable<RunEvent<unknown, V>> {
    const watch = (): RunWatch => new RunWatch(this.#sources, this, id);
    return abortableIterator(options, async function* (stop) {
      checkOptions(options, 'runs.watch', watchNames);
      checkWatchValues(options, 'runs.watch');
      for await (const event of watch().events(options, stop)) {
        yield event.type === 'output' ? { ...event, value: await decode(event.value, event.runId) } : event;
      }
    });
  }

  /** Returns the next values of a run's output, not decoded. If there is none, waits up to `waitMs` for one. @internal */
  outputPage(id: string, options: WatchOptions & { waitMs?: number }): Promise<OutputPage> {
    const { waitMs = 0, signal } = options;
    return abortable(signal, async () => {
      const { output, linesOffset } = await openOutput(this.#sources, await this.find(id), options, signal);
      const page = await output.page(waitMs, signal);
      return linesOffset === undefined ? page : { ...page, logsAfter: String(linesOffset) };
    });
  }

  /**
   * Sends a signal to a run, for its `waitFor`. Resolves once the signal is on disk and accepted. The oldest open wait
   * for `name` takes it. If there is none, the signal stays in the run's inbox until a wait begins. A dead letter keeps
   * signals for its replay, and after a replay, signals to its id reach the new run. With `submit`, the run is created
   * if no run has the key.
   *
   * A client stores its signals in the order of the calls, also if you don't await each. Without a token, it stores a
   * signal while no scheduler is up. If none returns in time, the call rejects with OUTCOME_UNKNOWN, and says that the
   * signal is stored.
   *
   * Rejects with NOT_FOUND if the run is unknown, with CONFLICT if it has ended, and with QUOTA if its inbox is full. It
   * rejects with INVALID if the run's task has `signals`, and no worker's declaration lists `name`. With `submit`, it
   * rejects with CONFLICT if the key is free, but its last run is a dead letter that has taken signals.
   */
  async signal(
    run: string | KeyedRun,
    name: string,
    value?: Payload,
    options: SignalOptions<SubmissionFor<T, ProcessorName<T>>> = {},
  ): Promise<void> {
    checkOptions(options, 'runs.signal', signalNames);
    return this.signals.sender.send(this.signals.message(run, name, value, options));
  }

  /**
   * Sends a signal as `signal` does, and resolves with the value that the flow passes to the message's `reply`. It follows
   * the signal through restarts and to the next run, and waits through outages of the servers. A repeated call with the
   * same `idempotencyKey` gets the same reply, for a day.
   *
   * Rejects with `AskRejected` if the flow calls the message's `reject`. Otherwise it rejects like `signal`, with INVALID
   * if no worker's schema accepts the value, with CONFLICT if the run ends without a reply, and with DEADLINE after
   * `timeoutMs`.
   */
  async ask<R = unknown>(
    run: string | KeyedRun,
    name: string,
    value?: Payload,
    options: SignalOptions<SubmissionFor<T, ProcessorName<T>>> & ReplyOptions = {},
  ): Promise<R> {
    checkOptions(options, 'runs.ask', askNames);
    return this.signals.ask(() => this.signals.message(run, name, value, options), options) as Promise<R>;
  }

  /**
   * Returns the steps, waits and calls that a run has stored, in the order in which they were stored. A step whose first
   * try is still executing is not among them. The id of a dead letter that was replayed means the replay, until only the
   * history has the two: each then has its steps as of its own end. Rejects with NOT_FOUND if the run is unknown, or if
   * the history has dropped its steps to stay within its budget.
   */
  async steps(id: string): Promise<readonly RunStep[]> {
    return (await this.#steps.timeline(id)).steps;
  }

  /** Like `steps`, but also returns the run's inbox and its latest failed attempts. */
  timeline(id: string): Promise<RunTimeline> {
    return this.#steps.timeline(id);
  }

  /** Like `timeline`, but decodes no value and loads no artifact. @internal */
  storedTimeline(id: string): Promise<StoredTimeline> {
    return this.#steps.storedTimeline(id);
  }

  /** @internal */
  openJournal(id: string): Promise<OpenJournal | undefined> {
    return this.#steps.openJournal(id);
  }

  /** @internal */
  get payloads(): RunSources['payloads'] {
    return this.#sources.payloads;
  }

  /** @internal */
  get format(): PayloadFormat {
    return this.#sources.format;
  }

  /** Returns the `StepEntry.id` of a step's first entry. @internal */
  stepId(id: string, name: string, deadline?: Deadline): Promise<number> {
    return this.#steps.idOf(id, name, deadline);
  }

  /**
   * Yields the lines logged by the run's processor, oldest first. With `follow`, keeps yielding new lines until the run
   * ends. Throws NOT_FOUND if the run doesn't exist or ended too long ago.
   */
  logs(id: string, options: RunLogOptions = {}): AsyncIterable<RunLogLine> {
    return abortableIterator(options, (stop) => logLines(this.#sources, id, options, stop));
  }

  /** Like `logs`, but returns a single page, for callers that handle pagination themselves. */
  logPage(id: string, options: RunLogPageOptions = {}): Promise<RunLogPage> {
    return abortable(options?.signal, () => logPage(this.#sources, id, options));
  }
}
