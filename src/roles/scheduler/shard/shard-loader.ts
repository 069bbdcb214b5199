/** Reads ranges of a shard's log, and loads the log's latest checkpoint. cleaner.ts writes the checkpoints. */

import { ByteQueue } from '../../../base/byte-queue.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { CommittedBatch, TaskLog } from '../../../storage/state-machine/task-log.js';
import { tryDecode } from '../core/hot-records.js';
import type { ShardCore } from '../core/shard-core.js';

const { RecordType } = taskd;

/** Step size, in offsets, of the search for a checkpoint. The search goes backwards from the end of the log. */
const searchOffsets = 65_536;

/** `readLog` with its `log` argument bound. */
type Read = (from: number, to: number, each: (batch: CommittedBatch) => void) => Promise<boolean>;

/**
 * Calls `each` with every batch from offset `from` up to offset `to` (exclusive). The last batch can extend beyond
 * `to`. Resolves with false if the log ends before `to`. Rejects if the log can't be read now, or no longer has these
 * records. `isEnough` can end the reading after any batch.
 */
export function readLog(
  log: TaskLog,
  from: number,
  to: number,
  each: (batch: CommittedBatch) => void,
  isEnough?: () => boolean,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const end = (outcome: boolean | TaskdError): void => {
      subscription.close();
      if (typeof outcome === 'boolean') resolve(outcome);
      else reject(outcome);
    };
    const subscription = log.read(from, {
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

interface LoadWatcher {
  /** Called for each batch that is read. */
  readonly onBatch?: () => void;
  /** See `Checkpoints.loading`. */
  readonly onPart?: (share: number) => void;
  /** See `runSlices`. */
  readonly check?: () => void;
}

/**
 * Loads the latest complete checkpoint into `core`, which must be empty. The caller must then replay the log from
 * `core.nextOffset`. Does nothing if the log has never been trimmed.
 *
 * Rejects with DATA_LOSS if there is no usable checkpoint. After any other error, the core is still empty, and the call
 * can be repeated.
 */
export async function loadCheckpoint(
  log: TaskLog,
  core: ShardCore,
  clock: Clock,
  { onBatch, onPart, check }: LoadWatcher = {},
): Promise<void> {
  const start = await log.offsetAt(0);
  if (start === 0) return;
  const read: Read = (from, to, each) =>
    readLog(log, from, to, (batch) => {
      onBatch?.();
      each(batch);
    });
  try {
    for (let to = await log.offsetAt(Number.MAX_SAFE_INTEGER), step = searchOffsets; to > start; ) {
      const checkpoints = await checkpointsIn(read, Math.max(start, to - step), to);
      to -= step;
      // A restore leaves billions of offsets unused.
      if (checkpoints === undefined) step *= 16;
      for (const checkpoint of checkpoints ?? []) {
        // A checkpoint holds the state up to the offset `asOf`, and the records from there on must be replayed. Skip
        // the checkpoint if some of those records have been trimmed. This can happen if a previous owner's checkpoint
        // reached the log late.
        const pieces = checkpoint.asOf < start ? undefined : await piecesOf(read, checkpoint);
        if (pieces === undefined) continue;
        return await inSlices(clock, core.checkpoints.loading(pieces, clock.monotonicMs(), onPart), check).catch(
          (error: unknown) => {
            throw unusable(`its checkpoint is malformed (${String(error)})`);
          },
        );
      }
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

/** Returns the Checkpoint records from the offset `from` up to `to`, newest first. Undefined if that range is empty. */
async function checkpointsIn(read: Read, from: number, to: number): Promise<taskd.Checkpoint[] | undefined> {
  const values: Uint8Array[] = [];
  let isEmpty = true;
  await read(from, to, ({ baseOffset, batchClass, records }) => {
    if (baseOffset < to) isEmpty = false;
    if (batchClass !== BatchClass.OWNER) return;
    for (const { type, value, offset } of records) {
      if (type === RecordType.CHECKPOINT && offset < to && value !== undefined) values.unshift(value);
    }
  });
  return isEmpty ? undefined : values.flatMap((value) => tryDecode(taskd.Checkpoint, value) ?? []);
}

/** Reads the pieces of a checkpoint. Returns undefined if one is missing. */
async function piecesOf(read: Read, { pieces, bytes }: taskd.Checkpoint): Promise<ByteQueue | undefined> {
  if (pieces.length === 0) return undefined;
  const found = new ByteQueue();
  let next = 0;
  await read(pieces[0]!, pieces.at(-1)! + 1, ({ records }) => {
    for (const { offset, type, value } of records) {
      if (offset !== pieces[next] || type !== RecordType.CHECKPOINT_PIECE || value === undefined) continue;
      // A copy, because the value keeps everything in memory that was read with it.
      found.add(new Uint8Array(value));
      next++;
    }
  });
  return found.bytes === bytes ? found : undefined;
}
