/** A log in memory and a core that reads it, for the benchmarks `core` and `memory`. */

import { replayRulesNewest } from '../../src/model/replay-rules.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { planJob } from '../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import { ShardCore } from '../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../src/storage/state-machine/task-log.js';

export const appId = 1;
export const epochMs = 1_700_000_000_000;
const batchRecords = 500;

/** Commits everything immediately and keeps it. */
export class Log {
  readonly batches: CommittedBatch[] = [];
  nextOffset = 0;

  commit(records: readonly NewRecord[], batchClass: BatchClass): CommittedBatch {
    const baseOffset = this.nextOffset;
    const stored: StoredRecord[] = records.map((record, i) => ({
      offset: baseOffset + i,
      key: undefined,
      value: record.value,
      headers: [],
      timestampDelta: 0,
      type: record.type ?? 0,
      deliverAtMs: 0,
      targetTopicId: 0,
      targetPartition: 0,
      origin: 0,
    }));
    this.nextOffset += records.length;
    const batch = { baseOffset, appendTimestampMs: epochMs, batchClass, records: stored };
    this.batches.push(batch);
    return batch;
  }
}

/** Commits batches of submits with `bytes` of arguments. `fieldsOf` returns further fields of each run. */
export function* submits(
  log: Log,
  runs: number,
  bytes: number,
  fieldsOf?: (index: number) => taskd.IRunSubmit,
): Generator<CommittedBatch> {
  const fields = { appId, processor: 'resize', arguments: new Uint8Array(bytes) };
  for (let made = 0; made < runs; made += batchRecords) {
    const records: NewRecord[] = [];
    for (let i = 0; i < Math.min(batchRecords, runs - made); i++) {
      const value = taskd.RunSubmit.encode({ ...fields, ...fieldsOf?.(made + i) }).finish();
      records.push({ type: taskd.RecordType.RUN_SUBMIT, value });
    }
    yield log.commit(records, BatchClass.CLIENT);
  }
}

/** Returns a core that owns the shard, with workers that can get runs. */
export function owner(log: Log, workers: number, credit: number): ShardCore {
  const core = new ShardCore(epochMs, { planner: planJob });
  core.replay(
    log.commit([core.acquire('bench', 'localhost', 1, Uint8Array.of(1), replayRulesNewest)], BatchClass.OWNER),
    0,
  );
  const claim = { incarnation: 1, running: [], unreported: [], acknowledgedOffset: undefined };
  for (let i = 1; i <= workers; i++) {
    const processors = ['resize'];
    core.attach({ sessionId: i, appId, workerId: `w${i}`, incarnation: 1, processors, capacity: credit, weight: 0 });
    core.claim(i, claim, 0);
    core.ping(i, 0, 0);
  }
  core.caughtUp(log.nextOffset, 0, 0);
  core.drain(() => {});
  return core;
}
