/**
 * A scheduler's index of the history on disk. An index appears and disappears by one rename, so a crash never leaves a
 * part of one. UUID is Kafka's id of the history's topic.
 *
 * ```
 * kafka-history/UUID/*.runs           the blocks
 * kafka-history/UUID/gaps.json        see indexer-choice.ts
 * kafka-history/UUID/vetted.json      the offset up to which the gaps hide no erasure; 0.4.0 doesn't write it
 * kafka-history/UUID.copy/            an index that is being copied
 * kafka-history/UUID.old/             an index that is being deleted
 * kafka-history/UUID.stale-BASE-END/  a stale index with runs at these offsets: see stale-indexes.ts
 * kafka-history/UUID.json             the other schedulers that have an index
 * ```
 */
import { crc32 } from '../../base/crc32.js';
import { ErrorCode, notReady, TaskdError } from '../../base/errors.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { BlockFile } from '../../roles/broker/history/block-file.js';
import {
  type BlockRange,
  blockName,
  type Gap,
  gapsIn,
  overlaps,
  parseBlockName,
} from '../../roles/broker/history/block-ranges.js';
import { FileError, type Files } from '../../runtime/files.js';
import { makeSubfolder, parentOf, readFile, replaceFile } from '../../runtime/whole-file.js';
import type { Member } from './indexer-choice.js';

const gapsName = 'gaps.json';
const vettedName = 'vetted.json';
const jsonBytesMax = 1024 * 1024;
const chunkBytes = 1024 * 1024;

/** What an index has of the topic's offsets. */
export interface Extent {
  readonly gaps: readonly Gap[];
  /** It has no run below this offset, and will get none. */
  readonly oldest: number;
  /** Where its files end. */
  readonly end: number;
}

export type IndexSource = (request: taskd.ICopyIndexRequest) => Promise<taskd.CopyIndexResponse>;

/** Adds `gap`, which may be empty, and merges gaps that touch. */
export function withGap(gaps: readonly Gap[], gap: Gap): Gap[] {
  const all = [...gaps, gap].filter(({ base, end }) => base < end).sort((a, b) => a.base - b.base);
  const end = Math.max(0, ...all.map((each) => each.end));
  return gapsIn(gapsIn(all, end), end);
}

/** Where the last gap ends, or 0. */
export const gapsEnd = (gaps: readonly Gap[]): number => gaps.at(-1)?.end ?? 0;

/** Returns the offsets of the runs in a folder that `setAside` has named. Undefined for other names. */
export function parseStaleName(topicUuid: string, name: string): Gap | undefined {
  const [, uuid, base, end] = /^(.*)\.stale-(\d+)-(\d+)$/.exec(name) ?? [];
  return uuid === topicUuid ? { base: Number(base), end: Number(end) } : undefined;
}

export class IndexFolder {
  readonly path: string;
  readonly #files: Files;

  constructor(files: Files, path: string) {
    this.#files = files;
    this.path = path;
  }

  exists(): Promise<boolean> {
    return this.#files.exists(this.path);
  }

  /** Creates the folder if it is missing. `logStart` is the first offset that Kafka still has. */
  async open(logStart: number): Promise<Extent & { readonly isStale: boolean }> {
    await makeSubfolder(this.#files, this.path);
    await this.#files.syncFolder(parentOf(this.path));
    const blocks = (await this.#files.list(this.path)).flatMap(({ name }) => parseBlockName(name) ?? []);
    const end = blocks.reduce((highest, block) => Math.max(highest, block.end), 0);
    const first = blocks.find(({ count }) => count > 0);
    const firstRun =
      first &&
      (await BlockFile.open(this.#files, `${this.path}/${blockName(first)}`)
        .then(async (file) => (await file.readIndex()).offsets[0])
        // The store reports a damaged file.
        .catch(() => first.base));
    const oldest = Math.min(logStart, firstRun ?? logStart);
    // Releases up to 0.3.0 don't record gaps.
    const known = (await this.#readList<Gap>(`${this.path}/${gapsName}`)) ?? [{ base: 0, end: oldest }];
    // The last block has the erasures that no wipe has applied yet. Without them, the topic is read from its base.
    const last = blocks.findLast((block) => block.end === end);
    const readEnd = last !== undefined && last.base < logStart && !(await this.#hasErasures(last)) ? last.base : end;
    const [vetted = 0] = (await this.#readList<number>(`${this.path}/${vettedName}`)) ?? [];
    // A missed erasure matters only after a run, and Kafka still has the erasures from `logStart` on.
    const risky = { base: Math.max(oldest, vetted), end: logStart };
    const isStale = risky.base < risky.end && (readEnd < logStart || (await this.#hasUnread(known, risky, blocks)));
    return { gaps: withGap(known, { base: readEnd, end: logStart }), oldest, end, isStale };
  }

  /** The gaps must hide no erasure. */
  saveGaps(gaps: readonly Gap[]): Promise<void> {
    return this.#saveGaps(this.path, gaps);
  }

  /** Takes a stale index out of use. Returns the new path of its folder. */
  async setAside({ oldest, end }: Extent): Promise<string> {
    const path = `${this.path}.stale-${oldest}-${end}`;
    if (await this.#files.exists(path)) await this.#files.removeFolder(path);
    await this.#files.rename(this.path, path);
    await this.#files.syncFolder(parentOf(path));
    // An operator who renames the folder back accepts its gaps.
    await this.#saveList(`${path}/${vettedName}`, [Number.MAX_SAFE_INTEGER]);
    return path;
  }

  async holders(): Promise<Member[]> {
    return (await this.#readList<Member>(`${this.path}.json`)) ?? [];
  }

  saveHolders(holders: readonly Member[]): Promise<void> {
    return this.#saveList(`${this.path}.json`, holders);
  }

  /** False if the block's file is damaged or missing. Rejects if the system can't tell that now. */
  async isWhole(block: BlockRange): Promise<boolean> {
    try {
      await (await BlockFile.open(this.#files, `${this.path}/${blockName(block)}`)).verify();
      return true;
    } catch (error) {
      return falseIfDamage(error);
    }
  }

  /** Returns a part of a block for another scheduler's `copy`. */
  async read({ name, position }: taskd.CopyIndexRequest): Promise<taskd.ICopyIndexResponse> {
    if (parseBlockName(name) === undefined) throw new TaskdError(ErrorCode.INVALID, 'the name is not that of a block');
    try {
      const handle = await this.#files.open(`${this.path}/${name}`, 'background');
      const buffer = Buffer.allocUnsafeSlow(chunkBytes);
      const chunk = buffer.subarray(0, await handle.read(buffer, position).finally(() => handle.close()));
      return { chunk, crc: crc32(chunk), hasMore: chunk.length === chunkBytes };
    } catch (error) {
      if (error instanceof FileError && error.code === 'ENOENT') return { isGone: true };
      throw error;
    }
  }

  /** Copies the blocks that `source` had at one moment. `useCopy` then makes them this scheduler's index. */
  async copy(source: IndexSource): Promise<void> {
    const folder = `${this.path}.copy`;
    await this.removeLeftovers();
    await makeSubfolder(this.#files, folder);
    const copied = new Set<string>();
    const gone = new Set<string>();
    for (;;) {
      const { names, gaps } = await source({});
      // The source may find a further gap while it sends a block.
      const onDamage = (gap: Gap): unknown => gaps.push(gap);
      const listed = new Set(names.flatMap((name) => parseBlockName(name) ?? []).map(blockName));
      for (const name of copied) {
        if (!listed.has(name) && copied.delete(name)) await this.#files.remove(`${folder}/${name}`);
      }
      for (const name of listed) {
        if (gone.has(name)) throw new TaskdError(ErrorCode.DATA_LOSS, `the indexer has lost its file ${name}`);
        if (!copied.has(name)) ((await this.#download(source, folder, name, onDamage)) ? copied : gone).add(name);
      }
      // Retention or a wipe has replaced a block meanwhile.
      if (copied.size < listed.size) continue;
      const merged = (gaps as Gap[]).reduce(withGap, []);
      return this.#saveGaps(folder, merged);
    }
  }

  async useCopy(): Promise<void> {
    if (await this.exists()) await this.#files.rename(this.path, `${this.path}.old`);
    await this.#files.rename(`${this.path}.copy`, this.path);
    await this.removeLeftovers();
  }

  async remove(): Promise<void> {
    await this.removeLeftovers();
    if (await this.exists()) await this.#files.rename(this.path, `${this.path}.old`);
    await this.removeLeftovers();
  }

  async removeLeftovers(): Promise<void> {
    // The renames must be durable before the first block goes.
    await this.#files.syncFolder(parentOf(this.path));
    for (const path of [`${this.path}.copy`, `${this.path}.old`]) {
      if (!(await this.#files.exists(path))) continue;
      await this.#files.removeFolder(path);
      await this.#files.syncFolder(parentOf(this.path));
    }
  }

  /** False if the block's list of erasures is damaged. */
  async #hasErasures(block: BlockRange): Promise<boolean> {
    try {
      const file = await BlockFile.open(this.#files, `${this.path}/${blockName(block)}`);
      return file.head.state === undefined || (await file.readState()) !== undefined;
    } catch (error) {
      return falseIfDamage(error);
    }
  }

  /** True if `gaps` have offsets in `range` that were never read. Those of a damaged block were. */
  async #hasUnread(gaps: readonly Gap[], range: Gap, blocks: readonly BlockRange[]): Promise<boolean> {
    const parts = gapsIn(gapsIn(gaps, range.end, range.base), range.end, range.base);
    const damaged: Gap[] = [];
    for (const block of blocks) {
      if (parts.some((part) => overlaps(part, block)) && !(await this.isWhole(block))) damaged.push(block);
    }
    return parts.some(({ base, end }) => gapsIn(damaged, end, base).length > 0);
  }

  /** In this order, a crash can't make the index look stale. */
  async #saveGaps(folder: string, gaps: readonly Gap[]): Promise<void> {
    const vetted = gapsEnd(gaps);
    if (vetted > 0) await this.#saveList(`${folder}/${vettedName}`, [vetted]);
    await this.#saveList(`${folder}/${gapsName}`, gaps);
  }

  /** Returns false if the source no longer has the block. */
  async #download(source: IndexSource, folder: string, name: string, onDamage: (gap: Gap) => void): Promise<boolean> {
    const chunks: Uint8Array[] = [];
    for (let position = 0; ; position += chunks.at(-1)!.length) {
      const { chunk, crc, hasMore, isGone, isDamaged } = await source({ name, position });
      if (isGone) return false;
      if (isDamaged) onDamage(parseBlockName(name)!);
      chunks.push(Buffer.from(chunk));
      if (crc32(chunks.at(-1)!) !== crc) throw notReady(`${name} was damaged on the network`, 1_000);
      if (!hasMore) break;
    }
    await replaceFile(this.#files, `${folder}/${name}`, ...chunks);
    return true;
  }

  /** Returns undefined if the file is missing or damaged. */
  async #readList<T>(path: string): Promise<T[] | undefined> {
    const bytes = await readFile(this.#files, path, jsonBytesMax);
    try {
      const { list, crc } = JSON.parse(Buffer.from(bytes ?? []).toString()) as { list: T[]; crc: number };
      return crc === crc32(jsonOf(list)) ? list : undefined;
    } catch {
      return undefined;
    }
  }

  #saveList(path: string, list: readonly unknown[]): Promise<void> {
    return replaceFile(this.#files, path, jsonOf({ list, crc: crc32(jsonOf(list)) }));
  }
}

/** Throws the error of a read again if it may pass. */
function falseIfDamage(error: unknown): false {
  if (error instanceof FileError && error.code !== 'ENOENT' && error.code !== 'EIO') throw error;
  return false;
}

const jsonOf = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
