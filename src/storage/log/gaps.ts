import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { FileHandle } from '../../runtime/files.js';
import { startOf } from '../batch/header.js';
import { findBatches } from './look-ahead.js';
import type { Segment } from './segment.js';
import type { ScanEnd } from './segment-scan.js';
import { above } from './sparse-index.js';

/** A range of lost records: the offsets from `from` up to but not including `to`. */
export interface Gap {
  readonly from: number;
  readonly to: number;
  /**
   * Base offset of the segment in which the gap begins. If the gap exists because the log's first segment is missing,
   * this is the log's start offset.
   */
  readonly segmentBase: number;
  /** Byte position in that segment at which the gap begins. */
  readonly position: number;
  /** Position of the next readable batch in the same segment. Undefined if the gap extends to the segment's end. */
  readonly resume: number | undefined;
  /** Set if an operator has accepted the loss with `taskctl log repair`. */
  readonly isGivenUp?: true;
}

/**
 * The gaps of one log, sorted by offset. A gap is stored in a file (`gaps-file.ts`) only if an operator has accepted
 * the loss of its records. Other gaps are found while reading, and are kept only in memory. After a restart, the first
 * read that reaches such a gap finds it again.
 */
export class Gaps {
  onAdded: (gap: Gap) => void = () => {};
  #gaps: Gap[];

  constructor(gaps: readonly Gap[] = []) {
    this.#gaps = [...gaps].sort((a, b) => a.from - b.from);
  }

  get all(): readonly Gap[] {
    return this.#gaps;
  }

  /** Adds a gap and drops the gaps that overlap it. */
  add(gap: Gap): void {
    const rest = this.#gaps.filter((each) => each.to <= gap.from || each.from >= gap.to);
    this.#gaps = [...rest, gap].sort((a, b) => a.from - b.from);
    this.onAdded(gap);
  }

  /** The gap that contains `offset`. */
  at(offset: number): Gap | undefined {
    if (this.#gaps.length === 0) return undefined;
    const gap = this.#gaps[this.#lastFrom(offset)];
    return gap !== undefined && offset < gap.to ? gap : undefined;
  }

  /** The gap that contains byte `position` of a segment. */
  atPosition(segmentBase: number, position: number): Gap | undefined {
    return this.#gaps.find(
      (gap) =>
        gap.segmentBase === segmentBase &&
        gap.position <= position &&
        (gap.resume === undefined || position < gap.resume),
    );
  }

  /** The first position at or after `position` that is in no gap; undefined if the rest of the segment is lost. */
  readableFrom(segmentBase: number, position = 0): number | undefined {
    const gap = this.atPosition(segmentBase, position);
    if (gap === undefined) return position;
    return gap.resume === undefined ? undefined : this.readableFrom(segmentBase, gap.resume);
  }

  /**
   * True if the segment's base offset lies in a gap that began in an earlier segment. That means that a repair has
   * removed this segment from the log, so callers ignore its file.
   */
  covers(segmentBase: number): boolean {
    const gap = this.at(segmentBase);
    return gap !== undefined && gap.resume === undefined && gap.segmentBase !== segmentBase;
  }

  /** True if `position` lies in a gap that extends to the end of the segment. */
  endBefore(segmentBase: number, position: number): boolean {
    return this.#gaps.some(
      (gap) => gap.segmentBase === segmentBase && gap.resume === undefined && gap.position <= position,
    );
  }

  /** Returns the known gap that begins where a scan of the segment stopped. */
  beginningAt(segmentBase: number, end: Pick<ScanEnd, 'position' | 'offset'>): Gap | undefined {
    return this.#gaps.find(
      (gap) => gap.segmentBase === segmentBase && gap.position === end.position && gap.from === end.offset,
    );
  }

  /**
   * Returns the byte position at which to start searching the segment for `offset`. This is the end of the segment's
   * last gap before `offset`, or 0 if there is no such gap.
   */
  beginFor(segmentBase: number, offset: number): number {
    const before = this.#gaps[this.#lastFrom(offset)];
    return before !== undefined && before.segmentBase === segmentBase ? (before.resume ?? 0) : 0;
  }

  /**
   * Returns the byte position at which the segment's first gap after `offset` begins, or undefined if there is none.
   */
  limitFor(segmentBase: number, offset: number): number | undefined {
    const next = this.#gaps[this.#lastFrom(offset) + 1];
    return next !== undefined && next.segmentBase === segmentBase ? next.position : undefined;
  }

  #lastFrom(offset: number): number {
    return (
      above(
        this.#gaps.map((gap) => gap.from),
        offset,
      ) - 1
    );
  }
}

/**
 * Returns the error for a reader that has reached the gap. The reader can continue at offset `gap.to`.
 *
 * The error's field `lost` contains the range of the gap. The field `hint` repeats the range as text, such as `100-250`
 * or `100-250 given up`. That text is for people.
 */
export function dataLost(gap: Pick<Gap, 'from' | 'to' | 'isGivenUp'>, where: string, remedy: string): TaskdError {
  const { from, to, isGivenUp = false } = gap;
  const records = `the records from offset ${from} to ${to - 1}`;
  const what = isGivenUp
    ? `${records} were accepted as lost with "taskctl log repair" (${where}); resume reading at offset ${to}`
    : `${records} are gone (${where}); resume reading at offset ${to}; ${remedy}`;
  const hint = `${from}-${to}${isGivenUp ? ' given up' : ''}`;
  return new TaskdError(ErrorCode.DATA_LOSS, what, { hint, lost: { from, to, isGivenUp } });
}

/**
 * Determines the extent of a new gap. The gap begins at `end`, where a scan of the segment stopped. This function
 * searches from there up to byte `limit` for an intact batch that this replica wrote (see `look-ahead.ts`). The gap
 * ends at that batch. If there is no such batch, the gap ends at `nextBase`, the base offset of the next segment. If
 * there is no next segment either, the number of lost records is unknown, and the result is undefined.
 */
export async function gapAfter(
  handle: FileHandle,
  salt: number,
  segment: Segment,
  end: Pick<ScanEnd, 'position' | 'offset' | 'term' | 'timestampMs'>,
  limit: number,
  nextBase: number | undefined,
): Promise<Gap | undefined> {
  const { position, offset: from } = end;
  const begin = { from, segmentBase: segment.base, position };
  for await (const found of findBatches(handle, { salt, segmentBase: segment.base }, position, limit)) {
    const { term, appendTimestamp } = found.header;
    const to = startOf(found.header);
    if (to < from || term < end.term || appendTimestamp < end.timestampMs) continue;
    return { ...begin, to, resume: found.position };
  }
  return nextBase === undefined ? undefined : { ...begin, to: nextBase, resume: undefined };
}
