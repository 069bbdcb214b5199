/** The names of block files, and the rules that say which of them count. Brokers decide this by the names alone. */
import { FileError, type Files } from '../../../runtime/files.js';

const namePattern = /^(\d{16})-(\d{16})-(\d+)(?:-r([1-9]\d*))?\.runs$/;

/** A range of offsets in taskd.history: from `base` up to but excluding `end`. */
export interface Gap {
  readonly base: number;
  readonly end: number;
}

export interface BlockRange extends Gap {
  /** The number of runs in the block. Retention may have removed other runs of its range. */
  readonly count: number;
  /** Orders the copies of an offset: a higher revision has obeyed more erasures. Absent means 0. */
  readonly revision?: number;
}

/** A rewritten block spans more offsets, has fewer runs or has a higher revision, so its name is always new. */
export function blockName({ base, end, count, revision = 0 }: BlockRange): string {
  const range = `${String(base).padStart(16, '0')}-${String(end).padStart(16, '0')}`;
  return `${range}-${count}${revision === 0 ? '' : `-r${revision}`}.runs`;
}

/** Parses the name of a block's file. Returns undefined for other names. */
export function parseBlockName(name: string): BlockRange | undefined {
  const match = namePattern.exec(name);
  if (match === null) return undefined;
  return { base: Number(match[1]), end: Number(match[2]), count: Number(match[3]), revision: Number(match[4] ?? 0) };
}

export function overlaps(a: Gap, b: Gap): boolean {
  return a.base < b.end && b.base < a.end;
}

/** Returns, for each of the `blocks`, the others that overlap it. They must be sorted oldest first. */
export function overlapsOf<T>(blocks: readonly T[], rangeOf: (block: T) => Gap): Map<T, T[]> {
  const others = new Map<T, T[]>();
  let reaching: T[] = [];
  for (const block of new Set(blocks)) {
    reaching = reaching.filter((earlier) => rangeOf(earlier).end > rangeOf(block).base);
    for (const earlier of reaching) others.get(earlier)!.push(block);
    others.set(block, [...reaching]);
    reaching.push(block);
  }
  return others;
}

/** Returns the offsets of `block` that none of `others` has in a higher revision, or undefined if that is all of them. */
export function unrevisedParts(block: BlockRange, others: readonly BlockRange[]): Gap[] | undefined {
  const newer = others.filter((other) => (other.revision ?? 0) > (block.revision ?? 0) && overlaps(other, block));
  newer.sort((a, b) => a.base - b.base);
  return newer.length === 0 ? undefined : gapsIn(newer, block.end, block.base);
}

/**
 * Returns the blocks that are not *covered*, oldest first. A block is covered in two cases:
 * - Blocks with higher revisions have all its offsets.
 * - A block with the same revision includes its range. If the ranges are equal, the block with fewer runs covers the
 *   other: it is the newer copy, from which retention has removed runs.
 */
export function uncovered<T>(blocks: readonly T[], rangeOf: (block: T) => BlockRange): T[] {
  const sorted = blocks.map((block) => ({ block, range: rangeOf(block) }));
  sorted.sort(({ range: a }, { range: b }) => a.base - b.base || b.end - a.end || a.count - b.count);
  const kept: T[] = [];
  /** By revision: where its blocks so far end. */
  const ends = new Map<number, number>();
  for (const [{ block, range }, others] of overlapsOf(sorted, (each) => each.range)) {
    const { end, revision = 0 } = range;
    if (end <= (ends.get(revision) ?? 0)) continue;
    ends.set(revision, end);
    const ranges = others.map((other) => other.range);
    if (unrevisedParts(range, ranges)?.length !== 0) kept.push(block);
  }
  return kept;
}

/** Returns the offsets from `base` to `end` that are in none of the `blocks`, which must be sorted oldest first. */
export function gapsIn(blocks: readonly Gap[], end: number, base = 0): Gap[] {
  const gaps: Gap[] = [];
  for (const block of [...blocks.filter((each) => each.base < end), { base: end, end }]) {
    if (block.base > base) gaps.push({ base, end: block.base });
    base = Math.max(base, block.end);
  }
  return gaps;
}

/** Deletes the covered blocks in `folder`, durably. */
export async function removeCoveredBlocks(files: Files, folder: string): Promise<void> {
  const all = (await files.list(folder)).flatMap(({ name }) => parseBlockName(name) ?? []);
  const kept = new Set(uncovered(all, (range) => range));
  if (kept.size === all.length) return;
  // Sync the folder first, because the rename that added a covering block might not be durable yet. Otherwise, a crash
  // could undo that rename but keep the deletions below, and the runs would be in no block.
  await files.syncFolder(folder);
  for (const range of all) {
    if (kept.has(range)) continue;
    await files.remove(`${folder}/${blockName(range)}`).catch((error: unknown) => {
      if (!(error instanceof FileError) || error.code !== 'ENOENT') throw error;
    });
  }
  await files.syncFolder(folder);
}
