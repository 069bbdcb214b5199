/**
 * This scheduler's index of the history, if it has one. Performs the steps of indexer-choice.ts, one *change* at a time.
 * The order of a change: copy the other index, stop the own store, rename the folders, store the gaps, open the store.
 * A stale index is set aside instead of being opened, so an open store has missed no erasure.
 */

import { notReady } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { Mutex } from '../../base/mutex.js';
import type { HealthProblem } from '../../model/health-problem.js';
import type { Connections } from '../../net/rpc/connections.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { copyIndex } from '../../net/wire/methods.js';
import { type BlockRange, type Gap, gapsIn, parseBlockName } from '../../roles/broker/history/block-ranges.js';
import { HistoryService } from '../../roles/broker/history/history-service.js';
import { type HistoryOptions, HistoryStore } from '../../roles/broker/history/history-store.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { within } from '../../runtime/waiting.js';
import type { LogReader, LogSubscription, TaskLog } from '../../storage/state-machine/task-log.js';
import { type Extent, gapsEnd, IndexFolder, withGap } from './index-folder.js';
import { IndexHandover } from './index-handover.js';
import { IndexerChoice, type IndexReport, type IndexState, type Member, replaceMs } from './indexer-choice.js';
import { beatMs } from './shard-plan.js';
import { StaleIndexes } from './stale-indexes.js';

/** The pause after a change that has failed, or between two copies of the same index. */
const retryMs = 10_000;
/** How long `stop` waits for the topic's last records. */
const lastReadMsMax = 500;

/** A source that changes its state, for example to hand over its index, counts as another one. */
const sourceKey = ({ nodeId, serial }: Member): string => `${serial} ${nodeId}`;

export const indexerHelp = '1 if this scheduler has a current and complete index of the history, otherwise 0';

export interface OwnIndexOptions {
  readonly nodeId: string;
  readonly address: Address;
  readonly connections: Pick<Connections, 'to'>;
  /** The folder `kafka-history`. */
  readonly folder: string;
  /** Kafka's id of the topic. */
  readonly topicUuid: string;
  readonly log: Pick<TaskLog, 'read' | 'append' | 'offsetAt'> & { readonly troubleMs?: number };
  readonly history: HistoryOptions;
}

export class OwnIndex {
  readonly choice: IndexerChoice;
  /** Called when an index has caught up with the topic, and when it is closed. */
  onFiles: () => void = () => {};
  /** Called when `isIndexer` has changed. */
  onRole: () => void = () => {};
  readonly #runtime: Runtime;
  readonly #options: OwnIndexOptions;
  readonly #folder: IndexFolder;
  readonly #stale: StaleIndexes;
  readonly #stopping = new AbortController();
  #handover: IndexHandover | undefined;
  #history: HistoryService | undefined;
  #extent: Extent | undefined;
  #changing: Promise<void> | undefined;
  /** Resolves when no closed store writes to the folder any more. */
  #closing: Promise<unknown> = Promise.resolve();
  /** Why the last change has failed. */
  #failure: string | undefined;
  #retryAtMs = 0;
  #lastCopy: { readonly source: string; readonly endedMs: number } | undefined;
  #wasIndexer = false;
  #isResigning = false;
  #behindBeats = 0;
  #hasStoppedReading = false;
  #sinceMs = 0;
  #reportedMs = 0;
  #reportedState: IndexState | undefined;
  #serial = 0;
  /** The writes of gaps and holders, in order. */
  readonly #saving = new Mutex();
  /** What `#save` has last written. Empty after a failure. */
  #saved = '';

  private constructor(runtime: Runtime, options: OwnIndexOptions, folder: IndexFolder, holders: readonly Member[]) {
    this.#runtime = runtime;
    this.#options = options;
    this.#folder = folder;
    this.choice = new IndexerChoice(options.nodeId, holders);
    this.#stale = new StaleIndexes(runtime, { ...options, isCovered: (runs) => this.choice.isCovered(runs) });
  }

  /** If the folder has an index, it is opened in the background. */
  static async open(runtime: Runtime, options: OwnIndexOptions): Promise<OwnIndex> {
    const folder = new IndexFolder(runtime.files, `${options.folder}/${options.topicUuid}`);
    const index = new OwnIndex(runtime, options, folder, await folder.holders());
    index.#change(() => index.#recover());
    return index;
  }

  /** Undefined until the index has caught up with the topic. */
  get history(): HistoryService | undefined {
    return this.#history?.store && this.#history;
  }

  get gaps(): readonly Gap[] | undefined {
    return this.#extent?.gaps;
  }

  get state(): IndexState {
    if (this.#isResigning) return 'resigning';
    if (this.#behindBeats * beatMs >= replaceMs) return this.history === undefined ? 'failed' : 'behind';
    if (this.history !== undefined) return 'ready';
    if (this.#failure !== undefined) return 'failed';
    if (this.#history !== undefined) return 'loading';
    return this.#changing === undefined ? 'none' : 'copying';
  }

  /** True if the index follows the topic, and no other is known to be more complete. */
  get isIndexer(): boolean {
    return this.state === 'ready' && this.choice.isMostComplete(this);
  }

  /** Waits for the current change. If it resolves with undefined, the folder has no runs. */
  async settled(): Promise<HistoryService | undefined> {
    while (this.#changing !== undefined) await this.#changing;
    if (this.#history === undefined && this.#failure !== undefined) throw notReady(this.#failure, retryMs);
    return this.#history;
  }

  /** Rejects with NOT_READY while this scheduler keeps a stale index, which a wipe can't clean. */
  async assertNoStale(): Promise<void> {
    await this.#stale.refresh();
    const { problem } = this.#stale;
    if (problem !== undefined) throw notReady(problem, retryMs);
  }

  /** Call this before the beats and the server stop. Resolves within `handOverMsMax`. */
  async handOver(): Promise<void> {
    // Also without an index: one that becomes ready from now on must not let another scheduler leave.
    this.#handover = new IndexHandover(this.#runtime, this.choice);
    if (this.gaps !== undefined) await this.#handover.run();
  }

  /** Returns the report for the next beat. */
  report(): IndexReport {
    const { clock } = this.#runtime;
    if (clock.monotonicMs() - this.#reportedMs >= replaceMs) this.#sinceMs = clock.wallMs();
    this.#reportedMs = clock.monotonicMs();
    const { gaps, choice } = this;
    const state = this.#stateForOthers;
    if (state !== this.#reportedState) this.#serial++;
    this.#reportedState = state;
    const { address } = this.#options;
    return {
      state,
      serial: this.#serial,
      gaps,
      oldest: this.#extent?.oldest ?? 0,
      hasStale: this.#stale.names.length > 0,
      address,
      sinceMs: this.#sinceMs,
      awaited: choice.awaited,
    };
  }

  /** Takes the report of a beat from the log. */
  read(nodeId: string, report: IndexReport, isLeaving: boolean): void {
    this.choice.read(nodeId, report, isLeaving);
    if (nodeId !== this.#options.nodeId || this.#stopping.signal.aborted) return;
    const isStuck = this.#history !== undefined && (this.#history.store?.isBehind ?? this.#hasStoppedReading);
    const isBehind = isStuck || (this.#options.log.troubleMs ?? 0) > 0;
    this.#behindBeats = isBehind ? this.#behindBeats + 1 : 0;
    if (this.isIndexer !== this.#wasIndexer) {
      this.#wasIndexer = this.isIndexer;
      this.onRole();
    }
    if (this.#changing === undefined) void this.#save();
    this.#stale.poll();
    // Decide only if all later beats report the same state. Others rely on what those say.
    if (this.#changing !== undefined || report.serial !== this.#serial || report.state !== this.#stateForOthers) return;
    if (this.#handover !== undefined) return void this.#handover.onOwnBeat();
    const step = this.choice.next();
    this.#isResigning = step.kind === 'resign' || step.kind === 'delete';
    if (step.kind === 'delete') this.#change(() => this.#delete());
    if (this.#isResigning || this.#runtime.clock.monotonicMs() < this.#retryAtMs) return;
    if (this.#failure !== undefined && this.#history === undefined) this.#change(() => this.#recover());
    else if (step.kind === 'index' && !this.#hasJustCopied(step.source)) this.#change(() => this.#index(step.source));
  }

  get #stateForOthers(): IndexState {
    const { state } = this;
    return state === 'ready' || state === 'resigning' ? (this.#handover?.state ?? state) : state;
  }

  #hasJustCopied(source: Member | undefined): boolean {
    if (source === undefined || this.#lastCopy?.source !== sourceKey(source)) return false;
    return this.#runtime.clock.monotonicMs() < this.#lastCopy.endedMs + retryMs;
  }

  /** Answers `history.copyIndex`. */
  async copyOut(request: taskd.CopyIndexRequest): Promise<taskd.ICopyIndexResponse> {
    const store = this.#history?.store;
    if (store === undefined || request.topicUuid !== this.#options.topicUuid) {
      throw notReady(`${this.#options.nodeId} has no index of the history to copy`, retryMs);
    }
    if (request.name === '') return { names: await store.fileNames(), gaps: [...this.gaps!] };
    const part = await this.#folder.read(request);
    if (request.position > 0 || part.isGone) return part;
    // A whole index may be deleted in favour of this one and its copy, so no damage may go unnoticed.
    const block = parseBlockName(request.name)!;
    if (await this.#folder.isWhole(block)) return part;
    if ((await this.#folder.read(request)).isGone) return { isGone: true };
    this.#damaged(block);
    return { ...part, isDamaged: true };
  }

  /** Makes the block a gap, so that an index which has it takes the place of this one. */
  #damaged({ base, end }: Gap): void {
    this.#runtime.logger.warn(
      { base, end },
      'a file of the index is damaged: a whole index is copied, if there is one',
    );
    if (this.#extent === undefined) return;
    this.#extent = { ...this.#extent, gaps: withGap(this.#extent.gaps, { base, end }) };
    void this.#save();
  }

  /** A read also fails for passing reasons, and these must leave no gap. */
  async #check(history: HistoryService, block: BlockRange): Promise<void> {
    const isGap = (): boolean => gapsIn(this.gaps ?? [], block.end, block.base).length === 0;
    if (isGap() || (await this.#folder.isWhole(block).catch(() => true))) return;
    if (this.#history === history && !isGap()) this.#damaged(block);
  }

  problems(): HealthProblem[] {
    const problems: HealthProblem[] = [];
    if (this.state === 'failed' || this.state === 'behind') {
      const text = "its index of the history can't follow Kafka: see its log, and check that its disk has space";
      problems.push({ key: 'history-index', text });
    }
    const stale = this.#stale.problem;
    if (stale !== undefined) problems.push({ key: 'history-stale', text: stale });
    const text = this.obstacle;
    return text === undefined ? problems : [...problems, { key: 'history-indexers', text, isShared: true }];
  }

  /** Set while no running scheduler has the whole history. */
  get obstacle(): string | undefined {
    const { awaited, diverged } = this.choice;
    const names = (awaited.length > 0 ? awaited : diverged).map(({ nodeId }) => nodeId).sort();
    if (names.length === 0) return undefined;
    const remedy =
      awaited.length > 0
        ? `start ${names.join(' or ')}`
        : `searches lack old runs that are on ${names.join(' and ')}, so choose which index to keep`;
    return `no running scheduler has the whole history: ${remedy} (see docs/reference/procedures/kafka-history.md)`;
  }

  async stop(): Promise<void> {
    this.#stopping.abort(notReady('this scheduler is stopping: ask another one', 100));
    // With all records in its files, the index doesn't go stale, however long the whole cluster stays down.
    const { clock } = this.#runtime;
    const read = this.#history?.store?.currentEnds().catch(() => {});
    if (read !== undefined) await within(clock, clock.monotonicMs() + lastReadMsMax, read);
    while (this.#changing !== undefined) await this.#changing;
    await Promise.all([this.#history?.stop(), this.#closing, this.#saving.idle(), this.#stale.settled()]);
  }

  #change(work: () => Promise<void>): void {
    const changing = work()
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        if (this.#changing === changing) this.#changing = undefined;
      });
    this.#changing = changing;
  }

  #failed(error: unknown): void {
    if (this.#stopping.signal.aborted) return;
    const text = 'the index of the history could not be opened or deleted';
    if (this.#failure === undefined) this.#runtime.logger.warn({ error: loggedText(error) }, `${text}: trying again`);
    this.#failure = `${text}: see the log of ${this.#options.nodeId}`;
    this.#retryAtMs = this.#runtime.clock.monotonicMs() + retryMs;
  }

  /** Continues with whatever the folder has. */
  async #recover(): Promise<void> {
    await this.#folder.removeLeftovers();
    await this.#stale.refresh();
    if (await this.#folder.exists()) await this.#load();
    else this.#failure = this.#extent = undefined;
  }

  async #index(source: Member | undefined): Promise<void> {
    if (source !== undefined && (await this.#copy(source))) {
      await this.#close();
      await this.#folder.useCopy();
    }
    // If the folder turns out to be stale, the second round builds a new index.
    while (this.#history === undefined) await this.#load();
  }

  async #copy(source: Member): Promise<boolean> {
    const { nodeId: from, address } = source;
    const { logger, clock } = this.#runtime;
    const { connections, topicUuid } = this.#options;
    const { signal } = this.#stopping;
    logger.info({ from }, 'copying the index of the history');
    try {
      await this.#folder.copy(async (request) => {
        signal.throwIfAborted();
        return (await connections.to(address, 'bulk').call(copyIndex, { ...request, topicUuid }, { signal })).message;
      });
      return true;
    } catch (error) {
      await this.#folder.removeLeftovers();
      signal.throwIfAborted();
      logger.warn({ from, error: loggedText(error) }, 'the index of the history could not be copied');
      return false;
    } finally {
      this.#lastCopy = { source: sourceKey(source), endedMs: clock.monotonicMs() };
    }
  }

  /** Doesn't wait until the store has caught up, so that an index which isn't needed can be deleted before that. */
  async #load(): Promise<void> {
    const { clock, logger } = this.#runtime;
    const { log, history: options } = this.#options;
    await this.#closing;
    const { isStale, ...extent } = await this.#folder.open(await log.offsetAt(0));
    if (isStale) return this.#setAside(extent);
    this.#extent = extent;
    this.#saved = '';
    await this.#save();
    const read: TaskLog['read'] = (offset, reader) => this.#readTopic(offset, reader);
    const onUnreadable = (block: BlockRange): void => void this.#check(history, block);
    const links = { topic: log, mayLag: () => this.state === 'behind', onUnreadable };
    const history: HistoryService = new HistoryService(clock, (stopping) =>
      HistoryStore.open(this.#runtime, this.#folder.path, { read }, options, { ...links, stopping }),
    );
    this.#history = history;
    this.#hasStoppedReading = false;
    history.ends().then(
      () => {
        if (this.#history !== history) return;
        this.#failure = undefined;
        this.#sinceMs = clock.wallMs();
        logger.info({ gaps: this.gaps }, 'this scheduler indexes the history');
        this.onFiles();
      },
      (error: unknown) => {
        if (this.#history !== history) return;
        void this.#close();
        this.#failed(error);
      },
    );
  }

  async #setAside(extent: Extent): Promise<void> {
    this.#failure = this.#extent = undefined;
    const folder = await this.#folder.setAside(extent);
    const text = 'Kafka has deleted records that the index of the history has not read';
    this.#runtime.logger.warn({ folder }, `${text}: it may have missed erasures, so it is no longer used`);
    await this.#stale.refresh();
  }

  /** Closes the store at once, and lets `#load` judge its files after the current change. */
  #reopen(): void {
    const before = Promise.all([this.#changing, this.#close()]);
    this.#isResigning = false;
    this.#extent = undefined;
    this.#change(async () => {
      await before;
      if (this.#history === undefined) await this.#recover();
    });
  }

  async #delete(): Promise<void> {
    this.#isResigning = false;
    this.#failure = this.#extent = undefined;
    await this.#close();
    await this.#folder.remove();
    this.#runtime.logger.info({}, 'two other schedulers index the history, so this one has deleted its index');
  }

  async #close(): Promise<void> {
    const history = this.#history;
    this.#history = undefined;
    this.onFiles();
    this.#closing = Promise.allSettled([this.#closing, history?.stop(), this.#saving.idle()]);
    await this.#closing;
  }

  /** Reads the topic for the store. The store never reads past a gap that `#load` hasn't seen. */
  #readTopic(offset: number, reader: LogReader): LogSubscription {
    let next = offset;
    this.#hasStoppedReading = false;
    const subscription = this.#options.log.read(offset, {
      ...reader,
      batch: (batch) => {
        next = batch.baseOffset + batch.records.length;
        reader.batch(batch);
      },
      // The store would assume permanent damage, and serve an incomplete history. But Kafka's read errors pass.
      trouble: () => {},
      lost: (logStart, error) => {
        const { end = 0, gaps = [] } = this.#extent ?? {};
        if (logStart > Math.max(next, end, gapsEnd(gaps))) this.#reopen();
        else reader.lost(logStart, error);
      },
    });
    const close = (): void => {
      this.#hasStoppedReading = true;
      subscription.close();
    };
    return { poke: () => subscription.poke(), hold: (isHeld) => subscription.hold(isHeld), close };
  }

  /** Stores the gaps and the holders. A failure is repeated at the next beat, so a full disk doesn't stop searches. */
  #save(): Promise<void> {
    const { gaps } = this;
    const { holders } = this.choice;
    const key = JSON.stringify([gaps, holders.map((each) => [each.nodeId, each.gaps])]);
    if (key === this.#saved) return this.#saving.idle();
    this.#saved = key;
    return this.#saving
      .run(async () => {
        if (gaps) await this.#folder.saveGaps(gaps);
        await this.#folder.saveHolders(holders);
      })
      .catch(() => {
        this.#saved = '';
      });
  }
}
