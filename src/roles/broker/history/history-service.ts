import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { chartSpan } from '../../../model/chart.js';
import { historyPageMax } from '../../../model/history-limits.js';
import { parseRunId } from '../../../model/run-id.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../../runtime/clock.js';
import { type ChartQuery, chartBlocks } from './chart.js';
import type { HistoryStore } from './history-store.js';
import { foldCase, runBits, textBits } from './run-text.js';
import { type HistoryQuery, searchBlocks } from './search.js';

/** Maximum length of a search text. */
const textLengthMax = 256;
const searchesMax = 16;

const retryMs = 10_000;

/**
 * Opens the store, and gives up if `stopping` is aborted. Returns undefined if there is no history yet. Throws
 * NOT_READY while its partition waits for replicas.
 */
type OpenStore = (stopping: AbortSignal) => Promise<HistoryStore> | undefined;

/** Serves searches and charts of the history. */
export class HistoryService {
  readonly #clock: Clock;
  readonly #open: OpenStore;
  readonly #stopping = new AbortController();
  #store: Promise<HistoryStore> | undefined;
  /** The value of `#store`, once it has resolved. */
  #openStore: HistoryStore | undefined;
  #startTimer: Timer | undefined;
  #searches = 0;

  constructor(clock: Clock, open: OpenStore) {
    this.#clock = clock;
    this.#open = open;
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

  search(request: taskd.SearchHistoryRequest, call: ServerCall<taskd.SearchHistoryResponse.$Properties>): void {
    const query = queryOf(request, call);
    this.#answer(call, () => this.#search(query));
  }

  chart(request: taskd.ChartHistoryRequest, call: ServerCall<taskd.ChartHistoryResponse.$Properties>): void {
    const { app, job, periodMs } = request;
    checkMaySee(app, call);
    const { principal } = call.peer;
    const nowMs = request.nowMs ?? Math.floor(this.#clock.wallMs());
    const query: ChartQuery = {
      span: chartSpan(periodMs, nowMs),
      isWanted: (name) => (app === '' || name === app) && principal?.maySee(name) !== false,
      job,
      before: request.before ?? Number.POSITIVE_INFINITY,
    };
    this.#answer(call, async () => ({ nowMs, ...(await this.#chart(query)) }));
  }

  /** Replies with the result of `read`, or throws BUSY if too many calls are reading the history. */
  #answer<A>(call: ServerCall<A>, read: () => Promise<A>): void {
    if (this.#searches >= searchesMax) {
      const options = { retry: Retry.AFTER, retryAfterMs: 100 };
      throw new TaskdError(ErrorCode.BUSY, `${searchesMax} history searches are already running`, options);
    }
    this.#searches++;
    read()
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

  async #search(query: HistoryQuery): Promise<taskd.SearchHistoryResponse.$Properties> {
    const store = await this.#opened();
    if (store === undefined) return {};
    const { runs, next } = await searchBlocks(this.#clock, store.blocks(), query, (block, error) =>
      store.failed(block, error),
    );
    return { runs, next: next ?? null, ...(query.withPayloads && { hasPayloads: true }) };
  }

  async #chart(query: ChartQuery): Promise<taskd.ChartHistoryResponse.$Properties> {
    const store = await this.#opened();
    const page = await chartBlocks(this.#clock, store?.blocks() ?? [], query, (block, error) =>
      store!.failed(block, error),
    );
    // Ask afterwards, because retention may remove blocks in the meantime.
    const sinceMs = Math.max(store?.completeSinceMs(query.isWanted) ?? Number.POSITIVE_INFINITY, page.damagedUntilMs);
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

function checkMaySee(app: string, { peer: { principal } }: ServerCall<unknown>): void {
  if (app !== '' && principal?.maySee(app) === false) {
    throw principal.forbidden(`viewing the app "${app}"`, `submit:${app} or view`);
  }
}

function queryOf(request: taskd.SearchHistoryRequest, call: ServerCall<unknown>): HistoryQuery {
  const { app, id, text } = request;
  const { principal } = call.peer;
  checkMaySee(app, call);
  if (text.length > textLengthMax) {
    throw new TaskdError(
      ErrorCode.INVALID,
      `the text has ${text.length} characters: search for at most ${textLengthMax}`,
    );
  }
  const folded = foldCase(Buffer.from(text));
  const key = id === '' ? undefined : parseRunId(id);
  return {
    ...{ app, job: request.job, worker: request.worker, text: folded, id: key },
    states: new Set(request.states),
    withPayloads: request.withPayloads,
    maySee: (name) => principal?.maySee(name) !== false,
    sinceMs: request.sinceMs ?? 0,
    untilMs: request.untilMs ?? Number.POSITIVE_INFINITY,
    bits: [...textBits(folded), ...(key === undefined ? [] : runBits(key.shard, key.run))],
    countMax: Math.min(request.countMax || historyPageMax, historyPageMax),
    before: request.before ?? Number.POSITIVE_INFINITY,
  };
}
