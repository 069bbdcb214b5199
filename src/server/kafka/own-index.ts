/**
 * This scheduler's index of the history, if it has one. Performs the steps of indexer-choice.ts, one *change* at a time.
 * The order of a change: copy the other index, stop the own store, rename the folders, store the gaps, open the store.
 */
import { notReady } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import type { Problem } from '../../model/problem.js';
import type { Connections } from '../../net/rpc/connections.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { copyIndex } from '../../net/wire/methods.js';
import { type BlockRange, type Gap, gapsIn, parseBlockName } from '../../roles/broker/history/block-ranges.js';
import { HistoryService } from '../../roles/broker/history/history-service.js';
import { type HistoryOptions, HistoryStore } from '../../roles/broker/history/history-store.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { LogReader, LogSubscription, TaskLog } from '../../storage/state-machine/task-log.js';
import { type Extent, IndexFolder, withGap } from './index-folder.js';
import { IndexerChoice, type IndexReport, type IndexState, type Member, replaceMs } from './indexer-choice.js';
import { beatMs } from './shard-plan.js';

/** The pause after a change that has failed, or after a copy. */
const retryMs = 10_000;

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
  /** True while each scheduler must keep an index. */
  readonly isForAll: () => boolean;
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
  readonly #stopping = new AbortController();
  #history: HistoryService | undefined;
  #extent: Extent | undefined;
  #changing: Promise<void> | undefined;
  /** Why the last change has failed. */
  #failure: string | undefined;
  #retryAtMs = 0;
  #wasIndexer = false;
  #isResigning = false;
  #behindBeats = 0;
  #hasStoppedReading = false;
  #sinceMs = 0;
  #reportedMs = 0;
  #reportedState: IndexState | undefined;
  #serial = 0;
  /** The writes of gaps and holders, in order. */
  #saving: Promise<void> = Promise.resolve();
  /** What `#save` has last written. Empty after a failure. */
  #saved = '';

  private constructor(runtime: Runtime, options: OwnIndexOptions, folder: IndexFolder, holders: readonly Member[]) {
    this.#runtime = runtime;
    this.#options = options;
    this.#folder = folder;
    this.choice = new IndexerChoice(options.nodeId, holders);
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

  /** Returns the report for the next beat. */
  report(): IndexReport {
    const { clock } = this.#runtime;
    if (clock.monotonicMs() - this.#reportedMs >= replaceMs) this.#sinceMs = clock.wallMs();
    this.#reportedMs = clock.monotonicMs();
    const { state, gaps, choice } = this;
    if (state !== this.#reportedState) this.#serial++;
    this.#reportedState = state;
    const { address } = this.#options;
    return {
      state,
      serial: this.#serial,
      gaps,
      oldest: this.#extent?.oldest ?? 0,
      address,
      sinceMs: this.#sinceMs,
      awaited: choice.awaited,
    };
  }

  /** Takes the report of a beat from the log. */
  read(nodeId: string, report: IndexReport): void {
    this.choice.read(nodeId, report);
    if (nodeId !== this.#options.nodeId || this.#stopping.signal.aborted) return;
    const isStuck = this.#history !== undefined && (this.#history.store?.isBehind ?? this.#hasStoppedReading);
    const isBehind = isStuck || (this.#options.log.troubleMs ?? 0) > 0;
    this.#behindBeats = isBehind ? this.#behindBeats + 1 : 0;
    if (this.isIndexer !== this.#wasIndexer) {
      this.#wasIndexer = this.isIndexer;
      this.onRole();
    }
    if (this.#changing === undefined) void this.#save();
    // Decide only if all later beats report the same state. Others rely on what those say.
    if (this.#changing !== undefined || report.serial !== this.#serial || report.state !== this.state) return;
    const step = this.choice.next(this.#options.isForAll());
    this.#isResigning = step.kind === 'resign' || step.kind === 'delete';
    if (step.kind === 'delete') this.#change(() => this.#delete());
    if (this.#isResigning || this.#runtime.clock.monotonicMs() < this.#retryAtMs) return;
    if (this.#failure !== undefined && this.#history === undefined) this.#change(() => this.#recover());
    else if (step.kind === 'index') this.#change(() => this.#index(step.source));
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
    this.#addGap({ base, end });
  }

  #addGap(gap: Gap): void {
    if (this.#extent === undefined) return;
    this.#extent = { ...this.#extent, gaps: withGap(this.#extent.gaps, gap) };
    void this.#save();
  }

  /** A read also fails for passing reasons, and these must leave no gap. */
  async #check(history: HistoryService, block: BlockRange): Promise<void> {
    const isGap = (): boolean => gapsIn(this.gaps ?? [], block.end, block.base).length === 0;
    if (isGap() || (await this.#folder.isWhole(block).catch(() => true))) return;
    if (this.#history === history && !isGap()) this.#damaged(block);
  }

  problems(): Problem[] {
    const problems: Problem[] = [];
    if (this.state === 'failed' || this.state === 'behind') {
      const text = "its index of the history can't follow Kafka: see its log, and check that its disk has space";
      problems.push({ key: 'history-index', text });
    }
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
    return `no running scheduler has the whole history: ${remedy} (see docs/operate/kafka-history.md)`;
  }

  async stop(): Promise<void> {
    this.#stopping.abort(notReady('this scheduler is stopping: ask another one', 100));
    await this.#changing;
    await Promise.all([this.#history?.stop(), this.#saving]);
  }

  #change(work: () => Promise<void>): void {
    this.#changing = work()
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#changing = undefined;
      });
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
    if (await this.#folder.exists()) await this.#load();
    else this.#failure = this.#extent = undefined;
  }

  async #index(source: Member | undefined): Promise<void> {
    if (source !== undefined && (await this.#copy(source))) {
      await this.#close();
      await this.#folder.useCopy();
    }
    if (this.#history === undefined) await this.#load();
  }

  async #copy({ nodeId: from, address }: Member): Promise<boolean> {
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
      this.#retryAtMs = clock.monotonicMs() + retryMs;
    }
  }

  /** Doesn't wait until the store has caught up, so that an index which isn't needed can be deleted before that. */
  async #load(): Promise<void> {
    const { clock, logger } = this.#runtime;
    const { log, history: options } = this.#options;
    this.#extent = await this.#folder.open(await log.offsetAt(0));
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
    await Promise.all([history?.stop(), this.#saving]);
  }

  /** Reads the topic for the store, and records the offsets that Kafka has deleted before they were read. */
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
        this.#addGap({ base: Math.max(next, this.#extent?.end ?? 0), end: logStart });
        reader.lost(logStart, error);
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
    if (key === this.#saved) return this.#saving;
    this.#saved = key;
    this.#saving = this.#saving
      .then(() => gaps && this.#folder.saveGaps(gaps))
      .then(() => this.#folder.saveHolders(holders))
      .catch(() => {
        this.#saved = '';
      });
    return this.#saving;
  }
}
