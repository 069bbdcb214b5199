/**
 * Lists the files to follow, and their rotated files. A *group* is a followed name, such as app.log, with the files that
 * rotation makes of it: app.log.1, app.log-20300131, app.log.2.gz, app-2030-01-31.log, app.1.log.
 */
import { type FileInfo, fileInfo, listFolder } from '../runtime/node/log-files.js';

/** Which files to follow. All paths are absolute. */
export interface Selection {
  /** The folders that can contain matching files. Calls `failed` for a folder that can't be read. */
  folders(failed: (path: string, error: unknown) => void): Iterable<string>;
  matches(path: string): boolean;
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
export const folderOf = (path: string): string => path.slice(0, path.lastIndexOf('/')) || '/';
const inFolder = (folder: string, name: string): string => (folder === '/' ? `/${name}` : `${folder}/${name}`);

/** `isGroup` says whether a path is the name of a group that is already followed. */
export function listFiles(
  selection: Selection,
  isGroup: (path: string) => boolean,
  failed: (path: string, error: unknown) => void,
): Found[] {
  const found: Found[] = [];
  const guarded = <T>(path: string, work: (path: string) => T): T | undefined => {
    try {
      return work(path);
    } catch (error) {
      failed(path, error);
      return undefined;
    }
  };
  const namesIn = (folder: string): Set<string> =>
    new Set(guarded(folder, listFolder)?.flatMap(({ name, kind }) => (kind === 'folder' ? [] : name)));
  for (const folder of selection.folders(failed)) {
    const own = namesIn(folder);
    const isFollowed = (name: string, mayBeAbsent: boolean): boolean =>
      (mayBeAbsent || own.has(name) || isGroup(inFolder(folder, name))) && selection.matches(inFolder(folder, name));
    const add = (from: string, names: ReadonlySet<string>): void => {
      for (const name of names) {
        const plain = isGzip(name) ? name.slice(0, -3) : name;
        // While both exist, the compressed file may be incomplete.
        if (unreadable.test(name) || (plain !== name && names.has(plain))) continue;
        const path = inFolder(from, name);
        const isSelected = from === folder && selection.matches(path);
        const isOwn = from === folder && (isSelected || (plain !== name && selection.matches(inFolder(from, plain))));
        const bySuffix = basesOf(plain).find((base) => isFollowed(base, logName.test(base)));
        const isRotated = (base: string): boolean => base !== plain && !isGroup(inFolder(folder, plain));
        const byInfix = [plain.replace(infix, '$1')].find((base) => isRotated(base) && isFollowed(base, false));
        const base = bySuffix ?? byInfix ?? (isOwn ? plain : undefined);
        const info = base === undefined ? undefined : guarded(path, fileInfo);
        if (info === undefined) continue;
        const group = inFolder(folder, base!);
        // worker.1.log may be a log of its own beside worker.log.
        const reported = isOwn && bySuffix === undefined ? inFolder(folder, plain) : group;
        found.push({ ...info, group, name: reported, isLive: path === group, isSelected });
      }
    };
    add(folder, own);
    const { oldFolder } = selection;
    if (oldFolder === undefined) continue;
    const old = oldFolder.startsWith('/') ? oldFolder : inFolder(folder, oldFolder);
    if (old !== folder) add(old, namesIn(old));
  }
  return found;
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
