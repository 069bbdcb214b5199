/** The fields of a budget. */
import type { Answer } from './field.js';

const limit = { of: 'BudgetLimits', unset: 'undefined' } as const;

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const budgetLimits: Answer = {
  name: 'BudgetLimits',
  parameters: '<D = number>',
  schemaName: 'OwnLimits',
  help: "The limits of a budget. A run's cost counts against both",
  inLibrary: 'Give at least one.',
  fields: {
    rate: { kind: 'rate', type: 'Rate<D>', ...limit,
      help: 'A count of at most 1e9, and a period. The attempts that start in any such period may cost that count together' },
    concurrency: { kind: 'count', ...limit,
      help: 'The runs that execute at the same time may cost this much together. At most 1e9' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const budget: Answer = {
  name: 'Budget',
  help: 'The limits of a budget or of one of its values, and how much is used now. In a whole budget with "per", the limits are those of each value, while "spent", "inUse" and "waiting" are the sums over all values',
  fields: {
    name: { kind: 'text', help: 'The name by which runs refer to the budget in their setting "uses"' },
    per: { kind: 'text', unset: 'undefined',
      help: 'The name of a label. Each of its values has the limits to itself. Without "for", the figures are the sums over all values' },
    for: { kind: 'text', unset: 'undefined', help: 'Set if this describes one value. The limits are then those that hold for it' },
    version: { kind: 'count',
      help: 'Changes with each put. Pass it as the expected version to detect concurrent changes. For a value, it is that of "own", or 0 without these' },
    ...budgetLimits.fields,
    own: { kind: budgetLimits, unset: 'undefined', help: 'The limits that were put for this value, if any' },
    ownValues: { kind: 'count', unset: 'undefined', help: 'For a whole budget with "per": how many values have limits of their own' },
    spent: { kind: 'count',
      help: 'The cost of the attempts, steps and batches that have started in the current window of "rate". 0 without a rate' },
    inUse: { kind: 'count', help: 'The cost of the runs that workers execute or have prefetched, and of their steps and batches' },
    waiting: { kind: 'count',
      help: "The number of due runs that use the budget, and wait for a budget or a worker. Runs that the limits or the order of their key hold back don't count. A step or a batch that waits at a worker counts as one" },
    isExhausted: { kind: 'flag', unset: 'undefined',
      help: 'Set while a run, step or batch waits because this budget has no room for it. In a whole budget with "per": because one of its values has none. A run with several budgets waits for one of them at a time' },
    waitingValues: { kind: 'text', isList: true, unset: 'undefined',
      help: 'For a whole budget with "per" that is exhausted: the values that it has no room for, sorted. Of more than 10, those that have waited longest' },
    throttledUntilMs: { kind: 'time', unset: 'undefined', help: 'Set while the budget is throttled: none of its runs starts until then' },
  },
};
