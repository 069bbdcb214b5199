import type { MutantList } from './mutant.js';

const memory = 'roles/scheduler/memory';

/** The rules that give memory a limit and an exit. */
export const fullMemoryMutants: MutantList = {
  subject: 'full memory',
  simulation: 'full-memory',
  seeds: 6,
  mutants: [
    {
      name: 'low memory refuses new runs',
      edits: [['server/cluster-memory.js', 'this.own.admit(shard, records);', ';']],
    },
    {
      name: "brokers learn of a scheduler's low memory",
      edits: [
        [
          'server/membership.js',
          'this.#amendments.set(service, { ...this.#amendments.get(service), ...metadata });',
          ';',
        ],
      ],
    },
    {
      name: 'garbage is not counted as used memory',
      edits: [[`${memory}/memory-watch.js`, 'this.#gauge.collect();', ';']],
    },
    { name: 'low memory holds fires', edits: [['roles/scheduler/shard-set.js', 'memory?.pressure', 'undefined']] },
    {
      name: 'low memory spares small apps',
      edits: [[`${memory}/memory-watch.js`, 'this.#heavyApps = heavy;', ';']],
    },
    { name: 'short memory forgets ended runs', edits: [[`${memory}/forgetter.js`, 'if (isNeeded)', 'if (false)']] },
  ],
};
