/**
 * The world `topics`: the log of `__cluster` with snapshots and trims, and with crashes at any file operation, with and
 * without power loss. After each crash, all acknowledged changes of topics are there, and no id is issued twice.
 */

import { PartitionTaskLog } from '../../src/roles/broker/partitions/partition-task-log.js';
import { Partitions } from '../../src/roles/broker/partitions/partitions.js';
import { Cluster } from '../../src/roles/broker/topics/cluster.js';
import { clusterTopic, type TopicInfo } from '../../src/roles/broker/topics/cluster-shard.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { LogStore } from '../../src/storage/log/log-store.js';
import { runCrashingLives } from './crashing-lives.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const names = ['a', 'b', 'c'];

/** What the cluster has acknowledged, over all starts of the process. */
class Ledger {
  readonly topics: Map<string, TopicInfo | undefined> = new Map();
  readonly topicIds: number[] = [];
  readonly producerIds: number[] = [];
  /** The topic with an unanswered change. After a crash, the change may or may not be there. */
  changing: string | undefined;
  logStarts: Set<number> = new Set([0]);
}

function issued(ids: number[], id: number): void {
  if (id <= (ids.at(-1) ?? 0)) throw new Error(`the id ${id} was issued after ${ids.at(-1)}`);
  ids.push(id);
}

function check({ shard }: Cluster, ledger: Ledger): void {
  if (ledger.changing !== undefined) ledger.topics.set(ledger.changing, shard.topicNamed(ledger.changing));
  for (const name of names) {
    const [found, wanted] = [shard.topicNamed(name), ledger.topics.get(name)].map((topic) => JSON.stringify(topic));
    if (found !== wanted) throw new Error(`topic ${name} is ${found}, but was acknowledged as ${wanted}`);
  }
  const forgotten =
    ledger.topicIds.find((id) => shard.topic(id) === undefined && !shard.wasDeleted(id)) ??
    ledger.producerIds.find((id) => !shard.hasProducerId(id));
  if (forgotten !== undefined) throw new Error(`the id ${forgotten} was issued, but is no longer known`);
}

async function change(cluster: Cluster, ledger: Ledger, { random }: Runtime): Promise<void> {
  const name = names[random.below(names.length)]!;
  const before = ledger.topics.get(name);
  const config = { retentionMs: 3_600_000 + random.below(1_000) };
  let after: TopicInfo | undefined;
  ledger.changing = name;
  if (before === undefined) {
    after = await cluster.createTopic({ name, partitions: 1, replicas: 1, ifAbsent: false, config });
    issued(ledger.topicIds, after.topicId);
  } else if (random.below(2) === 0) {
    after = await cluster.alterTopic({ name, partitions: before.partitions + 1, config, unset: [] });
  } else await cluster.deleteTopic(name);
  ledger.topics.set(name, after);
  ledger.changing = undefined;
}

async function live(runtime: Runtime, ledger: Ledger): Promise<void> {
  const { logger, random } = runtime;
  const store = await LogStore.open(runtime, '/var/taskd', { segmentBytes: 6_000 });
  const partitions = new Partitions(store, logger, 1);
  await partitions.openTopic(clusterTopic);
  const partition = partitions.get(clusterTopic.topicId, 0);
  partition.assertServing();
  const tasks = new PartitionTaskLog(runtime, partition);
  const cluster = new Cluster({ tasks, partition, logger, rewriteBytes: 1 }, random);
  await cluster.start();
  check(cluster, ledger);
  for (let step = 0; step < 25; step++) {
    if (random.below(8) === 0) issued(ledger.producerIds, await cluster.newProducerId());
    else await change(cluster, ledger, runtime);
    ledger.logStarts.add(partition.logStart);
  }
  check(cluster, ledger);
  cluster.close();
  await partitions.stop();
  await store.close();
}

export function runTopicsSeed(seed: number, scenario: ScenarioOptions = {}): Promise<WorldResult> {
  const ledger = new Ledger();
  return runCrashingLives(seed, scenario, {
    livesMin: 4,
    operationsMax: 200,
    live: (runtime) => live(runtime, ledger),
    counts: () => ({ trims: ledger.logStarts.size - 1, topics: ledger.topicIds.length }),
  });
}
