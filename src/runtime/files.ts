/**
 * How to open a file:
 * - `read`: an existing file, for reading.
 * - `background`: like `read`, for reads that are not urgent. These reads are throttled so that they don't delay syncs;
 *   see `read-pace.ts`.
 * - `write`: an existing file, for reading and writing.
 * - `create`: a new file, for reading and writing. Fails if the file exists.
 * - `through`: like `write`, but a write returns only when its bytes are on disk (O_DSYNC on Linux).
 */
export type OpenMode = 'read' | 'background' | 'write' | 'create' | 'through';

/** An open file. All positions and lengths are in bytes. Operations on one file may overlap and run in any order. */
export interface FileHandle {
  /** True for mode `through`. */
  readonly isThrough: boolean;
  /**
   * Fills the buffer with the file's bytes, starting at `position`, and returns the number of bytes read. A short read
   * happens only at the end of the file.
   */
  read(into: Uint8Array, position: number): Promise<number>;
  /**
   * Writes `chunks` one after another from `position`. When the promise resolves, the bytes are in the page cache, but
   * perhaps not on disk.
   *
   * With `isThrough`, the written bytes and the resulting file size are durable once the promise resolves. The rest of
   * the file is not necessarily synced.
   *
   * After a rejection, the file may contain any part of the bytes. After ENOSPC, it is safe to write the same bytes
   * again. After any other error, the caller must stop using the file, as after a failed `dataSync`.
   */
  write(chunks: readonly Uint8Array[], position: number): Promise<void>;
  /**
   * Resolves when the file's bytes and size are on disk. After a rejection, never sync the file again. The kernel
   * reports a failed write only once, so the next sync could succeed although data was lost.
   */
  dataSync(): Promise<void>;
  truncate(length: number): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/** Statistics of a process's background reads. */
export interface BackgroundReadStats {
  readonly bytes: number;
  /** Number of reads that have not begun yet. */
  readonly waiting: number;
  /** Total time that reads have waited before they began. */
  readonly waitedMs: number;
  /**
   * Current rate limit for all background reads together. 0 means no limit, which applies when there were no recent
   * syncs.
   */
  readonly bytesPerSecondMax: number;
}

export const noBackgroundReads: BackgroundReadStats = { bytes: 0, waiting: 0, waitedMs: 0, bytesPerSecondMax: 0 };

/** Exclusive access to a folder, until `release` or the end of the process. */
export interface FolderLock {
  release(): Promise<void>;
}

export interface Space {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** Undefined if the number of files is not limited. */
  readonly inodes?: { readonly free: number; readonly total: number };
}

export interface FolderEntry {
  readonly name: string;
  readonly isFolder: boolean;
}

/**
 * The file system. Paths are absolute. Join names with `/`, which Windows accepts too.
 *
 * The content of a file is durable after `dataSync`. The creation, renaming or removal of a file is durable after
 * `syncFolder` for its folder. Before that, a power loss may undo the change. All errors are `FileError`s.
 */
export interface Files {
  readonly backgroundReads: BackgroundReadStats;
  open(path: string, mode: OpenMode): Promise<FileHandle>;
  /** Returns the entries sorted by name, without the files that `lock` and the Finder of macOS create. */
  list(folder: string): Promise<FolderEntry[]>;
  exists(path: string): Promise<boolean>;
  /** Creates the folder and its missing parents. Does nothing if the folder exists. */
  makeFolder(path: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Removes a folder with all its contents. */
  removeFolder(path: string): Promise<void>;
  syncFolder(folder: string): Promise<void>;
  /**
   * Locks the folder for this process. Rejects with code `LOCKED` while another process holds it, and with `NO_LOCKS` if
   * the system offers no way to lock this folder.
   */
  lock(folder: string): Promise<FolderLock>;
  /** Measures the file system that contains `path`. */
  space(path: string): Promise<Space>;
  /**
   * Adds up the sizes of the files in a folder and its subfolders, up to `bytesMax`. What can't be read counts as empty,
   * so this never rejects.
   */
  folderBytes(folder: string, bytesMax: number): Promise<number>;
}

export type FileErrorCode =
  'ENOENT' | 'EEXIST' | 'EACCES' | 'ENOSPC' | 'EIO' | 'EMFILE' | 'ENOTDIR' | 'EROFS' | 'LOCKED' | 'NO_LOCKS' | 'OTHER';

/** An error of the file system. For rare errors, `code` is `OTHER`, and `cause` has the details. */
export class FileError extends Error {
  override readonly name = 'FileError';
  readonly code: FileErrorCode;
  readonly path: string;

  constructor(code: FileErrorCode, path: string, cause?: unknown) {
    const shown = code === 'OTHER' && cause instanceof Error && 'code' in cause ? cause.code : code;
    super(`${shown}: ${path}`, cause === undefined ? undefined : { cause });
    this.code = code;
    this.path = path;
  }
}
