/**
 * Matches files to sources. A *source* is the content of one log file, which may be renamed or copied (source.ts). A
 * *group* is a live log file together with its rotated files (listing.ts). A *scan* has these steps:
 *
 * 1. List the files. If a file's device, inode and content match a known source, the file still holds that source.
 * 2. If a source's file is truncated or missing, look for a rotated file with the same content. If there is one,
 *    continue reading the source from that file.
 * 3. Classify the remaining files. A rotated file whose content is a prefix of a source is a *copy*, and isn't read.
 *    Any other file, rotated or live, holds a new source.
 * 4. List the files again. If a group has changed since step 1, a rotation is in progress. Discard that group's new
 *    sources, and retry in the next scan.
 */

import type { Clock } from '../runtime/clock.js';
import { type FileInfo, fileInfo, type LogFile, realPath } from '../runtime/node/log-files.js';
import { withSlashes } from '../runtime/node/slashes.js';
import { parentOf } from '../runtime/whole-file.js';
import { type Found, findInode, isGzip, listFiles, nameOf, type Selection, unreadableFiles } from './listing.js';
import { Source } from './source.js';
import type { Sources } from './sources.js';

/** How long to look for a copy of a truncated or missing file. Meanwhile, newer sources of the group aren't read. */
const soughtMs = 1_000;
/**
 * If a gzip file is incomplete, assume that it is still being written. Give up once it hasn't changed for this long.
 */
const incompleteMs = 10_000;
/** How long a source in the state `gone` is remembered, and how many of them in each group. */
const goneMsMax = 24 * 3_600_000;
const groupGoneMax = 16;
/**
 * A gone source is *absent* if its folder has no file of its group. The folder may return with all its files, for
 * example when a volume is mounted. So absent sources are remembered for longer. `absentMax` limits only the number of
 * those that are older than `goneMsMax`, in all groups together.
 */
const absentMsMax = 30 * 24 * 3_600_000;
const absentMax = 2_000;

/** When the follower was first started, and whether to skip the content that existed at that time. */
export interface Beginning {
  /**
   * When the follower was first started, on the wall clock. A rotated file that was last modified before this time is
   * ignored. Exception: it is read if the selection matches its own path and `skipsOld` is false.
   *
   * If the clock is set back to before this time, the value is lowered too. Otherwise newly rotated files would look
   * too old.
   */
  sinceMs: number;
  readonly skipsOld: boolean;
}

/** The result of steps 2 and 3 for one group. */
interface Proposal {
  readonly added: Source[];
  /** False if the result is unreliable, for example because a file changed meanwhile. The next scan tries again. */
  isSettled: boolean;
}

interface Opened {
  readonly found: Found;
  readonly file: LogFile;
  /** Set if an earlier scan classified this file as a copy. That scan created this source for it, with `isCopy` set. */
  readonly copy: Source | undefined;
}

const idOf = ({ device, inode }: Pick<FileInfo, 'device' | 'inode'>): string => `${device}:${inode}`;
const isOtherBirth = (a: number, b: number): boolean => a !== 0 && b !== 0 && a !== b;

export class Scanner {
  /** Number of files that matched the selection in the last scan. */
  selected = 0;
  readonly #clock: Clock;
  readonly #sources: Sources;
  readonly #selection: Selection;
  readonly #beginning: Beginning;
  /**
   * With `skipsOld`: the files that the first scan found, by group. Their existing content is skipped. A group's entry
   * is removed when a scan has added the group's sources (`#accept`). Undefined until that first scan.
   */
  #skipped: Map<string, readonly Found[]> | undefined;

  /** `isFirst` is true on the first start, and false after a restart. */
  constructor(clock: Clock, sources: Sources, selection: Selection, beginning: Beginning, isFirst: boolean) {
    this.#clock = clock;
    this.#sources = sources;
    this.#selection = selection;
    this.#beginning = beginning;
    this.#skipped = isFirst && beginning.skipsOld ? undefined : new Map();
  }

  /** Returns false if a group must be retried in the next scan. */
  async scan(): Promise<boolean> {
    this.#beginning.sinceMs = Math.min(this.#beginning.sinceMs, this.#clock.wallMs());
    const listed = this.#list();
    this.selected = listed.filter(({ isSelected }) => isSelected).length;
    const isFirst = this.#skipped === undefined;
    this.#skipped ??= new Map();
    const before = byGroup(listed);
    this.#splitGroups(before);
    const unknown = byGroup(await this.#recognise(listed));
    if (isFirst) for (const [group, files] of unknown) this.#skipped.set(group, files);
    const proposals = new Map<string, Proposal>();
    for (const { saved, isSought } of this.#sources.all())
      if (isSought) unknown.set(saved.group, unknown.get(saved.group) ?? []);
    for (const [group, files] of unknown)
      proposals.set(group, await this.#propose(group, files, before.get(group) ?? []));
    const after = proposals.size === 0 ? before : byGroup(this.#list());
    const namesOf = (files: readonly Found[] = []): string =>
      files
        .map((each) => `${each.path} ${idOf(each)}`)
        .sort()
        .join();
    let isComplete = true;
    for (const [group, { added, isSettled }] of proposals) {
      if (isSettled && namesOf(before.get(group)) === namesOf(after.get(group))) this.#accept(group, added);
      else {
        for (const source of added) this.#sources.close(source);
        isComplete = false;
        // The group's files may have returned, and not be matched to their sources yet.
        before.delete(group);
      }
    }
    this.#forgetOld(before);
    return isComplete;
  }

  #list(): Found[] {
    const sources = this.#sources;
    return listFiles(this.#selection, sources.groups, (path, error) => sources.warn(path, error));
  }

  /**
   * A file like worker.1.log is listed in the group of worker.log until it has rotated files of its own. Then this
   * moves its sources to its own group, so that steps 2 and 3 compare them with those files.
   */
  #splitGroups(listed: ReadonlyMap<string, unknown>): void {
    for (const source of this.#sources.all()) {
      const { group, name } = source.saved;
      if (name === group) continue;
      // `name` may be in another folder than `group`, if the log was first found under another path.
      const own = group.slice(0, -nameOf(group).length) + nameOf(name);
      if (own !== group && listed.has(own)) this.#sources.move(source, own);
    }
  }

  /** Step 1. Returns the files that hold no known source, and may hold a new one. */
  async #recognise(listed: readonly Found[]): Promise<Found[]> {
    const byId = new Map<string, Found>();
    // A file may be listed under several paths. Use the first live path, or else the first path. This keeps all files
    // of a log in one group, even if two paths lead to that log.
    for (const found of listed) {
      const other = byId.get(idOf(found));
      if (other === undefined || (found.isLive && !other.isLive)) byId.set(idOf(found), found);
    }
    const sources = this.#sources.all();
    // Inodes can be reused, so two sources can have the same inode. A source whose state is `found` is more likely to
    // be the right one, so match those first.
    for (const source of [...sources.filter(isFound), ...sources.filter((each) => !isFound(each))]) {
      const found = byId.get(idOf(source.saved));
      try {
        const isMoved = found !== undefined && found.group !== source.saved.group;
        // If the old and the new group have the same file name in different folders, they are the same log, now listed
        // under another path. So move the source to the new group. Do so even if the file was truncated, because its
        // copy will be listed in the new group.
        const isAlias = isMoved && nameOf(found.group) === nameOf(source.saved.group);
        if (isAlias && !isOtherBirth(found.bornMs, source.saved.bornMs)) this.#sources.move(source, found.group);
        const info = found ?? (isFound(source) ? this.#lookFor(source) : undefined);
        if (info === undefined || !(await this.#isStillIn(source, info))) continue;
        // If the file was renamed to the name of another followed log, move the source only once it is fully read.
        // Until then, it must stay in its old group, so that its lines are read before those of the file that has
        // replaced it.
        if (isMoved && !isAlias && source.unread === 0) {
          this.#sources.move(source, found.group);
          source.saved.name = found.name;
        }
        source.isLive = found?.isLive === true && found.group === source.saved.group;
      } catch (error) {
        this.#sources.warn(found?.path ?? source.saved.path, error);
      }
      byId.delete(idOf(source.saved));
    }
    const { sinceMs, skipsOld } = this.#beginning;
    return [...byId.values()].filter(({ size, isLive, isSelected, modifiedMs }) => {
      return size > 0 && (isLive || modifiedMs >= sinceMs || (isSelected && !skipsOld));
    });
  }

  /**
   * Looks for a source's file that is missing from the listing. Returns the file if it still exists, under any name.
   */
  #lookFor(source: Source): FileInfo | undefined {
    const { path, name, group, device, inode } = source.saved;
    source.isLive = false;
    if (![name, `${name}.gz`].some((each) => this.#selection.matches(each)) || this.#selection.isExcluded?.(path)) {
      // The selection has changed, and no longer includes this file. Remember the read position for a while, in case
      // the file is selected again.
      source.saved.size = source.saved.offset;
      this.#sources.giveUp(source, 'the file is no longer selected');
      return undefined;
    }
    if (!source.isListed) return undefined;
    const same = fileInfo(path);
    if (same !== undefined && idOf(same) === idOf(source.saved)) return same;
    const isDeleted = source.file?.state().isDeleted === true;
    const info = isDeleted
      ? undefined
      : findInode([path, source.saved.realPath, withSlashes(realPath(group))].map(parentOf), device, inode);
    if (info !== undefined) return info;
    if (source.file === undefined) this.#sources.detach(source, 'missing');
    else source.isListed = false;
    return undefined;
  }

  /**
   * Checks that the file `info`, which has the source's inode, still has the source's content. If so, updates the
   * source's path and size.
   */
  async #isStillIn(source: Source, info: FileInfo): Promise<boolean> {
    const sources = this.#sources;
    const { saved } = source;
    const wasFound = isFound(source);
    const isChanged = info.modifiedMs !== saved.modifiedMs || (!isGzip(info.path) && info.size !== saved.size);
    const isOther = isOtherBirth(info.bornMs, saved.bornMs) && source.file === undefined;
    source.isListed = true;
    if (wasFound && !isOther && !isChanged && info.path === saved.path) return true;
    if (saved.isCopy && wasFound && isChanged && !isOther && info.path === saved.path) {
      // This file was classified as a copy, but has changed since. Either copying hadn't finished, or it isn't a copy
      // at all. Forget it, so that it is classified again.
      sources.forget(source);
      return false;
    }
    if (isOther) {
      if (wasFound) sources.detach(source, 'missing');
      saved.inode = '';
      return false;
    }
    const file = source.file ?? (await sources.openFile(info));
    // The file was renamed after it was listed, so it can't be checked now. The next scan finds it.
    if (file === undefined) return true;
    if (file !== 'incomplete') sources.keep(source, file);
    if (file === 'incomplete' || (await source.compare(file)) !== 'same') {
      if (wasFound) sources.detach(source, 'truncated');
      sources.close(source);
      saved.inode = '';
      return false;
    }
    this.#attach(source, info, file);
    return true;
  }

  #attach(source: Source, { path, device, inode, bornMs, size }: FileInfo, file: LogFile): void {
    Object.assign(source.saved, { state: 'found', goneMs: 0, path, device, inode, bornMs });
    source.isListed = true;
    source.seen(file.state(), this.#clock.monotonicMs());
    // Use the size from the listing, which was measured before the content was compared. The file could have been
    // overwritten since the comparison, so its current size could be that of other content.
    source.saved.size = isGzip(path) ? source.size : size;
    source.isStale ||= source.unread > 0 || (source.saved.unused ?? 0) > 0;
    this.#sources.keep(source, file);
    this.#sources.changed(source);
  }

  /**
   * Steps 2 and 3 for one group. `listed` is all files of the group. `unknown` is the files that hold no known source.
   */
  async #propose(group: string, unknown: readonly Found[], listed: readonly Found[]): Promise<Proposal> {
    const proposal: Proposal = { added: [], isSettled: true };
    const own = this.#sources.groups.get(group) ?? [];
    const opened: Opened[] = [];
    try {
      const copies = own.some((source) => source.isSought && !source.saved.isCopy) ? own.filter(isCopy) : [];
      for (const found of listed) {
        const copy = copies.find((each) => isFound(each) && idOf(each.saved) === idOf(found));
        const file = copy !== undefined || unknown.includes(found) ? await this.#open(found, proposal) : undefined;
        if (file !== undefined) opened.push({ found, file, copy });
      }
      // Put the live file first. Sort the rest by descending size, so that an original comes before its shorter copies.
      opened.sort(
        (a, b) => Number(b.found.isLive) - Number(a.found.isLive) || b.file.state().size - a.file.state().size,
      );
      await this.#continueInCopies(own, opened);
      for (const each of opened.filter(({ copy }) => copy === undefined)) {
        if (await this.#add(group, each, proposal)) opened.splice(opened.indexOf(each), 1);
      }
      // Check that no live file was truncated since step 1. If one was, its rotated copy no longer matches it, so step
      // 3 could have mistaken that copy for a new source.
      for (const source of [...own, ...proposal.added].filter(({ isLive }) => isLive)) {
        const file = await this.#sources.fileOf(source);
        if (file === undefined || (await source.compare(file)) !== 'same') proposal.isSettled = false;
      }
    } catch (error) {
      this.#sources.warn(group, error);
      proposal.isSettled = false;
    }
    for (const { file } of opened) file.close();
    return proposal;
  }

  async #open(found: Found, proposal: Proposal): Promise<LogFile | undefined> {
    try {
      const file = await this.#sources.openFile(found);
      if (file !== 'incomplete' && file !== undefined) return file;
      if (file === undefined || Math.abs(this.#clock.wallMs() - found.modifiedMs) < incompleteMs)
        proposal.isSettled = false;
      else this.#sources.warn(found.path, 'it is not a complete gzip file');
    } catch (error) {
      this.#sources.warn(found.path, error);
    }
    return undefined;
  }

  /** Step 2. Removes each file from `opened` that it assigns to a source. */
  async #continueInCopies(own: readonly Source[], opened: Opened[]): Promise<void> {
    const withoutFile = own.filter((source) => !isFound(source)).reverse();
    withoutFile.sort((a, b) => Number(isCopy(a)) - Number(isCopy(b)));
    // First look for a copy that contains everything we have read (`same`). Only then accept one that ends before our
    // read position (`shorter`). A shorter copy is possible if rotation copies a file and then truncates the original.
    // Lines written between those two steps are not in the copy, but we may have read them.
    for (const wanted of ['same', 'shorter']) {
      for (const source of withoutFile) {
        const { saved } = source;
        for (const each of isFound(source) || (wanted === 'shorter' && saved.state !== 'truncated') ? [] : opened) {
          const { found, file, copy } = each;
          // A live file matches only if it has the same inode and creation time. Ignore the device number, which can
          // change after a remount.
          if (found.isLive && (found.inode !== saved.inode || isOtherBirth(found.bornMs, saved.bornMs))) continue;
          if ((copy !== undefined && saved.isCopy) || (await source.compare(file)) !== wanted) continue;
          const { size } = file.state();
          if (saved.isCopy && size !== saved.size) continue;
          this.#sources.lose(source, size, "the file was truncated, and its rotated copy lacks the file's last bytes");
          if (size < saved.offset) await source.skipTo(file, size);
          saved.head = saved.head.slice(0, size - saved.start);
          if (copy !== undefined) this.#sources.forget(copy);
          this.#attach(source, found, file);
          source.isLive = found.isLive;
          opened.splice(opened.indexOf(each), 1);
          break;
        }
      }
    }
  }

  /** Step 3. Creates a source for the file. Returns false if it creates none: the file is empty or in UTF-16. */
  async #add(group: string, { found, file }: Opened, { added }: Proposal): Promise<boolean> {
    const source = await Source.of(file, found, this.#clock.monotonicMs());
    if (source === undefined) return false;
    const { saved } = source;
    if (/^(?:\xff\xfe|\xfe\xff)/.test(saved.head)) {
      this.#sources.warn(found.path, 'it is in UTF-16, which is not supported: write the file in UTF-8');
      return false;
    }
    for (const original of found.isLive ? [] : [...(this.#sources.groups.get(group) ?? []), ...added]) {
      const { head } = original.saved;
      if (!isFound(original) || !(head.startsWith(saved.head) || saved.head.startsWith(head))) continue;
      const own = await this.#sources.fileOf(original);
      saved.isCopy ||= own !== undefined && (await original.hasCopy(own, file));
    }
    const isSame = (each: Found): boolean => idOf(each) === idOf(found) && each.bornMs === found.bornMs;
    const skipped = this.#skipped?.get(group)?.find(isSame)?.size;
    if (saved.isCopy) await source.skipTo(file, saved.size);
    else if (skipped !== undefined && !isGzip(found.path)) await source.skipLines(file, Math.min(skipped, saved.size));
    source.isLive = found.isLive;
    this.#sources.keep(source, file);
    added.push(source);
    return true;
  }

  #accept(group: string, added: Source[]): void {
    added.sort((a, b) => Number(a.isLive) - Number(b.isLive) || a.saved.modifiedMs - b.saved.modifiedMs);
    for (const source of added) this.#sources.add(source);
    this.#skipped?.delete(group);
    for (const source of this.#sources.groups.get(group) ?? []) {
      if (!source.isSought || this.#clock.monotonicMs() - source.changedMs < soughtMs) continue;
      const what = source.saved.state === 'truncated' ? 'was truncated' : 'has disappeared';
      this.#sources.giveUp(source, `the file ${what}, and no copy was found`);
      if (!source.saved.isCopy) this.#warnOfUnreadable(source);
    }
  }

  /** Warns about rotated files that may hold the source's unread lines, but use an unsupported compression format. */
  #warnOfUnreadable({ saved }: Source): void {
    try {
      for (const { path, modifiedMs } of unreadableFiles(saved.group)) {
        // Skip a file unless it was modified after the last change that we saw in the source. The margin of 0.5 ms is
        // there because some compressors round the mtime.
        if (modifiedMs < saved.modifiedMs + 0.5 || this.#selection.isExcluded?.(path)) continue;
        this.#sources.warn(path, 'it may have unread lines, but only gzip is read: compress rotated files with gzip');
      }
    } catch (error) {
      this.#sources.warn(saved.group, error);
    }
  }

  /** `listed` has the files of each group whose scan was completed. */
  #forgetOld(listed: ReadonlyMap<string, readonly Found[]>): void {
    const nowMs = this.#clock.wallMs();
    const isOld = ({ saved }: Source): boolean => saved.goneMs < nowMs - goneMsMax;
    const absent: Source[] = [];
    for (const [group, own] of [...this.#sources.groups]) {
      const deleted: Source[] = [];
      for (const source of own.filter(({ saved }) => saved.state === 'gone')) {
        if (listed.get(group)?.some(({ path }) => parentOf(path) === parentOf(source.saved.path))) deleted.push(source);
        else if (isOld(source)) absent.push(source);
      }
      for (const [i, source] of deleted.entries()) {
        if (isOld(source) || i < deleted.length - groupGoneMax) this.#sources.forget(source);
      }
    }
    absent.sort((a, b) => b.saved.goneMs - a.saved.goneMs);
    for (const [i, source] of absent.entries()) {
      if (i >= absentMax || source.saved.goneMs < nowMs - absentMsMax) this.#sources.forget(source);
    }
  }
}

const isFound = ({ saved }: Source): boolean => saved.state === 'found';
const isCopy = ({ saved }: Source): boolean => saved.isCopy;

function byGroup(files: readonly Found[]): Map<string, Found[]> {
  return Map.groupBy(files, ({ group }) => group);
}
