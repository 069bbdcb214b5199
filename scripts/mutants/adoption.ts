import type { MutantList } from './mutant.js';

const core = 'roles/scheduler/core';
const ends = `${core}/owner/dispatch/lease-ends.js`;

/** The rules of leases that outlive their session. */
export const adoptionMutants: MutantList = {
  subject: 'adoption',
  simulation: 'adoption',
  seeds: 60,
  mutants: [
    { name: 'a lease with a note expires like any other', edits: [[ends, 'monoMs < renewedMs + orphanedMs', 'false']] },
    {
      name: 'a cancelled attempt ends without its adopter',
      edits: [[ends, 'if (this.#isOrphaned(row))', 'if (false)']],
    },
    {
      name: 'an adopted attempt is dispatched like a new one',
      edits: [[`${core}/owner/dispatch/leases.js`, 'else if (note !== undefined) {', 'else if (false) {']],
    },
    {
      name: 'a checkpoint lacks the notes',
      edits: [[`${core}/checkpoints/checkpoints.js`, 'notes: state.notes,', '']],
    },
    {
      name: 'an adopter calls a started attempt unstarted',
      edits: [['worker/lease-driver.js', 'this.adopter?.started(attempt);', '']],
    },
  ],
};
