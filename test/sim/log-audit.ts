import { brokerService } from '../../src/discovery/instance.js';
import { Registry } from '../../src/discovery/registry.js';
import { LeadingBroker } from '../../src/link/leading-broker.js';
import { Producer } from '../../src/link/producer/producer.js';
import { TopicDirectory } from '../../src/link/topic-directory.js';
import { jobsTopicName } from '../../src/model/system-topics.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { RemoteLogs } from '../../src/roles/scheduler/remote/remote-logs.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { CommittedBatch, TaskLog } from '../../src/storage/state-machine/task-log.js';

/** Callbacks for a reader of all shards' logs. */
export interface AuditReader {
  batch(shard: number, batch: CommittedBatch): void;
  /**
   * A check of the log's end is complete. All records that were committed before the check began have been passed to
   * `batch`.
   */
  caughtUp(shard: number, end: number): void;
  lost(shard: number, logStart: number): void;
  /** Where to begin; default 0. */
  from?(shard: number): number;
}

/** Reads every shard's log over the wire, from its beginning, and continues with new records. */
export async function auditLogs(
  runtime: Runtime,
  server: Address | readonly Address[],
  shards: number,
  reader: AuditReader,
): Promise<void> {
  const self = { clientId: 'audit', kind: 'audit' };
  const callers = new Connections(runtime, self);
  const registry = new Registry(runtime, callers, [server].flat(), self);
  const leading = new LeadingBroker(runtime.clock, callers);
  const brokers = async (): Promise<readonly Address[]> =>
    leading.learn(await registry.list(brokerService)).flatMap((instance) => instance.addresses.slice(0, 1));
  const topics = new TopicDirectory(runtime, callers, { brokers }, leading);
  const logs = new RemoteLogs(runtime, { callers, topics, producer: new Producer(runtime, callers, topics) });
  const { topicId } = await logs.ensureTopic(jobsTopicName, shards);
  for (let shard = 0; shard < shards; shard++) {
    const log: TaskLog = logs.taskLog(topicId, shard);
    log.read(reader.from?.(shard) ?? 0, {
      batch: (batch) => reader.batch(shard, batch),
      caughtUp: (nextOffset) => reader.caughtUp(shard, nextOffset),
      lost: (logStart) => reader.lost(shard, logStart),
    });
  }
}
