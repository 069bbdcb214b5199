/**
 * The JSON file `brokers` in the data folder of a replicated broker.
 *
 * It lets the brokers detect that a data folder was replaced by an older copy. Such a copy is dangerous: its broker has
 * forgotten some of the records that it acknowledged, and some of the votes that it cast. Each broker has a counter,
 * its *stamp*. While a broker's logs are changing, it raises its stamp every few seconds and sends the new value to the
 * other brokers. An older copy of the folder has a lower stamp, so the other brokers refuse a broker whose stamp has
 * gone backwards.
 */

import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { Mutex } from '../../../base/mutex.js';
import type { Files } from '../../../runtime/files.js';
import { readFile, replaceFile } from '../../../runtime/whole-file.js';
import { brokersName } from '../../../storage/log/data-folder.js';
import { storageFailed } from '../../../storage/log/storage-error.js';

const fileBytesMax = 4_096;

export interface BrokersFile {
  /** This broker's position in the list of brokers, starting at 1. */
  readonly id: number;
  /** The number of brokers in the cluster. While the cluster grows, `--brokers` can name more: see growth.ts. */
  readonly count: number;
  /** The number of brokers with which the cluster was founded. If it is missing, it equals `count`. */
  readonly firstCount?: number;
  readonly clusterId: string;
  /**
   * A random number that all brokers of the cluster share. It is chosen when the cluster is founded, and again when the
   * cluster is restored from one broker's folder. Brokers with different numbers refuse each other.
   */
  readonly founding: number;
  /**
   * This broker's stamp. It is 0 while the broker is still creating its replicas. A broker with stamp 0 has never voted
   * or acknowledged records.
   */
  readonly stamp: number;
  /** The highest stamp seen from each broker. The index is the broker's id minus 1. */
  readonly seen: readonly number[];
  /** Set by `taskctl cluster drain`. */
  readonly isDrained?: boolean;
}

export const firstCountOf = ({ count, firstCount }: BrokersFile): number => firstCount ?? count;

/** Resolves with undefined if there is no such file. */
export async function readBrokersFile(files: Files, folder: string): Promise<BrokersFile | undefined> {
  const path = `${folder}/${brokersName}`;
  const bytes = await readFile(files, path, fileBytesMax);
  if (bytes === undefined) return undefined;
  try {
    const file = JSON.parse(Buffer.from(bytes).toString()) as BrokersFile;
    const numbers = [file.id, file.count, firstCountOf(file), file.founding, file.stamp, ...file.seen];
    if (numbers.every(Number.isSafeInteger) && typeof file.clusterId === 'string') return file;
  } catch {
    // Reported below.
  }
  throw new TaskdError(ErrorCode.STORAGE_FAILED, `${path} is damaged: ${emptyFolder}`);
}

export const emptyFolder =
  'start this broker with an empty folder; it will copy everything from the other brokers. If most brokers have lost data, restore the cluster instead (see docs/operate/backup.md)';

/** Holds this broker's stamp and the stamps seen from other brokers, and saves them in the `brokers` file. */
export class Stamps {
  readonly #files: Files;
  readonly #path: string;
  #stored: BrokersFile;
  readonly #seen: number[];
  #hasChanged = false;
  readonly #saving = new Mutex();

  constructor(files: Files, folder: string, file: BrokersFile) {
    this.#files = files;
    this.#path = `${folder}/${brokersName}`;
    this.#stored = file;
    this.#seen = [...file.seen];
  }

  /** The content of the file on disk. */
  get file(): BrokersFile {
    return this.#stored;
  }

  seenOf(id: number): number {
    return this.#seen[id - 1] ?? 0;
  }

  saw(id: number, stamp: number): void {
    if (stamp <= this.seenOf(id)) return;
    this.#seen[id - 1] = stamp;
    this.#hasChanged = true;
  }

  /** True if a stamp seen from another broker has not been saved yet. */
  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  /**
   * Raises this broker's stamp by `step`, which can be 0. Writes it to the file, with the stamps seen from others and
   * with `changes`.
   */
  save(step: number, changes: Partial<Pick<BrokersFile, 'count' | 'isDrained'>> = {}): Promise<void> {
    return this.#saving.run(async () => {
      const stored = this.#stored;
      const count = changes.count ?? stored.count;
      const seen = Array.from({ length: count }, (_, i) => this.seenOf(i + 1));
      const file = { ...stored, ...changes, firstCount: firstCountOf(stored), stamp: stored.stamp + step, seen };
      await replaceFile(this.#files, this.#path, Buffer.from(`${JSON.stringify(file)}\n`)).catch((error: unknown) => {
        throw storageFailed(
          `${this.#path} could not be written`,
          'repair the disk or free some space, and try again',
          error,
        );
      });
      this.#stored = file;
      this.#hasChanged = this.#seen.some((stamp, i) => stamp !== file.seen[i]);
    });
  }

  async idle(): Promise<void> {
    await this.#saving.idle();
  }
}
