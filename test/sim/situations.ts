import type { Test } from '../support/tap.js';
import type { WorldResult } from './world-result.js';

/**
 * Runs the seeds from `first` on, until one has the situation that the test is about. Fails if a seed breaks a rule, or
 * if none has the situation. Changes to the simulated code alter what a seed does, so a number alone proves nothing.
 */
export async function passesInSituation(
  t: Test,
  run: (seed: number) => Promise<WorldResult>,
  hasOccurred: (result: WorldResult) => boolean,
  { first = 1, seeds = 20 }: { first?: number; seeds?: number } = {},
): Promise<void> {
  for (let seed = first; seed < first + seeds; seed++) {
    const result = await run(seed);
    if (!t.equal(result.problem?.message, undefined, `seed ${seed}: ${result.faults}`)) return;
    if (hasOccurred(result)) return void t.pass(`the situation occurs in seed ${seed}`);
  }
  t.fail(
    `none of the ${seeds} seeds from ${first} on has the situation: raise "seeds" to find one, and make it "first"`,
  );
}
