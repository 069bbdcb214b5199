import { NumberList } from '../../../../base/number-list.js';
import { eachBelow, type Sliced } from '../../../../base/sliced.js';
import type { RunTable } from '../tables/runs/run-table.js';

/** Returns the ids of the chosen runs, highest first. */
export function* newestFirst(runs: RunTable, isChosen: (row: number) => boolean): Sliced<NumberList> {
  const rows = yield* runs.rowsById();
  const ids = new NumberList();
  yield* eachBelow(rows.length, (i) => {
    const row = rows[rows.length - 1 - i]!;
    if (isChosen(row)) ids.push(runs.id.get(row));
  });
  return ids;
}
