/** Finds the records of taskd.run-logs and taskd.alarms that have values of runs which no call can return. */
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { parseRunId } from '../../../model/run-id.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { batchBody } from '../../../storage/batch/body.js';
import { type BatchHeader, isControl, readHeader } from '../../../storage/batch/header.js';
import { readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import { OffsetSet } from '../../../storage/log/offset-set.js';
import type { Partition } from '../partitions/partition.js';

const readBytes = 1024 * 1024;
/** The most runs in one `KeptRunsRequest`. */
const askedMax = 50_000;

/** The run whose values a record has. `blanked`: it had some, and other replicas may still have them. */
type Owner = { readonly shard: number; readonly run: number } | 'blanked' | undefined;

export interface RecordSearch {
  ownerOf(record: StoredRecord): Owner;
  /** Returns those of `runs` whose values surely no call returns. */
  unkept(shard: number, runs: readonly number[]): Promise<readonly number[]>;
  /** False if every replica has blanked what this one has. */
  readonly withBlanked: boolean;
  pace(bytes: number): Promise<void>;
}

export function ownerOfLines({ key }: StoredRecord): Owner {
  if (key === undefined) return 'blanked';
  try {
    return parseRunId(Buffer.from(key).toString());
  } catch {
    return undefined;
  }
}

export function ownerOfAlarm({ value }: StoredRecord): Owner {
  try {
    const { began, kept } = taskd.AlarmRecord.decode(value!);
    const alarm = (began ?? kept) as taskd.Alarm | null | undefined;
    const run = alarm?.errorRun ?? alarm?.run;
    if (alarm == null || run == null) return undefined;
    return alarm.error === '' ? 'blanked' : { shard: alarm.shard, run };
  } catch {
    return undefined;
  }
}

/** Searches the committed records from `start` up to `end`. */
export async function findUnkept(
  partition: Partition,
  start: number,
  end: number,
  search: RecordSearch,
): Promise<OffsetSet> {
  const found = new OffsetSet(start);
  /** By shard and run: the offsets of the records whose runs were not asked about yet. */
  const unasked = new Map<number, Map<number, number[]>>();
  let unaskedCount = 0;
  const ask = async (): Promise<void> => {
    for (const [shard, runs] of unasked) {
      const all = [...runs.keys()];
      for (let at = 0; at < all.length; at += askedMax) {
        for (const run of await search.unkept(shard, all.slice(at, at + askedMax))) {
          for (const offset of runs.get(run)!) found.add(offset);
        }
      }
    }
    unasked.clear();
    unaskedCount = 0;
  };
  const note = (record: StoredRecord): void => {
    const { offset } = record;
    const owner = offset >= start && offset < end ? search.ownerOf(record) : undefined;
    if (owner === 'blanked' && search.withBlanked) found.add(offset);
    if (typeof owner !== 'object') return;
    let runs = unasked.get(owner.shard);
    if (runs === undefined) unasked.set(owner.shard, (runs = new Map()));
    if (runs.get(owner.run)?.push(offset) === undefined) runs.set(owner.run, [offset]);
    unaskedCount++;
  };
  for (let offset = start; offset < end;) {
    offset = await readSome(partition, offset, note, search);
    if (unaskedCount >= 4 * askedMax) await ask();
  }
  await ask();
  return found;
}

/** Returns the offset at which to go on. Skips what is lost, or what retention has deleted meanwhile. */
async function readSome(
  partition: Partition,
  offset: number,
  each: (record: StoredRecord) => void,
  search: RecordSearch,
): Promise<number> {
  if (offset < partition.logStart) return partition.logStart;
  let chunks: Uint8Array[];
  try {
    chunks = await partition.log.read(offset, readBytes);
  } catch (error) {
    if (isTaskdError(error, ErrorCode.DATA_LOSS) && error.lost !== undefined) return error.lost.to;
    throw error;
  }
  for (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const header = readHeader(chunk, at) as BatchHeader;
      const { baseOffset, recordCount } = header;
      if (!isControl(header)) readRecords(batchBody(chunk.subarray(at), header), baseOffset, recordCount, each);
      offset = baseOffset + recordCount;
      at += header.length;
    }
  }
  await search.pace(chunks.reduce((sum, { length }) => sum + length, 0));
  return offset;
}
