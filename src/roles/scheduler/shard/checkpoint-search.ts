/**
 * Finds the Checkpoint records of a shard's log, newest first, and reads little else. A log can only be read forwards, and
 * an offset may stand for a few bytes or for a piece. So a range that looks large is halved, and its later half comes first.
 */
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { tryDecode } from '../core/formats/hot-records.js';
import { carryOutline } from '../core/tables/log/log-space.js';

const { RecordType } = taskd;

/** A range is read whole if it seems to have no more bytes than this. */
const rangeBytesMax = 4 * 1024 * 1024;
const firstBytes = 64 * 1024;
const recordOverheadBytes = 8;

/** `readLog` with its `log` argument bound. */
export type Read = (
  from: number,
  to: number,
  each: (batch: CommittedBatch) => void,
  isEnough?: () => boolean,
  firstBytes?: number,
) => Promise<boolean>;

/** What the first batches of a range have. */
interface Probe {
  /** Newest first. */
  readonly checkpoints: taskd.Checkpoint[];
  /** The series of the first Carry begins at this offset or earlier. */
  seriesStart: number | undefined;
  /** Where the unread rest of the range begins. */
  next: number;
}

/**
 * An owner writes no checkpoint within a series of Carry records, so the search leaps over each series. But the Carry of a
 * deposed owner may arrive after its successor's checkpoint. So a second pass follows, which leaves nothing out.
 */
export async function* checkpointsIn(read: Read, start: number, end: number): AsyncGenerator<taskd.Checkpoint> {
  let mayLeap = true;
  let below = end;
  async function* search(from: number, rangeEnd: number): AsyncGenerator<taskd.Checkpoint> {
    const to = Math.min(rangeEnd, below);
    if (from >= to) return;
    const { checkpoints, seriesStart = below, next } = await probe(read, from, to);
    const middle = Math.floor((next + to) / 2);
    yield* search(middle, to);
    yield* search(next, middle);
    yield* checkpoints;
    if (mayLeap) below = Math.min(below, seriesStart);
  }
  yield* search(start, end);
  if (below === end) return;
  [mayLeap, below] = [false, end];
  yield* search(start, end);
}

async function probe(read: Read, from: number, to: number): Promise<Probe> {
  const found: Probe = { checkpoints: [], seriesStart: undefined, next: to };
  let bytes = 0;
  const look = ({ baseOffset, batchClass, records }: CommittedBatch): void => {
    found.next = Math.min(to, baseOffset + records.length);
    for (const { type, value, offset } of records) {
      bytes += recordOverheadBytes + (value?.length ?? 0);
      if (batchClass !== BatchClass.OWNER || offset >= to || value === undefined) continue;
      const checkpoint = type === RecordType.CHECKPOINT ? tryDecode(taskd.Checkpoint, value) : undefined;
      if (checkpoint !== undefined) found.checkpoints.unshift(checkpoint);
      if (type === RecordType.CARRY) found.seriesStart ??= offset - (tryDecode(carryOutline, value)?.index ?? 0);
    }
  };
  const looksLarge = (): boolean => (bytes * (to - from)) / (found.next - from) > rangeBytesMax;
  if (!(await read(from, to, look, looksLarge, firstBytes))) found.next = to;
  return found;
}
