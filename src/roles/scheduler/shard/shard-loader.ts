/**
 * Reads ranges of a shard's log, and loads the log's latest checkpoint. cleaner.ts writes the checkpoints.
 *
 * A *load* finds the newest checkpoint (checkpoint-search.ts), reads its pieces, and decodes them in its turn
 * (load-queue.ts). A driver loads only once. If a log is trimmed before a scheduler has read it, `ShardSet.reload`
 * replaces that shard's driver, and the scheduler acquires its own shards again.
 */

import { ByteQueue } from '../../../base/byte-queue.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch, TaskLog } from '../../../storage/state-machine/task-log.js';
import { noBytes } from '../core/formats/hot-records.js';
import type { ShardCore } from '../core/shard-core.js';
import { checkpointsIn, type Read } from './checkpoint-search.js';
import { LoadQueue } from './load-queue.js';
import { copyOf } from './record-reader.js';

const { RecordType } = taskd;

/** The records between the pieces of a checkpoint are kept until they take this share of its size. */
const keptShare = 1 / 8;
/** About the memory that a record's object takes, or that of a byte array. */
const recordBytes = 200;

/**
 * Calls `each` with every batch from offset `from` up to offset `to` (exclusive). The last batch can extend beyond
 * `to`. Resolves with false if the log ends before `to`. Rejects if the log can't be read now, or no longer has these
 * records. `isEnough` can end the reading after any batch. For `firstBytes`, see `LogReader`.
 */
export function readLog(
  log: TaskLog,
  from: number,
  to: number,
  each: (batch: CommittedBatch) => void,
  isEnough?: () => boolean,
  firstBytes?: number,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const end = (outcome: boolean | TaskdError): void => {
      subscription.close();
      if (typeof outcome === 'boolean') resolve(outcome);
      else reject(outcome);
    };
    const subscription = log.read(from, {
      firstBytes,
      batch(batch) {
        each(batch);
        if (batch.baseOffset + batch.records.length >= to || isEnough?.()) end(true);
      },
      caughtUp: () => end(false),
      lost: (_logStart, error) => end(error),
      trouble: end,
    });
  });
}

interface LoadOptions {
  /** Called for each batch that is read. */
  readonly onBatch?: () => void;
  /** See `Checkpoints.loading`. */
  readonly onPart?: (share: number) => void;
  /** See `runSlices`. */
  readonly check?: () => void;
  /** For loads that should take turns. */
  readonly queue?: LoadQueue | undefined;
}

/**
 * Loads the latest complete checkpoint into `core`, which must be empty. The caller must then replay the log from
 * `core.nextOffset`. The result has the first batches for that, so that their pieces need not be read again. Does nothing
 * if the log has never been trimmed.
 *
 * Rejects with DATA_LOSS if there is no usable checkpoint. After any other error, the core is still empty, and the call
 * can be repeated.
 */
export async function loadCheckpoint(
  log: TaskLog,
  core: ShardCore,
  clock: Clock,
  { onBatch, onPart, check, queue = new LoadQueue(clock) }: LoadOptions = {},
): Promise<readonly CommittedBatch[]> {
  const start = await log.offsetAt(0);
  if (start === 0) return [];
  const read: Read = (from, to, each, isEnough, firstBytes) => {
    const counted = (batch: CommittedBatch): void => {
      onBatch?.();
      each(batch);
    };
    return readLog(log, from, to, counted, isEnough, firstBytes);
  };
  try {
    for await (const checkpoint of checkpointsIn(read, start, await log.offsetAt(Number.MAX_SAFE_INTEGER))) {
      // A checkpoint holds the state up to the offset `asOf`, and the records from there on must be replayed. Skip
      // the checkpoint if some of those records have been trimmed. This can happen if a previous owner's checkpoint
      // reached the log late.
      const found = checkpoint.asOf < start ? undefined : await readPieces(read, checkpoint);
      if (found === undefined) continue;
      const work = core.checkpoints.loading(found.pieces, clock.monotonicMs(), onPart);
      await queue.run(checkpoint.bytes, work, check).catch((error: unknown) => {
        throw unusable(`its checkpoint is malformed (${String(error)})`);
      });
      return found.batches;
    }
  } catch (error) {
    if (!isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE)) throw error;
    throw new TaskdError(ErrorCode.NOT_READY, 'the log was trimmed while it was read', { retry: Retry.AFTER });
  }
  throw unusable(`its log begins at offset ${start}, and has no complete checkpoint`);
}

function unusable(why: string): TaskdError {
  return new TaskdError(ErrorCode.DATA_LOSS, `the shard can't be loaded: ${why}. Restore the data folder from a copy`);
}

/** Reads the pieces of a checkpoint, and keeps the first batches from its `asOf` on. Undefined if a piece is missing. */
async function readPieces(
  read: Read,
  { asOf, pieces: offsets, bytes }: taskd.Checkpoint,
): Promise<{ pieces: ByteQueue; batches: CommittedBatch[] } | undefined> {
  if (offsets.length === 0) return undefined;
  const pieces = new ByteQueue();
  const batches: CommittedBatch[] = [];
  let roomBytes = bytes * keptShare;
  let next = 0;
  // Replay uses only the length of a piece.
  let zeros = noBytes;
  const keep = (record: StoredRecord): StoredRecord => {
    const { type, value } = record;
    roomBytes -= recordBytes;
    if (type === RecordType.CHECKPOINT_PIECE && value !== undefined) {
      if (zeros.length < value.length) zeros = new Uint8Array(value.length);
      return { ...record, value: zeros.subarray(0, value.length) };
    }
    for (const field of [value, record.key, ...record.headers.map((header) => header.value)])
      if (field !== undefined) roomBytes -= recordBytes + field.length;
    return copyOf(record);
  };
  await read(asOf, offsets.at(-1)! + 1, (batch) => {
    const values: Uint8Array[] = [];
    for (const { offset, type, value } of batch.records) {
      if (offset !== offsets[next] || type !== RecordType.CHECKPOINT_PIECE || value === undefined) continue;
      values.push(value);
      next++;
    }
    // A value keeps everything in memory that was read with it.
    const valuesBytes = values.reduce((sum, { length }) => sum + length, 0);
    for (const value of values) pieces.add(value.buffer.byteLength < 1.1 * valuesBytes ? value : new Uint8Array(value));
    if (roomBytes > 0) batches.push({ ...batch, records: batch.records.map(keep) });
  });
  return pieces.bytes === bytes ? { pieces, batches } : undefined;
}
