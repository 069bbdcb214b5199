import type { App } from './schedulers.js';
import type { Stored } from './shard-log.js';

const rangesMax = 64;

/** The runs that this client submitted to one shard between two broker restarts. */
export interface RunRange {
  /** The id of the `taskd.jobs` topic in the data folder that holds these runs. */
  readonly jobsTopicId: number;
  readonly startId: number | undefined;
  from: number;
  to: number;
  /** Creation time of the last run in the range. */
  toMs: number;
}

/**
 * Remembers which data folder the broker was using when each run was submitted. This matters because run ids can be
 * reused after the folder is replaced or restored from an older copy. Run ids increase within a shard, so only the
 * first and last id of each `RunRange` are stored.
 */
export class RunFolders {
  /** Indexed by shard. Each shard's ranges are ordered newest first. */
  readonly #ranges: (RunRange[] | undefined)[] = [];

  /** Records a submitted run. */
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
