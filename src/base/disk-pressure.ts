/**
 * How a broker's disk is doing while it is *short* of space, which begins at twice the minimum free space. While the
 * disk is short, taskd frees what it can. Below the minimum, the disk is also *low*, and taskd accepts no new work.
 */
export interface DiskPressure {
  /** The space that taskd's own records can still use: the free space plus the reserve file. */
  readonly roomBytes: number;
  /** The part of `roomBytes` that only deletions and cleaning may use. */
  readonly keptBytes: number;
  /** How much must be freed to end the shortage. */
  readonly missingBytes: number;
  /** The setting `--min-free`. */
  readonly minFreeBytes: number;
  /**
   * The history, the run logs and the results of ended runs are not deleted to make room while they are smaller than this,
   * because other programs must then have filled the disk.
   */
  readonly sparedBytes: number;
  readonly isLow: boolean;
  /**
   * True while the disk is low or refuses the history, and for some seconds afterwards. The history waits meanwhile. Otherwise its backlog would
   * take each byte that is freed, before the shards have been cleaned.
   */
  readonly wasLow: boolean;
}

/** A report of at most this size may use `keptBytes`. A larger one waits for space. */
export const smallReportBytes = 1_024;
