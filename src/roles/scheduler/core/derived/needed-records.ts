/** The log records that runs refer to, and that the cleaner must therefore keep. */

import { NumberList } from '../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { RowSet } from '../containers/columns.js';
import { Flag, type FrozenRuns } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState } = taskd;

export type RecordTables = Tables<'runs' | 'queues' | 'erasures' | 'debounces' | 'relations'>;

/** The runs that no longer need one of their records, because it has erased values. */
interface ErasedRecords {
  /** The record that has created the run, which is a replay. */
  readonly own: Pick<RowSet, 'has'>;
  readonly cause: Pick<RowSet, 'has'>;
}

/** False for an erased run that has ended. */
export const keepsRecords = (runs: FrozenRuns, row: number): boolean => !runs.isErased(row) || runs.isLive(row);

/** The records of all runs in `frozen`, except those of their journals. Has the methods of a `FrozenContent`. */
export function frozenRecords(
  state: RecordTables,
  frozen: FrozenRuns,
): { whileStill(): Sliced; addNeeded(offsets: NumberList): Sliced } {
  const { runs, erasures } = state;
  const live = erasedRecords(state);
  const [own, cause] = [new RowSet(), new RowSet()];
  return {
    *whileStill() {
      yield* runs.erased.eachWith(
        () => true,
        (row) => live.own.has(row) && own.add(row),
      );
      if (erasures.unsweptRuns === 0) return;
      yield* runs.state.eachWith(
        (value) => value === RunState.CANCELLED,
        (row) => live.cause.has(row) && cause.add(row),
      );
    },
    addNeeded(offsets) {
      const erased = { own, cause };
      return frozen.eachRow((row) => addRecords(frozen, erased, row, offsets));
    },
  };
}

function erasedRecords(state: RecordTables): ErasedRecords {
  const { runs, relations } = state;
  return {
    own: { has: (row) => runs.isErased(row) && relations.mayHaveOwnValues(runs, row) },
    cause: { has: (row) => isReplacedByErased(state, row) },
  };
}

function addRecords(runs: FrozenRuns, erased: ErasedRecords, row: number, offsets: NumberList): void {
  if (runs.hasFlag(row, Flag.IS_REPLAY) && !erased.own.has(row)) offsets.push(runs.id.get(row));
  if (!keepsRecords(runs, row)) return;
  if (runs.arguments.get(row) !== 0) offsets.push(runs.argumentsAt(row));
  if (runs.cause.get(row) >= 0 && !erased.cause.has(row)) offsets.push(runs.cause.get(row));
}

/** True if the record that has cancelled the run has the arguments of a newer run, which is erased. */
function isReplacedByErased(
  { runs, queues, debounces, erasures }: Tables<'runs' | 'queues' | 'erasures' | 'debounces'>,
  row: number,
): boolean {
  if (runs.state.get(row) !== RunState.CANCELLED || erasures.unsweptRuns === 0) return false;
  const cause = runs.cause.get(row);
  return erasures.covers(queues.of(row).app.id, debounces.updates.find(cause) ?? cause);
}

/** A number of runs, and the sorted offsets of the records that they refer to. */
export interface RunRecords {
  readonly count: number;
  readonly offsets: Float64Array;
}

export interface Forgettable {
  readonly deleted: RunRecords;
  readonly others: RunRecords;
  /** The older half of `others` ended before this offset. */
  readonly halfAt: number;
}

/** See `Checkpoints.forgettable`. */
export function* forgettable(
  state: Tables<'runs' | 'queues' | 'erasures' | 'ended' | 'journals' | 'debounces' | 'relations' | 'isDeleted'>,
  endedBefore: number,
): Sliced<Forgettable> {
  const { runs, ended, relations } = state;
  const deleted: number[] = [];
  const others: number[] = [];
  ended.walkBack((row) => {
    const mayGo = runs.cause.get(row) < endedBefore && !relations.mayRepeat(runs, row);
    if (mayGo) (state.isDeleted(row) ? deleted : others).push(row);
    return true;
  });
  const erased = erasedRecords(state);
  function* recordsOf(rows: readonly number[]): Sliced<RunRecords> {
    const offsets = new NumberList();
    yield* eachOf(rows, (row) => {
      addRecords(runs, erased, row, offsets);
      if (keepsRecords(runs, row)) state.journals.addRecords(row, offsets);
    });
    return { count: rows.length, offsets: yield* offsets.takeSortedSet() };
  }
  const halfAt = others.length === 0 ? 0 : runs.cause.get(others[others.length >> 1]!) + 1;
  return { deleted: yield* recordsOf(deleted), others: yield* recordsOf(others), halfAt };
}
