import type { MutantList } from './mutant.js';

const service = 'roles/scheduler/erasure/erasure-service.js';

/** The rules that hide erased runs, remove their bytes, and keep the other runs whole. */
export const erasureMutants: MutantList = {
  subject: 'erasure',
  simulation: 'erasure',
  seeds: 60,
  mutants: [
    {
      name: 'an erasure resolves before the history has it',
      edits: [[service, 'driver.core.erasures.isRelayed(offset)', 'true']],
    },
    {
      name: 'children and parts are not erased',
      edits: [['client/jobs/run-eraser.js', 'this.#search([...new Set(ids)])', '[]']],
    },
    {
      name: 'the audit trail keeps the signals of an erased run',
      edits: [['roles/scheduler/core/replay/erasure/eraser.js', 'yield* this.#dropAudited(app, isChosen);', '']],
    },
    {
      name: 'the history returns an erased run until its file is rewritten',
      edits: [['roles/broker/history/search.js', 'hidden.isErased(ended.run.app, entry.shard, entry.run)', 'false']],
    },
    {
      name: "a wipe doesn't wait for the sweep of a shard's log",
      edits: [[service, 'erasures.sweptBefore > lastAt', 'true']],
    },
    {
      name: 'a wipe leaves the files of the history as they are',
      edits: [['roles/broker/history/sweeper.js', 'lookup.stubs[row] === 0 && isErased(row)', 'false']],
    },
    {
      name: 'the deletions of a wipe are not durable',
      edits: [['roles/broker/wipe/folder-wipe.js', 'await files.syncFolder(folder);', '']],
    },
    {
      name: 'the history gets no steps',
      edits: [['roles/scheduler/history/history-batch.js', 'core.views.timeline(run.run)', 'undefined']],
    },
    {
      name: 'a search misses runs that are on their way to the history',
      edits: [['roles/scheduler/queries/search-runs.js', 'driver.isHistoryBehind()', 'false']],
    },
  ],
};
