/** Explains why a due run stays SCHEDULED until other runs have ended. keepers.ts keeps it so. */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RunAddress } from '../../derived/run-address.js';
import type { PartGroup } from '../../tables/relations/part-group.js';
import type { WindDown, WindDowns } from '../../tables/relations/wind-downs.js';
import { Flag, Place, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import { type Blockers, childrenBlockers, noBlockers } from './blockers.js';
import { type Hold, Stage } from './hold.js';
import { needsOf, pausedWorkersReason } from './worker-holds.js';

const one = (shard: number, run: number): Blockers | undefined => (run < 0 ? undefined : { runs: [{ shard, run }] });

/** The earlier runs of an ordered key, or those that `overlap` concerns: see run-lines.ts. */
export const orderHold: Hold = {
  label: 'order',
  firstRuns: ({ lines }) => lines.seconds(),
  stages: Stage.EARLY,
  reason: ({ runs, lines }, _owner, row) => (runs.hasPlace(row, Place.HELD) ? lines.waitReason(row) : undefined),
  blockers: ({ lines }, _owner, row, { shard }) => one(shard, lines.waitReason(row)?.run ?? -1),
  eachDue: ({ lines }, _owner, visit) => lines.eachNext((row) => visit(row, 1)),
};

/** See debounces.ts. */
export const debounceHold: Hold = {
  label: 'order',
  firstRuns: ({ debounces }) => debounces.seconds(),
  stages: Stage.EARLY,
  reason({ runs, debounces }, _owner, row) {
    const key = debounces.keyOf(row);
    if (key === undefined || runs.state.get(row) !== taskd.RunState.SCHEDULED || runs.hasPlace(row, Place.HELD))
      return undefined;
    const earlier = debounces.predecessor(row);
    return earlier === 0 ? { code: 'debounceQuiet', key } : { code: 'debounceTurn', run: runs.id.get(earlier), key };
  },
  blockers({ runs, debounces }, _owner, row, { shard }) {
    const earlier = debounces.predecessor(row);
    return earlier === 0 ? undefined : one(shard, runs.id.get(earlier));
  },
};

/** See job-turns.ts. */
export const jobTurnHold: Hold = {
  label: 'job',
  *firstRuns({ jobs }) {
    for (const job of jobs.all()) yield job.parked?.head ?? 0;
  },
  stages: Stage.EARLY,
  reason: ({ runs, jobs }, _owner, row) =>
    runs.hasFlag(row, Flag.PARKED) ? { code: 'jobTurn', run: jobs.at(runs.job.get(row)).turn } : undefined,
  blockers({ runs, jobs }, _owner, row, { shard }) {
    if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART | Trait.CONCURRENT)) return undefined;
    const { turn } = jobs.at(runs.job.get(row));
    return turn === runs.id.get(row) ? undefined : one(shard, turn);
  },
};

/** The cancelled descendants of the runs for which the three holds above wait: see wind-downs.ts. */
export const windDownHold: Hold = {
  label: 'order',
  firstRuns: ({ windDowns }) => windDowns.held.keys(),
  stages: Stage.EARLY,
  reason({ windDowns }, _owner, row) {
    const windDown = windDowns.held.get(row);
    return windDown && windDownReason(windDowns, windDown);
  },
  blockers({ windDowns }, _owner, row, { shard }) {
    const windDown = windDowns.byId.size === 0 ? undefined : windDowns.ahead(row).next().value;
    // The wait for the children of a dead letter ends by itself.
    const awaited = windDown && !windDown.isOfDeadLetter ? windDowns.awaited(windDown) : undefined;
    return awaited && { runs: [{ shard: awaited.shard < 0 ? shard : awaited.shard, run: awaited.run ?? -1 }] };
  },
  eachDue({ windDowns }, _owner, visit) {
    for (const row of windDowns.held.keys()) visit(row, 1);
  },
};

export function windDownReason(windDowns: WindDowns, windDown: WindDown): OwnReason {
  if (windDown.isOfDeadLetter) return { code: 'deadLetterChildren', run: windDown.caller };
  const { shard, run } = windDowns.awaited(windDown);
  if (run === null) return { code: 'descendantCancel', shard };
  return { code: 'descendantEnd', run, ...(shard >= 0 && { shard }) };
}

/** The children of a cancelled run that is between two attempts. Within an attempt, it is suspended: see children.ts. */
export const childrenHold: Hold = {
  stages: Stage.EARLY,
  reason: ({ journals }, _owner, row) => (journals.hasStoppingChildren(row) ? { code: 'childrenStop' } : undefined),
  blockers: (state, _owner, row, { shard }) =>
    state.runs.compensates(row) && state.journals.hasStoppingChildren(row)
      ? childrenBlockers(state, shard, row)
      : undefined,
};

/** See part-group.ts. */
export const partsHold: Hold = {
  stages: Stage.EARLY,
  reason: (state, owner, row) =>
    state.runs.hasTrait(row, Trait.PARENT) && state.runs.hasPlace(row, Place.HELD)
      ? partsReason(state, owner, row)
      : undefined,
  blockers({ runs, relations }, _owner, row, { shard }) {
    if (!runs.hasTrait(row, Trait.PARENT)) return undefined;
    const group = relations.groups.get(row);
    return group === undefined ? noBlockers : { runs: unfinishedParts(shard, group) };
  },
  /** A broadcast gets its parts only when a worker has connected. */
  eachDue({ runs, relations }, _owner, visit) {
    for (const row of relations.undecided)
      if (runs.hasPlace(row, Place.HELD) && !relations.groups.has(row)) visit(row, 1);
  },
};

function partsReason(
  { runs, queues, relations }: Tables<'runs' | 'queues' | 'relations'>,
  { router, sessions }: Owner,
  row: number,
): OwnReason {
  const group = relations.groups.get(row);
  if (group === undefined) {
    if (!runs.policyOf(row)!.broadcast) return { code: 'partsCreated' };
    const queue = queues.of(row);
    const paused = router.isServed(queue) ? undefined : pausedWorkersReason(sessions, queue);
    return paused ?? { code: 'noBroadcastWorker', needs: needsOf(queue) };
  }
  const { total, created, succeeded, failed, isCancelled, missing } = group;
  if (isCancelled) return { code: 'partsStop', count: created - succeeded - failed };
  return { code: 'parts', total, succeeded, failed, missing: missing || undefined };
}

/** Begins with the last part, because the first ones end first. */
function* unfinishedParts(shard: number, { parts }: PartGroup): Generator<RunAddress> {
  for (let i = parts.length - 1; i >= 0; i--) if (parts[i]?.state === 0) yield { shard, run: parts[i]!.run };
}
