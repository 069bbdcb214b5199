/**
 * A wipe on Kafka. Each indexer rewrites its own index of the history, and has the artifacts server delete the artifacts
 * of the runs that it drops. The scheduler that a client calls asks all others. Records in Kafka can't be changed.
 */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import { hourMs } from '../../base/typed-numbers.js';
import { artifactsService, type Instance, kafkaKey, schedulerService } from '../../discovery/instance.js';
import type { Registry } from '../../discovery/registry.js';
import { findMissingMax } from '../../model/artifact-limits.js';
import { alarmsTopicName, historyTopicName, jobsTopicName, runLogsTopicName } from '../../model/system-topics.js';
import type { Connections } from '../../net/rpc/connections.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { type Method, releaseArtifacts, wipeArtifacts, wipeBrokers } from '../../net/wire/methods.js';
import { type WipeOccasion, Wipes } from '../../roles/broker/wipe/wipes.js';
import type { KafkaCluster } from './kafka-cluster.js';
import type { OwnIndex } from './own-index.js';
import type { SharedHistory } from './shared-history.js';

const incomplete = (reasons: readonly string[]): TaskdError =>
  new TaskdError(ErrorCode.NOT_READY, `the wipe is not complete (${reasons.join('; ')}): wipe again later`);

const contents: readonly (readonly [topic: string, what: string])[] = [
  [historyTopicName, 'arguments, results, errors, steps, signals and labels of ended runs'],
  [runLogsTopicName, 'log lines of runs'],
  [alarmsTopicName, 'errors that alarms quote'],
];

export interface KafkaWipeOptions {
  readonly nodeId: string;
  readonly connections: Connections;
  readonly discovery: Promise<Registry>;
}

export class KafkaWipe {
  readonly wipes: Wipes;
  readonly #cluster: KafkaCluster;
  readonly #index: OwnIndex;
  readonly #history: SharedHistory;
  readonly #options: KafkaWipeOptions;

  constructor(cluster: KafkaCluster, index: OwnIndex, history: SharedHistory, options: KafkaWipeOptions) {
    this.#cluster = cluster;
    this.#index = index;
    this.#history = history;
    this.#options = options;
    const nothing = { lastOffset: undefined, hasRetention: false };
    const own = { erasures: async () => (await index.settled())?.erasures() ?? nothing };
    this.wipes = new Wipes(cluster.client.runtime, own, {
      wipe: async (occasion) => (occasion.isRepetition ? [] : this.#wipeOwn(occasion)),
    });
    index.onFiles = () => this.wipes.start();
  }

  /** Answers a `WipeRequest` whose rights were checked. */
  async answer({ app, isLocal }: taskd.WipeRequest): Promise<taskd.IWipeResponse> {
    if (isLocal) return { left: await this.#wipeFolder() };
    // Only an index knows the artifacts of erased runs, so there must be one.
    await this.#history.ends().catch((error: unknown) => {
      throw this.#index.obstacle === undefined ? error : incomplete([this.#index.obstacle]);
    });
    const { nodeId } = this.#options;
    const wipes = new Map<string, () => Promise<string[]>>();
    for (const other of await this.#servers(schedulerService)) {
      wipes.set(other.instanceId, () => this.#ask([other], wipeBrokers, { app, isLocal: true }));
    }
    wipes.set(nodeId, () => this.#wipeFolder());
    const holders = new Set(this.#index.choice.holders.map((each) => each.nodeId));
    if (this.#index.gaps !== undefined) holders.add(nodeId);
    const left = new Set(this.#keptByKafka());
    const reasons: string[] = [];
    // The indexers go first, because another scheduler may copy their files until they are wiped.
    for (const isHolder of [true, false]) {
      const names = [...wipes.keys()].filter((name) => holders.has(name) === isHolder);
      for (const [i, outcome] of (await Promise.allSettled(names.map((name) => wipes.get(name)!()))).entries()) {
        if (outcome.status === 'rejected') reasons.push(`scheduler ${names[i]}: ${thrownMessage(outcome.reason)}`);
        else for (const sentence of outcome.value) left.add(sentence);
      }
    }
    if (reasons.length === 0) return { left: [...left] };
    throw incomplete(reasons);
  }

  /** Wipes again if the index was deleted or replaced meanwhile. */
  async #wipeFolder(): Promise<string[]> {
    const before = await this.#index.settled();
    const wiped = this.wipes.wipe();
    await wiped.catch(() => {});
    if ((await this.#index.settled()) !== before) return this.#wipeFolder();
    await this.#index.assertNoStale();
    return wiped;
  }

  async #wipeOwn({ isAutomatic }: WipeOccasion): Promise<string[]> {
    const servers = await this.#servers(artifactsService);
    const releases: taskd.IReleaseArtifactsRequest[] = [];
    const left: string[] = [];
    const release = async (app: string, endedMs: ReadonlyMap<string, number>): Promise<void> => {
      for (const all = [...endedMs]; all.length > 0;) {
        const some = all.splice(0, findMissingMax);
        const digests = Buffer.from(some.map(([hex]) => hex).join(''), 'hex');
        releases.push({ app, digests, endedMs: some.map(([, ms]) => ms) });
        if (servers.length > 0) left.push(...(await this.#ask(servers, releaseArtifacts, releases.at(-1)!)));
      }
    };
    await (await this.#index.settled())?.wipe(release, { isAutomatic });
    if (servers.length === 0) {
      const sentence = 'No artifacts server is running, so the artifacts of erased runs stay until their leases end.';
      return releases.length === 0 ? [] : [sentence];
    }
    // Release them again: another scheduler's wipe may have kept them, because this index still named them.
    for (const request of releases) await this.#ask(servers, releaseArtifacts, request);
    return [...left, ...(await this.#ask(servers, wipeArtifacts, {}))];
  }

  #keptByKafka(): string[] {
    const cluster = this.#cluster;
    const kept = contents.map(([topic, what]) => {
      const hours = Math.ceil(cluster.retentionMs(topic) / hourMs);
      const time = Number.isFinite(hours) ? `for ${hours} hours after they were written (retention.ms)` : 'for ever';
      return `Kafka keeps the ${what} in the topic ${cluster.kafkaName(topic)} ${time}.`;
    });
    return [
      ...kept,
      `The records in ${cluster.kafkaName(jobsTopicName)} are deleted, and can't be read.`,
      "Kafka removes a deleted or expired record from its disks only with the record's whole segment: see segment.ms and segment.bytes.",
      'A scheduler that is stopped now has the runs in its folder kafka-history until 5 minutes after its next start.',
    ];
  }

  async #servers(service: string): Promise<Instance[]> {
    const known = await (await this.#options.discovery).known(service);
    return known.filter(({ metadata }) => metadata[kafkaKey] === this.#cluster.id);
  }

  /** Asks one address after the other, until one answers. Of several artifacts servers, only the active one does. */
  async #ask<Q, QIn, AIn>(
    servers: readonly Instance[],
    method: Method<Q, taskd.WipeResponse, QIn, AIn>,
    request: QIn,
  ): Promise<string[]> {
    let failure: unknown;
    for (const address of servers.flatMap(({ addresses }) => addresses)) {
      try {
        return (await this.#options.connections.to(address).call(method, request)).message.left;
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }
}
