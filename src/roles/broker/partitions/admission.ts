/**
 * Says which batches of taskd's own topics bring new work. A disk that is low on space refuses these, and keeps the rest
 * of its room for the records that finish or remove work: leases, reports, cancels, deletions and checkpoints. Users'
 * own topics need no rule here, because their logs refuse every record on a low disk. Clients' records also need room
 * in the schedulers' memory.
 */
import { smallReportBytes } from '../../../base/disk-pressure.js';
import { growthOf, type StateAdmission } from '../../../model/state-growth.js';
import { historyTopicName, jobsTopicName, runLogsTopicName } from '../../../model/system-topics.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass, type BatchHeader, batchClass, headerBytes, readHeader } from '../../../storage/batch/header.js';
import { readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import type { DiskSpace } from '../../../storage/log/disk-space.js';
import { storageFull, workRefused } from '../../../storage/log/storage-error.js';

/** Throws STORAGE_FULL if the disk has no room for the batch. `batch` must be valid, and not compressed. */
export type Admission = (batch: Uint8Array, space: DiskSpace) => void;

/** An entry of the history takes its size in the topic and in a block, and earlier entries may not be in a block yet. */
const historyFactor = 3;

/** Returns undefined if the topic takes all batches. */
export function admissionOf(topicName: string, partition: number, memory?: StateAdmission): Admission | undefined {
  if (topicName === jobsTopicName) {
    return (batch, space) => {
      admitRuns(batch, space);
      memory?.admit(partition, commandsIn(batch));
    };
  }
  if (topicName === runLogsTopicName) return admitLines;
  return topicName === historyTopicName ? admitHistory : undefined;
}

const admitRuns: Admission = (batch, space) => {
  if (hasRoom(batch, space)) return;
  if (commandsIn(batch).some(({ type }) => growthOf(type) === 'run')) throw workRefused('new runs', space);
  if (isTooLargeReport(batch, space)) throw storageFull('a large result', 'the disk is full');
};

const admitLines: Admission = (batch, space) => {
  if (!hasRoom(batch, space)) throw workRefused('the log lines of runs', space);
};

/** The history gives way earlier, so that a burst of it is never what makes the disk low. Erasures always pass. */
const admitHistory: Admission = (batch, space) => {
  if (!space.refusesWork && space.leftBytes - historyFactor * batch.length >= space.minFreeBytes) return;
  let hasEntries = false;
  readRecords(batch.subarray(headerBytes), 0, (readHeader(batch, 0) as BatchHeader).recordCount, ({ type }) => {
    hasEntries ||= type !== taskd.HistoryRecordType.HISTORY_ERASURE;
  });
  if (!hasEntries) return;
  space.noteLow();
  throw workRefused('entries of the history', space);
};

/** False if the disk is low, or the batch would take it far below that. */
function hasRoom(batch: Uint8Array, space: DiskSpace): boolean {
  return !space.refusesWork && space.leftBytes - batch.length >= space.minFreeBytes / 2;
}

/** True if a worker writes large reports itself, and they would take the room that is kept for deletions. */
function isTooLargeReport(batch: Uint8Array, { pressure }: DiskSpace): boolean {
  const header = readHeader(batch, 0) as BatchHeader;
  if (batchClass(header) !== BatchClass.WORKER || batch.length <= header.recordCount * smallReportBytes) return false;
  return pressure !== undefined && pressure.roomBytes - batch.length < pressure.keptBytes;
}

/** An owner's batches always pass. The owner itself holds back the fires and parts that would create runs. */
function commandsIn(batch: Uint8Array): StoredRecord[] {
  const header = readHeader(batch, 0) as BatchHeader;
  const records: StoredRecord[] = [];
  if (batchClass(header) !== BatchClass.CLIENT) return records;
  // The records of a Buffer would be Buffers, which take longer to make.
  const body = new Uint8Array(batch.buffer, batch.byteOffset + headerBytes, batch.length - headerBytes);
  readRecords(body, 0, header.recordCount, (record) => records.push(record));
  return records;
}
