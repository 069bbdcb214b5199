/**
 * The world `keep`: one log with trims and producer snapshots, and with crashes at any file operation, with and without
 * power loss. After each crash, all acknowledged records exist, the log begins at the offset of the last trim, and the
 * last sequence of each producer is that of its last batch in the log.
 */
import { silentLogger } from '../../src/base/logger.js';
import { Partition } from '../../src/roles/broker/partitions/partition.js';
import type { ProducedBatch } from '../../src/roles/broker/produce/produced-batches.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { BatchBuilder } from '../../src/storage/batch/builder.js';
import { BatchClass, headerBytes, readBatch, sequenceBatch } from '../../src/storage/batch/header.js';
import { readRecords } from '../../src/storage/batch/record.js';
import { LogStore } from '../../src/storage/log/log-store.js';
import { runCrashingLives } from './crashing-lives.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const producers = 3;
const host = { logger: silentLogger, snapshotBytes: 3_000 };
const options = { segmentBytes: 6_000, tailCacheBytesMax: 20_000 };

interface Placed {
  readonly producer: number;
  readonly sequence: number;
}

/** What the log has acknowledged, over all starts of the process. */
class Ledger {
  /** The latest record at each offset. Undefined for records that the partition itself has written. */
  appended: (Placed | undefined)[] = [];
  acknowledgedEnd = 0;
  trimmedTo = 0;
  isCreated = false;
  trims = 0;

  /** Returns the sequence of the producer's last batch below `end`, or -1 if there is none. */
  last(producer: number, end: number): number {
    for (let offset = Math.min(end, this.appended.length) - 1; offset >= 0; offset--) {
      const placed = this.appended[offset];
      if (placed?.producer === producer) return placed.sequence;
    }
    return -1;
  }
}

function batchOf({ producer, sequence }: Placed): ProducedBatch {
  const builder = new BatchBuilder();
  builder.append({ value: Buffer.from(`${producer}:${sequence}`.padEnd(300 + ((sequence * 97) % 900), '-')) });
  const bytes = builder.finish({ baseTimestamp: 1, batchClass: BatchClass.CLIENT });
  sequenceBatch(bytes, 0, producer + 1, 0, sequence);
  const header = readBatch(bytes, 0);
  if (typeof header === 'string') throw new Error(header);
  return { header, bytes };
}

async function check(partition: Partition, ledger: Ledger): Promise<void> {
  if (partition.logStart < ledger.trimmedTo) {
    throw new Error(`the log begins at ${partition.logStart} again, although it was trimmed to ${ledger.trimmedTo}`);
  }
  const end = partition.highWatermark;
  if (end < ledger.acknowledgedEnd)
    throw new Error(`the log ends at ${end}, but records up to ${ledger.acknowledgedEnd} were acknowledged`);
  for (let offset = partition.logStart; offset < end;) {
    for (const chunk of await partition.log.read(offset, 2_000)) {
      for (let at = 0; at < chunk.length;) {
        const header = readBatch(chunk, at);
        if (typeof header === 'string') throw new Error(`offset ${offset}: ${header}`);
        readRecords(chunk.subarray(at + headerBytes, at + header.length), header.baseOffset, 1, (record) => {
          const placed = ledger.appended[record.offset];
          const text = Buffer.from(record.value ?? []).toString();
          if (placed !== undefined && !text.startsWith(`${placed.producer}:${placed.sequence}-`)) {
            throw new Error(
              `offset ${record.offset} holds ${text.slice(0, 9)}, not ${placed.producer}:${placed.sequence}`,
            );
          }
        });
        offset = header.baseOffset + header.recordCount;
        at += header.length;
      }
    }
  }
}

async function live(runtime: Runtime, ledger: Ledger, seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const store = await LogStore.open(runtime, '/var/taskd', options);
  if (ledger.isCreated && store.replicas().length === 0) throw new Error('the replica is no longer known');
  const log = store.replicas().length > 0 ? await store.open(1, 0) : await store.create(1, 0);
  ledger.isCreated = true;
  // Records above this offset were never acknowledged and are lost.
  ledger.appended.length = Math.min(ledger.appended.length, log.logEnd);
  const partition = new Partition(log, false, host);
  await partition.activate();
  if (partition.problem !== undefined) throw new Error(partition.problem);
  await check(partition, ledger);
  const committed = (endOffset: number): Promise<void> =>
    new Promise((resolve, reject) => partition.whenCommitted({ endOffset, committed: resolve, failed: reject }));
  const put = (placed: Placed): boolean => {
    const { baseOffset, duplicate } = partition.append([batchOf(placed)]);
    if (!duplicate) {
      while (ledger.appended.length < baseOffset!) ledger.appended.push(undefined);
      ledger.appended[baseOffset!] = placed;
    }
    return duplicate;
  };
  for (let producer = 0; producer < producers; producer++) {
    const sequence = ledger.last(producer, partition.logEnd);
    if (sequence >= 0 && !put({ producer, sequence })) throw new Error(`${producer}:${sequence} was stored twice`);
  }
  for (let step = 0; step < 12; step++) {
    for (let burst = 1 + random.below(3); burst > 0; burst--) {
      const producer = random.below(producers);
      const sequence = ledger.last(producer, partition.logEnd) + 1;
      if (put({ producer, sequence }))
        throw new Error(`${producer}:${sequence} was never stored, but is treated as a duplicate`);
    }
    const end = partition.logEnd;
    const commit = committed(end).then(() => {
      ledger.acknowledgedEnd = Math.max(ledger.acknowledgedEnd, end);
    });
    if (random.below(3) > 0) await commit;
    if (random.below(4) > 0) continue;
    const offset = partition.logStart + random.below(partition.highWatermark - partition.logStart + 1);
    await partition.trimBefore(offset);
    ledger.trimmedTo = Math.max(ledger.trimmedTo, offset);
    ledger.trims++;
  }
  await check(partition, ledger);
  partition.stop();
  await partition.state.save();
  await store.close();
}

export function runKeepSeed(seed: number, scenario: ScenarioOptions = {}): Promise<WorldResult> {
  const ledger = new Ledger();
  return runCrashingLives(seed, scenario, {
    livesMin: 3,
    operationsMax: 160,
    live: (runtime, life) => live(runtime, ledger, seed * 100 + life),
    counts: () => ({ trims: ledger.trims, records: ledger.appended.length }),
  });
}
