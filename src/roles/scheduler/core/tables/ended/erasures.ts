/**
 * What is left to do after runs were erased or have expired. Replay has hidden their values (see eraser.ts). The owner
 * then does two things, and confirms each with an ErasuresDone record:
 *
 * 1. It *relays* the erasure to the history: ../../erasure/erasure-relay.ts.
 * 2. It *sweeps* the old records out of the log: shard/cleaner.ts.
 *
 * Whichever scheduler owns the shard finds the remaining work here, so a crash needs no recovery.
 *
 * `scheduler.awaitErasure` answers after the relay, and `scheduler.wipeShard` after the sweep.
 */

import { digestAt, hexOf } from '../../../../../base/digest.js';
import { NumberList } from '../../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import { inParts } from '../../formats/section.js';
import { type DatedDigest, Mentions } from './mentions.js';

// Never change these limits: replay refuses the records that exceed them.
export const unrelayedMax = 10_000;
export const unsweptRunsMax = 2_000_000;

/** Duplicates must not hold up the relay of erasures for long. */
const lateBacklogMax = 1_000;
const partRunsMax = 32_768;

/** What one record has done to one app. */
export interface Unrelayed {
  readonly appId: number;
  /** The offset and the append time of the record. */
  readonly cause: number;
  readonly appendMs: number;
  /** As in the message `Erasure`. */
  runs: readonly number[];
  isWholeApp: boolean;
  retention: taskd.Retention.$Properties | null;
  /** The offsets of the records that had the runs' values. The relay looks for artifacts in them. */
  readonly records: NumberList;
  /** The artifacts that other records of the runs, or of removed jobs, have named. */
  readonly digests: DatedDigest[];
  /** True for a duplicate of an erased run. Schedulers can differ in these entries, so no refusal may depend on them. */
  readonly isLate: boolean;
}

/** The erasures of one app that are not swept yet. */
interface Unswept {
  /** All runs below this offset are erased. 0 if the app wasn't erased as a whole. */
  before: number;
  /** Maps other erased runs to the offset of their RunErase. */
  readonly runs: Map<number, number>;
}

export class Erasures {
  /** Oldest first. */
  unrelayed: Unrelayed[] = [];
  /** The ids of the erased runs that have not ended yet. Their records are still needed. */
  readonly unfinished: Set<number> = new Set<number>();
  readonly mentions: Mentions = new Mentions();
  /** The offset of the latest record that has hidden values, or -1. */
  lastAt = -1;
  /** The log no longer has the values that records below this offset have hidden. */
  sweptBefore = 0;
  /** The append time from which values have waited for a sweep. */
  unsweptSinceMs = 0;
  readonly #unswept = new Map<number, Unswept>();
  #unsweptRuns = 0;
  #lateEntries = 0;

  get needsSweep(): boolean {
    return this.lastAt >= this.sweptBefore;
  }

  /** The number of entries in `unrelayed` that are not late. */
  get unrelayedErasures(): number {
    return this.unrelayed.length - this.#lateEntries;
  }

  get unsweptRuns(): number {
    return this.#unsweptRuns;
  }

  /** True if the history has what the record at `offset` and all earlier ones have done. */
  isRelayed(offset: number): boolean {
    return (this.unrelayed[0]?.cause ?? Number.POSITIVE_INFINITY) > offset;
  }

  /** True if the run is erased, and the log may still have its values. Also knows runs that the shard has forgotten. */
  covers(appId: number, run: number): boolean {
    const unswept = this.#unswept.size === 0 ? undefined : this.#unswept.get(appId);
    return unswept !== undefined && (run < unswept.before || unswept.runs.has(run));
  }

  /** Returns the entry of the record that is being replayed, and adds it if it is missing. */
  entry(appId: number, cause: number, appendMs: number): Unrelayed {
    const last = this.unrelayed.at(-1);
    if (last?.cause === cause && last.appId === appId && !last.isLate) return last;
    return this.#add({ appId, cause, appendMs, isLate: false });
  }

  /** Releases the artifacts of the record at `cause`, which is a duplicate of an erased run. Does nothing in a backlog. */
  releaseLate(appId: number, cause: number, appendMs: number): void {
    if (this.unrelayed.length < lateBacklogMax) this.#add({ appId, cause, appendMs, isLate: true }).records.push(cause);
  }

  /** Makes a sweep due that removes the record at `offset`, and all before it. */
  sweepLater(offset: number, appendMs: number): void {
    if (!this.needsSweep) this.unsweptSinceMs = appendMs;
    this.lastAt = offset;
  }

  coverRun(appId: number, run: number, cause: number): void {
    const { runs } = this.#of(appId);
    if (!runs.has(run)) this.#unsweptRuns++;
    runs.set(run, cause);
  }

  coverApp(appId: number, cause: number): void {
    this.#of(appId).before = cause;
  }

  /** Applies an ErasuresDone. */
  *done({ relayedBefore, sweptBefore }: taskd.ErasuresDone, appendMs: number): Sliced {
    this.unrelayed = this.unrelayed.filter(({ cause }) => cause >= relayedBefore);
    this.#lateEntries = this.unrelayed.filter(({ isLate }) => isLate).length;
    if (sweptBefore <= this.sweptBefore) return;
    this.sweptBefore = sweptBefore;
    this.unsweptSinceMs = appendMs;
    for (const [appId, { before, runs }] of this.#unswept) {
      yield* eachOf(runs, ([run, cause]) => {
        if (cause < sweptBefore && runs.delete(run)) this.#unsweptRuns--;
      });
      if (runs.size === 0 && before < sweptBefore) this.#unswept.delete(appId);
    }
  }

  *addNeeded(offsets: NumberList): Sliced {
    for (const { records } of this.unrelayed) yield* records.each((offset) => offsets.push(offset));
  }

  *saved(): Generator<taskd.SavedErasures.$Properties> {
    const { lastAt, sweptBefore, unsweptSinceMs } = this;
    for (const mention of this.mentions.saved()) yield { mention };
    if (lastAt < 0) return;
    yield { progress: { lastAt, sweptBefore, unsweptSinceMs } };
    for (const { runs, records, digests, ...same } of this.unrelayed) {
      const packed = {
        runs: packNumbers(runs),
        records: packNumbers(records.slice(0, partRunsMax)),
        digests: Buffer.from(digests.map(({ hex }) => hex).join(''), 'hex'),
        digestsMs: packNumbers(digests.map(({ appendMs }) => appendMs)),
      };
      yield { unrelayed: { ...same, ...packed } };
      for (let at = partRunsMax; at < records.length; at += partRunsMax) {
        yield { unrelayed: { ...same, records: packNumbers(records.slice(at, at + partRunsMax)) } };
      }
    }
    for (const [appId, { before, runs }] of this.#unswept) {
      for (const part of runs.size === 0 ? [[]] : inParts(runs, partRunsMax)) {
        const [ids, causes] = [0, 1].map((column) => packNumbers(part.map((each) => each[column]!)));
        yield { unswept: { appId, before, runs: ids!, causes: causes! } };
      }
    }
  }

  sizeOf({ unrelayed, unswept }: taskd.SavedErasures.$Properties): number {
    return unrelayed || unswept ? 128 : 1;
  }

  restore({ progress, unrelayed, unswept, mention }: taskd.SavedErasures): void {
    if (mention != null) this.mentions.restore(mention as taskd.SavedMention);
    if (progress != null) {
      const { lastAt, sweptBefore, unsweptSinceMs } = progress as taskd.SavedSweeps;
      Object.assign(this, { lastAt, sweptBefore, unsweptSinceMs });
    }
    if (unrelayed != null) {
      const {
        appId,
        cause,
        appendMs,
        isWholeApp,
        isLate,
        retention = null,
        ...packed
      } = unrelayed as taskd.SavedUnrelayed;
      const last = this.unrelayed.at(-1);
      const isLaterPart = last?.cause === cause && last.appId === appId && !last.isLate && !isLate;
      const records = isLaterPart ? last.records : new NumberList();
      for (const offset of unpackNumbers(packed.records)) records.push(offset);
      if (isLaterPart) return;
      const runs = [...unpackNumbers(packed.runs)];
      const digests = [...unpackNumbers(packed.digestsMs)].map((ms, i) => ({
        hex: hexOf(digestAt(packed.digests, i)),
        appendMs: ms,
      }));
      this.#push({ appId, cause, appendMs, isWholeApp, isLate, retention, runs, records, digests });
    }
    if (unswept != null) {
      const { appId, before, runs, causes } = unswept as taskd.SavedUnswept;
      const offsets = unpackNumbers(causes);
      this.coverApp(appId, before);
      for (const [i, run] of unpackNumbers(runs).entries()) this.coverRun(appId, run, offsets[i]!);
    }
  }

  #add(about: Pick<Unrelayed, 'appId' | 'cause' | 'appendMs' | 'isLate'>): Unrelayed {
    this.sweepLater(about.cause, about.appendMs);
    const entry: Unrelayed = {
      ...about,
      runs: [],
      isWholeApp: false,
      retention: null,
      records: new NumberList(),
      digests: [],
    };
    this.#push(entry);
    return entry;
  }

  #push(entry: Unrelayed): void {
    this.unrelayed.push(entry);
    if (entry.isLate) this.#lateEntries++;
  }

  #of(appId: number): Unswept {
    let unswept = this.#unswept.get(appId);
    if (unswept === undefined) this.#unswept.set(appId, (unswept = { before: 0, runs: new Map() }));
    return unswept;
  }
}
