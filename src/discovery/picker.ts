/** An instance or a worker that can take a call or a run. */
export interface Candidate {
  /** Unique among the candidates. Pickers remember a candidate by its id. */
  readonly id: string;
  /** Relative share of the load. A candidate whose weight is not above 0 is never chosen. */
  readonly weight: number;
  /**
   * The value that `weight` will have at the end of *slow start*, the period in which a new candidate's weight is
   * raised gradually. Default: `weight`.
   */
  readonly fullWeight?: number;
  /** True if the candidate is possibly down or gone. Choose it only if all enabled candidates are suspect. */
  readonly isSuspect: boolean;
  /**
   * True if the candidate is draining or disabled by an operator. It is never chosen, but a picker must keep the
   * candidate's state as long as the list passed to `pick` includes it. That state (calls in flight, latency, place on
   * the hash ring) must still be correct when the candidate is enabled again.
   */
  readonly isDisabled?: boolean;
  /** The zone where the candidate runs; empty or omitted if it is unknown. */
  readonly zone?: string;
  /** Changes with each start of the candidate's process. A restarted candidate goes through slow start again. */
  readonly incarnation?: number;
}

/**
 * A load-balancing strategy. Create one picker per service that is called. A list that was passed to `pick` must never
 * be modified, by the caller or by the picker. So if a picker gets the same array again, the content is the same too,
 * and the picker can reuse what it computed before. `checkPicker` tests whether a picker follows the rules in this
 * file.
 */
export interface Picker {
  /**
   * Chooses one of the candidates. Returns undefined if the list is empty or all candidates are disabled. A strategy
   * that treats `key` as a candidate id also returns undefined for an unknown id. Many strategies ignore `key`.
   */
  pick<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C | undefined;
  /**
   * Returns all candidates that get the call. Only for strategies that send each call to several candidates, such as
   * `broadcast`.
   */
  pickAll?<C extends Candidate>(key: string | undefined, candidates: readonly C[]): readonly C[];
  /**
   * Reports that the call to a picked candidate has ended. Invoke `done` at most once for each pick. Strategies that
   * count calls in flight need exactly one `done` per pick. Ids of candidates that are not listed any more are ignored.
   */
  done?(id: string, outcome: PickOutcome): void;
}

/** How a call to a picked candidate went. Pass it to `done`, so that slow and failing candidates get less load. */
export interface PickOutcome {
  /** How long the call took, until its answer or its failure. */
  readonly latencyMs: number;
  /**
   * False if the candidate failed: there was no answer, or the answer says that the candidate can't serve calls now.
   */
  readonly isOk: boolean;
}

/**
 * True if the candidate isn't disabled and has a positive, finite weight. A picker must never choose a candidate for
 * which this is false, even if no other is left.
 */
export function isEnabled({ weight, isDisabled }: Candidate): boolean {
  return isDisabled !== true && weight > 0 && weight < Number.POSITIVE_INFINITY;
}

/**
 * Returns the candidates that may be chosen, in the order of the list. These are the enabled candidates that aren't
 * suspect. If every enabled candidate is suspect, returns the enabled candidates anyway.
 */
export function usable<C extends Candidate>(candidates: readonly C[]): readonly C[] {
  let open = 0;
  let suspects = 0;
  for (const candidate of candidates) {
    if (!isEnabled(candidate)) continue;
    open++;
    if (candidate.isSuspect) suspects++;
  }
  const isWithout = suspects > 0 && suspects < open;
  if (open === candidates.length && !isWithout) return candidates;
  return candidates.filter((candidate) => isEnabled(candidate) && !(isWithout && candidate.isSuspect));
}
