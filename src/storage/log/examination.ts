/**
 * Examines one log on disk for `taskctl log`, without changing anything. Reads every batch and checks the CRCs of its
 * header and body. Reports which ranges are intact, which bytes recovery would truncate, and which records are lost.
 */

import { FileError, type FileHandle, type Files } from '../../runtime/files.js';
import { type BatchHeader, readBatch } from '../batch/header.js';
import { correctedReads, type Flip, flipInBatch } from './flipped-bits.js';
import { type Gap, Gaps, gapAfter } from './gaps.js';
import { readGaps } from './gaps-file.js';
import { findLaterGroup } from './look-ahead.js';
import type { ReplicaState } from './replica-state.js';
import { Segment, segmentBase } from './segment.js';
import { endOfContent, readRange, type ScanEnd, type ScanPoint, scanSegment } from './segment-scan.js';

/** One segment file of the log. */
export interface SegmentReport {
  readonly path: string;
  readonly base: number;
  readonly batches: number;
  readonly records: number;
  /** Size of the file. */
  readonly bytes: number;
  readonly firstTimestampMs: number | undefined;
  readonly lastTimestampMs: number | undefined;
}

/** A range of lost records. */
export interface Fault {
  readonly gap: Gap;
  readonly path: string;
  readonly why: string;
  /** True if the gap is recorded in the `gaps` file, which means that an operator has accepted the loss. */
  readonly isRecorded: boolean;
  /** True if no readable batch follows the gap. The number of lost records is then unknown. */
  readonly isEnd: boolean;
}

/** Bytes left by an interrupted, unacknowledged write. taskd truncates them at its next startup. */
export interface TornTail {
  readonly path: string;
  readonly position: number;
  readonly bytes: number;
}

/** A range of bytes that holds only intact batches. */
export interface IntactRange {
  readonly path: string;
  readonly from: number;
  readonly to: number;
  /** The bits to correct when the range is read. */
  readonly flips: readonly Flip[];
}

export interface Examination {
  readonly state: ReplicaState;
  readonly segments: readonly SegmentReport[];
  readonly intactRanges: readonly IntactRange[];
  readonly faults: readonly Fault[];
  /** Damage that costs no record if a repair corrects it. Until then, taskd can't read these batches. */
  readonly flips: readonly Flip[];
  readonly torn: TornTail | undefined;
  /** The offset after the last readable record. If the log ends with a gap, the offset after that gap. */
  readonly end: number;
  /** The term of the last readable batch. */
  readonly term: number;
  /** What is wrong with the log's list of gaps or its entry in the state journal. A repair mends these first. */
  readonly problem: string | undefined;
}

interface Tally {
  batches: number;
  records: number;
  firstTimestampMs: number | undefined;
  lastTimestampMs: number | undefined;
}

/**
 * Examines the log in `folder`. Rejects with `FileError` when the disk can't be read. Once `stop` is aborted, rejects
 * with its reason before the next segment.
 */
export async function examineLog(
  files: Files,
  folder: string,
  state: ReplicaState,
  stop?: AbortSignal,
): Promise<Examination> {
  const recorded = await readGaps(files, folder);
  return new Examiner(files, folder, state, recorded === 'damaged' ? undefined : recorded, false).run(stop);
}

/**
 * Like `examineLog`, but a batch with a single flipped bit counts as intact, and is read with that bit corrected.
 * `recorded` are the log's accepted gaps.
 */
export function examineWithFlips(
  files: Files,
  folder: string,
  state: ReplicaState,
  recorded: readonly Gap[] | 'damaged',
): Promise<Examination> {
  return new Examiner(files, folder, state, recorded === 'damaged' ? undefined : recorded, true).run(undefined);
}

class Examiner {
  readonly #files: Files;
  readonly #folder: string;
  readonly #state: ReplicaState;
  readonly #gaps: Gaps;
  readonly #seeksFlips: boolean;
  readonly #segments: SegmentReport[] = [];
  readonly #intactRanges: IntactRange[] = [];
  readonly #faults: Fault[] = [];
  readonly #flips: Flip[] = [];
  #point: ScanPoint;
  #torn: TornTail | undefined;
  #problem: string | undefined;

  constructor(
    files: Files,
    folder: string,
    state: ReplicaState,
    recorded: readonly Gap[] | undefined,
    seeksFlips: boolean,
  ) {
    this.#seeksFlips = seeksFlips;
    this.#files = files;
    this.#folder = folder;
    this.#state = state;
    this.#gaps = new Gaps(recorded);
    if (recorded === undefined) this.#problem = `${folder}/gaps, the list of accepted losses, is damaged`;
    this.#point = { position: 0, offset: state.logStart, term: 0, timestampMs: 0 };
  }

  async run(stop: AbortSignal | undefined): Promise<Examination> {
    const segments = await this.#findSegments();
    this.#begin(segments[0]);
    for (const [i, segment] of segments.entries()) {
      stop?.throwIfAborted();
      await this.#one(segment, segments[i + 1]);
    }
    if (this.#point.term > this.#state.term) {
      const terms = `the log holds term ${this.#point.term}, the state journal only ${this.#state.term}`;
      this.#problem ??= `${terms}: the journal is older than the log`;
    }
    return {
      state: this.#state,
      segments: this.#segments,
      intactRanges: this.#intactRanges,
      faults: this.#faults,
      flips: this.#flips,
      torn: this.#torn,
      end: this.#point.offset,
      term: this.#point.term,
      problem: this.#problem,
    };
  }

  async #findSegments(): Promise<Segment[]> {
    const found: Segment[] = [];
    for (const { name } of await this.#list()) {
      const base = segmentBase(name);
      if (base === undefined || this.#gaps.covers(base)) continue;
      const path = `${this.#folder}/${name}`;
      const size = await this.#with(path, (handle) => handle.size());
      found.push(new Segment(base, path, size, size));
    }
    // Ignore segments that lie wholly below the log's start. They remain if a crash interrupted a trim.
    while (found.length > 1 && found[1]!.base <= this.#state.logStart) found.shift();
    return found;
  }

  async #list(): Promise<readonly { readonly name: string }[]> {
    try {
      return await this.#files.list(this.#folder);
    } catch (error) {
      if (error instanceof FileError && error.code === 'ENOENT') return [];
      throw error;
    }
  }

  #begin(first: Segment | undefined): void {
    const { logStart, recoveryPoint } = this.#state;
    if (first === undefined) {
      const gap = {
        from: logStart,
        to: Math.max(logStart, recoveryPoint),
        segmentBase: logStart,
        position: 0,
        resume: undefined,
      };
      this.#faults.push({ gap, path: this.#folder, why: 'there is no segment file', isRecorded: false, isEnd: true });
      this.#point = { ...this.#point, offset: gap.to };
      return;
    }
    this.#point = { ...this.#point, offset: first.base };
    if (first.base <= logStart) return;
    const gap = { from: logStart, to: first.base, segmentBase: logStart, position: 0, resume: undefined };
    const isRecorded = (this.#gaps.at(logStart)?.to ?? 0) >= first.base;
    this.#faults.push({ gap, path: this.#folder, why: 'the segment is missing', isRecorded, isEnd: false });
  }

  async #one(segment: Segment, next: Segment | undefined): Promise<void> {
    const tally: Tally = { batches: 0, records: 0, firstTimestampMs: undefined, lastTimestampMs: undefined };
    await this.#with(segment.path, (handle) => this.#scan(segment, next, handle, tally));
    this.#segments.push({ path: segment.path, base: segment.base, bytes: segment.size, ...tally });
  }

  async #scan(segment: Segment, next: Segment | undefined, handle: FileHandle, tally: Tally): Promise<void> {
    for (let position = 0; ;) {
      const end = await scanSegment(handle, { ...this.#point, position }, segment.size, (header) => {
        tally.batches++;
        tally.records += header.recordCount;
        tally.firstTimestampMs ??= header.appendTimestamp;
        tally.lastTimestampMs = header.appendTimestamp;
      });
      if (end.position > position)
        this.#intactRanges.push({ path: segment.path, from: position, to: end.position, flips: this.#flips });
      this.#point = end;
      if (this.#seeksFlips && (await this.#findsFlip(segment, handle, end))) {
        position = end.position;
        continue;
      }
      const gap = await this.#judge(segment, next, handle, end);
      if (gap === undefined) return;
      this.#point = { ...end, offset: gap.to };
      if (gap.resume === undefined) return;
      position = gap.resume;
    }
  }

  /** If a single flipped bit has stopped the scan, notes it and returns true. */
  async #findsFlip({ path, base }: Segment, handle: FileHandle, end: ScanEnd): Promise<boolean> {
    if (end.why === 'end' || end.why === 'zeros' || this.#gaps.beginningAt(base, end) !== undefined) return false;
    const bit = await flipInBatch(handle, { salt: this.#state.salt, segmentBase: base }, end.position);
    if (bit !== undefined) this.#flips.push({ path, ...bit });
    return bit !== undefined;
  }

  /**
   * Determines why a scan stopped. If records are lost at that point, adds a fault and returns the gap. Otherwise
   * returns undefined.
   */
  async #judge(
    segment: Segment,
    next: Segment | undefined,
    handle: FileHandle,
    end: ScanEnd,
  ): Promise<Gap | undefined> {
    const { path, base, size } = segment;
    const isWhole = end.why === 'end' || end.why === 'zeros';
    if (isWhole && end.offset === next?.base) return undefined;
    const recorded = this.#gaps.beginningAt(base, end);
    const why = isWhole ? 'batches are missing' : `the batch is incomplete or damaged (${end.why})`;
    if (recorded !== undefined) {
      this.#faults.push({ gap: recorded, path, why, isRecorded: true, isEnd: false });
      return recorded;
    }
    const { salt, recoveryPoint } = this.#state;
    if (next === undefined && end.offset >= recoveryPoint) {
      const later = await findLaterGroup(handle, { salt, segmentBase: base }, end.position, size);
      if (later === undefined) {
        const bytes = (await endOfContent(handle, end.position, size)) - end.position;
        if (bytes > 0) this.#torn = { path, position: end.position, bytes };
        return undefined;
      }
    }
    const found = await gapAfter(handle, salt, segment, end, size, next?.base);
    const begin = { from: end.offset, segmentBase: base, position: end.position };
    const gap = found ?? { ...begin, to: Math.max(recoveryPoint, end.offset), resume: undefined };
    this.#faults.push({ gap, path, why, isRecorded: false, isEnd: found === undefined });
    return gap;
  }

  async #with<T>(path: string, use: (handle: FileHandle) => Promise<T>): Promise<T> {
    const handle = await this.#files.open(path, 'read');
    try {
      return await use(correctedReads(handle, path, this.#flips));
    } finally {
      await handle.close();
    }
  }
}

/** Yields the batches of intact ranges in order, each with its bytes. */
export async function* goodBatches(
  files: Files,
  intactRanges: readonly IntactRange[],
): AsyncGenerator<{ readonly header: BatchHeader; readonly bytes: Uint8Array }, void> {
  for (const { path, from, to, flips } of intactRanges) {
    const handle = correctedReads(await files.open(path, 'read'), path, flips);
    try {
      for (let at = from; at < to;) {
        const window = await readRange(handle, at, Math.min(to, at + windowBytes));
        let used = 0;
        for (let header = readBatch(window, 0); typeof header !== 'string'; header = readBatch(window, used)) {
          yield { header, bytes: window.subarray(used, used + header.length) };
          used += header.length;
        }
        if (used === 0)
          throw new FileError('EIO', path, new Error(`the bytes at ${at} have changed since the examination`));
        at += used;
      }
    } finally {
      await handle.close();
    }
  }
}

/** How many bytes `goodBatches` reads at a time. The largest possible batch must fit. */
const windowBytes = 16 * 1024 * 1024;
