import type { MutantList } from './mutant.js';

const core = 'roles/scheduler/core';

/** The rules that keep runs from starting in a pause or above a new limit, and start them afterwards. */
export const pauseMutants: MutantList = {
  subject: 'pauses',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    {
      name: 'a pause takes back prefetched runs, and waits for that',
      edits: [
        [`${core}/owner/leases/recalls.js`, 'recall(control) {', 'recall(control) { return;'],
        ['client/jobs/controls.js', 'answer.unconfirmed.length === 0', 'true'],
      ],
    },
    {
      name: 'running attempts begin no step in a pause',
      edits: [[`${core}/owner/dispatch/leases.js`, 'held.push(token);', ';']],
    },
    {
      name: "an app's new limit takes back prefetched runs",
      edits: [[`${core}/replay/apps/app-machine.js`, 'app.limitedAt = offset;', '']],
    },
    {
      name: "a job's new limit takes back prefetched runs",
      edits: [[`${core}/replay/runs/job-changes.js`, '!isStricterJob(job, before)', 'true']],
    },
    {
      name: 'extra shards copy the pause',
      edits: [
        [`${core}/replay/apps/app-machine.js`, 'Pauses.restored(state)', 'Pauses.restored({ ...state, paused: null })'],
      ],
    },
  ],
};
