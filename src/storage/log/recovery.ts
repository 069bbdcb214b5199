/**
 * Recovers a log from its files. The *recovery point* is the offset below which everything is known to be synced. A
 * *write group* is a set of batches that are written and synced together.
 *
 * 1. Sync the folder, because its directory entries might not be durable yet.
 * 2. Find the end of the log. After a clean stop, the state journal describes the end. If the last segment matches that
 *    description, the log is intact, and recovery is done. Otherwise scan the batches, starting with the last one below
 *    the recovery point. The journal has the position of that batch. If the position is wrong, start at the beginning
 *    of the segment. Check each batch:
 *    - The CRCs of its header and body are correct.
 *    - Its offsets directly follow those of the previous batch.
 *    - Its term is not lower than that of the previous batch. Within a segment, the same goes for its timestamp.
 * 3. A batch that fails these checks is either damaged or torn.
 *    - It is *damaged* if it lies below the recovery point, or if a later segment or write group exists. Each of these
 *      proves that the batch had been synced, so synced data is lost. Keep every byte, and make the log read-only. The
 *      intact batches after the damage can still be read. If an operator has already accepted the loss, the file `gaps`
 *      lists the lost offsets, and the scan skips them.
 *    - Otherwise it is *torn*. It belongs to the last write group, and a crash may leave any part of that group on
 *      disk. A torn batch was never acknowledged, so remove it and everything after it.
 * 4. Recovered batches above the recovery point might be only in the page cache. Write the same bytes again to the same
 *    place, and sync them. Only then does the log serve them.
 *
 * Recovery doesn't look for bit rot below the recovery point. Reads and the scrub (`roles/broker/partitions/scrub.ts`) find it.
 *
 * If a crash interrupts recovery, the next start does the same steps again.
 */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { thrownMessage } from '../../base/thrown.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import { type BatchHeader, headerBytes, matchesLocalCheck, readHeader, startOf } from '../batch/header.js';
import { blankedName } from './blanking.js';
import { type Gap, Gaps, gapAfter } from './gaps.js';
import { isGapsName, readGaps } from './gaps-file.js';
import { isIndexName } from './index-file.js';
import { findLaterGroup } from './look-ahead.js';
import type { CleanEnd, ReplicaState } from './replica-state.js';
import { Segment, segmentBase, segmentName } from './segment.js';
import { endOfContent, readRange, type ScanEnd, type ScanPoint, scanSegment } from './segment-scan.js';
import { isSnapshotName } from './snapshot-file.js';
import { remedyOf, restore, shortageOf } from './storage-error.js';
import { findTruncationPoint, truncateFiles } from './truncation.js';

const copyBytes = 1 << 20;

export interface Recovered {
  /** Sorted by offset. The last segment is open for writing, unless `problem` is set. */
  readonly segments: Segment[];
  /** One past the last good record. */
  readonly end: number;
  readonly timestampMs: number;
  /** Set when synced data is lost or can't be read. The log then refuses appends. */
  readonly problem: string | undefined;
  /** Lost offsets: gaps that an operator has accepted, and gaps found by recovery. */
  readonly gaps: Gaps;
  /** False when recovery itself failed: the records that were found might not be durable. */
  readonly isReadable: boolean;
}

/** Thrown inside recovery when nothing more can be read; its message becomes the `problem`. */
class Damage extends Error {}

/** Intact batches that might be only in the page cache. */
interface UnsyncedRange {
  readonly segment: Segment;
  readonly from: number;
  readonly to: number;
}

export async function recover(files: Files, folder: string, state: ReplicaState, logger: Logger): Promise<Recovered> {
  const recovery = new Recovery(files, folder, state, logger);
  try {
    return await recovery.run();
  } catch (error) {
    if (error instanceof Damage) return recovery.abandon(error.message);
    const shortage = shortageOf(error);
    const advice = shortage === undefined ? 'repair the disk' : `${shortage}: ${remedyOf(shortage)}`;
    const problem = `${folder} could not be recovered (${thrownMessage(error)}); the log is read-only; ${advice}, then start taskd again`;
    const found = await recovery.abandon(problem);
    // A lack of file descriptors says nothing about the log, so let the caller try again.
    if (shortage === 'this process has too many open files') {
      const message = `${folder} could not be opened (${thrownMessage(error)}); ${advice}`;
      throw new TaskdError(ErrorCode.STORAGE_FAILED, message, { cause: error });
    }
    return { ...found, problem, isReadable: false };
  }
}

class Recovery {
  readonly #files: Files;
  readonly #folder: string;
  readonly #state: ReplicaState;
  readonly #logger: Logger;
  readonly #segments: Segment[] = [];
  readonly #handles = new Map<Segment, FileHandle>();
  #point: ScanPoint;
  #lastHeader: BatchHeader | undefined;
  #gaps = new Gaps();
  /** The first problem found. */
  #damage: string | undefined;

  constructor(files: Files, folder: string, state: ReplicaState, logger: Logger) {
    this.#files = files;
    this.#folder = folder;
    this.#state = state;
    this.#logger = logger.child({ topicId: state.topicId, partition: state.partition });
    this.#point = { position: 0, offset: state.logStart, term: 0, timestampMs: 0 };
  }

  async run(): Promise<Recovered> {
    await this.#files.syncFolder(this.#folder);
    await this.#findSegments();
    const { clean, truncationEnd } = this.#state;
    if (truncationEnd !== undefined) await this.#finishTruncation(truncationEnd);
    const last = this.#segments.at(-1)!;
    if (clean === undefined || !(await this.#matches(last, clean))) await this.#scan();
    if (this.#damage !== undefined) return this.abandon(this.#damage);
    await this.#closeHandles(last);
    last.handle = await this.#open(last);
    return { ...this.#found(), problem: undefined, isReadable: true };
  }

  /** Ends recovery and leaves the log read-only. All records outside the gaps can still be read. */
  async abandon(damage: string): Promise<Recovered> {
    await this.#closeHandles(undefined);
    for (const segment of this.#segments) segment.handle = undefined;
    const problem = `${damage}; the log is read-only and nothing was changed: ${restore}`;
    return { ...this.#found(), problem, isReadable: true };
  }

  #found(): Pick<Recovered, 'segments' | 'end' | 'timestampMs' | 'gaps'> {
    const { offset, timestampMs } = this.#point;
    return { segments: this.#segments, end: offset, timestampMs, gaps: this.#gaps };
  }

  async #findSegments(): Promise<void> {
    const { logStart } = this.#state;
    const recorded = await readGaps(this.#files, this.#folder);
    if (recorded === 'damaged') this.#damage = `${this.#folder}/gaps is damaged`;
    else this.#gaps = new Gaps(recorded.map((gap) => ({ ...gap, isGivenUp: true })));
    for (const { name } of await this.#files.list(this.#folder)) {
      const base = segmentBase(name);
      if (base === undefined) {
        if (isSnapshotName(name) || isIndexName(name) || isGapsName(name) || name === blankedName) continue;
        this.#logger.warn({ file: `${this.#folder}/${name}` }, 'unexpected file in the folder of a log');
        continue;
      }
      if (this.#gaps.covers(base)) continue;
      const segment = new Segment(base, `${this.#folder}/${segmentName(base)}`, 0, 0);
      const handle = await this.#files.open(segment.path, 'read');
      const size = await handle.size();
      await handle.close();
      segment.size = segment.end = segment.synced = segment.indexedFrom = size;
      segment.isOnDisk = true;
      this.#segments.push(segment);
    }
    const first = this.#segments[0];
    if (first === undefined) {
      throw new Damage(`${this.#folder}: the segment with offset ${logStart} is missing: the folder has no segments`);
    }
    const gap = this.#gaps.at(logStart);
    if (first.base <= logStart || (gap !== undefined && gap.to >= first.base)) return;
    const found = `the first one found begins at ${first.base}`;
    this.#damage ??= `${this.#folder}: the segment with offset ${logStart} is missing: ${found}`;
    this.#gaps.add({ from: logStart, to: first.base, segmentBase: logStart, position: 0, resume: undefined });
  }

  /** Finishes a truncation that a crash interrupted. Data at or above offset `end` can't be trusted. */
  async #finishTruncation(end: number): Promise<void> {
    const point = await findTruncationPoint(this.#files, this.#segments, end);
    if (point === undefined)
      throw new Damage(`${this.#folder}: no batch ends at ${end}, where the log was being truncated`);
    this.#logger.warn({ folder: this.#folder, end }, 'finishing a truncation of the log that was interrupted');
    await truncateFiles(this.#files, this.#folder, this.#segments, point);
    const last = this.#segments.at(-1)!;
    this.#handles.set(last, last.handle!);
  }

  async #matches(last: Segment, clean: CleanEnd): Promise<boolean> {
    if (last.base !== clean.segmentBase || last.size !== clean.segmentBytes) return false;
    const handle = await this.#open(last);
    const header = readHeader(await readRange(handle, clean.lastPosition, clean.lastPosition + headerBytes), 0);
    if (typeof header === 'string' || header.headerCrc !== clean.lastHeaderCrc) return false;
    if (clean.lastPosition + header.length !== last.size) return false;
    if (header.baseOffset + header.recordCount !== clean.end || clean.end < this.#state.recoveryPoint) return false;
    this.#point = {
      position: last.size,
      offset: clean.end,
      term: header.term,
      timestampMs: header.appendTimestamp,
    };
    last.lastPosition = clean.lastPosition;
    last.lastTimestampMs = header.appendTimestamp;
    return true;
  }

  /** Steps 2 to 4 of the comment at the top of this file. */
  async #scan(): Promise<void> {
    const { recoveryPoint, logStart, term } = this.#state;
    const segments = this.#segments;
    // The scan needs at least one batch, to learn the last term and timestamp. A segment that starts exactly at the
    // recovery point might be empty, so begin in an earlier one.
    //
    // But never begin in a segment that lies wholly below the log's start. Such segments were deleted by a trim, but a
    // power loss can undo a deletion. If one segment reappears and the next one doesn't, the scan would report the hole
    // between them as lost data.
    let at = segments.length - 1;
    while (at > 0 && segments[at]!.base >= Math.max(recoveryPoint, logStart + 1)) at--;
    this.#point = await this.#startIn(segments[at]!);
    const unsyncedRanges: UnsyncedRange[] = [];
    let end: ScanEnd | undefined;
    for (let position = this.#point.position; at < segments.length; at++, position = 0) {
      end = await this.#scanWhole(segments[at]!, segments[at + 1], position, unsyncedRanges);
    }
    if (this.#point.term > term) {
      const found = `the log holds term ${this.#point.term}, the state journal only ${term}`;
      this.#damage ??= `${this.#folder}: ${found}: the journal is older than the log`;
    }
    if (this.#damage === undefined) await this.#truncateTornEnd(segments.at(-1)!, end!);
    for (const range of unsyncedRanges) await this.#rewrite(range);
  }

  /** Scans a segment from `position`, skipping gaps. Leaves `#point` at the position and offset of the next batch. */
  async #scanWhole(
    segment: Segment,
    next: Segment | undefined,
    position: number,
    unsyncedRanges: UnsyncedRange[],
  ): Promise<ScanEnd> {
    segment.indexedFrom = position;
    for (let from = position; ;) {
      const end = await this.#scanOne(segment, from, unsyncedRanges);
      const isWhole = end.why === 'end' || end.why === 'zeros';
      if (isWhole && end.offset === next?.base) return end;
      let gap: Gap | undefined = this.#gaps.beginningAt(segment.base, end);
      if (gap === undefined) {
        const damage = await this.#judge(segment, next, end);
        if (damage === undefined) return end;
        this.#damage ??= damage;
        gap = await gapAfter(await this.#open(segment), this.#state.salt, segment, end, segment.size, next?.base);
        if (gap === undefined) return end;
        this.#gaps.add(gap);
      }
      this.#point = { ...end, offset: gap.to };
      if (gap.resume === undefined) return end;
      from = gap.resume;
    }
  }

  /**
   * Determines why a scan stopped. If synced data is lost at that point, returns a description of the loss. Returns
   * undefined if the log ends there, perhaps with a torn write group.
   */
  async #judge(segment: Segment, next: Segment | undefined, end: ScanEnd): Promise<string | undefined> {
    const where = this.#describe(segment, end);
    const { recoveryPoint, salt } = this.#state;
    if (next !== undefined) return `${where}, but this segment had been fully synced, because a later one exists`;
    if (end.offset < recoveryPoint) return `${where}, but everything below offset ${recoveryPoint} had been synced`;
    const identity = { salt, segmentBase: segment.base };
    const later = await findLaterGroup(await this.#open(segment), identity, end.position, segment.size);
    if (later === undefined) return undefined;
    const proof = `a later write group at byte ${later.position}, offset ${later.header.baseOffset}`;
    return `${where}, but ${proof} proves that it had been synced`;
  }

  /**
   * Returns the scan's starting point, which is normally the last batch below the recovery point. Falls back to the
   * start of the segment if the journal has no valid position for that batch.
   */
  async #startIn(segment: Segment): Promise<ScanPoint> {
    const { point, recoveryPoint, salt } = this.#state;
    const beginning = { position: 0, offset: segment.base, term: 0, timestampMs: 0 };
    if (point === undefined || point.segmentBase !== segment.base) return beginning;
    const { position } = point;
    if (this.#gaps.endBefore(segment.base, position)) return beginning;
    const header = readHeader(await readRange(await this.#open(segment), position, position + headerBytes), 0);
    if (typeof header === 'string' || !matchesLocalCheck(header, salt, segment.base, position)) return beginning;
    if (header.baseOffset + header.recordCount !== recoveryPoint) return beginning;
    return { ...beginning, position, offset: startOf(header) };
  }

  async #scanOne(segment: Segment, from: number, unsyncedRanges: UnsyncedRange[]): Promise<ScanEnd> {
    const handle = await this.#open(segment);
    const { recoveryPoint } = this.#state;
    let rewriteFrom: number | undefined;
    const end = await scanSegment(handle, { ...this.#point, position: from }, segment.size, (header, position) => {
      segment.index.add(startOf(header), position, header.appendTimestamp);
      if (position === 0) segment.firstTimestampMs = header.appendTimestamp;
      if (header.baseOffset >= recoveryPoint) rewriteFrom ??= position;
      segment.lastPosition = position;
      segment.lastTimestampMs = header.appendTimestamp;
      this.#lastHeader = header;
    });
    segment.end = segment.synced = end.position;
    if (rewriteFrom !== undefined) unsyncedRanges.push({ segment, from: rewriteFrom, to: end.position });
    this.#point = end;
    return end;
  }

  /** Truncates what follows the last good batch: zeros, or the torn remains of one write group. */
  async #truncateTornEnd(last: Segment, end: ScanEnd): Promise<void> {
    if (last.size === last.end) return;
    const handle = await this.#open(last);
    const content = await endOfContent(handle, last.end, last.size);
    const bytes = content - last.end;
    if (bytes > 0) {
      const after = this.#lastHeader === undefined ? 'an empty log' : `offset ${this.#lastHeader.baseOffset}`;
      const fields = { file: last.path, fromByte: last.end, bytes, fromOffset: end.offset, why: end.why, after };
      this.#logger.warn(fields, 'truncated the remains of a write group that was never acknowledged');
    }
    await handle.truncate(last.end);
    last.size = last.end;
    await handle.dataSync();
  }

  async #rewrite({ segment, from, to }: UnsyncedRange): Promise<void> {
    const handle = await this.#open(segment);
    for (let at = from; at < to; at += copyBytes) {
      const bytes = await readRange(handle, at, Math.min(to, at + copyBytes));
      await handle.write([bytes], at);
    }
    await handle.dataSync();
  }

  #describe(segment: Segment, end: ScanEnd): string {
    const what =
      end.why === 'end' || end.why === 'zeros'
        ? 'the batches end here'
        : `the batch is incomplete or damaged (${end.why})`;
    return `${segment.path} at byte ${end.position}, offset ${end.offset}: ${what}`;
  }

  async #open(segment: Segment): Promise<FileHandle> {
    let handle = this.#handles.get(segment);
    if (handle === undefined) {
      handle = await this.#files.open(segment.path, 'write');
      this.#handles.set(segment, handle);
    }
    return handle;
  }

  async #closeHandles(except: Segment | undefined): Promise<void> {
    for (const [segment, handle] of this.#handles) {
      if (segment === except) continue;
      this.#handles.delete(segment);
      await handle.close();
    }
  }
}
