import type { Edit, MutantList } from './mutant.js';

const driver = 'roles/scheduler/shard/shard-driver.js';
const standstill = 'roles/scheduler/shard/standstill.js';
const guard = 'roles/scheduler/queries/stale-guard.js';
const core = 'roles/scheduler/core';

/** Makes a section read the live part instead of the frozen one. */
const live = (file: string, part: string): Edit[] => [[`${core}/${file}.js`, `${part}.frozen(freeze)`, part]];

function caughtBy(simulation: string, seeds: number, edits: Record<string, Edit[]>): MutantList {
  const mutants = Object.entries(edits).map(([name, edits]) => ({ name, edits }));
  return { subject: 'standstill', simulation, seeds, mutants };
}

/** The rules for what may happen between the slices of a shard's work. */
export const standstillMutants: readonly MutantList[] = [
  caughtBy('slow-checkpoint', 4, {
    'replay goes on': [
      [standstill, 'this.#subscription.hold(true);', ''],
      [standstill, 'pass(() => reader.batch(batch))', 'reader.batch(batch)'],
    ],
    'the owner goes on deciding': [[driver, 'mayDecide = !this.standstill.isOn', 'mayDecide = true']],
    'there is no lookout': [[standstill, '() => this.#lookAhead()', '() => {}']],
    'a query gives up waiting': [[guard, 'if (this.isBehind', 'if (false']],
  }),
  caughtBy('move-in-checkpoint', 4, {
    'a ping is answered in spite of an Acquire ahead': [[driver, 'if (this.standstill.isAcquireAhead)', 'if (false)']],
    'encoding goes on after the shard is lost': [
      ['roles/scheduler/shard/log-rewrite.js', '!standstill.isAcquireAhead', 'true'],
    ],
  }),
  caughtBy('slow-encoding', 6, {
    'a shared chunk is changed in place': [[`${core}/containers/chunk-list.js`, 'this.writable.fill(undefined);', '']],
    'an unpacked journal is changed in place': [[`${core}/containers/packed-rows.js`, 'values.set(row, bytes);', ';']],
    'the runs are not frozen': [[`${core}/checkpoints/frozen-state.js`, 'runs.frozen(this.#freeze)', 'runs']],
    'the labels are not frozen': live('tables/runs/run-terms', 'this.#linkNext'),
    'the keys are not frozen': live('tables/submissions/idempotency-keys', 'this.#slotByRow'),
    'the heap is read after the standstill': [
      [`${core}/checkpoints/frozen-state.js`, 'add === undefined || !this.#goesOn', 'true'],
    ],
    'the shard stands still throughout': [
      ['roles/scheduler/shard/log-rewrite.js', 'this.#host.copyRoom()', 'undefined'],
    ],
  }),
  caughtBy('slow-copying', 6, {
    'an ended freeze is read on': [[`${core}/containers/freeze.js`, 'throw thawed;', '']],
  }),
  caughtBy('slow-erasure', 4, {
    'the relay takes a half-filled erasure': [
      ['roles/scheduler/erasure/erasure-relay.js', 'if (driver.standstill.isOn)', 'if (false)'],
    ],
  }),
  caughtBy('slow-removal', 4, {
    'a standstill raises an alarm': [['roles/scheduler/alarms/stall-alarm.js', 'staleGuard?.isBehind', 'false']],
    'the state stays fresh when a standstill begins': [[driver, 'this.staleGuard.fallsBehind()', '{}']],
  }),
  caughtBy('standstill-tests', 1, {
    'a waiting query sees half a record': [
      [driver, 'this.records.forgetReplayed();', 'this.waiters.applied(this.core.nextOffset);'],
    ],
  }),
  caughtBy('sliced-tests', 1, {
    'activation goes on after a drop': [['roles/scheduler/core/shard-core.js', 'this.#nonce !== own', 'false']],
    'the parts of an erasure are not joined': [
      ['roles/scheduler/core/tables/ended/erasures.js', 'const isLaterPart = ', 'const isLaterPart = false && '],
    ],
  }),
];
