/** The concurrency and the rate of keys and jobs. */

import type { TenantLine } from '../../tables/gates/tenant-lines.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { addressesOf } from './blockers.js';
import { type Hold, Stage } from './hold.js';
import { windDownReason } from './other-runs.js';

/** The earlier runs of the same key and tenant, which have yielded their permits: see tenant-lines.ts. */
export const tenantHold: Hold = {
  label: 'budget',
  stages: Stage.UNQUEUED,
  reason(state, owner, row) {
    const [earlier] = blockedLine(state, row)?.yielded.keys() ?? [];
    if (earlier === undefined) return undefined;
    const run = state.runs.id.get(earlier);
    return owner.budgetTurns.waitReason(row) ?? { code: 'tenantTurn', run, first: owner.waitReason(earlier)! };
  },
  blockers(state, _owner, row, { shard }) {
    const line = blockedLine(state, row);
    return line && { runs: addressesOf(state, shard, line.yielded.keys()), shared: line };
  },
};

/** See gates.ts and key-places.ts. */
export const keyHold: Hold = {
  label: 'key',
  firstRuns: ({ gates }) => gates.firstRuns(),
  stages: Stage.UNQUEUED | Stage.QUEUED,
  beforeLeases({ limitChanges }, { keyPlaces, decisions }) {
    if (limitChanges.advance()) decisions.leaveWork();
    keyPlaces.endOldReservations();
  },
  concerns: ({ tasks }, _owner, { hasPolicies, app, processor }) =>
    hasPolicies || (!tasks.isEmpty && tasks.find(app.id, processor) !== undefined),
  isFull: ({ gates: { outdated } }, _owner, { tally }) => outdated.size > 0 && outdated.has(tally),
  check({ gates }, { keyPlaces }, row) {
    if (!gates.isTurnOf(row)) return 'wait';
    return gates.mayLeaseInJob(row) && keyPlaces.mayLease(row) ? 'start' : 'moved';
  },
  granted: (_state, { keyPlaces }, row) => keyPlaces.forget(row),
  afterLeases: (_state, { keyPlaces }) => keyPlaces.yieldPermits(),
  reason({ runs, gates, windDowns }, { keyPlaces }, row) {
    const keeper = runs.hasPlace(row, Place.AT_GATE) ? gates.keeper(row) : undefined;
    const [windDown] = keeper === undefined ? [] : windDowns.byCaller.get(keeper);
    if (windDown !== undefined) return windDownReason(windDowns, windDown);
    const waiting = runs.hasPlace(row, Place.AT_GATE) ? row : keyPlaces.reserver(row);
    return waiting === undefined ? undefined : gates.waitReason(waiting);
  },
  blockers(state, _owner, row, { shard }) {
    const holders = state.gates.blockingRows(row);
    if (typeof holders === 'number') return { runs: addressesOf(state, shard, [holders]) };
    return holders && { runs: addressesOf(state, shard, holders.values()), shared: holders };
  },
  giveBack: ({ keyPlaces }) => keyPlaces.giveBack(),
};

function blockedLine({ runs, gates: { tenants } }: Tables<'runs' | 'gates'>, row: number): TenantLine | undefined {
  const line = runs.hasPlace(row, Place.AT_GATE) ? tenants.of(row) : undefined;
  return line !== undefined && tenants.isBlocked(line) ? line : undefined;
}
