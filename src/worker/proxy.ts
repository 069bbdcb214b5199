/**
 * Makes a `StandInDriver` one of a series of proxies for a worker outside the process. Unlike with adoption.ts, that worker
 * knows which attempts it has, and chooses its next proxy. So no start needs a record, and leases expire as usual.
 *
 * All proxies attach with the same id and incarnation. The first claim lists the worker's attempts as *inherited*, and the
 * processor is called for each with `adoption.earlier`. As in any claim, a lease that is omitted has not started.
 */
export interface Succession {
  /** See `AttachRequest.generation`. */
  readonly generation: number;
  /** The tokens of the worker's attempts in an extra shard, or in the home shard. */
  inherited(extraShard: number | undefined): number[];
  /** A later proxy has the worker's session. */
  replaced(): void;
}

/** Lets a proxy start short runs beyond its slots. They wait in the worker, which soon begins or returns them. */
export interface Lookahead {
  /** How many runs may be ahead now. */
  count(): number;
  /** Resolves when no run that is ahead can begin any more. A claim waits for that, since it confirms pauses and limits. */
  settled(): Promise<void>;
}

/** An inherited attempt doesn't time out within this time, because its report may have waited for a proxy. */
export const inheritedGraceMs = 3_000;
/** A run with a shorter timeout is never ahead, because the time in the worker's queue counts. */
export const aheadTimeoutMsMin = 10_000;
