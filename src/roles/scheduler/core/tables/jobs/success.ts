/** What a job remembers of a success. successes.ts has the rules that fill it in. */

/** The fire that a run works for. A run of a job with `after` inherits it from its inputs. */
export interface Origin {
  /** The planned time of the fire; with several inputs, the newest. Null if the chain began with a run by hand. */
  readonly fireMs: number | null;
  /** True if the run is a backfill, or follows one. */
  readonly isBackfill: boolean;
}

export interface Success extends Origin {
  readonly run: number;
  /** Offset of the record that ended the run. */
  readonly cause: number;
  readonly endedMs: number;
  readonly isReplay: boolean;
  /** True if the run was erased or has expired. The log then no longer keeps the record at `cause`. */
  readonly isErased: boolean;
  /** True if the run was a replay, and its job has consumed newer upstream successes than the run had. */
  readonly isOutdated: boolean;
  /** The `cause` of the job's success before this one. 0 if there is none, or if a checkpoint lacked it. */
  readonly previousCause: number;
  /** The time of the run's own fire, which a replay keeps. For a run by hand, when it was created. */
  readonly askedMs: number;
  /** Number of the job's successes up to this one. Those before `replayRulesSuccesses` are not counted. */
  readonly count: number;
  /** The job's newest result, if that is an earlier success than this one. See `isOlder`. */
  readonly newer: Success | null;
}
