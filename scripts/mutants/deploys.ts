import type { MutantList } from './mutant.js';
import { among } from './together.js';

const core = 'roles/scheduler/core';

/** The rules by which declarations hold through a deploy. */
export const deployMutants: readonly MutantList[] = [
  among(['deploys'], 'an old process that restarts changes nothing', [
    `${core}/owner/sessions/offered-tasks.js`,
    'const hash = hashOf(declaration);',
    'const hash = hashOf(declaration) + table.changes;',
  ]),
  among(['deploys'], 'a rollback needs no command', [
    `${core}/owner/tasks/elections.js`,
    'if (candidate.workers === 0)',
    'if (false)',
  ]),
  among(['deploys'], 'a backlog follows the current limits', [
    `${core}/tables/tasks/applied-limits.js`,
    'isOwn(origins, bit, hasValue)',
    'hasValue',
  ]),
  among(['deploys'], 'a backlog loses a limit that a deploy has removed', [
    `${core}/tables/tasks/applied-limits.js`,
    'task.hasRemoved(bit, since)',
    'false',
  ]),
  among(['deploys'], 'a backlog follows the current retry', [
    `${core}/derived/attempt-settings.js`,
    'isOwn(origins, bit, hasValue)',
    'hasValue',
  ]),
  among(['deploys'], "a caller's own retry wins over the declaration", [
    `${core}/derived/attempt-settings.js`,
    'isOwn(origins, bit, hasValue)',
    'false',
  ]),
  among(['deploys'], 'a run by name gets the labels that its task computes', [
    `${core}/replay/creation/run-preparer.js`,
    '...computed.labels',
    '',
  ]),
  among(['deploys'], 'a worker passes on a run whose arguments it refuses', [
    `${core}/owner/dispatch/leases.js`,
    '!this.#owner.avoidance.refusals.passOn(row, session, signal?.wait ?? 0)',
    'true',
  ]),
  among(['deploys'], 'a job that returns to its set is still paused', [
    `${core}/replay/jobs/batch-machine.js`,
    '...newest((job) => job.paused), ',
    '',
  ]),
  among(['deploys'], "a job goes when its task's declaration has no schedule", [
    `${core}/replay/jobs/batch-machine.js`,
    'job.isDeclared ||= ofTasks;',
    '',
  ]),
  among(['deploys'], "code that doesn't fit a run begins nothing in it", [
    'model/past-check.js',
    'this.#held.add(name);',
    '',
  ]),
  among(['deploys'], 'a held run goes on after catchUp', [
    'model/past-check.js',
    'id < (this.#past.checkedFrom ?? 0)',
    'false',
  ]),
  among(['deploys'], 'a held run goes to a worker that fits it', [
    `${core}/owner/avoidance/mismatches.js`,
    'if (this.#lots.size === 0)',
    'if (true)',
  ]),
  among(['deploys', 'split'], 'the extra shards of a split app follow a deploy', [
    `${core}/owner/tasks/task-copies.js`,
    'changedAt <= (copies.get(name)?.changedAt ?? -1)',
    'copies.has(name)',
  ]),
].map((list) => ({ ...list, subject: 'deploys' }));
