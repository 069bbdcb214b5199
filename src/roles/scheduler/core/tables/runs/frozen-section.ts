import { isBreak } from '../../../../../base/sliced.js';
import type { Freeze } from '../../containers/freeze.js';
import type { FrozenContent, Restorable } from '../../formats/section.js';
import type { FrozenRuns } from './run-table.js';

/** A section whose state is in chunks, and is read while the shard goes on. See frozen-state.ts. */
export interface FrozenSection<Entry, Restored = Entry> extends Restorable<Entry, Restored> {
  frozen(freeze: Freeze, runs: FrozenRuns): FrozenContent<Entry>;
}

/** The content of a section that has at most one entry for each run. */
export function entryForEachRun<Entry>(
  isUsed: boolean,
  entryOf: (row: number) => Entry | undefined,
): FrozenContent<Entry> {
  return {
    *saved(rows) {
      for (let i = 0; isUsed && i < rows.length; i++) {
        const entry = entryOf(rows[i]!);
        if (entry !== undefined || isBreak(i)) yield entry;
      }
    },
  };
}
