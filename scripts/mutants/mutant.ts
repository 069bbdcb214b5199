/** A text that occurs exactly once in build/src/`file`, and its replacement. */
export type Edit = readonly [file: string, find: string, replace: string];

/** The edits that remove one safety rule. */
export interface Mutant {
  /** The removed rule, or what happens without it. */
  readonly name: string;
  readonly edits: readonly Edit[];
  /** Why removing this rule alone causes no harm. Without this, a seed must detect the removal. */
  readonly coveredBy?: string;
  /** Overrides the number of seeds of the list. */
  readonly seeds?: number;
}

/** The mutants of one subject. */
export interface MutantList {
  readonly subject: string;
  /** The simulation that must detect them; `simulations.ts` has all. */
  readonly simulation: string;
  /** A removal must be detected by one of the seeds from 1 to this number. */
  readonly seeds: number;
  readonly mutants: readonly Mutant[];
}
