/**
 * Writes a block file that takes the place of others. Every rewrite turns the entries of erased runs into stubs. So of
 * two files with the same offset, the one with the higher revision never has values that the other has lost by erasure.
 */
import { digestsIn } from '../../../base/digest.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { replaceFile } from '../../../runtime/whole-file.js';
import { BlockBuilder } from './block-builder.js';
import { BlockFile, type BlockHead, removedRuns } from './block-file.js';
import { piecesOf } from './block-lookup.js';
import { blockName, type Gap } from './block-ranges.js';
import { countedFromMs } from './coverage.js';
import { Entry } from './entry.js';
import { type Erasures, type Hidden, hasExpired, type ReleasedArtifacts, stubOf } from './erasures.js';
import { decodeGroups, ExpiredCounts, untilMsOf } from './expired-counts.js';
import { noPieces } from './waiting-pieces.js';

/** A revision is the offset of the latest erasure times this number, plus one for each later rewrite. */
const revisionsPerOffset = 256;
/** A rewrite yields to the event loop after this many runs. */
const turnRuns = 2_048;

/** A file whose runs are copied. By default, all runs, details and counts are. */
export interface Source {
  readonly block: BlockFile;
  /** True if nothing is kept, so that the file need not be read. */
  readonly keepsNothing?: boolean;
  readonly isKept?: (app: string, entry: Entry) => boolean;
  readonly keepsDetails?: (app: string) => boolean;
  /** For the counts of an app's expired runs that ended up to `untilMs`. */
  readonly keepsCounts?: (app: string, untilMs: number) => boolean;
}

export interface RewriteOptions {
  /** By default, expired runs are copied. */
  readonly hidden?: Hidden;
  /** Copies only these offsets of a single source, and gives the new file this revision. */
  readonly part?: Gap & { readonly revision: number };
}

/** The content of a new file, in memory. */
export interface Rewrite {
  /** True if it has neither runs nor counts. */
  readonly isEmpty: boolean;
  /** How many runs of the file's range were lost to the limits of the history. */
  readonly removed: number;
  /** False if the new file would be a copy of its only source. */
  readonly isChanged: boolean;
  /** The artifacts that erased and expired runs have named. */
  readonly artifacts: ReleasedArtifacts;
  /** With `isReleased`, `artifacts` need not be remembered for the next wipe. */
  write(options?: { readonly isReleased: boolean }): Promise<BlockFile>;
}

export class Rewriter {
  readonly #runtime: Runtime;
  readonly #folder: string;
  readonly #erasures: Erasures;
  readonly #allHeads: () => readonly BlockHead[];

  /** `allHeads` returns the heads of the history's files, oldest first. */
  constructor(runtime: Runtime, folder: string, erasures: Erasures, allHeads: () => readonly BlockHead[]) {
    this.#runtime = runtime;
    this.#folder = folder;
    this.#erasures = erasures;
    this.#allHeads = allHeads;
  }

  /** `sources` must be adjacent, oldest first. */
  async prepare(sources: readonly Source[], { hidden, part }: RewriteOptions = {}): Promise<Rewrite> {
    const heads = sources.map(({ block }) => block.head);
    const { base, end } = part ?? { base: heads[0]!.base, end: heads.at(-1)!.end };
    // Read this first: an erasure that arrives during the copy is applied only in part.
    const { lastOffset } = this.#erasures;
    const all = this.#allHeads();
    const others = all.filter((head) => !heads.includes(head));
    const edges = others.flatMap((head) => [head.base, head.end]).filter((edge) => base < edge && edge < end);
    const copy = new Copy(this.#runtime, base, hidden ?? this.#erasures.hidden(() => 0), new ExpiredCounts(edges));
    copy.countedFromMs = Math.min(countedFromMs(heads, all), Math.floor(this.#runtime.clock.wallMs()));
    for (const [i, source] of sources.entries()) {
      copy.builder.removed += removedRuns(source.block.head);
      // Stop where the next file begins, because files written by different leaders may overlap.
      await copy.add(source, heads[i + 1]?.base ?? end);
    }
    const { builder, artifacts } = copy;
    builder.end = end;
    const expired = copy.counts.encode();
    const earlier = Math.max(...heads.map(({ revision = 0 }) => revision));
    const needsRevision = earlier > 0 || lastOffset !== undefined || copy.hasDropped;
    const next = Math.max(earlier + 1, ((lastOffset ?? -1) + 1) * revisionsPerOffset);
    const revision = part?.revision ?? (needsRevision ? next : 0);
    const isChanged = sources.length > 1 || builder.count < heads[0]!.count || copy.hasErased || copy.hasDropped;
    const write: Rewrite['write'] = async (options) => {
      for (const [app, digests] of options?.isReleased ? [] : artifacts) {
        for (const [hex, endedMs] of digests) this.#erasures.noteArtifact(app, hex, endedMs);
      }
      const stateful = sources.findLast(({ block }) => block.head.state !== undefined)?.block;
      await builder.scan(this.#runtime);
      const fields = { state: await stateful?.readState(), expired, revision, countedFromMs: copy.countedFromMs };
      const { head, parts } = builder.finish(heads.at(-1)!.ends, fields);
      const path = `${this.#folder}/${blockName(head)}`;
      await replaceFile(this.#runtime.files, path, ...parts);
      return new BlockFile(this.#runtime.files, path, head);
    };
    return {
      isEmpty: builder.count === 0 && expired === undefined,
      removed: builder.removed,
      isChanged,
      artifacts,
      write,
    };
  }
}

class Copy {
  readonly builder: BlockBuilder;
  readonly artifacts: ReleasedArtifacts = new Map();
  readonly counts: ExpiredCounts;
  /** See `BlockHead.countedFromMs`. */
  countedFromMs = 0;
  hasErased = false;
  /** True if details or counts were left out. */
  hasDropped = false;
  readonly #runtime: Runtime;
  readonly #hidden: Hidden;

  constructor(runtime: Runtime, base: number, hidden: Hidden, counts: ExpiredCounts) {
    this.counts = counts;
    this.builder = new BlockBuilder(base);
    this.#runtime = runtime;
    this.#hidden = hidden;
  }

  /** Copies the kept runs whose offsets are below `end`. */
  async add(source: Source, end: number): Promise<void> {
    const { block, keepsNothing, isKept, keepsDetails } = source;
    const { builder } = this;
    await this.#addCounts(source, end);
    if (keepsNothing) {
      builder.removed += block.head.count + (block.head.expired?.runs ?? 0);
      return;
    }
    const { count, positions, offsets, apps, names } = await block.readIndex();
    const lookup = block.detailBytes > 0 ? await block.readLookup() : undefined;
    const expiries = names[0].map((app) => this.#hidden.expiryOf(app));
    const reader = await block.openEntries();
    const [entries, details] = await Promise.all([
      reader.read(0, block.head.entryBytes),
      reader.readDetails(0, block.detailBytes),
    ]).finally(() => reader.close());
    const entry = new Entry();
    for (let row = 0; row < count && offsets[row]! < end; row++) {
      if (row % turnRuns === turnRuns - 1) await elapse(this.#runtime.clock, 0);
      if (offsets[row]! < builder.base || !entry.read(entries.subarray(positions[row], positions[row + 1]))) continue;
      const app = names[0][apps[row]!]!;
      const places = entry.detailPieces > 0 && lookup !== undefined ? piecesOf(lookup, row) : [];
      let pieces: readonly Uint8Array[] = places.map(([from, to]) => details.subarray(from, to));
      const isExpired = hasExpired(expiries[apps[row]!], entry.state, entry.endedMs);
      const isErased = !entry.isErased && this.#hidden.isErased(app, entry.shard, entry.run);
      if (isExpired || isErased) this.#release(app, entry.endedMs, [entry.value, ...pieces]);
      if (isExpired) {
        this.counts.addEntry(offsets[row]!, app, entry);
        continue;
      }
      if (isErased) {
        this.hasErased = true;
        pieces = noPieces;
        if (!readStub(entry)) continue;
      }
      if (isKept?.(app, entry) === false) {
        builder.removed++;
        continue;
      }
      if (pieces.length > 0 && keepsDetails?.(app) === false) {
        this.hasDropped = true;
        pieces = noPieces;
      }
      builder.add(offsets[row]!, entry, block.head.storedMs, pieces);
    }
  }

  /** Drops damaged counts, because they must not hold up a wipe. */
  async #addCounts({ block, keepsNothing, keepsCounts }: Source, end: number): Promise<void> {
    const { expired } = block.head;
    if (expired === undefined) return;
    const bytes = keepsNothing ? undefined : await block.readExpired();
    if (bytes === undefined) return this.#dropCounts(expired.untilMs);
    for (const group of decodeGroups(bytes)) {
      if (group.offset < this.builder.base || group.offset >= end) continue;
      if (keepsCounts?.(group.app, untilMsOf(group)) === false) this.#dropCounts(untilMsOf(group));
      else this.counts.addGroup(group);
    }
  }

  #dropCounts(untilMs: number): void {
    this.hasDropped = true;
    this.countedFromMs = Math.max(this.countedFromMs, untilMs + 1);
  }

  #release(app: string, endedMs: number, values: readonly Uint8Array[]): void {
    for (const value of values) {
      for (const hex of digestsIn(value)) {
        const digests = this.artifacts.get(app) ?? new Map<string, number>();
        this.artifacts.set(app, digests.set(hex, Math.max(endedMs, digests.get(hex) ?? 0)));
      }
    }
  }
}

/** Replaces the entry with its stub. Returns false if it is too damaged for that. */
function readStub(entry: Entry): boolean {
  try {
    return entry.read(taskd.EndedRun.encode(stubOf(taskd.EndedRun.decode(entry.value))).finish());
  } catch {
    return false;
  }
}
