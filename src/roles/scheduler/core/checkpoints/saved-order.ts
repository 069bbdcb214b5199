/** The order of runs in checkpoints: due runs in their queues, dead letters, and other ended runs. */

import { NumberList } from '../../../../base/number-list.js';
import { eachBelow, eachOf, isBreak, type Sliced } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../containers/columns.js';
import type { Freeze } from '../containers/freeze.js';
import { packNumbers, unpackNumbers } from '../formats/packed-numbers.js';
import type { FrozenContent } from '../formats/section.js';
import type { RunWaiting } from '../replay/waiting/run-waiting.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import { Flag, type FrozenRuns, Place, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState } = taskd;

/** Maximum number of runs in one entry. */
const entryRunsMax = 8_192;
/** Where due runs wait if they aren't in a list of their queue, from the nearest to the farthest. */
const laterPlaces = [Place.BEHIND_VALUE, Place.BEHIND_KEY, Place.AT_GATE];

export function orderSection(
  state: Tables<
    'runs' | 'queues' | 'ended' | 'deadLetters' | 'journals' | 'gates' | 'lines' | 'relations' | 'appendMs'
  >,
  waiting: RunWaiting,
): FrozenSection<taskd.SavedOrder.$Properties> {
  const orders: taskd.SavedOrder[] = [];
  return {
    frozen: (freeze, runs) => frozenOrder(state, freeze, runs),
    restore: (order: taskd.SavedOrder) => orders.push(order),
    loaded: () => restoreOrder(state, waiting, orders.splice(0)),
  };
}

/** Saves three lists of run ids: due runs, dead letters from oldest to newest, and other ended runs likewise. */
function frozenOrder(
  { runs, deadLetters, ended, journals, gates }: Tables<'runs' | 'ended' | 'deadLetters' | 'journals' | 'gates'>,
  freeze: Freeze,
  frozen: FrozenRuns,
): FrozenContent<taskd.SavedOrder.$Properties> {
  const isForgotten = journals.forgotten.frozen(freeze);
  const lineRanks = new OptionalColumn();
  const inBursts = new NumberList();
  const [dead, others]: [number[], number[]] = [[], []];
  return {
    *whileStill() {
      yield* runs.places.eachWith(
        (places) => (places & Place.AT_GATE) !== 0,
        (row) => runs.previous.get(row) === 0 && lineRanks.set(row, gates.lineRank(row)),
      );
      yield* eachOf(ended.inBursts(), (id) => inBursts.push(id));
      deadLetters.walkBack((row) => dead.push(runs.id.get(row)) > 0);
      ended.walkBack((row) => others.push(runs.id.get(row)) > 0);
    },
    *saved(rows) {
      const [due, endedIds, forgotten]: [number[], number[], number[]] = [[], [], []];
      for (const heads of yield* listHeads(frozen, rows, lineRanks)) {
        for (let i = 0; i < heads.length; i++) {
          for (let row = heads.at(i); row !== 0; row = frozen.next.get(row)) {
            if (isBreak(due.push(frozen.id.get(row)))) yield;
            if (due.length === entryRunsMax) yield { due: packNumbers(due.splice(0)) };
          }
        }
      }
      for (let i = 0; i < inBursts.length; i++) {
        if (isBreak(endedIds.push(inBursts.at(i)))) yield;
        if (endedIds.length === entryRunsMax) yield { ended: packNumbers(endedIds.splice(0)) };
      }
      for (let i = 0; i < rows.length; i++) {
        if (isBreak(i)) yield;
        if (isForgotten.get(rows[i]!) === 1) forgotten.push(frozen.id.get(rows[i]!));
        if (forgotten.length === entryRunsMax) yield { forgottenJournals: packNumbers(forgotten.splice(0)) };
      }
      yield {
        due: packNumbers(due),
        dead: packNumbers(dead.toReversed()),
        ended: packNumbers(endedIds.concat(others.toReversed())),
        forgottenJournals: forgotten.length === 0 ? null : packNumbers(forgotten),
      };
    },
  };
}

/**
 * Returns the first row of each list of due runs. Enqueuing the runs in this order rebuilds each queue.
 *
 * A run with a concurrency or rate limit needs a permit (see gates.ts). Runs that hold a permit are listed before runs
 * that wait for one, so that the same runs get the permits after a restore.
 */
function* listHeads(runs: FrozenRuns, rows: Uint32Array, lineRanks: OptionalColumn): Sliced<NumberList[]> {
  const heads = Array.from({ length: 8 }, () => new NumberList());
  yield* eachBelow(rows.length, (i) => {
    const head = rows[i]!;
    if (runs.previous.get(head) !== 0) return;
    const isDue = runs.state.get(head) === RunState.READY || runs.hasPlace(head, Place.HELD);
    if (!isDue && !runs.hasFlag(head, Flag.PARKED)) return;
    const stage = 2 + laterPlaces.findIndex((place) => runs.hasPlace(head, place));
    heads[runs.hasPlace(head, Place.TAKEN) ? 0 : stage + (lineRanks.get(head) ?? 0)]!.push(head);
  });
  return heads;
}

function* restoreOrder(
  state: Tables<
    'runs' | 'queues' | 'ended' | 'deadLetters' | 'journals' | 'gates' | 'lines' | 'relations' | 'appendMs'
  >,
  waiting: RunWaiting,
  orders: readonly taskd.SavedOrder[],
): Sliced {
  const { runs, queues, relations } = state;
  const eachIn = (ids: Uint8Array, visit: (row: number) => void): Sliced =>
    eachOf(unpackNumbers(ids), (id) => visit(runs.find(id)));
  queues.tallies.sinceMs = state.appendMs;
  if (runs.policies.size > 0) yield* state.lines.restore(yield* runs.rowsById());
  // Leased and resting children have got their permits before their callers were restored.
  if (relations.callers.size > 0) yield* runs.eachRow((row) => state.gates.reviewLender(row));
  for (const order of orders) {
    yield* eachIn(order.due, (row) => {
      if (runs.hasFlag(row, Flag.PARKED)) waiting.turns.park(row);
      else waiting.startSoon(row, runs.due.get(row));
    });
    yield* eachIn(order.dead, (row) => state.deadLetters.add(row));
    yield* eachIn(order.ended, (row) => {
      state.ended.add(row);
      state.journals.retire(row);
    });
    yield* eachIn(order.forgottenJournals, (row) => state.journals.forgotten.set(row, 1));
  }
  yield* eachOf(relations.groups.keys(), (row) => {
    if (runs.hasTrait(row, Trait.PARENT) || relations.awaitsReplay(runs, row)) relations.undecided.add(row);
  });
}
