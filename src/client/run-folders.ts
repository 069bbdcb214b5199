import type { App } from './schedulers.js';
import type { Stored } from './shard-log.js';

const rangesMax = 64;

/** The runs that this client has submitted to one shard, during one start of the broker. */
export interface RunRange {
  /** The id of the topic taskd.jobs in their data folder. */
  readonly jobsTopicId: number;
  readonly startId: number | undefined;
  from: number;
  to: number;
  /** When the run `to` was created. */
  toMs: number;
}

/**
 * Remembers from which data of the broker runs are. In another folder or an older copy, the same id belongs to another
 * run. The runs that this client submits have ascending numbers in each shard, so the first and the last one are enough.
 */
export class RunFolders {
  /** By shard, newest first. */
  readonly #ranges: (RunRange[] | undefined)[] = [];

  /** A run was submitted. */
  add({ shard, jobsTopicId, mark }: App, { offset: run, appendTimestampMs }: Stored): void {
    const ranges = (this.#ranges[shard] ??= []);
    const newest = ranges[0];
    const startId = mark?.startId;
    if (newest?.jobsTopicId !== jobsTopicId || newest.startId !== startId) {
      ranges.unshift({ jobsTopicId, startId, from: run, to: run, toMs: appendTimestampMs });
      ranges.length = Math.min(ranges.length, rangesMax);
    } else if (run > newest.to) {
      newest.to = run;
      newest.toMs = appendTimestampMs;
    } else if (run < newest.from) newest.from = run;
  }

  of(shard: number, run: number): RunRange | undefined {
    return this.#ranges[shard]?.find(({ from, to }) => run >= from && run <= to);
  }
}
