/**
 * A run goes only to workers that can execute it. Its *requirements* are part of its route, so runs with other
 * requirements have another ready queue, and never wait behind it. A worker's *abilities* come with its attach.
 *
 * A library counts by the replay rules of its release: see `libraryRulesOf`.
 *
 * Requirements are computed whenever the run becomes ready. A new one doesn't end a current lease, or move a run that
 * is ready already. A journal keeps its required library through a replay of the run, and a restart clears it.
 */

import { oldestLibrary } from '../../../../../model/releases.js';
import type { Journals } from '../journals/journals.js';

/** Checkpoints have these fields as JSON. */
export interface Requirements {
  /** The run's journal has entries. 'resumed': the run goes on after a suspension. */
  readonly steps?: 'stored' | 'resumed' | undefined;
  /** Its journal has marks. */
  readonly marks?: true | undefined;
  /** The oldest library that can execute it. */
  readonly libraryRules?: number | undefined;
}

export interface Abilities {
  /** See `AttachRequest.takes_steps`. */
  readonly takesSteps?: boolean;
  /** See `AttachRequest.takes_marks`. */
  readonly takesMarks?: boolean;
  /** The worker's library. Without one, it gets only the runs that any library can execute. */
  readonly libraryRules?: number;
}

const none: Requirements = {};

/** Replay calls this whenever a run becomes ready. */
export function requirementsOf({ journals }: { readonly journals: Journals }, row: number): Requirements {
  if (!journals.has(row)) return none;
  return {
    steps: journals.isResumed(row) ? 'resumed' : journals.hasEntries(row) ? 'stored' : undefined,
    marks: journals.hasMarks(row) || undefined,
    libraryRules: journals.libraryRulesOf(row),
  };
}

export function isSameRequirements(a: Requirements = none, b: Requirements = none): boolean {
  return a.steps === b.steps && a.marks === b.marks && a.libraryRules === b.libraryRules;
}

export function meets(worker: Abilities, { steps, marks, libraryRules = 0 }: Requirements = none): boolean {
  return (
    (steps === undefined || worker.takesSteps === true) &&
    (marks === undefined || worker.takesMarks === true) &&
    (worker.libraryRules ?? oldestLibrary.rules) >= libraryRules
  );
}
