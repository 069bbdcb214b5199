/** The result of one seed in one simulated world. */
export interface WorldResult {
  readonly seed: number;
  /** Undefined if no checker failed. */
  readonly problem: Error | undefined;
  /** Counters by name, which can be summed over seeds. */
  readonly counts: Readonly<Record<string, number>>;
  readonly events: number;
  readonly virtualMs: number;
  readonly digest: number;
  readonly faults: string;
  /** The last lines of the world's log. */
  readonly log: readonly string[];
  /** In a world that draws features: the pairs of them that have met. */
  readonly pairs?: readonly string[];
  /** After a failure in such a world, finds the smallest set of features with which the seed breaks the same rule. */
  readonly shrink?: () => Promise<readonly string[]>;
}

export interface ScenarioOptions {
  /** Called with each line of the world's log. */
  readonly print?: (line: string) => void;
  /** In a world that draws features, replaces those of the seed. */
  readonly features?: readonly string[];
}
