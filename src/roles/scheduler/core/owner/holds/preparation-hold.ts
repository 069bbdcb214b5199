import { taskd } from '../../../../../net/wire/generated/messages.js';
import { hasBegun, lackedBits, taskOf } from '../../derived/fixed-settings.js';
import { Place } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Owner, Unplaced } from '../shared/owner.js';
import { type Hold, Stage } from './hold.js';

/** A run that lacks fixed settings of its task stays READY, but gets no lease. See preparations.ts. */
export const preparationHold: Hold = {
  stages: Stage.EARLY | Stage.UNQUEUED | Stage.QUEUED,
  concerns: ({ tasks }, _owner, { app, processor }) =>
    !tasks.isEmpty && tasks.find(app.id, processor)?.current !== undefined,
  check(state, { preparations }, row) {
    if (lackedBits(state, row) === 0) return 'start';
    preparations.hold(row);
    return 'moved';
  },
  reason(state, { router }, row, later) {
    const { runs, queues } = state;
    const isReady = runs.state.get(row) === taskd.RunState.READY;
    if (lackedBits(state, row) === 0 || !(isReady || runs.hasPlace(row, Place.HELD))) return undefined;
    if (isReady && !runs.hasPlace(row, Place.HELD | Place.AT_GATE) && !router.isServed(queues.of(row))) return later();
    return { code: 'preparation', processor: taskOf(state, row)!.name };
  },
  eachDue({ runs }, { preparations }, visit) {
    for (const row of preparations.oldest()) if (row !== 0 && runs.hasPlace(row, Place.HELD)) visit(row, 1);
  },
};

/** An ordered run doesn't begin while an earlier run may yet join its key. See preparations.ts. */
export const earlierKeyHold: Hold = {
  stages: Stage.QUEUED,
  concerns: (_state, { preparations: { unplaced } }, { app }) => unplaced.size > 0 && unplaced.has(app.id),
  check(state, owner, row) {
    const earlier = awaitedRun(state, owner, row);
    if (earlier === undefined) return 'start';
    return earlier.isUnattended && owner.preparations.unattended.hold(row, earlier.run) ? 'moved' : 'wait';
  },
  reason(state, owner, row) {
    const earlier = awaitedRun(state, owner, row);
    return earlier && { code: 'earlierKey', processor: earlier.task.name };
  },
};

/** Has the runs that `earlierKeyHold` has taken out of their queues. See unattended-runs.ts. */
export const unattendedHold: Hold = {
  stages: Stage.TAKEN,
  reason: earlierKeyHold.reason,
  eachDue(_state, { preparations }, visit) {
    for (const row of preparations.unattended.rows()) visit(row, 1);
  },
  giveBack: ({ preparations }) => preparations.unattended.giveBack(),
};

function awaitedRun(state: ShardState, { preparations }: Owner, row: number): Unplaced | undefined {
  const { runs, queues } = state;
  const earlier = preparations.unplaced.get(queues.of(row).app.id);
  if (earlier === undefined || earlier.run >= runs.id.get(row)) return undefined;
  return runs.policyOf(row)?.ordered && !hasBegun(state, row) ? earlier : undefined;
}
