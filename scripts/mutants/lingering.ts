import type { MutantList } from './mutant.js';

/** The rule that keeps a run that only waits from delaying others. */
export const lingeringMutants: MutantList = {
  subject: 'lingering',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    {
      name: "a lingering run gives up its place in the app's limit",
      edits: [['roles/scheduler/steps/app-places.js', 'leases >= limit', 'false']],
    },
  ],
};
