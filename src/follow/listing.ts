/**
 * Lists the files to follow, and their rotated files. A *group* is a live log file, such as app.log, together with its
 * rotated files: app.log.1, app.log-20300131, app.log.2.gz, app-2030-01-31.log, app.1.log.
 */

import { type FileInfo, fileInfo, type Listed, linkTarget, listFolder } from '../runtime/node/log-files.js';
import { parentOf } from '../runtime/whole-file.js';

/** Which files to follow. All paths are absolute, and have / between their names, also on Windows. */
export interface Selection {
  /** The folders that can contain matching files. Calls `failed` for a folder that can't be read. */
  folders(failed: (path: string, error: unknown) => void): Iterable<string>;
  matches(path: string): boolean;
  /** True for a file that must not be read, even as a rotated file. */
  isExcluded?(path: string): boolean;
  /** Where rotated files are moved, like logrotate's `olddir`. Absolute, or relative to the folder of the log. */
  readonly oldFolder?: string | undefined;
}

export interface Found extends FileInfo {
  /** The path of the group's live file. */
  readonly group: string;
  /** The path under which this file's lines are reported. Usually it equals `group`, even for a rotated file. */
  readonly name: string;
  /** False for a rotated file. */
  readonly isLive: boolean;
  /** True if the selection matches this file's own path. */
  readonly isSelected: boolean;
}

const suffix = /[._-](?:\d[\dT_.:-]*(?:\dZ)?|old|bak|tmp)$/;
/**
 * A date or number before the extension. pm2-logrotate puts two underscores before the date, and log4j's examples put
 * the year last.
 */
const infix = /(?:(?:__|[._-])(?:\d{4}(?:-?\d\d-?|_\d\d_|\.\d\d\.)\d\d|\d\d-\d\d-\d{4})[\dT_.:-]*Z?|\.\d+)(\.[a-z]+)$/i;
/**
 * Typical log extensions. A name like app.log.1, with one of these extensions and then a rotation suffix, counts as a
 * rotated file even if app.log doesn't exist.
 */
const logName = /\.(?:log|txt|out|json)$/;
const unreadable = /\.(?:bz2|xz|zst|zip|lz4|lzma|7z|Z)$/;

export const isGzip = (path: string): boolean => path.endsWith('.gz');
export const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
const inFolder = (folder: string, name: string): string =>
  /^(?:[a-z]:)?\/$/i.test(folder) ? folder + name : `${folder}/${name}`;

/** The readable files in one folder. */
class Listing {
  /** Maps each file name to that name without .gz. */
  readonly names = new Map<string, string>();
  readonly links = new Set<string>();
  #byBase: Map<string, string[]> | undefined;

  constructor(folder: string, entries: readonly Listed[], selection: Selection) {
    const all = new Set(entries.map(({ name }) => name));
    for (const { name, kind } of entries) {
      const plain = isGzip(name) ? name.slice(0, -3) : name;
      // Skip a .gz file while the uncompressed file still exists, because compression may not have finished.
      if (kind === 'folder' || unreadable.test(name) || (plain !== name && all.has(plain))) continue;
      if (selection.isExcluded?.(inFolder(folder, name)) === true) continue;
      this.names.set(name, plain);
      if (kind === 'link') this.links.add(name);
    }
  }

  /** Returns the names in this folder that look like rotated files of `log`. */
  rotatedFrom(log: string): readonly string[] {
    if (this.#byBase === undefined) {
      this.#byBase = new Map();
      for (const [name, plain] of this.names) {
        for (const base of logsOf(plain)) {
          if (base !== name) this.#byBase.set(base, [...(this.#byBase.get(base) ?? []), name]);
        }
      }
    }
    return this.#byBase.get(log) ?? [];
  }
}

/**
 * Lists the selected files and their rotated files. The keys of `followed` are the groups that are already followed,
 * each identified by the path of its live file.
 */
export function listFiles(
  selection: Selection,
  followed: ReadonlyMap<string, unknown>,
  failed: (path: string, error: unknown) => void,
): Found[] {
  const found = new Map<string, Found>();
  const isGroup = (path: string): boolean => followed.has(path);
  const guarded = <T>(path: string, work: (path: string) => T): T | undefined => {
    try {
      return work(path);
    } catch (error) {
      failed(path, error);
      return undefined;
    }
  };
  // The file names of the followed logs. Suppose that app.log is followed, and old/app.log.1 exists but old/app.log
  // doesn't. Then old/app.log.1 was probably rotated from app.log, and should not start a new group.
  const followedNames = new Set(Array.from(followed.keys(), nameOf));
  const listings = new Map<string, Listing>();
  const listingOf = (folder: string): Listing => {
    if (!listings.has(folder)) listings.set(folder, new Listing(folder, guarded(folder, listFolder) ?? [], selection));
    return listings.get(folder)!;
  };
  const add = (path: string, group: string, name: string, isSelected: boolean): void => {
    const info = guarded(path, fileInfo);
    if (info === undefined && path.includes('\ufffd')) failed(path, 'its name is not UTF-8: rename it');
    if (info === undefined) return;
    // A file in `oldFolder` can be found twice: as a rotated file of a log, and because the selection matches its own
    // path. Keep such a file in the group of the log that it was rotated from.
    const other = found.get(path);
    if (other !== undefined && parentOf(group) === parentOf(path)) found.set(path, { ...other, isSelected });
    else
      found.set(path, {
        ...info,
        group,
        name,
        isLive: path === group,
        isSelected: isSelected || other?.isSelected === true,
      });
  };
  /** Returns the rotated files of `log` that are in `folder` or in `selection.oldFolder`. */
  const rotatedOf = (log: string, folder?: string): string[] => {
    const { oldFolder } = selection;
    const old =
      oldFolder === undefined || /^(?:[a-z]:)?\//i.test(oldFolder) ? oldFolder : inFolder(parentOf(log), oldFolder);
    const folders = [...new Set([folder, old === parentOf(log) ? undefined : old])].filter(
      (each) => each !== undefined,
    );
    return folders.flatMap((each) =>
      listingOf(each)
        .rotatedFrom(nameOf(log))
        .map((name) => inFolder(each, name)),
    );
  };
  const addRotated = (group: string, log: string, folder?: string): void => {
    for (const path of rotatedOf(log, folder)) add(path, group, group, false);
  };
  /** True if a file like worker.1.log has rotated files of its own. Then it is not a rotated file of worker.log. */
  const hasRotated = (folder: string, name: string): boolean =>
    rotatedOf(inFolder(folder, name), folder).some((path) => nameOf(path) !== `${name}.gz`);
  for (const folder of selection.folders(failed)) {
    const listing = listingOf(folder);
    const groups = new Set<string>();
    const isFollowed = (name: string, mayBeAbsent: boolean): boolean =>
      (mayBeAbsent || listing.names.has(name) || isGroup(inFolder(folder, name))) &&
      selection.matches(inFolder(folder, name));
    for (const [name, plain] of listing.names) {
      const path = inFolder(folder, name);
      const isSelected = selection.matches(path);
      const isOwn = isSelected || (plain !== name && selection.matches(inFolder(folder, plain)));
      const bySuffix = basesOf(plain).find((base) =>
        isFollowed(base, logName.test(base) && (isOwn || !followedNames.has(base))),
      );
      const isRotated = (base: string): boolean =>
        base !== plain && !isGroup(inFolder(folder, plain)) && !(isOwn && hasRotated(folder, plain));
      const byInfix = [plain.replace(infix, '$1')].find((base) => isRotated(base) && isFollowed(base, false));
      const base = bySuffix ?? byInfix ?? (isOwn ? plain : undefined);
      if (base === undefined) continue;
      const group = inFolder(folder, base);
      const target = path === group && listing.links.has(name) ? linkTarget(path) : undefined;
      // Skip a symlink whose target is selected too. The target is followed under its own name.
      if (target !== undefined && selection.matches(target)) continue;
      if (target !== undefined) addRotated(group, target, parentOf(target));
      // If a file like worker.1.log is itself selected, report its lines under its own name. It could be a separate
      // log, and not a rotated file of worker.log.
      add(path, group, isOwn && bySuffix === undefined ? inFolder(folder, plain) : group, isSelected);
      groups.add(group);
    }
    for (const group of groups) addRotated(group, group);
  }
  for (const group of selection.oldFolder === undefined ? [] : followed.keys()) {
    // Look in `oldFolder` for rotated files even while the live file is missing.
    if (!listingOf(parentOf(group)).names.has(nameOf(group)) && selection.matches(group)) addRotated(group, group);
  }
  return [...found.values()];
}

/** Returns the rotated files next to `log` that use an unsupported compression format. */
export function unreadableFiles(log: string): FileInfo[] {
  const folder = parentOf(log);
  return listFolder(folder)
    .filter(({ name }) => unreadable.test(name) && logsOf(name.replace(unreadable, '')).has(nameOf(log)))
    .flatMap(({ name }) => fileInfo(inFolder(folder, name)) ?? []);
}

/** Returns the names of the logs to which the uncompressed file `name` may belong. */
function logsOf(name: string): Set<string> {
  return new Set([...basesOf(name), name.replace(infix, '$1'), name]);
}

/**
 * Treats `name` as a rotated file, and returns the possible names of its log, shortest first. Recognises only a
 * rotation suffix, as in app.log.1, and not a number or date before the extension, as in app.1.log.
 */
function basesOf(name: string): string[] {
  const match = suffix.exec(name);
  if (match === null) return [];
  // Any separator in the match can be the start of the suffix, because the log's own name can end with digits. For
  // example, 10.0.0.7.1 is a rotated file of the log 10.0.0.7.
  return [...match[0].matchAll(/[._-]/g)].map(({ index }) => name.slice(0, match.index + index));
}

/** Searches `folders` for the file with this device and inode. This finds a renamed file, whatever its new name is. */
export function findInode(folders: readonly string[], device: string, inode: string): FileInfo | undefined {
  for (const folder of new Set(folders)) {
    for (const { name, kind } of listFolder(folder)) {
      const info = kind === 'other' ? fileInfo(inFolder(folder, name)) : undefined;
      if (info?.inode === inode && info.device === device) return info;
    }
  }
  return undefined;
}
