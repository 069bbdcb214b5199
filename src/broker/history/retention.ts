/**
 * Removes expired runs from the history, and the oldest runs of apps that exceed their size limit. A file is rewritten
 * only if at least half of it can be removed, so some runs stay longer.
 *
 * Dead letters are kept while they can be replayed, so an expired file may shrink to just a few dead letters. To avoid
 * many tiny files, the surviving runs of adjacent files are merged into one file.
 */
import { formatRunId } from '../../client/run-id.js';
import type { Files } from '../../runtime/files.js';
import { replaceFile } from '../../runtime/whole-file.js';
import { BlockBuilder, isDead } from './block-builder.js';
import { BlockFile, blockName } from './block-file.js';
import { Entry } from './entry.js';

/** Each shard lists at most this many dead letters. Older ones can't be replayed. */
const shardDeadMax = 100_000;
/** Adjacent files are merged only if the result holds at most this many runs. */
const joinedMax = 1_024;

export interface RetentionLimits {
  /** Size limit per app. */
  readonly bytesMax: number;
  /** True if runs that were stored at `storedMs` have expired. */
  isOld(storedMs: number): boolean;
}

/** A file from which runs can be removed. */
interface Shrinking {
  readonly block: BlockFile;
  readonly isKept: (app: string, entry: Entry) => boolean;
  /** How many runs will remain, at most. */
  readonly keptMax: number;
}

/** `old` lists adjacent files to remove. `fresh`, if defined, is the file that takes their place. */
export type ReplaceBlocks = (old: readonly BlockFile[], fresh: BlockFile | undefined) => void;

export class HistoryRetention {
  readonly #files: Files;
  readonly #folder: string;
  readonly #limits: RetentionLimits;
  /**
   * Files that hold only dead letters. Replaying a dead letter makes it removable, so such a file is checked again only
   * when the total number of replayed runs changes. Maps each file to that total at the time of the file's last check.
   */
  readonly #complete = new WeakMap<BlockFile, number>();

  constructor(files: Files, folder: string, limits: RetentionLimits) {
    this.#files = files;
    this.#folder = folder;
    this.#limits = limits;
  }

  /**
   * Applies retention. `blocks` must list all files of the history, oldest first. The newest file is always kept,
   * because it records where the history ends.
   */
  async apply(blocks: readonly BlockFile[], replace: ReplaceBlocks): Promise<void> {
    const replayed = new Set<string>();
    for (const { head } of blocks) for (const id of head.replays) replayed.add(id);
    for (const group of this.#groups(blocks, replayed)) {
      const [first] = group;
      if (group.length === 1 && this.#complete.get(first!.block) === replayed.size) continue;
      const fresh = await this.#rewrite(group);
      // Skip this file next time only if it holds nothing but dead letters. Other runs can still expire.
      if (fresh !== undefined && fresh.head.dead === fresh.head.count) this.#complete.set(fresh, replayed.size);
      if (fresh !== first!.block) await this.#replace(group, fresh, replace);
    }
  }

  /** Groups the files that can shrink, newest group first. Each group's files are adjacent and are merged into one. */
  #groups(blocks: readonly BlockFile[], replayed: ReadonlySet<string>): Shrinking[][] {
    const groups: Shrinking[][] = [];
    const appBytes = new Map<string, number>();
    const deadMax = shardDeadMax * (blocks.at(-1)?.head.ends.length ?? 0);
    let dead = 0;
    let isAdjacent = false;
    for (const block of blocks.toReversed()) {
      const { head } = block;
      const isOld = this.#limits.isOld(head.storedMs);
      const excess = new Set<string>();
      let keptBytes = 0;
      for (const [app, bytes] of head.apps) {
        const newer = appBytes.get(app) ?? 0;
        appBytes.set(app, newer + bytes);
        if (isOld || newer >= this.#limits.bytesMax) excess.add(app);
        else keptBytes += bytes;
      }
      dead += head.dead;
      if (block === blocks.at(-1) || keptBytes > head.entryBytes / 2) {
        isAdjacent = false;
        continue;
      }
      const mayReplay = dead <= deadMax;
      const isKept = (app: string, { state, shard, run }: Entry): boolean =>
        !excess.has(app) || (mayReplay && isDead(state) && !replayed.has(formatRunId(shard, run)));
      const keptMax = keptBytes > 0 ? head.count : mayReplay ? head.dead : 0;
      const last = isAdjacent ? groups.at(-1) : undefined;
      const joined = (last ?? []).reduce((sum, each) => sum + each.keptMax, keptMax);
      if (last !== undefined && joined <= joinedMax) last.unshift({ block, isKept, keptMax });
      else groups.push([{ block, isKept, keptMax }]);
      isAdjacent = true;
    }
    return groups;
  }

  /**
   * Writes the group's surviving runs to a new file and returns it. Returns the existing file if nothing would change,
   * and undefined if no run survives.
   */
  async #rewrite(group: readonly Shrinking[]): Promise<BlockFile | undefined> {
    const [first, last] = [group[0]!.block, group.at(-1)!.block];
    const fresh = new BlockBuilder(first.head.base);
    for (const { block, isKept, keptMax } of group) if (keptMax > 0) await copyRuns(block, isKept, fresh);
    if (fresh.count === 0) return undefined;
    if (group.length === 1 && fresh.count === first.head.count) return first;
    fresh.end = last.head.end;
    const { head, bytes } = fresh.finish(last.head.ends);
    const path = `${this.#folder}/${blockName(head)}`;
    await replaceFile(this.#files, path, bytes);
    return new BlockFile(this.#files, path, head);
  }

  /**
   * Replaces the group's files with the file `fresh`, then deletes the old files. After a crash, leftover files are
   * deleted at the next start.
   */
  async #replace(group: readonly Shrinking[], fresh: BlockFile | undefined, replace: ReplaceBlocks): Promise<void> {
    const old = group.map(({ block }) => block);
    replace(old, fresh);
    for (const { path } of old) if (path !== fresh?.path) await this.#files.remove(path);
  }
}

async function copyRuns(
  block: BlockFile,
  isKept: (app: string, entry: Entry) => boolean,
  target: BlockBuilder,
): Promise<void> {
  const { entryBytes, storedMs } = block.head;
  const { count, positions, offsets, apps, names } = await block.readIndex();
  const reader = await block.openEntries();
  try {
    const entries = await reader.read(0, entryBytes);
    const entry = new Entry();
    for (let i = 0; i < count; i++) {
      const value = entries.subarray(positions[i]!, positions[i + 1]!);
      if (entry.read(value) && isKept(names[0][apps[i]!]!, entry)) target.add(offsets[i]!, entry, storedMs);
    }
  } finally {
    reader.close();
  }
}
