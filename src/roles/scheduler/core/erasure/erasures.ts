/**
 * What is left to do after runs were erased or have expired. Replay has hidden their values (see eraser.ts). The owner
 * then does two things, and confirms each with an ErasuresDone record:
 *
 * 1. It *relays* the erasure to the history: ../../erasure/erasure-relay.ts.
 * 2. It *sweeps* the old records out of the log: ../../shard/cleaner.ts.
 *
 * Whichever scheduler owns the shard finds the remaining work here, so a crash needs no recovery.
 */
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../checkpoints/packed-numbers.js';
import { inParts } from '../checkpoints/section.js';

// Never change these limits: replay refuses the records that exceed them.
export const unrelayedMax = 10_000;
export const unsweptRunsMax = 2_000_000;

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
  readonly records: number[];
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
  /** The offset of the latest record that has hidden values, or -1. */
  lastAt = -1;
  /** The log no longer has the values that records below this offset have hidden. */
  sweptBefore = 0;
  /** The append time from which values have waited for a sweep. */
  unsweptSinceMs = 0;
  readonly #unswept = new Map<number, Unswept>();
  #unsweptRuns = 0;

  get needsSweep(): boolean {
    return this.lastAt >= this.sweptBefore;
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
    if (last?.cause === cause && last.appId === appId) return last;
    this.sweepLater(cause, appendMs);
    const entry = { appId, cause, appendMs, runs: [], isWholeApp: false, retention: null, records: [] };
    this.unrelayed.push(entry);
    return entry;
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
  done({ relayedBefore, sweptBefore }: taskd.ErasuresDone, appendMs: number): void {
    this.unrelayed = this.unrelayed.filter(({ cause }) => cause >= relayedBefore);
    if (sweptBefore <= this.sweptBefore) return;
    this.sweptBefore = sweptBefore;
    this.unsweptSinceMs = appendMs;
    for (const [appId, { before, runs }] of this.#unswept) {
      for (const [run, cause] of runs) if (cause < sweptBefore && runs.delete(run)) this.#unsweptRuns--;
      if (runs.size === 0 && before < sweptBefore) this.#unswept.delete(appId);
    }
  }

  addNeeded(offsets: number[]): void {
    for (const { records } of this.unrelayed) for (const offset of records) offsets.push(offset);
  }

  *saved(): Generator<taskd.SavedErasures.$Properties> {
    const { lastAt, sweptBefore, unsweptSinceMs } = this;
    if (lastAt < 0) return;
    yield { progress: { lastAt, sweptBefore, unsweptSinceMs } };
    for (const { runs, records, ...same } of this.unrelayed) {
      yield { unrelayed: { ...same, runs: packNumbers(runs), records: packNumbers(records) } };
    }
    for (const [appId, { before, runs }] of this.#unswept) {
      for (const part of runs.size === 0 ? [[]] : inParts(runs, partRunsMax)) {
        const [ids, causes] = [0, 1].map((column) => packNumbers(part.map((each) => each[column]!)));
        yield { unswept: { appId, before, runs: ids!, causes: causes! } };
      }
    }
  }

  restore({ progress, unrelayed, unswept }: taskd.SavedErasures): void {
    if (progress != null) {
      const { lastAt, sweptBefore, unsweptSinceMs } = progress as taskd.SavedSweeps;
      Object.assign(this, { lastAt, sweptBefore, unsweptSinceMs });
    }
    if (unrelayed != null) {
      const { appId, cause, appendMs, isWholeApp, retention = null, ...packed } = unrelayed as taskd.SavedUnrelayed;
      const [runs, records] = [[...unpackNumbers(packed.runs)], [...unpackNumbers(packed.records)]];
      this.unrelayed.push({ appId, cause, appendMs, isWholeApp, retention, runs, records });
    }
    if (unswept != null) {
      const { appId, before, runs, causes } = unswept as taskd.SavedUnswept;
      const offsets = unpackNumbers(causes);
      this.coverApp(appId, before);
      for (const [i, run] of unpackNumbers(runs).entries()) this.coverRun(appId, run, offsets[i]!);
    }
  }

  #of(appId: number): Unswept {
    let unswept = this.#unswept.get(appId);
    if (unswept === undefined) this.#unswept.set(appId, (unswept = { before: 0, runs: new Map() }));
    return unswept;
  }
}
