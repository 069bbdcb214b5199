import type { MutantList } from './mutant.js';

const core = 'roles/scheduler/core';
const timers = `${core}/owner/timers/deadline-timers.js`;

/** The rules that keep an attempt from starting after its deadline. */
export const deadlineMutants: MutantList = {
  subject: 'deadlines',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    { name: 'a run expires at its deadline', edits: [[`${core}/owner/ownership.js`, 'this.lateStarts.decide();', '']] },
    {
      name: 'a prefetched run does not start late',
      edits: [
        [`${core}/owner/dispatch/dispatcher.js`, ' || lateStarts.applies(row)', ''],
        ['worker/lease-driver.js', 'attempt.isHeld || this.isLate(attempt)', 'attempt.isHeld'],
        ['worker/lease-driver.js', ' || this.isLate(attempt) || ', ' || '],
      ],
    },
    {
      name: 'a new owner counts the time that has passed',
      edits: [[timers, 'Math.max(0, sinceMs - this.#log.appendMs)', '(sinceMs - this.#log.appendMs)']],
    },
  ],
};

/** Seeds rarely fail an attempt after its deadline, or read a submit late. */
export const rareDeadlineMutants: MutantList = {
  subject: 'deadlines',
  simulation: 'deadlines-tests',
  seeds: 1,
  mutants: [
    {
      name: 'a run expires if its attempt fails after the deadline',
      edits: [[`${core}/replay/runs/run-leases.js`, 'this.#state.observer?.lateStarts.leaseEnded(row);', ';']],
    },
    {
      name: 'a submit that is read late gets no extra time',
      edits: [[timers, 'this.#tentative.add(row);', ';']],
    },
  ],
};
