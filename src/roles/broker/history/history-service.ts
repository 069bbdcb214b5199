import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { chartSpan } from '../../../model/chart.js';
import { historyPageMax } from '../../../model/history-limits.js';
import { checkedFilter, checkSearchText } from '../../../model/run-filter.js';
import { parseRunId } from '../../../model/run-id.js';
import { checkedGrouping } from '../../../model/run-tally.js';
import { TextSearch } from '../../../model/text-search.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../../runtime/clock.js';
import { type Paging, pageSize } from '../../../runtime/paging.js';
import { type ChartQuery, chartBlocks } from './chart.js';
import { Erasures } from './erasures.js';
import type { HistoryStore, WipeOptions } from './history-store.js';
import { readDetail } from './kept-runs.js';
import { countRuns } from './run-count.js';
import { type RunQuery, searchRuns } from './run-search.js';
import { neededBits, runBits } from './run-text.js';
import { type Conditions, type HistoryQuery, type HistoryView, searchBlocks } from './search.js';
import type { Release } from './sweeper.js';

const searchesMax = 16;

const retryMs = 10_000;

const noHistory: HistoryView = { blocks: [], hidden: new Erasures().hidden(() => 0), failed: () => false };

/**
 * Opens the store, and gives up if `stopping` is aborted. Returns undefined if there is no history yet. Throws
 * NOT_READY while its partition waits for replicas.
 */
type OpenStore = (stopping: AbortSignal) => Promise<HistoryStore> | undefined;

/** The part of a call that a read of the history uses. */
export type HistoryCall<A> = Pick<ServerCall<A>, 'reply' | 'fail'> & { readonly peer: Pick<Peer, 'principal'> };

/** Serves the reads of the history. Each of them obeys all erasures that were stored before it began. */
export class HistoryService {
  readonly #clock: Clock;
  readonly #open: OpenStore;
  readonly #paging: Paging;
  readonly #stopping = new AbortController();
  #store: Promise<HistoryStore> | undefined;
  /** The value of `#store`, once it has resolved. */
  #openStore: HistoryStore | undefined;
  #startTimer: Timer | undefined;
  #searches = 0;

  constructor(clock: Clock, open: OpenStore, paging: Paging = {}) {
    this.#clock = clock;
    this.#open = open;
    this.#paging = paging;
  }

  /** If a history exists, opens it in the background. */
  start(): void {
    this.#opened().catch(() => this.startAfter(retryMs));
  }

  /** Calls `start` after a delay. A request that needs the history opens it sooner. */
  startAfter(delayMs: number): void {
    if (!this.#stopping.signal.aborted) this.#startTimer = this.#clock.timer(delayMs, () => this.start());
  }

  /** Undefined until the store is open. */
  get store(): HistoryStore | undefined {
    return this.#openStore;
  }

  /** See `HistoryStore.indexPending`. */
  indexPending(): void {
    this.#openStore?.indexPending();
  }

  /** Returns each shard's latest run in the history. */
  async ends(): Promise<taskd.HistoryEnd[]> {
    return (await this.#opened())?.ends ?? [];
  }

  /** See `HistoryStore.artifactsOf`. */
  async artifactsOf(app: string): Promise<Uint8Array[]> {
    return (await this.#opened())?.artifactsOf(app) ?? [];
  }

  /** See `HistoryStore.erasedArtifactsOf`. */
  async erasedArtifactsOf(app: string): Promise<Map<string, number>> {
    return (await this.#opened())?.erasedArtifactsOf(app) ?? new Map();
  }

  /** See `HistoryStore.keptRuns`. */
  async keptRuns(shard: number, runs: readonly number[]): Promise<boolean[]> {
    return (await this.#opened())?.keptRuns(shard, runs) ?? runs.map(() => false);
  }

  /** See `HistoryStore.erasures`. */
  async erasures(): ReturnType<HistoryStore['erasures']> {
    return (await this.#opened())?.erasures() ?? { lastOffset: undefined, hasRetention: false };
  }

  /** See `HistoryStore.wipe`. */
  async wipe(release: Release, options?: WipeOptions): Promise<number> {
    return (await this.#opened())?.wipe(release, options) ?? 0;
  }

  searchRuns(request: taskd.SearchRunsRequest, call: HistoryCall<taskd.SearchRunsResponse.$Properties>): void {
    const query = this.#paged(runQueryOf(request, call));
    this.#answer(call, (view) => searchRuns(this.#clock, view, query));
  }

  countRuns(request: taskd.CountRunsRequest, call: HistoryCall<taskd.CountRunsResponse.$Properties>): void {
    const query = runQueryOf(new taskd.SearchRunsRequest({ filter: request.filter ?? null }), call);
    const by = checkedGrouping(request);
    this.#answer(call, (view) => countRuns(this.#clock, view, query, request, by));
  }

  readDetail(request: taskd.ReadRunDetailRequest, call: HistoryCall<taskd.ReadRunDetailResponse.$Properties>): void {
    this.#answer(call, (view) => readDetail(view, request, (app) => call.peer.principal?.maySee(app) !== false));
  }

  search(request: taskd.SearchHistoryRequest, call: HistoryCall<taskd.SearchHistoryResponse.$Properties>): void {
    const query = this.#paged(queryOf(request, call));
    this.#answer(call, async (view) => {
      const { runs, next } = await searchBlocks(this.#clock, view, query);
      return { runs, next: next ?? null, ...(request.withPayloads && { hasPayloads: true }) };
    });
  }

  chart(request: taskd.ChartHistoryRequest, call: HistoryCall<taskd.ChartHistoryResponse.$Properties>): void {
    const { app, job, processor, periodMs } = request;
    checkMaySee(app, call);
    const { principal } = call.peer;
    const nowMs = request.nowMs ?? Math.floor(this.#clock.wallMs());
    const query: ChartQuery = {
      span: chartSpan(periodMs, nowMs),
      isWanted: (name) => (app === '' || name === app) && principal?.maySee(name) !== false,
      job,
      processor,
      before: request.before ?? Number.POSITIVE_INFINITY,
    };
    this.#answer(call, async (view) => ({
      nowMs,
      hasProcessor: processor !== '',
      ...(await this.#chart(view, query, app)),
    }));
  }

  #paged<Q extends Conditions>(query: Q): Q {
    return { ...query, countMax: pageSize(this.#paging, query.countMax) };
  }

  /** Replies with the result of `read`, or throws BUSY if too many calls are reading the history. */
  #answer<A>(call: HistoryCall<A>, read: (view: HistoryView) => Promise<A>): void {
    if (this.#searches >= searchesMax) {
      const options = { retry: Retry.AFTER, retryAfterMs: 100 };
      throw new TaskdError(ErrorCode.BUSY, `${searchesMax} history searches are already running`, options);
    }
    this.#searches++;
    this.#opened()
      .then((store) => store?.read(read) ?? read(noHistory))
      .then(
        (page) => call.reply(page),
        (error: unknown) => call.fail(error),
      )
      .finally(() => {
        this.#searches--;
      });
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new TaskdError(ErrorCode.DRAINING, 'this broker is stopping: ask another one'));
    this.#startTimer?.cancel();
    const store = await this.#store?.catch(() => undefined);
    await store?.stop();
  }

  async #chart(view: HistoryView, query: ChartQuery, app: string): Promise<taskd.ChartHistoryResponse.$Properties> {
    const page = await chartBlocks(this.#clock, view, query);
    // Ask afterwards, because retention may remove blocks in the meantime.
    const keptMs = this.#openStore?.completeSinceMs(query.isWanted) ?? Number.POSITIVE_INFINITY;
    // Only an app with a retention can lack counts, and it must not blank the chart of all apps.
    const { succeededBeforeMs = 0, failedBeforeMs = 0 } = view.hidden.expiryOf(app) ?? {};
    const countedMs = Math.min(this.#openStore?.countedFromMs ?? 0, Math.max(succeededBeforeMs, failedBeforeMs));
    const sinceMs = Math.max(keptMs, page.damagedUntilMs, countedMs);
    const completeSinceMs = Number.isFinite(sinceMs) ? sinceMs : null;
    return { steps: page.steps, backlog: page.backlog.toMessage(), completeSinceMs, next: page.next ?? null };
  }

  async #opened(): Promise<HistoryStore | undefined> {
    // Refuse requests after `stop`. They would reopen the store, and nothing would close it.
    const { signal } = this.#stopping;
    if (signal.aborted) throw signal.reason;
    if (this.#store === undefined) {
      this.#store = this.#open(signal);
      this.#store?.then(
        (store) => {
          this.#openStore = store;
        },
        () => {
          this.#store = undefined;
        },
      );
    }
    return this.#store ?? Promise.resolve(undefined);
  }
}

function checkMaySee(app: string, { peer: { principal } }: HistoryCall<unknown>): void {
  if (app !== '') principal?.demandSight(app);
}

function conditionsOf(
  { app, job, worker, states, text, withCandidates }: taskd.RunFilter | taskd.SearchHistoryRequest,
  { countMax, withPayloads }: Pick<taskd.SearchRunsRequest, 'countMax' | 'withPayloads'>,
  call: HistoryCall<unknown>,
): Conditions {
  const { principal } = call.peer;
  checkMaySee(app, call);
  const search = text === '' ? undefined : new TextSearch(text);
  return {
    ...{
      app,
      job,
      worker,
      text: search,
      withCandidates,
      bits: [],
      textBits: neededBits(search?.parts ?? []),
      withPayloads,
    },
    states: new Set(states),
    maySee: (name) => principal?.maySee(name) !== false,
    countMax: Math.min(countMax || historyPageMax, historyPageMax),
  };
}

function queryOf(request: taskd.SearchHistoryRequest, call: HistoryCall<unknown>): HistoryQuery {
  checkSearchText(request.text);
  const conditions = conditionsOf(request, request, call);
  const id = request.id === '' ? undefined : parseRunId(request.id);
  return {
    ...conditions,
    ...{ id, withPayloads: request.withPayloads || id !== undefined },
    replayOf: request.replayOf === '' ? undefined : parseRunId(request.replayOf),
    sinceMs: request.sinceMs ?? 0,
    untilMs: request.untilMs ?? Number.POSITIVE_INFINITY,
    bits: id === undefined ? [] : [[[...runBits(id.shard, id.run)]]],
    before: request.before ?? Number.POSITIVE_INFINITY,
  };
}

function runQueryOf(request: taskd.SearchRunsRequest, call: HistoryCall<unknown>): RunQuery {
  const filter = checkedFilter(request);
  const conditions = conditionsOf(filter, request, call);
  const skipped = new Set(filter.withoutApps);
  const maySee = (app: string): boolean => !skipped.has(app) && conditions.maySee(app);
  // The processor is part of a run's text, so the signatures serve as its index.
  const before = (request.before ?? undefined) as taskd.RunPosition | undefined;
  return {
    ...conditions,
    maySee,
    bits: neededBits([[filter.processor]]),
    isExhaustive: filter.isForErasure,
    filter,
    before,
  };
}
