/**
 * The mirrored files (artifacts and history blocks) in one broker's data folder. Brokers identify a file by its name
 * alone, because the name determines the subfolder that holds the file.
 */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import type { FileHandle, Files } from '../../../runtime/files.js';
import { makeSubfolder, parentOf } from '../../../runtime/whole-file.js';
import {
  folderFiles,
  folderNumber,
  folderPattern,
  isMissing,
  numberInName,
  parallelMax,
} from '../artifacts/artifact-files.js';
import { type BlockRange, parseBlockName, removeCoveredBlocks, uncovered } from '../history/block-ranges.js';

/**
 * One page of the leader's list of artifact files. Each file has a number, which is part of its name. `names` lists all
 * files whose numbers are at least `from` and below `before`.
 */
export interface ArtifactPage {
  readonly names: string[];
  readonly from: number;
  readonly before: number;
  /** No file with a lower number will ever be added to the leader's list. */
  readonly settledBefore: number;
}

export interface FilePart {
  /** The size of the whole file. */
  readonly size: number;
  readonly bytes: Uint8Array;
}

export class MirrorFolder {
  readonly #files: Files;
  readonly #data: string;
  readonly #artifacts: string;
  readonly #history: string;
  /** The folders that this process has made durable, or is making durable. */
  readonly #made = new Map<string, Promise<void>>();
  #temporaryCount = 0;

  constructor(files: Files, dataFolder: string) {
    this.#files = files;
    this.#data = dataFolder;
    this.#artifacts = `${dataFolder}/artifacts`;
    this.#history = `${dataFolder}/history`;
  }

  /** Throws INVALID if no mirrored file can have this name. */
  pathOf(name: string): string {
    const number = numberInName(name);
    if (number !== undefined) return `${this.#artifacts}/files/${folderNumber(number)}/${name}`;
    if (parseBlockName(name) !== undefined) return `${this.#history}/${name}`;
    throw new TaskdError(ErrorCode.INVALID, 'this is not the name of an artifact or a history block');
  }

  /** Returns undefined if the file doesn't exist. */
  async read(name: string, offset: number, length: number, isBackground: boolean): Promise<FilePart | undefined> {
    let handle: FileHandle;
    try {
      handle = await this.#files.open(this.pathOf(name), isBackground ? 'background' : 'read');
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw error;
    }
    try {
      const size = await handle.size();
      const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(length, size - offset)));
      return { size, bytes: bytes.length === 0 ? bytes : bytes.subarray(0, await handle.read(bytes, offset)) };
    } finally {
      await handle.close();
    }
  }

  /** Returns an unused path on the same file system as the file `name`. */
  async temporaryPath(name: string): Promise<string> {
    const folder = `${parseBlockName(name) === undefined ? this.#artifacts : this.#history}/copies`;
    await this.#make(folder);
    return `${folder}/${this.#temporaryCount++}`;
  }

  /**
   * Renames the temporary file at `path` to `pathOf(name)`. The file must already be synced. Call `syncNames`
   * afterwards to make the rename durable.
   */
  async adopt(path: string, name: string): Promise<void> {
    const target = this.pathOf(name);
    await this.#make(parentOf(target));
    await this.#files.rename(path, target);
  }

  async syncNames(names: readonly string[]): Promise<void> {
    for (const folder of new Set(names.map((name) => parentOf(this.pathOf(name))))) {
      await this.#make(folder);
      await this.#files.syncFolder(folder);
    }
  }

  /**
   * Deletes the artifact files that are in the page's range but not in `names`. Keeps files numbered `settledBefore` or
   * higher, because the leader might still add them to its list. Returns the indexes in `names` of the files that this
   * broker lacks.
   */
  async keepArtifacts({ names, from, before, settledBefore }: ArtifactPage): Promise<number[]> {
    const root = `${this.#artifacts}/files`;
    const lacking = new Map(names.map((name, index) => [name, index]));
    const usedFolders = new Set(names.map((name) => parentOf(this.pathOf(name))));
    const isSettled = (number: number | undefined): boolean =>
      number !== undefined && number >= from && number < Math.min(before, settledBefore);
    for (const folderName of await this.#list(root)) {
      const first = Number(folderName) * folderFiles;
      const last = first + folderFiles - 1;
      if (!folderPattern.test(folderName) || last < from || first >= before) continue;
      const folder = `${root}/${folderName}`;
      const present = await this.#list(folder);
      const unwanted = present.filter((name) => !lacking.delete(name) && isSettled(numberInName(name)));
      await this.#remove(folder, unwanted);
      if (unwanted.length < present.length || usedFolders.has(folder) || !isSettled(first) || !isSettled(last))
        continue;
      await this.#files.removeFolder(folder);
      this.#made.delete(folder);
    }
    return [...lacking.values()];
  }

  /** Deletes the downloads that an earlier process left unfinished. */
  async removeOldCopies(): Promise<void> {
    for (const folder of [`${this.#artifacts}/copies`, `${this.#history}/copies`]) {
      if (await this.#files.exists(folder)) await this.#make(folder);
    }
  }

  /** Deletes unfinished uploads left from this broker's time as the leader. Deletes only while `isFollower` is true. */
  async removeUploads(isFollower: () => boolean): Promise<void> {
    const folder = `${this.#artifacts}/uploads`;
    for (const name of await this.#list(folder)) if (isFollower()) await this.#remove(folder, [name]);
  }

  /** Returns the history blocks that are not covered, oldest first. */
  async blocks(): Promise<BlockRange[]> {
    return uncovered(await this.#allBlocks(), (range) => range);
  }

  /** Deletes the covered history blocks, and the unfinished ones that a crash has left. Only for a follower. */
  async removeOldBlocks(isFollower: () => boolean): Promise<void> {
    const names = await this.#list(this.#history);
    if (names.length === 0) return;
    if (names.includes('copies')) await this.#make(`${this.#history}/copies`);
    for (const name of names) if (name.endsWith('.new') && isFollower()) await this.#remove(this.#history, [name]);
    await removeCoveredBlocks(this.#files, this.#history);
  }

  async #allBlocks(): Promise<BlockRange[]> {
    return (await this.#list(this.#history)).flatMap((name) => parseBlockName(name) ?? []);
  }

  /**
   * Creates a folder and its parents durably. When this process first uses a `copies` folder, any temporary files that
   * were left in it are deleted.
   */
  async #make(folder: string): Promise<void> {
    const earlier = this.#made.get(folder);
    await earlier;
    if (earlier !== undefined && (await this.#files.exists(folder))) return;
    let made = this.#made.get(folder);
    if (made === earlier || made === undefined) {
      made = this.#create(folder);
      this.#made.set(folder, made);
      made.catch(() => this.#made.delete(folder));
    }
    return made;
  }

  async #create(folder: string): Promise<void> {
    const parent = parentOf(folder);
    if (parent !== this.#data) await this.#make(parent);
    await makeSubfolder(this.#files, folder);
    await this.#files.syncFolder(parent);
    if (folder.endsWith('/copies')) await this.#remove(folder, await this.#list(folder));
  }

  async #list(folder: string): Promise<string[]> {
    try {
      return (await this.#files.list(folder)).map(({ name }) => name);
    } catch (error) {
      if (isMissing(error)) return [];
      throw error;
    }
  }

  #remove(folder: string, names: readonly string[]): Promise<void> {
    return inParallel(names, parallelMax, (name) =>
      this.#files.remove(`${folder}/${name}`).catch((error: unknown) => {
        if (!isMissing(error)) throw error;
      }),
    );
  }
}
