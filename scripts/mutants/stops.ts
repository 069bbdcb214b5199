import type { MutantList } from './mutant.js';

const machine = 'roles/scheduler/core/runs/run-machine.js';

/** The rules for workers that stop in order, and for failures that set their own delay. */
export const stopsMutants: MutantList = {
  subject: 'stops',
  simulation: 'scheduler-stops',
  seeds: 300,
  mutants: [
    { name: 'an orderly stop counts as a loss', edits: [[machine, 'fields.workerStops && ', 'false && ']] },
    { name: 'every abandoned attempt is free', edits: [[machine, 'fields.workerStops && ', '']] },
    { name: 'a stop is free under the old rules', edits: [[machine, 'rules < replayRulesStops || ', '']] },
    {
      name: 'a run with one attempt is handed back',
      edits: [[machine, 'this.#mayStartAgain(row) && !runs', '!runs']],
    },
    {
      name: 'an attempt that has timed out is handed back',
      edits: [[machine, 'StartAgain(row) && !runs.hasFlag(row, Flag.TIMED_OUT)', 'StartAgain(row)']],
    },
    { name: 'an own delay climbs the ladder', edits: [[machine, 'attempts - runs.ownDelays.get(row)', 'attempts']] },
    { name: 'an own delay uses no level under the old rules', edits: [[machine, ' && rules >= replayRulesStops', '']] },
  ],
};
