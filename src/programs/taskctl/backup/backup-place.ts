/** Checks whether the folder for a backup is inside a data folder, or on its disk. */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, relative, sep } from 'node:path';
import { invalid } from '../../../base/errors.js';
import { decodeMeta, metaFileBytesMax } from '../../../storage/log/meta-file.js';

/** The subfolders of a data folder in which taskd creates and removes files. */
const managed = ['data', 'history', 'artifacts'];

/**
 * Throws INVALID if the absolute path `folder` is among the files of a data folder. Returns a warning if it is
 * elsewhere in a data folder, which in a container may be the only writable place, or on the file system of
 * `localData`, the folder in which a broker on this host may have its data.
 */
export function checkBackupPlace(folder: string, localData: string): string | undefined {
  const real = withoutLinks(folder);
  for (let parent = dirname(real); parent !== dirname(parent); parent = dirname(parent)) {
    if (!isDataFolder(parent)) continue;
    const place = `${folder} is inside the data folder ${parent}`;
    if (managed.includes(relative(parent, real).split(sep)[0]!)) {
      throw invalid(`${place}, among the files of taskd: choose a folder outside it`);
    }
    return sameDisk(place);
  }
  if (!isDataFolder(localData) || deviceOf(real) !== deviceOf(localData)) return undefined;
  return sameDisk(`${folder} is on the same file system as the data folder ${localData}`);
}

const sameDisk = (place: string): string =>
  `WARNING: ${place}, so it fills the same disk and is lost with it: move the backup elsewhere`;

/** The device that holds `path`, or would hold it if it were created. */
function deviceOf(path: string): number {
  return existsSync(path) || path === dirname(path) ? statSync(path).dev : deviceOf(dirname(path));
}

/** Resolves the links in an absolute path that need not exist. */
export function withoutLinks(path: string): string {
  if (existsSync(path)) return realpathSync(path);
  return path === dirname(path) ? path : join(withoutLinks(dirname(path)), basename(path));
}

function isDataFolder(folder: string): boolean {
  const path = join(folder, 'meta');
  try {
    const stats = statSync(path);
    return stats.isFile() && stats.size <= metaFileBytesMax && decodeMeta(readFileSync(path)) !== undefined;
  } catch {
    return false;
  }
}
