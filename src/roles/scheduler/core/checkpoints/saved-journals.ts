/** Journals in checkpoints. */

import { keepsRecords } from '../derived/needed-records.js';
import type { RawEntry } from '../formats/section.js';
import { addRecordsOf } from '../tables/journals/packed-journal.js';
import type { FrozenSection } from '../tables/runs/frozen-section.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

export function journalSection(
  state: Tables<'runs' | 'jobs' | 'journals' | 'gates'>,
): FrozenSection<Uint8Array, RawEntry> {
  const { runs, journals } = state;
  return {
    frozen(freeze, frozenRuns) {
      if (journals.size === 0) return { saved: () => [] };
      const { get, saved } = journals.frozen(freeze);
      return {
        saved,
        addNeeded: (offsets) =>
          frozenRuns.eachRow((row) => keepsRecords(frozenRuns, row) && addRecordsOf(get(row), offsets)),
      };
    },
    restore({ bytes }) {
      const row = journals.restore(bytes);
      if (journals.isResumed(row) && runs.isWaiting(row)) keepPlaces(state, row);
    },
    sizeOf: ({ length }) => 1 + (length >> 8),
    weight: () => journals.size,
  };
}

/** A run between two leases of one attempt holds up the others of its key and its job, as a leased run does. */
function keepPlaces({ runs, jobs, gates }: Tables<'runs' | 'jobs' | 'gates'>, row: number): void {
  gates.restoreResting(row);
  if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART | Trait.CONCURRENT)) return;
  const job = jobs.at(runs.job.get(row));
  if (job.turn !== runs.id.get(row)) (job.stragglers ??= new Set()).add(runs.id.get(row));
}
