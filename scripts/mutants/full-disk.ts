import type { Mutant, MutantList } from './mutant.js';

const shard = 'roles/scheduler/shard';
const replicas = 'roles/broker/replicas';
const core = 'roles/scheduler/core';

const without = (name: string, file: string, find: string, replace = ''): Mutant => ({
  name,
  edits: [[file, find, replace]],
});

/** The rules that give a full disk an exit. */
export const fullDiskMutants: MutantList = {
  subject: 'full disk',
  simulation: 'full-disk',
  seeds: 30,
  mutants: [
    without(
      'a low disk refuses new runs',
      'roles/broker/partitions/partitions.js',
      'opened.admit = ',
      'opened.ignored = ',
    ),
    {
      name: 'reports leave room for deletions',
      edits: [
        [`${core}/owner/dispatch/dispatcher.js`, 'shortage?.leases ?? ', ''],
        [`${shard}/shard-driver.js`, 'if (waiting >= 0)', 'if (false)'],
      ],
    },
    without(
      'ended runs are forgotten',
      `${core}/replay/records/erasure-records.js`,
      'yield* runs.memory.forgotten(message);',
      ';',
    ),
    without(
      'a step keeps the copies of earlier steps',
      `${core}/tables/log/log-space.js`,
      'next.keep(this.#carries, base);',
      ';',
    ),
    without('a step copies only what fits', `${shard}/reclaimer.js`, 'return bases[last];', 'return bases.at(-1);'),
    without('a held fire is not missed', `${core}/owner/jobs/job-decider.js`, 'this.#held.wasHeld(job)', 'false'),
    {
      // Trimming covers for dropping in this world, so both are removed.
      name: 'a follower trims or drops a log that is stuck on its full disk',
      edits: [
        [`${replicas}/replica.js`, 'return leaderStart > log.syncedEnd &&', 'return false &&'],
        [`${replicas}/raft-driver.js`, 'const isStuck = waitsForRoom(this.disk.log)', 'const isStuck = false'],
        [`${replicas}/replica-log.js`, 'if (this.log.space.isShort)', 'if (false)'],
      ],
      seeds: 32,
    },
  ],
};
