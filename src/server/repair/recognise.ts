/** Tells taskd's own topics by their records, when `__cluster` has lost their names. */
import { digestBytes } from '../../base/digest.js';
import { delayLevelFor, delayTopicName } from '../../model/delay-level.js';
import { groupsTopic } from '../../model/group-partition.js';
import { historyTopicBytes } from '../../model/history-limits.js';
import { logRetentionBytes, logRetentionMs } from '../../model/run-log-limits.js';
import {
  alarmsTopicName,
  appsTopicName,
  historyTopicName,
  jobsTopicName,
  runLogsTopicName,
} from '../../model/system-topics.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { artifactsTopic } from '../../roles/broker/artifacts/artifact-service.js';
import type { StoredTopics } from '../../roles/broker/topics/cluster-salvage.js';
import type { TopicInfo } from '../../roles/broker/topics/cluster-shard.js';
import { alarmsRetentionMs } from '../../roles/scheduler/alarms/alarms.js';
import { noBytes, tryDecode } from '../../roles/scheduler/core/formats/hot-records.js';
import { BatchClass } from '../../storage/batch/header.js';
import type { StoredRecord } from '../../storage/batch/record.js';
import type { DamagedLog } from '../../storage/state-machine/damaged-log.js';

/** So many batches of each partition are looked at. */
const sampleBatches = 100;

/** `logs` are the topic's partitions. Clients can write neither owners' batches nor delayed ones to their own topics. */
export async function recognise(logs: readonly DamagedLog[]): ReturnType<StoredTopics['recognise']> {
  let isEmpty = true;
  for (const log of logs) {
    let count = 0;
    for await (const { batchClass, records, appendTimestampMs } of log.batches()) {
      const record = records.find(({ value }) => value !== undefined) ?? records[0]!;
      isEmpty = false;
      if (record.targetTopicId !== 0 && record.deliverAtMs !== 0) {
        return { name: delayTopicName(delayLevelFor(record.deliverAtMs - appendTimestampMs)), config: {} };
      }
      if (batchClass === BatchClass.OWNER) return ownTopic(record, logs.length);
      if (++count === sampleBatches) break;
    }
  }
  return isEmpty ? 'empty' : 'other';
}

function ownTopic(
  { type, key, value = noBytes }: StoredRecord,
  partitions: number,
): Pick<TopicInfo, 'name' | 'config'> {
  if (type >= taskd.RecordType.RUN_REPORT) return { name: jobsTopicName, config: {} };
  const history = { name: historyTopicName, config: { retentionBytes: historyTopicBytes } };
  // The records of taskd.apps begin with field 1. A RunDetail or an Erasure doesn't have that field.
  if (type !== 0 && partitions === 1 && value[0]! >> 3 > 1) return history;
  if (type !== 0) return { name: partitions === 1 ? appsTopicName : groupsTopic, config: {} };
  // Above a log's start, a wipe removes the key and the value only from log lines.
  if (key !== undefined || value === noBytes) {
    return { name: runLogsTopicName, config: { retentionMs: logRetentionMs, retentionBytes: logRetentionBytes } };
  }
  const ended = tryDecode(taskd.EndedRun, value)?.run;
  if (ended?.state && ended.endedMs) return history;
  const change = tryDecode(taskd.ArtifactChange, value);
  const count = (change?.digests.length ?? 0) / digestBytes;
  if (count >= 1 && (change!.removed || change!.numbers.length === count)) return { name: artifactsTopic, config: {} };
  return { name: alarmsTopicName, config: { retentionMs: alarmsRetentionMs } };
}
