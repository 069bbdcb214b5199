import type { MutantList } from './mutant.js';

const debounces = 'roles/scheduler/core/tables/relations/debounces.js';
const debouncer = 'roles/scheduler/core/replay/runs/debouncer.js';

/** The rules that keep a debounced key from losing an update. */
export const debounceMutants: MutantList = {
  subject: 'debounce',
  simulation: 'timing',
  seeds: 20,
  mutants: [
    {
      name: 'an update replaces the arguments',
      edits: [
        [debouncer, 'runs.setArgumentsAt(row, argumentsAt);', 'runs.arguments.set(row, -runs.argumentsAt(row) - 1);'],
      ],
    },
    {
      name: 'a run that has had an attempt takes no update',
      edits: [
        [debounces, ' || runs.lease.get(row) >= 0', ''],
        [debounces, 'tries === 0 && ', ''],
      ],
    },
    {
      name: 'a successor waits until the earlier run has ended',
      edits: [['roles/scheduler/core/replay/waiting/keepers.js', 'debounces.predecessor(row) !== 0', 'false']],
    },
    {
      name: 'the end of a run releases its successor',
      edits: [
        ['roles/scheduler/core/replay/runs/run-ends.js', 'this.#debouncer.ended(', 'this.#state.debounces.ended('],
      ],
    },
    {
      name: 'a new successor replaces a run that waits for a retry',
      edits: [[debouncer, 'submitMs, delayMs, appendMs);', 'submitMs, delayMs, appendMs); return;']],
    },
    {
      name: 'a run that fails is replaced by its successor',
      edits: [
        [
          'roles/scheduler/core/replay/runs/attempt-ends.js',
          'this.#debouncer.replaceOutdated(row, this.',
          'void (row, this.',
        ],
      ],
    },
    {
      name: 'a run with stored steps is not replaced',
      edits: [[debounces, ' && !this.#journals.hasEntries(first)', '']],
    },
    {
      name: 'a busy key runs by its maximum delay',
      edits: [[debouncer, 'Math.min(delayMs, debounced.leftMs)', 'delayMs']],
    },
    {
      name: 'a key has only one successor',
      edits: [[debounces, '?.at(-1)', '?.at(0)']],
    },
    {
      name: 'a checkpoint has the debounce keys',
      edits: [['roles/scheduler/core/checkpoints/checkpoints.js', 'debounces: state.debounces,', '']],
    },
  ],
};
