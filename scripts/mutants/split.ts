import type { MutantList } from './mutant.js';

const splits = 'roles/scheduler/split/splits.js';

/** The rules that keep a split app right. */
export const splitMutants: MutantList = {
  subject: 'split',
  simulation: 'split',
  seeds: 30,
  mutants: [
    {
      name: 'workers serve a closed shard while it has unfinished runs',
      edits: [[splits, 'views.waitingRuns(appId) + views.leaseCount(appId) > 0', 'false']],
    },
    {
      name: 'a merge does not forget the shards that the app has used',
      edits: [['roles/scheduler/apps/split-table.js', '...(before?.used ?? []), ', '']],
    },
    {
      name: 'runs with a key stay in the home shard',
      edits: [['client/jobs/spreader.js', '!hasOnlyLabels(record.policy) || ', '']],
    },
    {
      name: "a run's id names the shard that has the run",
      edits: [
        [
          'client/jobs/submitter.js',
          'formatRunId(app.shard',
          'formatRunId((this.#schedulers.known(app.name) ?? app).shard',
        ],
      ],
    },
    {
      name: 'a cancellation goes to the shard of its run',
      edits: [['client/jobs/runs.js', 'append({ ...app, shard }, ', 'append(app, ']],
    },
    {
      name: 'the sessions of a worker share its slots',
      edits: [
        [
          'worker/lease-driver.js',
          '= worker.slots;',
          '= home ? worker.slots : new worker.slots.constructor(options.slots);',
        ],
      ],
    },
    {
      name: 'a worker returns to a shard that it has left',
      edits: [['worker/owner-session.js', 'this.#isResting = isResting;', 'this.#isResting ||= isResting;']],
    },
    {
      name: 'a reader of events follows the shards that a split adds',
      edits: [['client/events/event-iterator.js', '!this.#shards.has(extra)', 'false']],
    },
    {
      name: 'a checkpoint has the number of ended runs',
      edits: [['roles/scheduler/core/checkpoints/saved-apps.js', "'ended',", '']],
    },
    {
      name: 'a reader of events notices runs that the scheduler has forgotten',
      edits: [['roles/scheduler/queries/event-service.js', 'missing > 0', 'false']],
    },
    {
      name: 'lists have the runs of all shards',
      edits: [['client/jobs/run-list.js', "extraShards.length === 0 || job !== ''", 'true']],
    },
  ],
};
