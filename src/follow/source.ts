/**
 * A *source* is the content that a program has written to one log file, from its creation to its rotation. The source
 * keeps its identity when it is renamed, copied or compressed. It is recognised by its first bytes, and by a checksum of
 * the bytes before the position up to which it was read.
 */
import { crc32 } from '../base/crc32.js';
import { type FileInfo, type LogFile, realPath } from '../runtime/node/log-files.js';
import { type Emit, type Flush, splitBytes, splitLines } from './lines.js';
import { isGzip } from './listing.js';

/** The length of the head and of the tail. */
const markBytes = 256;
const nuls = Buffer.alloc(4_096);
const byteOrderMark = Buffer.from('\ufeff');

/**
 * - `found`: a file has the content.
 * - `truncated`, `missing`: its file was truncated or has disappeared, and a copy is being looked for.
 * - `gone`: there is no copy. The source is remembered for a while, in case its file returns.
 */
export type SourceState = 'found' | 'truncated' | 'missing' | 'gone';

/** What must be saved to continue after a restart. */
export interface SavedSource {
  /** Sources of one group are read in the order of their numbers. */
  number: number;
  group: string;
  /** See `Found.name`. */
  name: string;
  state: SourceState;
  /** For `gone`: since when, on the wall clock. */
  goneMs: number;
  /** The file is a copy of another source, so it is never read. */
  isCopy: boolean;
  /** As in `FileInfo`. `inode` is empty if that file has other content now. */
  path: string;
  device: string;
  inode: string;
  bornMs: number;
  modifiedMs: number;
  /** Where the file was first found, with all links resolved. */
  realPath: string;
  /** The size that this content is known to have reached. */
  size: number;
  /** The number of NULs at the end of `size`. The writer has reserved this space, and may fill it later. */
  unused?: number;
  /** The position of the first byte that is not NUL, and the bytes from there on, in Latin-1. */
  start: number;
  head: string;
  /** The position up to which the content was read, and the CRC-32 of the bytes before it. */
  offset: number;
  tail: number;
}

export class Source {
  readonly saved: SavedSource;
  /** Undefined while the file is closed. */
  file: LogFile | undefined;
  /** The size of the file when it was last seen. It may have other content by now. */
  size: number;
  /** The file has the followed name. */
  isLive = false;
  /** The file has a path that is known. Otherwise only `file` reaches it. */
  isListed = true;
  /** The file may have changed since it was last read. */
  isStale: boolean;
  /** When the file or the state last changed, on the monotonic clock. */
  changedMs: number;
  /** How far the unread bytes have been flushed since the last change. */
  flushed: Flush = 'wait';

  constructor(saved: SavedSource, nowMs: number) {
    this.saved = saved;
    this.size = saved.size;
    this.changedMs = nowMs;
    this.isStale = this.unread > 0;
  }

  /** Returns a source that hasn't been read, or undefined if the file has no content yet. */
  static async of(
    file: LogFile,
    { path, device, inode, bornMs, group, name }: FileInfo & Pick<SavedSource, 'group' | 'name'>,
    nowMs: number,
  ): Promise<Source | undefined> {
    const start = file.start();
    const head = withoutEndNuls(await file.read(start, markBytes)).toString('latin1');
    if (head === '' || head[0] === '\0') return undefined;
    const { size, modifiedMs } = file.state();
    const place = { path, realPath: realPath(path), device, inode, bornMs, modifiedMs, size };
    const read = { start, head, offset: start, tail: 0 };
    return new Source({ number: 0, group, name, state: 'found', goneMs: 0, isCopy: false, ...place, ...read }, nowMs);
  }

  get unread(): number {
    return this.saved.isCopy ? 0 : Math.max(0, this.size - (this.saved.unused ?? 0) - this.saved.offset);
  }

  /** True if the file may get lines without a change of its size or time, as when its writer maps it into memory. */
  get isPolled(): boolean {
    return (this.saved.unused ?? 0) > 0 && (this.isLive || this.file !== undefined);
  }

  get isSought(): boolean {
    return this.saved.state === 'truncated' || this.saved.state === 'missing';
  }

  /** Notes the size and the time of the file. Returns true if they have changed. */
  seen({ size, modifiedMs }: Pick<FileInfo, 'size' | 'modifiedMs'>, nowMs: number): boolean {
    const { saved } = this;
    if (size === this.size && modifiedMs === saved.modifiedMs) return false;
    if (size !== this.size && saved.unused !== undefined) saved.unused = 0;
    this.size = size;
    saved.modifiedMs = modifiedMs;
    this.isStale = true;
    this.changedMs = nowMs;
    return true;
  }

  /** Compares `file` with what is known of the content. `shorter`: it has the head, but ends before `offset`. */
  async compare(file: LogFile): Promise<'same' | 'shorter' | 'other'> {
    const { start, head, offset, tail } = this.saved;
    const first = (await file.read(start, head.length)).toString('latin1');
    if (first === '' || !head.startsWith(first)) return 'other';
    const length = Math.min(markBytes, offset - start);
    const last = await file.read(offset - length, length);
    if (first.length < head.length || last.length < length) return 'shorter';
    return crc32(last) === tail ? 'same' : 'other';
  }

  /** True if the whole of `copy` seems to be the beginning of `own`, which is the file of this source. */
  async hasCopy(own: LogFile, copy: LogFile): Promise<boolean> {
    const { size } = copy.state();
    const length = Math.min(markBytes, size);
    const isAt = async (at: number): Promise<boolean> => {
      const bytes = await copy.read(at, Math.min(length, size - at));
      return bytes.length > 0 && bytes.equals(await own.read(at, bytes.length));
    };
    return size > this.saved.start && (await isAt(this.saved.start)) && (await isAt(size - length));
  }

  /** Continues at `offset`, without reading the bytes before it. */
  async skipTo(file: LogFile, offset: number): Promise<void> {
    const { saved } = this;
    const length = Math.min(markBytes, offset - saved.start);
    saved.tail = crc32(await file.read(offset - length, length));
    saved.offset = offset;
  }

  /** Continues with the line that contains the position `size`. */
  async skipLines(file: LogFile, size: number): Promise<void> {
    const from = Math.max(this.saved.start, size - splitBytes);
    await this.skipTo(file, from + (await file.read(from, Math.max(0, size - from))).lastIndexOf(10) + 1);
  }

  /**
   * Emits the next records up to `size`, where `flush` applies. Returns false, and emits nothing, if
   * the file no longer has this content.
   */
  async read(file: LogFile, recordStart: RegExp | undefined, flush: Flush, emit: Emit): Promise<boolean> {
    const { saved, size } = this;
    const { start, offset } = saved;
    const before = Math.min(markBytes, offset - start);
    const wanted = Math.max(0, Math.min(splitBytes, size - offset));
    const bytes = await file.read(offset - before, before + wanted);
    if (bytes.length < before + wanted || crc32(bytes.subarray(0, before)) !== saved.tail) return false;
    if (!isGzip(saved.path)) {
      // Read the head last, so that a truncation during the first read is noticed.
      const head = await file.read(start, markBytes);
      if (!head.toString('latin1').startsWith(saved.head)) return false;
      saved.head = withoutEndNuls(head).toString('latin1');
    }
    const from = offset === 0 && byteOrderMark.equals(bytes.subarray(0, 3)) ? 3 : before;
    // Before the last flush, read all the rest. Lines may follow a long run of NULs that a crash has left.
    const isThorough = flush === 'all' && (this.isStale || this.flushed !== 'all');
    const hasUnused =
      wanted > 0 && bytes.at(-1) === 0 && (await areNuls(file, isThorough ? offset + wanted : size - 1, size));
    const text = hasUnused ? withoutEndNuls(bytes.subarray(from)) : bytes.subarray(from);
    const isAtEnd = hasUnused || offset + wanted >= size;
    const end = from + splitLines(text, recordStart, isAtEnd ? flush : 'wait', emit);
    saved.size = size;
    if (hasUnused) saved.unused = size - (offset - before + from + text.length);
    else if (saved.unused !== undefined) saved.unused = 0;
    saved.offset += end - before;
    saved.tail = crc32(bytes.subarray(end - Math.min(markBytes, saved.offset - start), end));
    // After progress, bytes may be left because of the limits of one call. The next call finds out.
    this.isStale = saved.offset < size && end > before;
    this.flushed = flush;
    return true;
  }
}

function withoutEndNuls(bytes: Buffer): Buffer {
  let end = bytes.length;
  while (end >= nuls.length && nuls.equals(bytes.subarray(end - nuls.length, end))) end -= nuls.length;
  while (bytes[end - 1] === 0) end--;
  return bytes.subarray(0, end);
}

async function areNuls(file: LogFile, from: number, to: number): Promise<boolean> {
  for (let at = from; at < to; at += splitBytes) {
    if (withoutEndNuls(await file.read(at, Math.min(splitBytes, to - at))).length > 0) return false;
  }
  return true;
}
