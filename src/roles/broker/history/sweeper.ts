/**
 * A *sweep* removes the values of erased and expired runs from the history's files. It has this order:
 *
 * 1. The open block is closed and written, so that all entries so far are in files.
 * 2. Each file with such values is rewritten, at a limited rate. In a wipe, its artifacts are released first.
 * 3. The other brokers get the new files, and delete the old ones. If they had other files, step 2 is repeated.
 * 4. If a majority has the new files, the ids of the erased runs are forgotten. If a broker lacks them, the new files
 *    are listed in `BlockFolder.revised`, which keeps that broker from reading its old ones.
 */

import { ErrorCode, isTaskdError, notReady, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { Mutex } from '../../../base/mutex.js';
import { FileError } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import type { HistoryMirror } from '../mirror/history-mirror.js';
import { type BlockFile, blockBytes } from './block-file.js';
import type { BlockFolder } from './block-folder.js';
import type { Erasures, Hidden, ReleasedArtifacts } from './erasures.js';
import { mayHaveHidden, rowsOf } from './kept-runs.js';

/** 32 MiB per second. */
const bytesPerMs = (32 * 1024 * 1024) / 1_000;
const retryMs = 5_000;

/** Gets the artifacts that erased and expired runs of an app have named: see `ReleasedArtifacts`. */
export type Release = (app: string, endedMs: ReadonlyMap<string, number>) => Promise<void>;

export interface SweptStore {
  /** Calls `Erasures.beginSweep`, and closes the open block. Resolves with its end once it is written. */
  flush(): Promise<number>;
  /** Called after each sweep that has succeeded. */
  swept(): void;
}

export class Sweeper {
  readonly #runtime: Runtime;
  readonly #folder: BlockFolder;
  readonly #erasures: Erasures;
  readonly #mirror: HistoryMirror | undefined;
  readonly #store: SweptStore;
  readonly #stopping: AbortSignal;
  readonly #sweeping = new Mutex();
  #isForgetting = false;

  constructor(
    runtime: Runtime,
    folder: BlockFolder,
    erasures: Erasures,
    store: SweptStore,
    { mirror, stopping }: { readonly mirror: HistoryMirror | undefined; readonly stopping: AbortSignal },
  ) {
    this.#runtime = runtime;
    this.#folder = folder;
    this.#erasures = erasures;
    this.#store = store;
    this.#mirror = mirror;
    this.#stopping = stopping;
  }

  /** Without `release`, the artifacts are remembered for a later sweep. */
  sweep(hidden: Hidden, release?: Release): Promise<void> {
    return this.#sweeping.run(() => this.#sweep(hidden, release));
  }

  /** Sweeps in the background for as long as the ids of erased runs are too many. */
  async forgetIds(): Promise<void> {
    if (this.#isForgetting) return;
    this.#isForgetting = true;
    for (let hasFailed = false; this.#erasures.needsSweep && !this.#stopping.aborted;) {
      await this.sweep(this.#erasures.hidden(() => 0)).catch((error: unknown) => {
        if (!hasFailed && !this.#stopping.aborted) {
          const text = 'erased runs could not be removed from the history: trying again';
          this.#runtime.logger.warn({ error: loggedText(error) }, text);
        }
        hasFailed = true;
        return elapse(this.#runtime.clock, retryMs, this.#stopping).catch(() => {});
      });
    }
    this.#isForgetting = false;
  }

  async #sweep(hidden: Hidden, release: Release | undefined): Promise<void> {
    const folder = this.#folder;
    this.#stopping.throwIfAborted();
    const end = await this.#store.flush();
    const releaseAll =
      release &&
      (async (artifacts: ReleasedArtifacts): Promise<void> => {
        for (const [app, digests] of artifacts) await release(app, digests);
      });
    if (releaseAll !== undefined) await this.#erasures.releaseArtifacts(releaseAll);
    if (folder.gaps(end).length > 0) await this.#mirror?.settle();
    const clean = new WeakSet<BlockFile>();
    const next = (): BlockFile | undefined => folder.files.find((file) => file.head.base < end && !clean.has(file));
    let lacking: Awaited<ReturnType<HistoryMirror['settle']>> | undefined;
    let unread: string[] = [];
    do {
      for (let file = next(); file !== undefined; file = next()) {
        this.#assertWhole(end);
        const bytes = await this.#clean(file, clean, hidden, releaseAll);
        if (bytes > 0) await elapse(this.#runtime.clock, bytes / bytesPerMs, this.#stopping);
      }
      lacking = await this.#mirror?.settle();
      await folder.inTurn(async () => {
        await folder.adopt(end);
        unread = await folder.unreadBelow(end);
        await this.#runtime.files.syncFolder(folder.path);
      });
      this.#assertWhole(end);
    } while (next() !== undefined);
    // With replicas, a damaged file is deleted when it is opened. So an unread one has only just been downloaded.
    if (unread.length > 0) throw this.#mirror === undefined ? damaged(`${folder.path}/${unread[0]}`) : stillCopying();
    if (lacking?.isMajority) {
      const text = `the new files of the history have not reached the brokers ${lacking.brokers.join(', ')}`;
      throw notReady(`${text}: check that they run, are of this release and have disk space`, retryMs);
    }
    const heads = folder.files.map(({ head }) => head);
    folder.revised = lacking?.brokers.length ? heads.filter(({ revision = 0 }) => revision > 0) : [];
    this.#erasures.endSweep();
    this.#store.swept();
  }

  #assertWhole(end: number): void {
    this.#stopping.throwIfAborted();
    if (this.#folder.gaps(end).length > 0) throw stillCopying();
  }

  /** Rewrites the file if it has hidden values, and adds the result to `clean`. Returns the number of bytes copied. */
  async #clean(
    file: BlockFile,
    clean: WeakSet<BlockFile>,
    hidden: Hidden,
    release: ((artifacts: ReleasedArtifacts) => Promise<void>) | undefined,
  ): Promise<number> {
    const folder = this.#folder;
    let bytes = 0;
    const unreadable = (error: unknown): never => {
      throw error instanceof FileError || isTaskdError(error) ? error : damaged(file.path);
    };
    await folder.inTurn(async () => {
      if (!folder.files.includes(file)) return;
      if (await this.#hasHidden(file, hidden).catch(unreadable)) {
        const rewrite = await folder.rewriter.prepare([{ block: file }], { hidden }).catch(unreadable);
        await release?.(rewrite.artifacts);
        const fresh = await rewrite.write({ isReleased: release !== undefined });
        clean.add(fresh);
        await folder.replace([file], fresh);
        bytes = blockBytes(file.head);
      }
      clean.add(file);
    });
    return bytes;
  }

  async #hasHidden(file: BlockFile, hidden: Hidden): Promise<boolean> {
    const block = this.#folder.blockOf(file, file.head.end);
    if (!block.apps.some(([app]) => mayHaveHidden(block, app, hidden))) return false;
    const { count, lookup, appOf, isErased, isExpired } = await rowsOf(block, hidden);
    let hasHidden = false;
    for (let row = 0; row < count; row++) {
      if (isErased(row)) this.#erasures.noteSwept(appOf(row), lookup.shards[row]!, lookup.runs[row]!);
      hasHidden ||= isExpired(row) || (lookup.stubs[row] === 0 && isErased(row));
    }
    return hasHidden;
  }
}

export function stillCopying(): TaskdError {
  return notReady('this broker is still copying the history from the other brokers: start all of them', 1_000);
}

function damaged(path: string): TaskdError {
  const text = `${path} is damaged, so erased runs can't be removed from it`;
  return new TaskdError(ErrorCode.DATA_LOSS, `${text}: stop the server, and run "taskd repair" or remove the file`);
}
