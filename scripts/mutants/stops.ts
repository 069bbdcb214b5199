import type { MutantList } from './mutant.js';

const ends = 'roles/scheduler/core/replay/runs/attempt-ends.js';

/** The rules for workers that stop in order, and for failures that set their own delay. */
export const stopsMutants: MutantList = {
  subject: 'stops',
  simulation: 'scheduler-stops',
  seeds: 300,
  mutants: [
    { name: 'an orderly stop counts as a loss', edits: [[ends, 'this.#report.workerStops && ', 'false && ']] },
    { name: 'every abandoned attempt is free', edits: [[ends, 'this.#report.workerStops && ', '']] },
    { name: 'a stop is free under the old rules', edits: [[ends, 'rules < replayRulesStops || ', '']] },
    {
      name: 'a run with one attempt is handed back',
      edits: [[ends, 'this.#mayStartAgain(row) && !runs', '!runs']],
    },
    {
      name: 'an attempt that has timed out is handed back',
      edits: [[ends, 'StartAgain(row) && !runs.hasFlag(row, Flag.TIMED_OUT)', 'StartAgain(row)']],
    },
    { name: 'an own delay climbs the ladder', edits: [[ends, 'attempts - runs.ownDelays.get(row)', 'attempts']] },
    { name: 'an own delay uses no level under the old rules', edits: [[ends, ' && rules >= replayRulesStops', '']] },
  ],
};
