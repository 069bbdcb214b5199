import type { MutantList } from './mutant.js';

const timeline = 'roles/broker/timeline/timeline.js';
const begin = 'roles/broker/timeline/begin-timeline.js';

/** The rules that keep ids unique across restores. test/sim/restored-backup.test.ts tests the rule for groups. */
export const restoreMutants: MutantList = {
  subject: 'restore',
  simulation: 'restore',
  seeds: 100,
  mutants: [
    {
      name: 'a backup begins no timeline',
      edits: [
        ['admin/operations/backup/backup-folder.js', 'await this.#attach(newTimelineName, new Uint8Array(0));', ''],
      ],
    },
    {
      name: 'the start depends only on the logs',
      edits: [[timeline, 'return { start, isClockWrong };', 'return { start: above, isClockWrong };']],
    },
    {
      name: 'the start has no random part',
      edits: [[begin, 'random.unit()', '0']],
    },
    {
      name: 'the start ignores the end of the logs',
      edits: [[timeline, 'const above = end + restoreGapMin;', 'const above = restoreGapMin;']],
    },
    {
      name: 'the file is removed before the start is stored',
      edits: [
        [begin, 'await files.remove(marker);', ''],
        [begin, 'await store.finishRemovals();', 'await files.remove(marker); await store.finishRemovals();'],
      ],
    },
    {
      name: 'delay levels do not skip',
      edits: [[timeline, 'Math.floor(timelineStart / delayScale)', '0']],
    },
    {
      name: 'a lease from before the restore is dispatched again',
      edits: [
        ['roles/scheduler/core/owner/dispatch/leases.js', 'this.#state.nextOffset - token >= restoreGapMin', 'false'],
      ],
    },
    {
      name: 'a client keeps asking for a run that a restore has lost',
      edits: [['client/jobs/run-lookup.js', 'check?.skipped', 'false']],
    },
  ],
};
