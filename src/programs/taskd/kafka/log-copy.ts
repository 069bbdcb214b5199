/** Reads whole logs for `taskd move`, and computes the digests with which the move verifies its copy. */

import { createHash } from 'node:crypto';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { batchRecordsMax } from '../../../base/limits.js';
import { BlockFile } from '../../../roles/broker/history/block-file.js';
import { blockName, parseBlockName, uncovered } from '../../../roles/broker/history/block-ranges.js';
import { erasureRecords, type HistoryRecord, recordsOf } from '../../../roles/broker/history/block-records.js';
import { planJob } from '../../../roles/scheduler/core/owner/jobs/job-planner.js';
import { ShardCore } from '../../../roles/scheduler/core/shard-core.js';
import { loadCheckpoint } from '../../../roles/scheduler/shard/shard-loader.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { endOfPart, messageBytesMin } from '../../../server/kafka/message-limit.js';
import type { Unused } from '../../../server/kafka/offset-map.js';
import { BatchClass } from '../../../storage/batch/header.js';
import { recordLength, type StoredRecord, writeRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch, TaskLog } from '../../../storage/state-machine/task-log.js';

/** Roughly how many bytes of a log are held in memory at a time. */
const stretchBytes = 4 * 1024 * 1024;
/** NOT_READY errors are ignored for this long after the read of a chunk begins. Other errors fail the read at once. */
const troubleMs = 60_000;

export interface LogSource {
  readonly start: number;
  /** The offset of the next record, if known. */
  readonly end?: number;
  /**
   * Yields the batches from `offset` to the end of the log, in chunks. Large batches are split, so that each fits into
   * a Kafka batch. The splits don't depend on the topic's limit, so a log and its copy yield the same batches.
   */
  read(offset: number): AsyncIterable<readonly CommittedBatch[]>;
}

export async function sourceOf({ clock }: Runtime, log: TaskLog): Promise<LogSource> {
  const stretch = (offset: number): Promise<CommittedBatch[]> =>
    new Promise((resolve, reject) => {
      const batches: CommittedBatch[] = [];
      const endMs = clock.monotonicMs() + troubleMs;
      let bytes = 0;
      const end = (error?: TaskdError): void => {
        subscription.close();
        if (error === undefined) resolve(batches);
        else reject(error);
      };
      const subscription = log.read(offset, {
        batch(batch) {
          batches.push(...partsOf(batch));
          for (const { value } of batch.records) bytes += 64 + (value?.length ?? 0);
          if (bytes >= stretchBytes) end();
        },
        caughtUp: () => end(),
        lost: (_start, error) => end(error),
        trouble: (error) => (error.code !== ErrorCode.NOT_READY || clock.monotonicMs() > endMs) && end(error),
      });
    });
  return {
    start: await log.offsetAt(0),
    end: await log.offsetAt(Number.MAX_SAFE_INTEGER),
    async *read(offset) {
      for (let batches = await stretch(offset); batches.length > 0; batches = await stretch(endOf(batches.at(-1)!)))
        yield batches;
    },
  };
}

function* partsOf({ baseOffset, records, ...batch }: CommittedBatch): Generator<CommittedBatch> {
  for (let from = 0, to = 0; from < records.length; from = to) {
    to = endOfPart(records, from, messageBytesMin);
    yield { ...batch, baseOffset: baseOffset + from, records: records.slice(from, to) };
  }
}

export const endOf = ({ baseOffset, records }: CommittedBatch): number => baseOffset + records.length;

/** Finds the ranges without records that are too long for a batch of fillers. Each restore leaves one. */
export async function unusedIn(source: LogSource): Promise<Unused[]> {
  const unused: Unused[] = [];
  let end = source.start;
  const reach = (offset: number): void => {
    if (offset - end > batchRecordsMax) unused.push([end, offset]);
  };
  for await (const batches of source.read(source.start)) {
    for (const batch of batches) {
      reach(batch.baseOffset);
      end = endOf(batch);
    }
  }
  reach(source.end ?? end);
  return unused;
}

/**
 * Returns a broker's whole run history as one log, with new offsets from 0. The history topic has only the latest runs.
 * So this reads the history files in `folder` first, and then the runs that are only in the topic.
 */
export async function historySource(runtime: Runtime, folder: string, topic: LogSource): Promise<LogSource> {
  const { files } = runtime;
  const listed = (await files.exists(folder)) ? await files.list(folder) : [];
  const ranges = uncovered(
    listed.flatMap(({ name }) => parseBlockName(name) ?? []),
    (range) => range,
  );
  async function* all(): AsyncGenerator<Omit<CommittedBatch, 'baseOffset'>> {
    let stateful: BlockFile | undefined;
    // Two files may contain the same runs. That is harmless: readers of the history skip duplicates.
    for (const range of ranges) {
      const path = `${folder}/${blockName(range)}`;
      const block = await BlockFile.open(files, path).catch(damaged(path));
      yield* batchesOf(await recordsOf(block).catch(damaged(path)), block.head.storedMs);
      if (block.head.state !== undefined) stateful = block;
    }
    let readFrom = ranges.at(-1)?.end ?? 0;
    if (stateful !== undefined) {
      const erasures = await erasureRecords(stateful).catch(damaged(stateful.path));
      yield* batchesOf(erasures.records, stateful.head.storedMs);
      readFrom = erasures.readFrom;
    }
    for await (const batches of topic.read(Math.max(readFrom, topic.start))) yield* batches;
  }
  return {
    start: 0,
    async *read(offset) {
      let baseOffset = 0;
      for await (const batch of all()) {
        for (const part of partsOf({ ...batch, baseOffset })) if (part.baseOffset >= offset) yield [part];
        baseOffset += batch.records.length;
      }
    },
  };
}

const damaged =
  (path: string) =>
  (error: Error): never => {
    throw new TaskdError(
      ErrorCode.DATA_LOSS,
      `${path} is damaged (${error.message}): remove the file to complete the move without the runs in it`,
    );
  };

function* batchesOf(all: readonly HistoryRecord[], storedMs: number): Generator<Omit<CommittedBatch, 'baseOffset'>> {
  const empty = {
    offset: 0,
    key: undefined,
    headers: [],
    timestampDelta: 0,
    deliverAtMs: 0,
    origin: 0,
    targetTopicId: 0,
    targetPartition: 0,
  };
  for (let to = 0; to < all.length;) {
    const records: StoredRecord[] = [];
    for (let bytes = 0; to < all.length && bytes < stretchBytes; bytes += all[to++]!.value.length) {
      records.push({ ...empty, ...all[to]! });
    }
    yield { batchClass: BatchClass.OWNER, appendTimestampMs: storedMs, records };
  }
}

export interface LogSummary {
  /** SHA-256 over all records and over the offset, class and append time of each batch. */
  readonly digest: string;
  readonly records: number;
}

export async function summarize(source: LogSource, from: number): Promise<LogSummary> {
  const hash = createHash('sha256');
  let count = 0;
  for await (const batches of source.read(from)) {
    for (const { baseOffset, batchClass, appendTimestampMs, records } of batches) {
      const bytes = Buffer.allocUnsafe(records.reduce((sum, record) => sum + recordLength(record), 0));
      records.reduce((at, record) => writeRecord(bytes, at, record), 0);
      hash.update(`${baseOffset} ${batchClass} ${appendTimestampMs} ${bytes.length} `).update(bytes);
      count += records.length;
    }
  }
  return { digest: hash.digest('hex'), records: count };
}

export interface ShardSummary {
  /** SHA-256 of the shard's state. */
  readonly digest: string;
  readonly jobs: number;
  readonly pending: number;
  readonly running: number;
  readonly dead: number;
}

/**
 * Loads a shard from its log as a scheduler does, and returns the digest and the counts of its state. Two digests are
 * comparable only if they were computed with the same `wallMs`.
 */
export async function summarizeShard(
  runtime: Runtime,
  log: TaskLog,
  appIds: readonly number[],
  wallMs: number,
): Promise<ShardSummary> {
  const core = new ShardCore(wallMs, { planner: planJob });
  await loadCheckpoint(log, core, runtime.clock);
  for await (const batches of (await sourceOf(runtime, log)).read(core.nextOffset)) {
    for (const batch of batches) core.replay(batch, runtime.clock.monotonicMs());
    core.drain(() => {});
  }
  const hash = createHash('sha256');
  for (const part of core.checkpoints.save()) hash.update(part);
  const counts = { jobs: 0, pending: 0, running: 0, dead: 0 };
  for (const appId of appIds) {
    const { scheduled, ready, retryWait, running, dead } = core.views.stats(appId);
    counts.pending += scheduled + ready + retryWait;
    counts.running += running;
    counts.dead += dead;
    for (
      let page = core.views.jobs(appId, '', 1_000);
      page.length > 0;
      page = core.views.jobs(appId, page.at(-1)!.name, 1_000)
    ) {
      counts.jobs += page.length;
    }
  }
  return { digest: hash.digest('hex'), ...counts };
}
