/**
 * Lists the files to follow, and their rotated files. A *group* is a followed name, such as app.log, with the files that
 * rotation makes of it: app.log.1, app.log-20300131, app.log.2.gz, app-2030-01-31.log, app.1.log.
 */

import { type FileInfo, fileInfo, type Listed, linkTarget, listFolder } from '../runtime/node/log-files.js';
import { parentOf } from '../runtime/whole-file.js';

/** Which files to follow. All paths are absolute. */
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
  /** The path of the group's followed name. */
  readonly group: string;
  /** The path under which its lines are reported. */
  readonly name: string;
  /** False for a rotated file. */
  readonly isLive: boolean;
  /** True if the selection names this very file. */
  readonly isSelected: boolean;
}

const suffix = /[._-](?:\d[\dT_.:-]*|old|bak|tmp)$/;
const infix = /(?:[._-]\d{4}-?\d\d-?\d\d[\dT_.:-]*|\.\d+)(\.[a-z]+)$/i;
/** With a suffix, such a name is a rotated file even while the log itself is absent. */
const logName = /\.(?:log|txt|out|json)$/;
const unreadable = /\.(?:bz2|xz|zst|zip|lz4|lzma|7z|Z)$/;

export const isGzip = (path: string): boolean => path.endsWith('.gz');
export const nameOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);
const inFolder = (folder: string, name: string): string => (folder === '/' ? `/${name}` : `${folder}/${name}`);

/** The files of one folder that can be read. */
class Listing {
  /** Each name, and the same without .gz. */
  readonly names = new Map<string, string>();
  readonly links = new Set<string>();
  #byBase: Map<string, string[]> | undefined;

  constructor(folder: string, entries: readonly Listed[], selection: Selection) {
    const all = new Set(entries.map(({ name }) => name));
    for (const { name, kind } of entries) {
      const plain = isGzip(name) ? name.slice(0, -3) : name;
      // While both exist, the compressed file may be incomplete.
      if (kind === 'folder' || unreadable.test(name) || (plain !== name && all.has(plain))) continue;
      if (selection.isExcluded?.(inFolder(folder, name)) === true) continue;
      this.names.set(name, plain);
      if (kind === 'link') this.links.add(name);
    }
  }

  /** Returns the names that rotation may have made of the name `log`. */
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

/** `followed` has the groups that are already followed. */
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
  // Without its log, old/app.log.1 was probably moved from the folder of another app.log.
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
    // A pattern may also name a file in the folder for old files. It still belongs to the log that it was rotated from.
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
  /** Adds the rotated files of `log` that are in `folder`, and those in its folder for old files. */
  const addRotated = (group: string, log: string, folder?: string): void => {
    const { oldFolder } = selection;
    const old = oldFolder === undefined || oldFolder.startsWith('/') ? oldFolder : inFolder(parentOf(log), oldFolder);
    for (const each of new Set([folder, old === parentOf(log) ? undefined : old])) {
      if (each === undefined) continue;
      for (const name of listingOf(each).rotatedFrom(nameOf(log))) add(inFolder(each, name), group, group, false);
    }
  };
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
      const isRotated = (base: string): boolean => base !== plain && !isGroup(inFolder(folder, plain));
      const byInfix = [plain.replace(infix, '$1')].find((base) => isRotated(base) && isFollowed(base, false));
      const base = bySuffix ?? byInfix ?? (isOwn ? plain : undefined);
      if (base === undefined) continue;
      const group = inFolder(folder, base);
      const target = path === group && listing.links.has(name) ? linkTarget(path) : undefined;
      // The target is followed under its own name.
      if (target !== undefined && selection.matches(target)) continue;
      if (target !== undefined) addRotated(group, target, parentOf(target));
      // worker.1.log may be a log of its own beside worker.log.
      add(path, group, isOwn && bySuffix === undefined ? inFolder(folder, plain) : group, isSelected);
      groups.add(group);
    }
    for (const group of groups) addRotated(group, group);
  }
  for (const group of selection.oldFolder === undefined ? [] : followed.keys()) {
    // The log itself is absent at the moment.
    if (!listingOf(parentOf(group)).names.has(nameOf(group)) && selection.matches(group)) addRotated(group, group);
  }
  return [...found.values()];
}

/** Returns the rotated files of `log` in its folder that are compressed in a format that isn't read. */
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

/** Returns the names that `name` may have had before rotation added a suffix, shortest first. */
function basesOf(name: string): string[] {
  const match = suffix.exec(name);
  if (match === null) return [];
  // The log's own name may end with digits: 10.0.0.7.1 is a rotated file of 10.0.0.7.
  return [...match[0].matchAll(/[._-]/g)].map(({ index }) => name.slice(0, match.index + index));
}

/** Looks for a file that was renamed to any other name in one of `folders`. */
export function findInode(folders: readonly string[], device: string, inode: string): FileInfo | undefined {
  for (const folder of new Set(folders)) {
    for (const { name, kind } of listFolder(folder)) {
      const info = kind === 'other' ? fileInfo(inFolder(folder, name)) : undefined;
      if (info?.inode === inode && info.device === device) return info;
    }
  }
  return undefined;
}
