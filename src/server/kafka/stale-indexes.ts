/**
 * The *stale* indexes in a scheduler's folder `kafka-history`: those that may have missed an erasure. Nothing reads them.
 * An index goes stale when Kafka deletes records that it hasn't read, or when the history's topic is replaced.
 *
 * A stale index may have runs that no other index has. So it is deleted only once a ready index has read all its runs.
 * Until then, or until an operator deletes it, health names it and wipes fail. Its folder's name has the offsets of its
 * runs: see index-folder.ts.
 */
import { Mutex } from '../../base/mutex.js';
import type { Gap } from '../../roles/broker/history/block-ranges.js';
import { FileError } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { kafkaHistoryName } from '../../storage/log/data-folder.js';
import { parseStaleName } from './index-folder.js';

export interface StaleOptions {
  /** The folder `kafka-history`. */
  readonly folder: string;
  readonly topicUuid: string;
  /** True if a ready index has read these offsets. */
  readonly isCovered: (runs: Gap) => boolean;
}

export class StaleIndexes {
  /** The names of their folders at the last `refresh`. */
  names: readonly string[] = [];
  readonly #runtime: Runtime;
  readonly #options: StaleOptions;
  readonly #refreshing = new Mutex();
  #isPolling = false;

  constructor(runtime: Runtime, options: StaleOptions) {
    this.#runtime = runtime;
    this.#options = options;
  }

  /** The cause and the remedy, if there is a stale index. */
  get problem(): string | undefined {
    if (this.names.length === 0) return undefined;
    const folders = this.names.map((name) => `${kafkaHistoryName}/${name}`).join(' and ');
    const cause = `the old index of the history in ${folders} may have missed erasures, so searches don't use it`;
    return `${cause}: delete it from the data folder, or see docs/reference/procedures/kafka-history.md to keep its runs`;
  }

  /** Looks for stale indexes, and deletes those that are covered. */
  refresh(): Promise<void> {
    return this.#refreshing.run(() => this.#refresh());
  }

  /** Refreshes in the background while there is a stale index, so that deleting one needs no restart. */
  poll(): void {
    if (this.names.length === 0 || this.#isPolling) return;
    this.#isPolling = true;
    // After a failure, health still names the index.
    void this.refresh()
      .catch(() => {})
      .finally(() => (this.#isPolling = false));
  }

  /** Resolves when no `refresh` is running. */
  settled(): Promise<void> {
    return this.#refreshing.idle();
  }

  async #refresh(): Promise<void> {
    const { folder, topicUuid, isCovered } = this.#options;
    const found: string[] = [];
    for (const { name, isFolder } of await this.#runtime.files.list(folder)) {
      if (!isFolder || [topicUuid, `${topicUuid}.copy`, `${topicUuid}.old`].includes(name)) continue;
      const runs = parseStaleName(topicUuid, name);
      if (runs !== undefined && isCovered(runs) && (await this.#delete(`${folder}/${name}`))) continue;
      if (runs !== undefined || (await this.#hasBlocks(`${folder}/${name}`))) found.push(name);
    }
    this.names = found;
  }

  /** Returns false after a failure, which must not keep the current index from opening. */
  async #delete(path: string): Promise<boolean> {
    const { files, logger } = this.#runtime;
    try {
      await files.removeFolder(path);
      await files.syncFolder(this.#options.folder);
    } catch {
      return false;
    }
    logger.info({ folder: path }, 'another index has all runs of a stale one, so this scheduler has deleted it');
    return true;
  }

  /** Also counts a block that was half written. */
  async #hasBlocks(path: string): Promise<boolean> {
    try {
      return (await this.#runtime.files.list(path)).some(({ name }) => /\.runs(\.new)?$/.test(name));
    } catch (error) {
      // A mount point has the folder `lost+found`, which only root may read.
      if (error instanceof FileError && (error.code === 'ENOENT' || error.code === 'EACCES')) return false;
      throw error;
    }
  }
}
