import type { MutantList } from './mutant.js';

/** The rules that keep leases valid while the log is away. */
export const schedulerOutagesMutants: MutantList = {
  subject: 'scheduler-outages',
  simulation: 'scheduler-outages',
  seeds: 100,
  mutants: [
    {
      name: 'no lease ends while the log is away',
      edits: [['roles/scheduler/core/owner/dispatch/lease-ends.js', 'if (owner.isCutOff)', 'if (false)']],
    },
    {
      name: 'leases get their full time again when the log is back',
      edits: [['roles/scheduler/core/owner/ownership.js', 'if (monoMs - this.#logReadMs > cutOffMs)', 'if (false)']],
    },
  ],
};
