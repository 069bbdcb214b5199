/**
 * Holds a follower's *sources*, by *group*. A source is the content of one log file, tracked across renames (see
 * source.ts). A group is a live log file together with its rotated files (see listing.ts). `Sources` also limits the
 * number of open files, and tracks which sources must be saved.
 */
import { BoundedMap } from '../base/bounded-map.js';
import type { Logger } from '../base/logger.js';
import type { Clock } from '../runtime/clock.js';
import {
  type FileInfo,
  type GzipSummary,
  type LogFile,
  openGzip,
  openPlain,
  summarizeGzip,
} from '../runtime/node/log-files.js';
import { isGzip } from './listing.js';
import { type SavedSource, Source } from './source.js';

const openMax = 512;
const summariesMax = 256;
const warningsMax = 10_000;

/** Bytes that were written to a file, but can no longer be read. */
export interface Loss {
  readonly name: string;
  readonly bytes: number;
  readonly why: string;
}

type Place = Pick<FileInfo, 'path' | 'inode' | 'modifiedMs'>;

export class Sources {
  /** The sources of each group, sorted by `SavedSource.number`, which is the order in which they are read. */
  readonly groups: Map<string, Source[]> = new Map<string, Source[]>();
  /** Sources with an open file, the least recently used first. */
  readonly open: Set<Source> = new Set<Source>();
  /**
   * The changed sources, by number. The value is undefined for a removed source. The caller saves and clears this map.
   */
  readonly changes: Map<number, SavedSource | undefined> = new Map<number, SavedSource | undefined>();
  /** Losses that have not been reported yet. The caller reports them and clears this list. */
  readonly losses: Loss[] = [];
  truncations = 0;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #summaries = new BoundedMap<string, GzipSummary | 'incomplete'>(summariesMax, 'drop oldest');
  readonly #warned = new BoundedMap<string, true>(warningsMax, 'clear');
  #lastNumber = 0;

  constructor(clock: Clock, logger: Logger, saved: Iterable<SavedSource>) {
    this.#clock = clock;
    this.#logger = logger;
    for (const each of [...saved].sort((a, b) => a.number - b.number)) {
      this.#insert(new Source({ ...each }, clock.monotonicMs()));
      this.#lastNumber = each.number;
    }
  }

  all(): Source[] {
    return [...this.groups.values()].flat();
  }

  add(source: Source): void {
    source.saved.number = ++this.#lastNumber;
    this.#insert(source);
    this.changed(source);
  }

  changed({ saved }: Source): void {
    this.changes.set(saved.number, saved);
  }

  forget(source: Source): void {
    this.close(source);
    this.#remove(source);
    this.changes.set(source.saved.number, undefined);
  }

  /** Moves a source to another group. Call this when its file is now listed in that group. */
  move(source: Source, group: string): void {
    this.#remove(source);
    source.saved.group = group;
    this.#insert(source);
    this.groups.get(group)!.sort((a, b) => a.saved.number - b.saved.number);
    this.changed(source);
  }

  /**
   * Separates a source from its file, and closes the file. Pass `truncated` if the file now holds different content,
   * and `missing` if it can't be found.
   */
  detach(source: Source, state: 'truncated' | 'missing'): void {
    const { saved } = source;
    if (state === 'truncated') saved.inode = '';
    if (state === 'truncated' && source.isLive) this.truncations++;
    this.#leaveFile(source, state);
  }

  /** Stops looking for a file with the source's content, and reports the unread bytes as lost. */
  giveUp(source: Source, why: string): void {
    this.lose(source, source.saved.offset, why);
    source.saved.goneMs = this.#clock.wallMs();
    this.#leaveFile(source, 'gone');
  }

  /** Shortens the source to `size` bytes, and reports the unread bytes beyond that size as lost. */
  lose(source: Source, size: number, why: string): void {
    const { saved } = source;
    const bytes = saved.isCopy ? 0 : saved.size - (saved.unused ?? 0) - Math.max(size, saved.offset);
    if (size !== saved.size && saved.unused !== undefined) saved.unused = 0;
    source.size = saved.size = size;
    if (bytes > 0) this.losses.push({ name: saved.name, bytes, why });
  }

  /** Returns a source's file, and opens it if necessary. Returns undefined if the file is no longer at its path. */
  async fileOf(source: Source): Promise<LogFile | undefined> {
    const file = source.file ?? (await this.openFile(source.saved));
    if (file === undefined || file === 'incomplete') return undefined;
    this.keep(source, file);
    return file;
  }

  /**
   * Attaches an open file to a source. If too many files are open, closes the file of another source, preferably a file
   * that is fully read. Never closes a file whose path is unknown, because it couldn't be opened again.
   */
  keep(source: Source, file: LogFile): void {
    source.file = file;
    this.open.delete(source);
    if (this.open.size >= openMax) {
      const listed = [...this.open].filter(({ isListed }) => isListed);
      const oldest = listed.find(({ unread }) => unread === 0) ?? listed[0];
      if (oldest !== undefined) this.close(oldest);
    }
    this.open.add(source);
  }

  close(source: Source): void {
    source.file?.close();
    source.file = undefined;
    this.open.delete(source);
  }

  /**
   * Opens a plain or gzip file. Returns undefined if the file is no longer at its path, and 'incomplete' for a gzip
   * file that ends early.
   */
  async openFile(place: Place): Promise<LogFile | 'incomplete' | undefined> {
    if (!isGzip(place.path)) return openPlain(place);
    const key = `${place.inode} ${place.modifiedMs}`;
    const summary = this.#summaries.get(key) ?? (await summarizeGzip(place));
    if (summary === undefined) return undefined;
    // Don't cache 'incomplete' for a file that was modified in the last second. The cache key contains the mtime. If
    // the writer finishes the file very quickly, the mtime could stay the same, and the cache would keep calling the
    // file incomplete.
    if (summary !== 'incomplete' || this.#clock.wallMs() - place.modifiedMs > 1_000) this.#summaries.set(key, summary);
    return summary === 'incomplete' ? summary : openGzip(place, summary);
  }

  /** Logs a problem, once per path and message. */
  warn(path: string, problem: unknown): void {
    const text = problem instanceof Error ? `it can't be read (${problem.message})` : String(problem);
    if (this.#warned.has(path + text)) return;
    this.#warned.set(path + text, true);
    this.#logger.warn({ path }, `a path is skipped for now: ${text}`);
  }

  #leaveFile(source: Source, state: SavedSource['state']): void {
    this.close(source);
    source.saved.state = state;
    source.isLive = false;
    source.changedMs = this.#clock.monotonicMs();
    this.changed(source);
  }

  #remove(source: Source): void {
    const { group } = source.saved;
    const others = this.groups.get(group)!.filter((each) => each !== source);
    if (others.length === 0) this.groups.delete(group);
    else this.groups.set(group, others);
  }

  #insert(source: Source): void {
    const { group } = source.saved;
    this.groups.set(group, [...(this.groups.get(group) ?? []), source]);
  }
}
