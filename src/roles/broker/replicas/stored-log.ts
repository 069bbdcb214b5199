/** Reads what Raft must know about a log on disk: its start, where its terms end, and its voters. */
import { startOf } from '../../../storage/batch/header.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import type { LogStart } from '../../../storage/raft/messages.js';
import { headerAt } from '../partitions/header-at.js';
import { type BatchEntry, entriesIn, entryOf, type Members, membershipOf } from './entries.js';

/** Size of one read. The log of an idle partition has only one small batch per term, so one read covers many terms. */
const stepBytes = 32 * 1024;

/** Returns the start of the batch that holds `offset`, or `offset` if the log ends there. */
export async function batchStart(log: PartitionLog, offset: number): Promise<number> {
  return offset === log.syncedEnd ? offset : startOf(await headerAt(log, offset));
}

/**
 * Reads the start and the entries of a log for Raft. Normally, one entry is one batch. But below the recovery point,
 * this function reads only a few batches per term, and one entry can stand for several batches of the same term.
 * Rejects with DATA_LOSS if a batch that it reads is damaged.
 */
export async function readStored(
  members: Members,
  log: PartitionLog,
): Promise<{ start: LogStart; entries: BatchEntry[] }> {
  const { raft, recoveryPoint } = log.keeper.state;
  const { startOffset, startTerm, voters } = raft!;
  const start = { offset: startOffset, term: startTerm, membership: membershipOf(members, voters) };
  const entries: BatchEntry[] = [];
  let offset = startOffset;
  const add = ({ end, term, membership }: BatchEntry): void => {
    if (end <= offset) return;
    entries.push({ offset, end, term, ...(membership !== undefined && { membership }) });
    offset = end;
  };
  while (offset < recoveryPoint) {
    const batches = entriesIn(members, await log.read(Math.max(offset, log.logStart), stepBytes));
    for (const { end, term } of batches) if (end <= recoveryPoint) add({ offset, end, term });
    const { term, end } = batches.at(-1)!;
    if (end >= recoveryPoint) break;
    add({ offset, end: await endOfTerm(log, term, offset, recoveryPoint), term });
  }
  if (offset < log.syncedEnd) {
    await log.eachHeader(offset, undefined, (header, control) => add(entryOf(members, header, control)));
  }
  return { start, entries };
}

/**
 * Returns the offset at which `term` ends. `low` and `high` are batch boundaries that limit the search. A binary search
 * works because terms never decrease within a log.
 */
async function endOfTerm(log: PartitionLog, term: number, low: number, high: number): Promise<number> {
  for (let middle = high - 1; low < high; middle = low + Math.floor((high - low) / 2)) {
    const header = await headerAt(log, middle);
    if (header.term === term) low = header.baseOffset + header.recordCount;
    else high = startOf(header);
  }
  return low;
}
