import type { MutantList } from './mutant.js';

const decider = 'roles/scheduler/core/decider.js';

/** The rules that keep an attempt from starting after its deadline. */
export const deadlineMutants: MutantList = {
  subject: 'deadlines',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    { name: 'a run expires at its deadline', edits: [[decider, 'this.#expireRuns(wallMs, elapsedMs);', '']] },
    {
      name: 'a prefetched run does not start late',
      edits: [
        [decider, ' || this.#state.deadlines.applies(row)', ''],
        ['worker/lease-driver.js', 'attempt.isHeld || this.isLate(attempt)', 'attempt.isHeld'],
        ['worker/lease-driver.js', ' || this.isLate(attempt) || ', ' || '],
      ],
    },
    {
      name: 'a new owner counts the time that has passed',
      edits: [
        ['roles/scheduler/core/runs/start-deadlines.js', 'Math.max(0, sinceMs - appendMs)', '(sinceMs - appendMs)'],
      ],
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
      edits: [['roles/scheduler/core/runs/run-machine.js', 'this.#state.deadlines.leaseEnded(row);', '']],
    },
    {
      name: 'a submit that is read late gets no extra time',
      edits: [['roles/scheduler/core/runs/start-deadlines.js', 'timers.isTentative.set(row, 1);', ';']],
    },
  ],
};
