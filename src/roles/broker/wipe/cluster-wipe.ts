/**
 * A wipe, on the leading broker. It removes every byte of a run that no call can return, in this order:
 *
 * 1. Each shard sweeps its log, and relays its erasures to the history.
 * 2. The history releases the artifacts of erased and expired runs, and rewrites its files without these runs.
 * 3. Released artifacts that nothing else names are deleted.
 * 4. The other brokers copy the new files, and delete the old ones. Then taskd.history is trimmed.
 * 5. For each log, the leader finds the records to blank. Each broker blanks them, and all below the log's start. The leader
 *    is first, because the others may be rebuilt from its log.
 *
 * Each wipe takes all steps, even without a new erasure: a former owner's append can reach any of these logs late.
 *
 * If a step fails for one shard, log or broker, the rest is still done, and the wipe then fails with all reasons.
 */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import { thrownMessage } from '../../../base/thrown.js';
import { callDeadlineMs, type Schedulers } from '../../../link/schedulers.js';
import { alarmsTopicName, historyTopicName, jobsTopicName, runLogsTopicName } from '../../../model/system-topics.js';
import { blankLog, finishWipe, keptRuns, wipeShard } from '../../../net/wire/methods.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { ArtifactService } from '../artifacts/artifact-service.js';
import type { BrokerParts } from '../broker-parts.js';
import type { MirrorPeer } from '../mirror/downloads.js';
import { type FolderWipe, type LogOrder, paceWipe } from './folder-wipe.js';
import { findUnkept, ownerOfAlarm, ownerOfLines, type RecordSearch } from './unkept-records.js';
import type { WipeOccasion, WipeWork } from './wipes.js';

/** A sweep writes checkpoints, which block its scheduler. */
const sweepsMax = 4;
/** Ask again after this long, in case the shard has another owner by then. */
const sweepTryMs = 60_000;
const reasonsShownMax = 5;
/** The values of `KeptRunsResponse.kept`. */
const Kept = { FORGOTTEN: 0, ERASED: 2 } as const;

const ownersByTopic: ReadonlyMap<string, RecordSearch['ownerOf']> = new Map([
  [runLogsTopicName, ownerOfLines],
  [alarmsTopicName, ownerOfAlarm],
]);

export interface WipedParts extends Pick<BrokerParts, 'storage' | 'cluster' | 'history'> {
  readonly artifacts: Pick<ArtifactService, 'release' | 'wipe'>;
  readonly folder: FolderWipe;
  readonly schedulers: Schedulers | undefined;
}

export class ClusterWipe implements WipeWork {
  readonly #runtime: Runtime;
  readonly #parts: WipedParts;
  /** The brokers that were down during the last wipe. */
  #away: readonly MirrorPeer[] = [];
  #hasSucceeded = false;

  constructor(runtime: Runtime, parts: WipedParts) {
    this.#runtime = runtime;
    this.#parts = parts;
  }

  isObstacleGone(): boolean {
    return this.#away.some((peer) => peer.isUp());
  }

  async wipe({ isAutomatic, stopping }: WipeOccasion): Promise<string[]> {
    const round = new Round(this.#runtime, this.#parts, stopping);
    const withBlanked = !this.#hasSucceeded;
    this.#hasSucceeded = false;
    this.#away = [];
    await round.sweepShards();
    await round.wipeFiles({ isAutomatic });
    await round.blankLogs({ withBlanked });
    this.#away = round.away;
    const left = round.outcome();
    this.#hasSucceeded = true;
    return left;
  }
}

const nameOf = ({ id }: MirrorPeer): string => `broker ${id}`;

/** One wipe. */
class Round {
  readonly away: MirrorPeer[] = [];
  readonly #runtime: Runtime;
  readonly #parts: WipedParts;
  readonly #stopping: AbortSignal;
  readonly #peers: readonly MirrorPeer[];
  readonly #left = new Set<string>();
  /** Why it has failed, for each thing that has. */
  readonly #failures = new Map<string, string>();

  constructor(runtime: Runtime, parts: WipedParts, stopping: AbortSignal) {
    this.#runtime = runtime;
    this.#parts = parts;
    this.#stopping = stopping;
    this.#peers = parts.storage.mirrorTerm?.peers ?? [];
  }

  /** Returns what is left. Throws NOT_READY if something has failed. */
  outcome(): string[] {
    if (this.#failures.size === 0) return [...this.#left];
    // A broker that is down explains other failures, so it comes first.
    const peers = new Set(this.#peers.map(nameOf));
    const reasons = [...this.#failures].sort(([a], [b]) => Number(peers.has(b)) - Number(peers.has(a)));
    const shown = reasons.slice(0, reasonsShownMax).map(([what, why]) => `${what}: ${why}`);
    if (reasons.length > shown.length) shown.push(`${reasons.length - shown.length} more`);
    const remedy = 'All else is wiped. taskd finishes the wipe by itself when it can; to be sure, wipe again then';
    throw new TaskdError(ErrorCode.NOT_READY, `the wipe is not complete (${shown.join('; ')}). ${remedy}`);
  }

  async sweepShards(): Promise<void> {
    const count = this.#parts.cluster.shard.topicNamed(jobsTopicName)?.partitions ?? 0;
    const shards = Array.from({ length: count }, (_, shard) => shard);
    // A sweep may take minutes. A short call finds out first whether the shard has an owner.
    await Promise.all(shards.map((shard) => this.#unkept(shard, [])));
    const options = { tryMs: sweepTryMs, signal: this.#stopping };
    await inParallel(shards, sweepsMax, async (shard) => {
      await this.#try(`shard ${shard}`, () =>
        this.#schedulers.ask(shard, wipeShard, { shard }, wipeShard.deadlineMs, options),
      );
    });
  }

  async wipeFiles(occasion: Pick<WipeOccasion, 'isAutomatic'>): Promise<void> {
    const { history, artifacts, storage, cluster } = this.#parts;
    const { mirrorTerm } = storage;
    const start = await this.#try('the history', () =>
      history.wipe(async (app, endedMs) => this.#leave(await artifacts.release(app, endedMs)), occasion),
    );
    // While the history's files name an artifact, it would count as needed.
    if (start === undefined) return;
    await this.#try('the artifacts', () => artifacts.wipe());
    if (mirrorTerm !== undefined) await this.#try('the leading broker', () => mirrorTerm.settle(undefined));
    await this.#onPeers((peer) => mirrorTerm!.settle(peer).then(() => []));
    const { topicId } = cluster.shard.topicNamed(historyTopicName)!;
    await this.#try('the history', () => storage.partitions.get(topicId, 0).trimBefore(start));
  }

  async blankLogs({ withBlanked }: { withBlanked: boolean }): Promise<void> {
    const { cluster, storage, folder } = this.#parts;
    const signal = this.#stopping;
    const search = {
      withBlanked,
      unkept: (shard: number, runs: readonly number[]) => this.#unkept(shard, runs),
      pace: (bytes: number) => paceWipe(this.#runtime, bytes, signal),
    };
    for (const topic of [jobsTopicName, historyTopicName, runLogsTopicName, alarmsTopicName]) {
      const { topicId = 0, partitions = 0 } = cluster.shard.topicNamed(topic) ?? {};
      const ownerOf = ownersByTopic.get(topic);
      for (let partition = 0; partition < partitions; partition++) {
        const name = `partition ${partition} of ${topic}`;
        const order = await this.#try(name, async (): Promise<LogOrder> => {
          const led = storage.partitions.get(topicId, partition);
          led.assertServing();
          const { logStart, highWatermark: end } = led;
          const found = ownerOf && (await findUnkept(led, logStart, end, { ...search, ownerOf }));
          return { topic, topicId, partition, logStart, end, bits: found?.bits ?? new Uint8Array(0) };
        });
        if (order === undefined) continue;
        await this.#try('the leading broker', async () => this.#leave(await folder.blankLog(order, signal)));
        const { bits, ...request } = order;
        await this.#onPeers(
          async ({ caller }) => (await caller.call(blankLog, request, { payload: [bits], signal })).message.left,
        );
      }
    }
    await storage.mirrorTerm?.folder.removeOldCopies();
    await this.#try('the leading broker', async () => this.#leave(await folder.finish(signal)));
    await this.#onPeers(async ({ caller }) => (await caller.call(finishWipe, {}, { signal })).message.left);
  }

  get #schedulers(): Schedulers {
    if (this.#parts.schedulers !== undefined) return this.#parts.schedulers;
    throw new TaskdError(ErrorCode.NOT_READY, 'this broker knows no schedulers');
  }

  /** Returns those of `runs` whose values no call returns. If that is uncertain, returns none. */
  async #unkept(shard: number, runs: readonly number[]): Promise<number[]> {
    const request = { shard, runs: [...runs] };
    const answer = await this.#try(`shard ${shard}`, () =>
      this.#schedulers.ask(shard, keptRuns, request, callDeadlineMs, { signal: this.#stopping }),
    );
    const erased = runs.filter((_, i) => answer?.kept[i] === Kept.ERASED);
    const forgotten = runs.filter((_, i) => answer?.kept[i] === Kept.FORGOTTEN);
    if (forgotten.length === 0) return erased;
    // Ask the history last, because a run moves from its shard to the history.
    const inHistory = await this.#try('the history', () => this.#parts.history.keptRuns(shard, forgotten));
    return [...erased, ...forgotten.filter((_, i) => inHistory?.[i] === false)];
  }

  /** Runs `work` for each other broker that has not failed in this wipe. It returns what it leaves. */
  async #onPeers(work: (peer: MirrorPeer) => Promise<readonly string[]>): Promise<void> {
    const outcomes = this.#peers.map(async (peer) => {
      const left = await this.#try(nameOf(peer), () =>
        peer.isUp() ? work(peer) : Promise.reject(new Error('it is down')),
      );
      if (left === undefined && !peer.isUp() && !this.away.includes(peer)) this.away.push(peer);
      this.#leave(left?.map((sentence) => `Broker ${peer.id}: ${sentence}`) ?? []);
    });
    await Promise.all(outcomes);
  }

  #leave(sentences: readonly string[]): void {
    for (const sentence of sentences) this.#left.add(sentence);
  }

  /** Notes a failure of `work` under `what`, and returns undefined. Doesn't try what has failed before. */
  async #try<T>(what: string, work: () => Promise<T>): Promise<T | undefined> {
    this.#stopping.throwIfAborted();
    if (this.#failures.has(what)) return undefined;
    try {
      return await work();
    } catch (error) {
      this.#stopping.throwIfAborted();
      this.#failures.set(what, thrownMessage(error));
      return undefined;
    }
  }
}
