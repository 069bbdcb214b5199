import type { MutantList } from './mutant.js';

const ends = 'roles/scheduler/core/owner/dispatch/lease-ends.js';

/** The rules of leases whose attempts continue outside any worker. */
export const detachedMutants: MutantList = {
  subject: 'detached',
  simulation: 'scheduler-detached',
  seeds: 300,
  mutants: [
    {
      name: 'a late LeaseLost ends a detached lease',
      edits: [
        [
          'roles/scheduler/core/replay/runs/attempt-ends.js',
          `row === 0 || this.#state.detached.has(row))
            return false;
        this.#lose(`,
          `row === 0)
            return false;
        this.#lose(`,
        ],
      ],
    },
    {
      name: 'a lease is detached twice',
      edits: [['roles/scheduler/core/replay/runs/run-leases.js', 'if (this.#state.detached.has(row))', 'if (false)']],
    },
    {
      name: 'a repeated report blocks the timeout',
      edits: [['roles/scheduler/core/owner/dispatch/leases.js', 'isActive && !detached.has(row)', 'isActive']],
    },
    {
      name: 'a new owner forgets the timeouts',
      edits: [[ends, 'detached.all.rows(runs)', '[]']],
    },
  ],
};
