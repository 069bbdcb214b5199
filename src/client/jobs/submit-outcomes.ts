/** What `submitMany` resolves and rejects with. */
import { shown } from '../../base/options.js';
import { shareErrorClass } from '../../base/package-copies.js';
import type { Submitted } from '../../model/run.js';

export type Outcome = PromiseSettledResult<Submitted>;

/** `submitMany` rejects with this error unless it knows that all runs are stored. Its `cause` is the first run's error. */
export class SubmitManyFailed extends Error {
  override readonly name = 'SubmitManyFailed';
  /** An outcome for each run, in the order given, in the form of `Promise.allSettled`. */
  declare readonly outcomes: PromiseSettledResult<Submitted>[];

  /** @internal */
  constructor(outcomes: Outcome[], first: number) {
    const cause: unknown = (outcomes[first] as PromiseRejectedResult).reason;
    const stored = outcomes.filter(({ status }) => status === 'fulfilled').length;
    super(
      `${stored} of ${outcomes.length} runs are stored, and this error's "outcomes" says which. ` +
        `The run at index ${first} has failed: ${cause instanceof Error ? cause.message : shown(cause)}`,
      { cause },
    );
    // Not enumerable, so that a log or a run's error doesn't list 100,000 outcomes.
    Object.defineProperty(this, 'outcomes', { value: outcomes });
  }
}
shareErrorClass('SubmitManyFailed', SubmitManyFailed);

/** Throws `SubmitManyFailed` if an outcome is a failure. */
export function allStored(outcomes: Outcome[]): Outcome[] {
  const first = outcomes.findIndex(({ status }) => status === 'rejected');
  if (first >= 0) throw new SubmitManyFailed(outcomes, first);
  return outcomes;
}

/** The outcomes of a call of `submitMany`, also if some are failures. */
export function outcomesOf(submitting: Promise<Outcome[]>): Promise<Outcome[]> {
  return submitting.catch((error: unknown) => {
    if (error instanceof SubmitManyFailed) return error.outcomes;
    throw error;
  });
}
