import type { MutantList } from './mutant.js';

/** The safety rules of retention and trimming. */
export const keepMutants: MutantList = {
  subject: 'keep',
  simulation: 'keep',
  seeds: 300,
  mutants: [
    {
      name: 'a snapshot is renamed before it is synced',
      edits: [['log/snapshot-file.js', 'await handle.dataSync();', '']],
    },
    {
      name: 'files are deleted before the state record is durable',
      edits: [
        [
          'log/log-keeper.js',
          `        await this.#host.journal.flush();
        if (offset > this.#logStart)`,
          '        if (offset > this.#logStart)',
        ],
      ],
    },
    {
      name: 'a snapshot includes uncommitted state',
      edits: [
        [
          'broker/producer-table.js',
          'producers: this.#committed, movers',
          'producers: new Map([...this.#committed, ...this.#overlay]), movers',
        ],
      ],
    },
    {
      name: 'no snapshot before a trim',
      edits: [
        [
          'broker/partition-state.js',
          `        await this.#saveNow();
        await this.#leader.trimTo(offset);`,
          '        await this.#leader.trimTo(offset);',
        ],
      ],
    },
    {
      name: 'a trim is not in the state record',
      edits: [
        [
          'log/log-keeper.js',
          `            state.logStart = offset;
            if (state.recoveryPoint`,
          `            this.#logStart = offset;
            if (state.recoveryPoint`,
        ],
      ],
    },
  ],
};
