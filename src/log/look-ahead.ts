/**
 * Scans past a damaged part of a segment to find the next intact batches.
 *
 * A record may contain any bytes, even a copy of a whole batch. Valid CRCs are therefore not enough. The header's
 * `localCheck` must match too. That checksum ties a batch to one replica and one file position.
 */
import {
  type BatchHeader,
  batchMagic,
  bodyIsIntact,
  headerBytes,
  matchesLocalCheck,
  readHeader,
} from '../batch/header.js';
import type { FileHandle } from '../runtime/files.js';
import { readRange } from './segment-scan.js';

const windowBytes = 1 << 20;
const magicAt = 12;
const magic = Buffer.alloc(4);
magic.writeUInt32BE(batchMagic);

/** A batch's `localCheck` is computed from these values and the batch's file position. */
export interface SegmentIdentity {
  readonly salt: number;
  readonly segmentBase: number;
}

export interface FoundBatch {
  readonly header: BatchHeader;
  readonly position: number;
}

/**
 * Yields the intact batches that this replica wrote in [from, to) of a segment, in order, and skips all other bytes.
 * Keeps at most 1 MiB and one batch in memory.
 */
export async function* findBatches(
  handle: FileHandle,
  identity: SegmentIdentity,
  from: number,
  to: number,
): AsyncGenerator<FoundBatch, void> {
  let at = from;
  let window: Buffer = Buffer.alloc(0);
  let windowFrom = from;
  while (at + headerBytes <= to) {
    const found = window.indexOf(magic, at - windowFrom + magicAt);
    const start = found - magicAt;
    if (found < 0 || start + headerBytes > window.length) {
      if (windowFrom + window.length >= to) return;
      // The magic number may begin in the last bytes of this window and end in the next window.
      if (found >= 0) at = windowFrom + start;
      else if (window.length > 0) at = Math.max(at, windowFrom + window.length - magicAt - magic.length + 1);
      window = await readRange(handle, at, Math.min(to, at + windowBytes));
      windowFrom = at;
      if (window.length < headerBytes) return;
      continue;
    }
    at = windowFrom + start;
    const header = readHeader(window, start);
    if (typeof header === 'string' || !matchesLocalCheck(header, identity.salt, identity.segmentBase, at)) {
      at++;
      continue;
    }
    const position = at;
    at += header.length;
    if (at > to) return;
    const isHere = at <= windowFrom + window.length;
    const bytes = isHere ? window : await readRange(handle, position, at);
    if (bytes.length >= header.length && bodyIsIntact(bytes, isHere ? start : 0, header)) yield { header, position };
  }
}

/**
 * Looks for proof that the unreadable bytes at position `bad` were once synced.
 *
 * Batches are written in groups, and each group is synced before the next is written. So a batch from a later group
 * proves that the unreadable bytes were synced. Returns the first such batch. If there is none, the bytes may just be a
 * torn write.
 */
export async function findLaterGroup(
  handle: FileHandle,
  identity: SegmentIdentity,
  bad: number,
  to: number,
): Promise<FoundBatch | undefined> {
  for await (const batch of findBatches(handle, identity, bad, to)) {
    if (batch.position - batch.header.groupStart > bad) return batch;
  }
  return undefined;
}
