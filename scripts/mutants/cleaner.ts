import type { Mutant, MutantList } from './mutant.js';

const cleaner = 'roles/scheduler/shard/cleaner.js';
const rewrite = 'roles/scheduler/shard/log-rewrite.js';
const space = 'roles/scheduler/core/tables/log/log-space.js';
const checkpoints = 'roles/scheduler/core/checkpoints/checkpoints.js';
const state = 'roles/scheduler/core/tables/shard-state.js';
const apps = 'roles/scheduler/core/checkpoints/saved-apps.js';
const jobs = 'roles/scheduler/core/checkpoints/saved-jobs.js';
const runs = 'roles/scheduler/core/checkpoints/saved-runs.js';
const records = 'roles/scheduler/core/derived/needed-records.js';
const order = 'roles/scheduler/core/checkpoints/saved-order.js';
const relations = 'roles/scheduler/core/checkpoints/saved-relations.js';

const without = (name: string, file: string, find: string, replace = ''): Mutant => ({
  name,
  edits: [[file, find, replace]],
});

/** The rules by which the logs of shards are trimmed. */
export const cleanerMutants: MutantList = {
  subject: 'cleaner',
  simulation: 'cleaner',
  seeds: 30,
  mutants: [
    without('the arguments of runs are carried', records, 'offsets.push(runs.argumentsAt(row));', ';'),
    without('results and errors are carried', records, 'offsets.push(runs.cause.get(row));', ';'),
    without('the last Carry is written', rewrite, 'if (next === offsets.length)', 'if (false)'),
    without('a ShardHead replaces the earlier copies', space, 'this.#carries = next;'),
    without(
      'a checkpoint says where the copies are',
      space,
      'this.#carries.firsts = [...unpackNumbers(saved.carryFirsts)];',
    ),
    without(
      'the log is trimmed only to a base in force',
      cleaner,
      'driver.log.trimBefore(base)',
      'driver.log.trimBefore(driver.core.checkpoints.space.checkpoint.asOf)',
    ),
    without(
      'a start continues at the offset of its checkpoint',
      state,
      'Object.assign(this, { nextOffset,',
      'Object.assign(this, { nextOffset: nextOffset + 3,',
    ),
    without(
      'a start continues with the epoch of its checkpoint',
      state,
      '{ epoch, generation, owner, host:',
      '{ generation, owner, host:',
    ),
  ],
};

/** What a checkpoint must contain. */
export const checkpointMutants: MutantList = {
  subject: 'checkpoints',
  simulation: 'checkpoints',
  seeds: 150,
  mutants: [
    without('idempotency keys are saved', apps, 'yield* list ?? [];', ';'),
    without('the inputs of runs are saved', checkpoints, 'inputs: inputSection(state),'),
    without(
      'the records of parts are carried',
      relations,
      'yield* eachOf(parts, (part) => {',
      'yield* eachOf([], (part) => {',
    ),
    without('the arguments of jobs are carried', jobs, 'of [version, ', 'of ['),
    without('leased runs count for their limits', runs, 'state.gates.leased(row);', ';'),
    without('parked runs are queued again', order, 'waiting.turns.park(row);', ';'),
    without('cancelled parents stay cancelled', relations, 'group.isCancelled = saved.isCancelled;'),
    without('purged parts stay purged', relations, 'of saved.purged)', 'of [])'),
    without('the keys of dead letters are saved', checkpoints, 'runKeys: runKeySection(state),'),
    without('provisional summaries are saved', relations, 'group.isProvisional = saved.isProvisional;'),
    without('the runs of a job count for its overlap rule', jobs, 'job.occupancy++;', ';'),
    without('the last success of a job is saved', jobs, 'job.success = restoredSuccess(saved.success);', ';'),
    without('waiting proposals are saved', jobs, 'of saved.proposals)', 'of [])'),
    without(
      'the limits of an app are saved',
      apps,
      'app.limits = { concurrency, rate, version: saved.limitsVersion ?? 0 };',
    ),
  ],
};
