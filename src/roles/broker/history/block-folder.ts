/**
 * The block files of one broker: which of them are read, and in which order they change.
 *
 * A broker that was away may have files with the values of runs that were erased meanwhile, and whose ids the history
 * has forgotten. Such a file is *outdated*: it overlaps a file with a higher revision. It is never read. Its other
 * offsets are copied to new files, and then it is covered, and deleted. Two fields of the `HistoryState` in each block
 * protect a leader that doesn't have the newer files yet: `revised` and `unknown_below`.
 */

import { loggedText } from '../../../base/logged-error.js';
import { Mutex } from '../../../base/mutex.js';
import { poolBytes } from '../../../base/pool-sizes.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { FileError } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { makeSubfolder, replaceFile, syncParents } from '../../../runtime/whole-file.js';
import { BlockBuilder } from './block-builder.js';
import { BlockCache } from './block-cache.js';
import { BlockFile } from './block-file.js';
import { lookupBytes } from './block-lookup.js';
import {
  type BlockRange,
  blockName,
  type Gap,
  gapsIn,
  overlaps,
  overlapsOf,
  parseBlockName,
  removeCoveredBlocks,
  uncovered,
  unrevisedParts,
} from './block-ranges.js';
import type { Erasures } from './erasures.js';
import { Rewriter } from './rewriter.js';
import type { SearchedBlock } from './search.js';

type CacheOf<Read extends 'readIndex' | 'readTimes' | 'readLookup'> = BlockCache<Awaited<ReturnType<BlockFile[Read]>>>;

const damage = 'a history file is damaged: searches will miss its runs';

export class BlockFolder {
  readonly path: string;
  readonly rewriter: Rewriter;
  /** The files that are read, oldest first. */
  files: BlockFile[] = [];
  /** See `HistoryState.revised`. */
  revised: readonly BlockRange[] = [];
  /** See `HistoryState.unknown_below`. */
  unknownBelow = 0;
  /** See `StoreLinks.onUnreadable`. */
  onUnreadable: ((block: BlockRange) => void) | undefined;
  readonly #runtime: Runtime;
  readonly #erasures: Erasures;
  /** Undefined without replicas. */
  readonly #added: (() => void) | undefined;
  /** The indexes for a million runs need about 40 MiB. */
  readonly #indexes: CacheOf<'readIndex'>;
  /** The times for a million runs need 24 MiB, plus the names of their jobs. */
  readonly #times: CacheOf<'readTimes'>;
  /** The lookups for a million runs need 20 MiB, plus 6 MiB for each label. */
  readonly #lookups: CacheOf<'readLookup'>;
  readonly #changing = new Mutex();
  #isStopped = false;

  /** With replicas, `added` is called for each new file. */
  constructor(runtime: Runtime, path: string, erasures: Erasures, added: (() => void) | undefined) {
    this.#runtime = runtime;
    this.path = path;
    this.#erasures = erasures;
    this.#added = added;
    this.rewriter = new Rewriter(runtime, path, erasures, () => this.files.map(({ head }) => head));
    const bytesMax = poolBytes(runtime, 'historyIndexes') / 3;
    this.#indexes = new BlockCache(
      bytesMax,
      (file) => file.readIndex(),
      (head) => head.indexBytes,
    );
    // Times that are computed from the entries are smaller than the index.
    this.#times = new BlockCache(
      bytesMax,
      (file) => file.readTimes(),
      (head) => (head.timesBytes ?? head.indexBytes) + (head.expired?.bytes ?? 0),
    );
    this.#lookups = new BlockCache(
      bytesMax,
      (file) => file.readLookup(),
      (head) => (head.lookup === undefined ? head.indexBytes : lookupBytes(head.lookup)),
    );
  }

  /**
   * Opens the files. Returns the offset at which they end, and the offset from which the topic must be read. That one is
   * lower if pieces were waiting, or if the newest files are from a release that has skipped erasures.
   */
  async open(): Promise<{ end: number; readFrom: number }> {
    const { files } = this.#runtime;
    if (!(await files.exists(this.path))) {
      await makeSubfolder(files, this.path);
      await syncParents(files, this.path);
    }
    const names = (await files.list(this.path)).map(({ name }) => name);
    for (const name of names) if (name.endsWith('.new')) await files.remove(`${this.path}/${name}`);
    const end = names.reduce((highest, name) => Math.max(highest, parseBlockName(name)?.end ?? 0), 0);
    const opened = await this.#openBelow(end);
    const state = await this.learnState(opened);
    await this.#arrange(opened, new Set());
    return { end, readFrom: state?.readFrom ?? 0 };
  }

  /** Runs `change` after all earlier changes to the files have finished, unless the folder has stopped by then. */
  inTurn(change: () => Promise<void>): Promise<void> {
    return this.#changing.run(() => (this.#isStopped ? undefined : change()));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#changing.idle();
  }

  /** Offset ranges below `end` that no readable file has. Another broker may have them. Always empty without replicas. */
  gaps(end: number): Gap[] {
    const heads = this.files.map(({ head }) => head);
    return this.#added === undefined ? [] : gapsIn(heads, end);
  }

  /** Returns those of the `blocks` that aren't outdated, as far as this broker knows. */
  current(blocks: readonly BlockRange[]): BlockRange[] {
    const all = [...blocks, ...this.revised, ...this.files.map(({ head }) => head)].sort((a, b) => a.base - b.base);
    const others = overlapsOf(all, (each) => each);
    return blocks.filter((block) => unrevisedParts(block, others.get(block)!) === undefined);
  }

  /** Returns the files that reads may use, oldest first. They end at `end`. */
  blocks(end: number): SearchedBlock[] {
    const blocks = this.files.map((file, i) => this.blockOf(file, this.files[i + 1]?.head.base ?? end));
    return this.unknownBelow === 0 ? blocks : blocks.filter(({ base }) => base >= this.unknownBelow);
  }

  /** `nextBase` is where the next block begins. */
  blockOf(file: BlockFile, nextBase: number): SearchedBlock {
    const { base, end, fromMs, untilMs, apps, replays, artifacts = [], signedBytes = 1_024 } = file.head;
    return {
      base,
      end: Math.min(end, nextBase),
      overlaps: end > nextBase,
      fromMs,
      untilMs,
      apps,
      artifacts,
      replays,
      signedBytes,
      summary: file.summary,
      detailBytes: file.detailBytes,
      index: () => this.#indexes.get(file),
      times: () => this.#times.get(file),
      lookup: () => this.#lookups.get(file),
      open: () => file.openEntries(),
    };
  }

  /** Handles a failed read of a block. Returns true if it failed only because the file was replaced or removed. */
  failed({ base }: SearchedBlock, error: unknown): boolean {
    const file = this.files.find((each) => each.head.base === base);
    const isGone = error instanceof FileError && error.code === 'ENOENT';
    if (isGone && error.path !== file?.path) return true;
    this.#runtime.logger.error({ file: file?.path, error: loggedText(error) }, damage);
    if (file !== undefined) this.onUnreadable?.(file.head);
    if (isGone) this.files = this.files.filter((each) => each !== file);
    return false;
  }

  /**
   * Puts `fresh`, if defined, in the place of the adjacent files `old`, and deletes these. After a crash, leftover files
   * are deleted at the next start.
   */
  readonly replace = async (old: readonly BlockFile[], fresh: BlockFile | undefined): Promise<void> => {
    for (const file of old) for (const cache of [this.#indexes, this.#times, this.#lookups]) cache.forget(file);
    const kept = this.files.filter((file) => !old.includes(file));
    this.files = fresh === undefined ? kept : [...kept, fresh].sort((a, b) => a.head.base - b.head.base);
    this.#added?.();
    for (const { path } of old) if (path !== fresh?.path) await this.#runtime.files.remove(path);
  };

  /** Opens the new files that begin below `end`, and deletes the files that others cover. Call this in turn. */
  async adopt(end: number): Promise<void> {
    const before = new Set(this.files);
    await this.#arrange(await this.#openBelow(end), before);
  }

  /** Returns the names of the blocks below `end` that are on the disk, but are not read. Call this in turn. */
  async unreadBelow(end: number): Promise<string[]> {
    const known = new Set(this.files.map(({ head }) => blockName(head)));
    const below = (await this.#ranges()).filter(({ base }) => base < end);
    return below.map(blockName).filter((name) => !known.has(name));
  }

  /** Writes an empty block for offsets that no broker has. Call this in turn, and `adopt` afterwards. */
  async closeGap(gap: Gap): Promise<void> {
    const empty = new BlockBuilder(gap.base);
    empty.end = gap.end;
    empty.removed = gap.end - gap.base;
    const lost = this.revised.filter((block) => overlaps(block, gap));
    const revision = lost.reduce((highest, block) => Math.max(highest, block.revision ?? 0), 0);
    const ends = this.files.findLast((file) => file.head.base < gap.base)?.head.ends ?? [];
    const { head, parts } = empty.finish(ends, { revision });
    await replaceFile(this.#runtime.files, `${this.path}/${blockName(head)}`, ...parts);
  }

  /** Opens the file that ends last, even if it isn't adopted yet. */
  async newest(): Promise<BlockFile | undefined> {
    const range = uncovered(await this.#ranges(), (each) => each)
      .sort((a, b) => a.end - b.end)
      .at(-1);
    return range && this.#openFile(range);
  }

  /** Adds the state of the last of `files` that has one, and returns it. */
  async learnState(files: readonly BlockFile[]): Promise<taskd.HistoryState | undefined> {
    for (const file of files.toReversed()) {
      if (file.head.state === undefined) continue;
      const bytes = await file.readState();
      if (bytes === undefined) {
        this.#runtime.logger.error({ file: file.path }, 'the list of erasures in a history file is damaged');
        continue;
      }
      const state = taskd.HistoryState.decode(bytes);
      this.#erasures.merge(state);
      if (this.#added !== undefined) {
        const names = new Set([...this.revised.map(blockName), ...state.revised]);
        this.revised = [...names].flatMap((name) => parseBlockName(name) ?? []);
        this.unknownBelow = Math.max(this.unknownBelow, state.unknownBelow);
        this.files = this.files.filter(({ head }) => unrevisedParts(head, this.revised) === undefined);
      }
      return state;
    }
    return undefined;
  }

  /** Returns the `HistoryState` for a new block. */
  encodeState(readFrom: number): Uint8Array {
    const own = { readFrom, revised: this.revised.map(blockName), unknownBelow: this.unknownBelow };
    // Protobuf merges messages that follow each other.
    return Buffer.concat([this.#erasures.encode(), taskd.HistoryState.encode(own).finish()]);
  }

  async #ranges(): Promise<BlockRange[]> {
    return (await this.#runtime.files.list(this.path)).flatMap(({ name }) => parseBlockName(name) ?? []);
  }

  /** Returns the uncovered files that begin below `end`, oldest first. */
  async #openBelow(end: number): Promise<BlockFile[]> {
    const known = new Map(this.files.map((file) => [blockName(file.head), file]));
    for (const range of uncovered(await this.#ranges(), (each) => each)) {
      if (range.base >= end || known.has(blockName(range)) || this.#isStopped) continue;
      const file = await this.#openFile(range);
      if (file !== undefined) known.set(blockName(range), file);
    }
    return uncovered([...known.values()], ({ head }) => head);
  }

  /** Returns undefined if the file is damaged. */
  async #openFile(range: BlockRange): Promise<BlockFile | undefined> {
    const { files, logger } = this.#runtime;
    const path = `${this.path}/${blockName(range)}`;
    try {
      return await BlockFile.open(files, path);
    } catch (error) {
      logger.error({ file: path, error: loggedText(error) }, damage);
      this.onUnreadable?.(range);
      // Delete the damaged file, so that the mirror downloads it again.
      if (this.#added !== undefined && !(error instanceof FileError)) await files.remove(path);
      return undefined;
    }
  }

  /** Reads `opened` in place of the files `before`, except for the outdated ones, whose valid parts are copied first. */
  async #arrange(opened: readonly BlockFile[], before: ReadonlySet<BlockFile>): Promise<void> {
    await this.#learnUnknown(opened);
    let all = opened;
    const outdated = new Set<BlockFile>();
    // A new part has a higher revision than its source, so it can outdate another file.
    for (let isChanged = true; isChanged;) {
      isChanged = false;
      for (const [file, others] of overlapsOf(all, ({ head }) => head)) {
        const known = [...others.map(({ head }) => head), ...this.revised];
        const parts = outdated.has(file) ? undefined : unrevisedParts(file.head, known);
        if (parts === undefined) continue;
        outdated.add(file);
        if (parts.length === 0) continue;
        all = uncovered([...all, ...(await this.#copyParts(file, parts))], ({ head }) => head);
        isChanged = true;
        break;
      }
    }
    // The store may have written a block meanwhile. The caches keep the parts of dropped files until they evict them.
    const written = this.files.filter((file) => !before.has(file));
    this.files = [...all.filter((file) => !outdated.has(file)), ...written];
    if (this.unknownBelow > 0 && this.gaps(this.unknownBelow).length === 0) this.unknownBelow = 0;
    await removeCoveredBlocks(this.#runtime.files, this.path);
  }

  /** Once the files below `unknownBelow` have arrived, their states have the erasures that this broker has missed. */
  async #learnUnknown(opened: readonly BlockFile[]): Promise<void> {
    const heads = opened.map(({ head }) => head);
    if (this.unknownBelow === 0 || gapsIn(heads, this.unknownBelow).length > 0) return;
    for (let below = this.unknownBelow; below > 0;) {
      const state = await this.learnState(opened.filter(({ head }) => head.base < below));
      below = state !== undefined && state.unknownBelow < below ? state.unknownBelow : 0;
    }
  }

  async #copyParts(block: BlockFile, parts: readonly Gap[]): Promise<BlockFile[]> {
    const revision = (block.head.revision ?? 0) + 1;
    const copies: BlockFile[] = [];
    try {
      for (const part of parts) {
        copies.push(await (await this.rewriter.prepare([{ block }], { part: { ...part, revision } })).write());
        this.#added?.();
      }
    } catch (error) {
      const fields = { file: block.path, error: loggedText(error) };
      this.#runtime.logger.warn(fields, 'an outdated history file could not be rewritten: searches miss its runs');
    }
    return copies;
  }
}
