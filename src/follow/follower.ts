/**
 * Follows log files across rotations, by polling. Each line is emitted once. The lines of one log stay in order, even
 * if they span several rotated files. Calls of `scan` and `read` must not overlap.
 *
 * A *group* is a log together with its rotated files (listing.ts). A *source* is the content of one file (source.ts).
 */
import type { Logger } from '../base/logger.js';
import type { Clock } from '../runtime/clock.js';
import type { Flush } from './lines.js';
import type { Selection } from './listing.js';
import { type Beginning, Scanner } from './scanner.js';
import type { SavedSource, Source } from './source.js';
import { Sources } from './sources.js';

/**
 * Minimum pause between scans. It doesn't apply if a scan must be retried for some group. After a slow scan, the pause
 * is longer, to keep scanning within 10 % of the time.
 */
const scanMsMin = 250;
/** Maximum pause between scans. */
const scanMsMax = 5_000;
/** A multi-line record counts as complete once the file has not changed for this long. */
const recordMs = 1_000;
/** If a rotated file's last line has no line break, it is emitted once the file has not changed for this long. */
const rotatedLineMs = 5_000;
/** Like `rotatedLineMs`, but for the live file: the one that the program is still writing. */
const liveLineMs = 3_600_000;
/** Close a rotated or deleted file that has not changed for this long. */
const quietMs = 30_000;
/** Every `read` checks the open files that have changed within this time. Other files are checked only by scans. */
const busyMs = 5_000;
/**
 * Limit on the unread bytes in deleted files that are still open. Such files take up disk space until they are closed.
 * Their unread bytes are added up, newest file first. Once the sum exceeds this limit, all older files with unread
 * bytes are closed.
 */
const deletedBytesMax = 1024 ** 3;

export interface FollowOptions {
  readonly selection: Selection;
  /** See `splitLines`. */
  readonly recordStart?: RegExp | undefined;
  readonly beginning: Beginning;
  /** The state saved before a restart. Undefined on the first start. */
  readonly saved?: Iterable<SavedSource> | undefined;
}

/** Receives the records of the log `name`. See `Emit`. */
export interface LineSink {
  line(name: string, value: Uint8Array, isPartial: boolean): void;
  /** True if `read` should stop for now. */
  readonly isFull: boolean;
}

export class Follower {
  readonly sources: Sources;
  readonly scanner: Scanner;
  readonly #clock: Clock;
  readonly #recordStart: RegExp | undefined;
  /** Queue of the groups that may have something to read. */
  readonly #due = new Set<string>();
  #nextScanMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, logger: Logger, { selection, recordStart, beginning, saved }: FollowOptions) {
    this.#clock = clock;
    this.#recordStart = recordStart;
    this.sources = new Sources(clock, logger, saved ?? []);
    this.scanner = new Scanner(clock, this.sources, selection, beginning, saved === undefined);
  }

  get isScanDue(): boolean {
    return this.#clock.monotonicMs() >= this.#nextScanMs;
  }

  /** Looks for new, renamed and changed files. Call this whenever `isScanDue` is true, even while reading is paused. */
  async scan(): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    const isComplete = await this.scanner.scan();
    const nowMs = this.#clock.monotonicMs();
    this.#nextScanMs = nowMs + Math.min(scanMsMax, Math.max(isComplete ? scanMsMin : 20, 9 * (nowMs - beganMs)));
    this.#closeUnneeded(nowMs);
    for (const { saved, isStale, isPolled, unread } of this.sources.all())
      if (isStale || isPolled || unread > 0) this.#due.add(saved.group);
  }

  /**
   * Emits new records. The groups take turns, so that a busy log can't starve the others. Set `isLast` on the final
   * call. That call also emits the last record of each file, even if the record might be incomplete.
   */
  async read(sink: LineSink, isLast = false): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    for (const { saved, changedMs } of this.sources.open) if (nowMs - changedMs < busyMs) this.#due.add(saved.group);
    // Iterating over a Set also visits entries that are added meanwhile. So a group that is added again gets another
    // turn in this loop.
    for (const group of this.#due) {
      if (sink.isFull) return;
      this.#due.delete(group);
      try {
        if (await this.#turn(group, sink, isLast)) this.#due.add(group);
      } catch (error) {
        this.sources.warn(group, error);
      }
    }
  }

  close(): void {
    for (const source of [...this.sources.open]) this.sources.close(source);
  }

  /** Reads from the group's oldest source with new records. Returns true if the group may have more. */
  async #turn(group: string, sink: LineSink, isLast: boolean): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    const own = (this.sources.groups.get(group) ?? []).filter(({ saved }) => !saved.isCopy && saved.state !== 'gone');
    own.sort((a, b) => Number(a.isLive) - Number(b.isLive));
    // Check the sizes of newer files first. A writer finishes the old file before it starts the new one. So if we see
    // lines in the new file, the size that we then get for the old file includes all of its lines.
    for (const source of [...own].reverse()) if (source.file !== undefined) source.seen(source.file.state(), nowMs);
    for (const [i, source] of own.entries()) {
      const { saved } = source;
      if (source.isSought) return false;
      const hasSuccessor = !source.isLive && own.slice(i + 1).some((next) => next.saved.name === saved.name);
      const flush = isLast ? 'all' : flushOf(source, nowMs - source.changedMs, hasSuccessor);
      if (!source.isStale && !source.isPolled && (source.unread === 0 || flush === source.flushed)) continue;
      const file = await this.sources.fileOf(source);
      const { offset, unused } = saved;
      const emit = (value: Uint8Array, isPartial: boolean): void => sink.line(saved.name, value, isPartial);
      if (file === undefined || !(await source.read(file, this.#recordStart, flush, emit))) {
        if (file !== undefined) this.sources.detach(source, 'truncated');
        this.#nextScanMs = Math.min(this.#nextScanMs, nowMs + (file === undefined ? scanMsMin : 0));
        return false;
      }
      // `unused` counts the NULs that the writer has preallocated at the end of the file. If that count has changed,
      // the file was written to, even if its mtime is the same.
      if (unused && saved.unused !== unused) source.changedMs = nowMs;
      if (saved.offset !== offset || saved.unused !== unused) this.sources.changed(source);
      if (source.isStale) return true;
    }
    return false;
  }

  #closeUnneeded(nowMs: number): void {
    let deletedBytes = 0;
    for (const source of [...this.sources.open].sort((a, b) => b.saved.number - a.saved.number)) {
      const isDone = source.unread === 0 && !source.isLive && nowMs - source.changedMs >= quietMs;
      if (source.isListed) {
        if (isDone || source.saved.isCopy) this.sources.close(source);
        continue;
      }
      if (source.seen(source.file!.state(), nowMs)) continue;
      deletedBytes += source.unread;
      if (isDone) {
        if (source.file!.state().isDeleted) source.saved.inode = '';
        this.sources.giveUp(source, 'the file was deleted');
      } else if (source.unread > 0 && deletedBytes - source.unread > deletedBytesMax) {
        // Close the file to free its disk space. A later scan may still find its content in a compressed copy.
        this.sources.detach(source, 'missing');
      }
    }
  }
}

/**
 * Decides whether to emit a possibly incomplete last record. `hasSuccessor` means that the writer has started a newer
 * file.
 */
function flushOf({ isLive, isListed, saved }: Source, unchangedMs: number, hasSuccessor: boolean): Flush {
  const isWritten = isLive || (isListed && saved.path === saved.name);
  if (hasSuccessor || unchangedMs >= (isWritten ? liveLineMs : rotatedLineMs)) return 'all';
  return unchangedMs >= recordMs ? 'lines' : 'wait';
}
