/** Turns history files back into records of taskd.history, for a move to another log. */
import { taskd } from '../../../net/wire/generated/messages.js';
import type { BlockFile } from './block-file.js';
import { piecesOf } from './block-lookup.js';

const { HISTORY_ENDED_RUN, HISTORY_RUN_DETAIL, HISTORY_ERASURE } = taskd.HistoryRecordType;
/** Keeps a record small enough for any log. */
const erasedRunsMax = 10_000;

export interface HistoryRecord {
  readonly type: number;
  readonly value: Uint8Array;
}

/** Returns the block's entries, each after the pieces of its details. */
export async function recordsOf(block: BlockFile): Promise<HistoryRecord[]> {
  const { count, positions } = await block.readIndex();
  const lookup = block.detailBytes > 0 ? await block.readLookup() : undefined;
  const reader = await block.openEntries();
  const [entries, details] = await Promise.all([
    reader.read(0, block.head.entryBytes),
    reader.readDetails(0, block.detailBytes),
  ]).finally(() => reader.close());
  const records: HistoryRecord[] = [];
  for (let row = 0; row < count; row++) {
    for (const [from, to] of lookup === undefined ? [] : piecesOf(lookup, row)) {
      records.push({ type: HISTORY_RUN_DETAIL, value: details.subarray(from, to) });
    }
    records.push({ type: HISTORY_ENDED_RUN, value: entries.subarray(positions[row], positions[row + 1]) });
  }
  return records;
}

/** Returns the erasures that the block knows, and the offset from which the topic has the later ones. */
export async function erasureRecords(block: BlockFile): Promise<{ records: HistoryRecord[]; readFrom: number }> {
  const bytes = await block.readState();
  if (bytes === undefined) throw new Error('its list of erasures is damaged');
  const { erasures, readFrom } = taskd.HistoryState.decode(bytes);
  const records: HistoryRecord[] = [];
  for (const erasure of erasures as taskd.Erasure[]) {
    const { runs } = erasure;
    for (let from = 0; from === 0 || from < runs.length; from += erasedRunsMax) {
      erasure.runs = runs.slice(from, from + erasedRunsMax);
      records.push({ type: HISTORY_ERASURE, value: taskd.Erasure.encode(erasure).finish() });
    }
  }
  return { records, readFrom };
}
