/**
 * Keeps the files that a running backup still needs. The broker deletes files as usual, but a needed file is moved to
 * the folder `backup-held` instead. That folder is removed when the backup ends, or else at the next start.
 *
 * Open files are not wrapped, so reads and writes cost the same as without this class.
 */
import { busy, type TaskdError } from '../../../base/errors.js';
import { FileError, type FileHandle, type Files } from '../../../runtime/files.js';
import { makeSubfolder, parentOf } from '../../../runtime/whole-file.js';
import { isMissing } from '../artifacts/artifact-files.js';

export const heldName = 'backup-held';

export const backupIsRunning = (): TaskdError => busy('a backup is running, and still needs the old files', 1_000);

/** The files of one backup. All paths are absolute. */
export class Hold {
  /** Single files to keep. */
  readonly paths: Set<string> = new Set();
  /** Folders in which all files are kept, also those in their direct subfolders. */
  readonly folders: Set<string> = new Set();
  readonly #files: Files;
  readonly #heldFolder: string;
  /** The new path of each kept file, once it is there. Undefined if the file could not be moved. */
  readonly #moved = new Map<string, Promise<string | undefined>>();
  /** The same for renamed folders. A deleted topic's folder is renamed to a path in the trash. */
  readonly #renamed = new Map<string, Promise<string | undefined>>();
  #moves = 0;

  constructor(files: Files, dataFolder: string) {
    this.#files = files;
    this.#heldFolder = `${dataFolder}/${heldName}`;
  }

  /** True if the backup takes up disk space. */
  get hasFiles(): boolean {
    return this.#moved.size > 0;
  }

  /** Returns the names in a folder, including those of kept files. A missing folder is empty. */
  async list(folder: string): Promise<string[]> {
    const entries = await this.#files.list(folder).catch((error: unknown) => {
      if (isMissing(error)) return [];
      throw error;
    });
    const names = new Set(entries.map(({ name }) => name));
    for (const path of this.#moved.keys()) {
      if (path.startsWith(`${folder}/`)) names.add(path.slice(folder.length + 1).split('/')[0]!);
    }
    return [...names];
  }

  /**
   * Opens a file, wherever it is now. Returns undefined if it doesn't exist, or if its deletion began before this hold.
   * Rejects if it could not be kept.
   */
  async open(path: string): Promise<FileHandle | undefined> {
    try {
      return await this.#files.open(path, 'background');
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
    let now = await this.#moved.get(path);
    for (const [from, renamed] of this.#renamed) {
      const to = path.startsWith(`${from}/`) ? await renamed : undefined;
      if (to !== undefined) now ??= to + path.slice(from.length);
    }
    if (now !== undefined) return this.#files.open(now, 'background');
    if (this.#moved.has(path)) throw new FileError('ENOENT', path);
    return undefined;
  }

  /** Takes the place of `Files.remove`. */
  async remove(path: string): Promise<void> {
    const earlier = this.#moved.get(path);
    const folder = parentOf(path);
    const isNeeded = this.paths.has(path) || this.folders.has(folder) || this.folders.has(parentOf(folder));
    if (earlier !== undefined || !isNeeded) {
      await earlier;
      return this.#files.remove(path);
    }
    const moving = this.#move(path);
    this.#moved.set(
      path,
      moving.catch((error: unknown) => {
        // The file was absent already, so it is neither kept nor lost.
        if (isMissing(error)) this.#moved.delete(path);
        return undefined;
      }),
    );
    await moving;
  }

  /** Returns the file's new path. If the move fails, as on a full disk, the backup fails, but not the deletion. */
  async #move(path: string): Promise<string | undefined> {
    const to = `${this.#heldFolder}/${this.#moves++}`;
    const moving = makeSubfolder(this.#files, this.#heldFolder).then(() => this.#files.rename(path, to));
    const moved = await outcome(moving, to);
    if (moved === undefined) await this.#files.remove(path);
    return moved;
  }

  /** Takes the place of `Files.rename`. */
  rename(from: string, to: string): Promise<void> {
    // A blanked segment may lack records that were above the log's start when the cut was taken.
    if (this.paths.has(to) && to.endsWith('.log')) return Promise.reject(backupIsRunning());
    const renaming = this.#files.rename(from, to);
    if (to.includes('/trash/')) this.#renamed.set(from, outcome(renaming, to));
    return renaming;
  }

  /** Deletes the kept files, also those of earlier holds. Don't call `remove` afterwards. */
  async release(): Promise<void> {
    await Promise.all(this.#moved.values());
    if (await this.#files.exists(this.#heldFolder)) await this.#files.removeFolder(this.#heldFolder);
  }
}

function outcome(renaming: Promise<void>, to: string): Promise<string | undefined> {
  return renaming.then(
    () => to,
    () => undefined,
  );
}

/** Returns `files`, but with deletions and renames that go through the current hold, if there is one. */
export function heldFiles(files: Files, hold: () => Hold | undefined): Files {
  return {
    get backgroundReads() {
      return files.backgroundReads;
    },
    open: (path, mode) => files.open(path, mode),
    list: (folder) => files.list(folder),
    exists: (path) => files.exists(path),
    makeFolder: (path) => files.makeFolder(path),
    rename: (from, to) => (hold() ?? files).rename(from, to),
    remove: (path) => (hold() ?? files).remove(path),
    removeFolder: (path) => files.removeFolder(path),
    syncFolder: (folder) => files.syncFolder(folder),
    lock: (folder) => files.lock(folder),
    space: (path) => files.space(path),
    folderBytes: (folder, bytesMax) => files.folderBytes(folder, bytesMax),
  };
}
