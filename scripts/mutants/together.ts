import type { Feature } from '../../test/sim/together/features.js';
import type { Edit, MutantList } from './mutant.js';

const core = 'roles/scheduler/core';

/** To save time, the world `together` tries only those of its seeds that draw `features`. */
export function among(features: readonly Feature[], name: string, ...edits: Edit[]): MutantList {
  return { subject: 'together', simulation: `together:${features}`, seeds: 40, mutants: [{ name, edits }] };
}

/** The rules that hold where features meet. */
export const togetherMutants: readonly MutantList[] = [
  among(['tasks'], "a lease gives a run its task's settings", [
    `${core}/replay/runs/run-leases.js`,
    'fields.retry.end > 0',
    'false',
  ]),
  among(['tasks', 'attemptsMax'], "a run's own attempts win over its task's", [
    `${core}/derived/attempt-settings.js`,
    'spec.attemptsMax !== attemptsDefault',
    'false',
  ]),
  among(['cancel-previous', 'children'], "a run's place waits for its cancelled descendants", [
    `${core}/tables/relations/wind-downs.js`,
    'this.#byPlace.size === 0',
    'true',
  ]),
  among(['paused worker', 'workerZone'], 'a paused worker gets no lease', [
    `${core}/owner/sessions/session.js`,
    'this.isPaused && !route?.isTrial',
    'false',
  ]),
  among(
    ['paused worker'],
    "a worker's pause takes back its prefetched runs, and waits for that",
    [`${core}/owner/ownership.js`, 'this.recalls.workerPaused(session)', ''],
    ['client/jobs/controls.js', 'answer.unconfirmed.length === 0', 'true'],
  ),
  among(['rate'], 'each period of a key has its own window', [
    `${core}/tables/gates/gate.js`,
    'each.perMs === perMs',
    'true',
  ]),
  among(['lagging owner'], 'a read waits for the end of its log', [
    'roles/scheduler/queries/read-barrier.js',
    'this.#log.isAtEnd()',
    'true',
  ]),
  among(['late leases'], 'a new owner counts no start from the time of its lease', [
    `${core}/tables/budgets/budget-ledger.js`,
    'grants?.leased(row, holding);',
    'if (grants) grants.leased(row, holding); else holding.start(appendMs);',
  ]),
  among(['tenants on one key'], "a run that waits for its tenant's budget takes no place of its key", [
    `${core}/owner/holds/key-holds.js`,
    'keyPlaces.yieldPermits()',
    'undefined',
  ]),
  among(['retention', 'erase', 'children', 'failures'], 'an erasure passes expired runs', [
    'client/jobs/run-eraser.js',
    'withDescendants: true',
    'withDescendants: false',
  ]),
  among(['retention', 'idempotencyKey'], 'the duplicate of an expired run has its state', [
    `${core}/replay/creation/run-creator.js`,
    'duplicateStates.add(offset, state);',
    ';',
  ]),
  among(
    ['three brokers', 'returning owner', 'output'],
    "readers skip a former owner's output that doesn't count",
    ['roles/scheduler/output/output-service.js', 'isCounted: false', 'isCounted: true'],
    // From replay rules 23 on, the epoch of a part protects readers too.
    ['model/output-ledger.js', ' && last.epoch === epoch', ''],
    ['roles/scheduler/output/output-page.js', 'offset > this.#lease.offset', 'false'],
  ),
  among(['cancel-previous', 'replay'], 'a replay brings back no replaced run', [
    `${core}/replay/creation/run-creator.js`,
    'conflict = this.#state.recencies.conflict(dead)',
    'conflict = undefined',
  ]),
  among(["children on their callers' keys", 'ordered'], 'runs in a deadlock say so', [
    `${core}/queries/views.js`,
    'deadlock === undefined',
    'true',
  ]),
];
