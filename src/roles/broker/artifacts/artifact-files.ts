/**
 * Stores each artifact in the file `files/<number / 4096>/<hex digest>.<number>`. Each new file gets the next number.
 *
 * A file and its directory entry are synced before the artifact log refers to the file. A file is deleted only after
 * the log has recorded its removal. So at worst, a crash leaves *orphans*: files that the log doesn't refer to. After
 * each start, the broker puts new files into a new subfolder of `files`, and removes the orphans from the older
 * subfolders.
 */

import { digestOf, hexOf, newHasher } from '../../../base/digest.js';
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import { FileError, type FileHandle, type Files } from '../../../runtime/files.js';
import { hashFile, makeSubfolder, syncParents } from '../../../runtime/whole-file.js';
import type { ArtifactFile } from './artifact-table.js';

export const folderFiles = 4_096;
/** With replicas or a bucket, each term has its own range of this many file numbers. */
export const termNumbers: number = 2 ** 30;
/** Maximum number of concurrent file operations. The limit keeps threads free for syncing the partition logs. */
export const parallelMax = 8;
const namePattern = /^[0-9a-f]{64}\.(\d{1,16})$/;
export const folderPattern: RegExp = /^\d{1,13}$/;

export const folderNumber = (number: number): number => Math.floor(number / folderFiles);

export const artifactName = ({ digest, number }: ArtifactFile): string => `${hexOf(digest)}.${number}`;

/** Returns undefined if `name` is not the name of an artifact's file. */
export function numberInName(name: string): number | undefined {
  const match = namePattern.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export const isMissing = (error: unknown): boolean => error instanceof FileError && error.code === 'ENOENT';

/** Where the bytes of artifacts are: in a folder, or in a bucket. `ArtifactFiles` documents the methods. */
export type ArtifactContents = Pick<
  ArtifactFiles,
  'pathOf' | 'write' | 'adopt' | 'readRange' | 'readChecked' | 'isIntact' | 'remove' | 'removeOrphans'
>;

export class ArtifactFiles {
  readonly #files: Files;
  readonly #folder: string;
  readonly #root: string;
  #nextNumber = 1;
  /**
   * Numbers of the *unsettled* files, in ascending order. A new file is unsettled until the caller has either added it
   * to an `ArtifactTable` or abandoned it, and has called `settle`.
   */
  readonly #unsettled = new Set<number>();
  /** Numbers of the subfolders that existed when `open` was called. */
  #oldFolders: number[] = [];
  /** The newest folder. `created` resolves once it exists on disk. */
  #newest: { readonly number: number; readonly created: Promise<void> } | undefined;

  constructor(files: Files, folder: string) {
    this.#files = files;
    this.#folder = folder;
    this.#root = `${folder}/files`;
  }

  /** All files so far have lower numbers. */
  get nextNumber(): number {
    return this.#nextNumber;
  }

  /** Every file with a number below this one has already been added to an `ArtifactTable`, or never will be. */
  get settledBefore(): number {
    const [lowest = this.#nextNumber] = this.#unsettled;
    return lowest;
  }

  /**
   * Creates the root folders, and chooses the number of the next file. `numberMax` is the highest file number in the
   * log. `term` is the leader's term, if there are replicas.
   */
  async open(numberMax: number, term: number | undefined): Promise<void> {
    for (const folder of [this.#folder, this.#root]) await makeSubfolder(this.#files, folder);
    await syncParents(this.#files, this.#root);
    const names = (await this.#files.list(this.#root)).map(({ name }) => name);
    this.#oldFolders = names.filter((name) => folderPattern.test(name)).map(Number);
    // Numbering continues after the highest existing folder, but ignores the folders of later terms. Those can exist if
    // this broker has already lost the leadership and has copied files from the new leader. This broker must not take
    // file numbers from the new leader's range.
    const end = term === undefined ? Number.POSITIVE_INFINITY : folderNumber((term + 1) * termNumbers);
    const least = folderNumber(Math.max(numberMax, (term ?? 0) * termNumbers));
    const last = this.#oldFolders.reduce((most, each) => (each < end ? Math.max(most, each) : most), least);
    this.#nextNumber = (last + 1) * folderFiles;
  }

  pathOf(file: ArtifactFile): string {
    return `${this.#root}/${folderNumber(file.number)}/${artifactName(file)}`;
  }

  /** Call this once the files returned by `write` or `adopt` have been added to a table or abandoned. */
  settle(files: readonly ArtifactFile[]): void {
    for (const { number } of files) this.#unsettled.delete(number);
  }

  /**
   * Writes new files, and returns them in the order of `contents`. Resolves once they are durable. If a write fails,
   * deletes all of them and rejects.
   */
  async write(contents: readonly { digest: Uint8Array; bytes: Uint8Array }[]): Promise<ArtifactFile[]> {
    const written: ArtifactFile[] = [];
    try {
      for (const { digest, bytes } of contents) written.push(await this.#newFile(digest, bytes.length));
      await inParallel(written, parallelMax, async (file, i) => {
        const handle = await this.#files.open(this.pathOf(file), 'create');
        try {
          await handle.write([contents[i]!.bytes], 0);
          await handle.dataSync();
        } finally {
          await handle.close();
        }
      });
      await this.#syncNames(written);
      return written;
    } catch (error) {
      this.settle(written);
      await this.remove(written).catch(() => {});
      throw error;
    }
  }

  /** Moves the synced file at `path` into the store. Resolves once the rename is durable. */
  async adopt(path: string, digest: Uint8Array, size: number): Promise<ArtifactFile> {
    const file = await this.#newFile(digest, size);
    try {
      await this.#files.rename(path, this.pathOf(file));
      await this.#syncNames([file]);
      return file;
    } catch (error) {
      this.settle([file]);
      throw error;
    }
  }

  /** Returns undefined if the file is missing or too short. */
  async readRange(file: ArtifactFile, offset: number, length: number): Promise<Uint8Array | undefined> {
    const bytes = Buffer.allocUnsafeSlow(length);
    return (await this.#reading(file, 'read', (handle) => handle.read(bytes, offset))) === length ? bytes : undefined;
  }

  /** Returns the content of a file, or undefined if the file is missing or doesn't match its digest. */
  async readChecked(file: ArtifactFile): Promise<Uint8Array | undefined> {
    const bytes = await this.readRange(file, 0, file.size);
    return bytes !== undefined && Buffer.compare(digestOf(bytes), file.digest) === 0 ? bytes : undefined;
  }

  /** True if the file exists, can be read and matches its digest. */
  async isIntact(file: ArtifactFile): Promise<boolean> {
    const hasher = newHasher();
    const size = await this.#reading(file, 'background', (handle) => hashFile(handle, hasher));
    return size === file.size && Buffer.compare(hasher.digest(), file.digest) === 0;
  }

  remove(files: readonly ArtifactFile[]): Promise<void> {
    return inParallel(files, parallelMax, (file) => this.#remove(this.pathOf(file)));
  }

  /**
   * Removes empty folders, and the orphans that earlier processes left behind. `isNamed` says whether the log referred
   * to a file number at startup. Returns the number of orphans.
   */
  async removeOrphans(isNamed: (number: number) => boolean, isStopped: () => boolean): Promise<number> {
    let count = 0;
    for (const number of this.#oldFolders.splice(0)) {
      if (isStopped()) break;
      const folder = `${this.#root}/${number}`;
      const entries = await this.#files.list(folder);
      const orphans = entries.filter(({ name }) => {
        const number = numberInName(name);
        return number !== undefined && !isNamed(number);
      });
      await inParallel(orphans, parallelMax, ({ name }) => this.#remove(`${folder}/${name}`));
      if (orphans.length === entries.length) await this.#files.removeFolder(folder);
      count += orphans.length;
    }
    return count;
  }

  async #newFile(digest: Uint8Array, size: number): Promise<ArtifactFile> {
    const number = this.#nextNumber++;
    const folder = folderNumber(number);
    if (this.#newest?.number !== folder) {
      const created = makeSubfolder(this.#files, `${this.#root}/${folder}`).then(() =>
        this.#files.syncFolder(this.#root),
      );
      this.#newest = { number: folder, created };
      // If creating the folder fails, for example on a full disk, try again for the next file.
      created.catch(() => {
        this.#newest = undefined;
      });
    }
    this.#unsettled.add(number);
    await this.#newest.created.catch((error: unknown) => {
      this.#unsettled.delete(number);
      throw error;
    });
    return { digest, number, size };
  }

  async #syncNames(files: readonly ArtifactFile[]): Promise<void> {
    for (const folder of new Set(files.map(({ number }) => folderNumber(number)))) {
      await this.#files.syncFolder(`${this.#root}/${folder}`);
    }
  }

  /** Returns undefined if the file is missing, or the disk can't read it. */
  async #reading<T>(
    file: ArtifactFile,
    mode: 'read' | 'background',
    read: (handle: FileHandle) => Promise<T>,
  ): Promise<T | undefined> {
    try {
      const handle = await this.#files.open(this.pathOf(file), mode);
      return await read(handle).finally(() => handle.close());
    } catch (error) {
      if (isMissing(error) || (error instanceof FileError && error.code === 'EIO')) return undefined;
      throw error;
    }
  }

  async #remove(path: string): Promise<void> {
    await this.#files.remove(path).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
    });
  }
}

/** Converts a `FileError` to a `TaskdError` for the client. Returns other errors unchanged. */
export function explained(error: unknown): unknown {
  if (!(error instanceof FileError)) return error;
  if (error.code === 'EMFILE') {
    const message = 'the broker has too many open files: try again';
    return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 1_000, cause: error });
  }
  return error.code === 'ENOSPC'
    ? new TaskdError(ErrorCode.STORAGE_FULL, "the broker's disk is full: free some space", { cause: error })
    : new TaskdError(ErrorCode.STORAGE_FAILED, `the broker can't use its disk (${error.message})`, { cause: error });
}
