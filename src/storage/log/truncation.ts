/**
 * Truncates the files of a log. A crash at any step loses no batch below the new end offset. `truncateFiles` performs
 * steps 2 and 3; its callers perform the others.
 *
 * 1. Store the new end in the state journal (`truncationEnd`), and sync the journal.
 * 2. Remove the later segments, newest first. Sync the folder after each one.
 * 3. Truncate the last remaining segment and sync it.
 * 4. Remove `truncationEnd` from the journal. Only after this step may batches be appended.
 *
 * If a crash interrupts these steps, the next start finds `truncationEnd` and truncates again. Step 1 is needed because
 * a power loss during truncation can leave zeros in the middle of a file. Without `truncationEnd`, recovery could
 * mistake those zeros for damage.
 */
import { assert } from '../../base/errors.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import { type BatchHeader, headerBytes, readHeader } from '../batch/header.js';
import { indexPath, removeIndex } from './index-file.js';
import type { Segment } from './segment.js';
import { readRange } from './segment-scan.js';

/** Where a log can be truncated. */
export interface TruncationPoint {
  /** The segment that becomes the last one. */
  readonly segment: Segment;
  /** Size of the segment after the truncation, in bytes. */
  readonly position: number;
  /** Position of the segment's last remaining batch; 0 if the segment becomes empty. */
  readonly lastPosition: number;
  /** Header of the segment's last remaining batch; undefined if the segment becomes empty. */
  readonly lastHeader: BatchHeader | undefined;
}

/**
 * Finds the segment and the byte position at which to truncate a log, so that it ends just before the offset `end`.
 * Returns undefined if no batch ends at `end`. `segments` must contain at least one segment, and all batches up to
 * `end`.
 */
export async function findTruncationPoint(
  files: Files,
  segments: readonly Segment[],
  end: number,
): Promise<TruncationPoint | undefined> {
  let index = segments.length - 1;
  while (index > 0 && segments[index]!.base >= end) index--;
  const segment = segments[index]!;
  if (segment.base > end) return undefined;
  if (segment.base === end) return { segment, position: 0, lastPosition: 0, lastHeader: undefined };
  const handle = await files.open(segment.path, 'read');
  try {
    return await findBatchEnd(handle, segment, end);
  } finally {
    await handle.close();
  }
}

async function findBatchEnd(handle: FileHandle, segment: Segment, end: number): Promise<TruncationPoint | undefined> {
  for (let at = segment.index.find(end - 1); ;) {
    const header = readHeader(await readRange(handle, at, at + headerBytes), 0);
    if (typeof header === 'string') return undefined;
    const next = at + header.length;
    const batchEnd = header.baseOffset + header.recordCount;
    if (batchEnd === end) return { segment, position: next, lastPosition: at, lastHeader: header };
    if (batchEnd > end) return undefined;
    at = next;
  }
}

/**
 * Truncates the files. Removes the later segments from `segments` and returns them. When the promise resolves, the
 * truncation is durable, and the last segment is open for writing. Until then, no other code may write to the segments
 * or change the list.
 */
export async function truncateFiles(
  files: Files,
  folder: string,
  segments: Segment[],
  point: TruncationPoint,
): Promise<Segment[]> {
  const removed: Segment[] = [];
  assert(segments.includes(point.segment), 'the segment to truncate belongs to the log');
  while (segments.at(-1) !== point.segment) {
    const last = segments.at(-1)!;
    await last.handle?.close();
    last.handle = undefined;
    if (await files.exists(last.path)) {
      await removeIndex(files, indexPath(last.path));
      await files.remove(last.path);
      await files.syncFolder(folder);
    }
    segments.pop();
    removed.push(last);
  }
  const last = point.segment;
  last.handle ??= await files.open(last.path, 'write');
  // Update the segment before its file, so that no new read expects the removed bytes.
  last.truncations++;
  last.end = last.synced = last.size = point.position;
  last.lastPosition = point.lastPosition;
  last.lastTimestampMs = point.lastHeader?.appendTimestamp;
  last.isIndexStored = last.isIndexLoaded = false;
  last.index.truncate(point.position);
  last.indexedFrom = Math.min(last.indexedFrom, point.position);
  if (point.position === 0) last.firstTimestampMs = undefined;
  await last.handle.truncate(point.position);
  await last.handle.dataSync();
  await files.syncFolder(folder);
  return removed;
}
