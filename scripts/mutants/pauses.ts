import type { MutantList } from './mutant.js';

const core = 'roles/scheduler/core';

/** The rules that keep runs from starting in a pause, and start them after it. */
export const pauseMutants: MutantList = {
  subject: 'pauses',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    {
      name: 'a pause takes back prefetched runs, and waits for that',
      edits: [
        [`${core}/owner.js`, 'this.recalls.recall(control);', ''],
        ['client/jobs/controls.js', 'answer.unconfirmed.length === 0', 'true'],
      ],
    },
    {
      name: 'extra shards copy the pause',
      edits: [[`${core}/app-machine.js`, 'Pauses.restored(state)', 'Pauses.restored({ ...state, paused: null })']],
    },
    {
      name: 'a resume of the app ends the pauses of its processors',
      edits: [[`${core}/app-machine.js`, 'processor === wholeApp || name === processor', 'name === processor']],
    },
  ],
};
