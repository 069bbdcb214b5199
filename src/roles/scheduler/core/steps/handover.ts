import { Trait } from '../runs/run-table.js';
import type { Tables } from '../shard-state.js';
import type { Children } from './children.js';
import { dropSteps, stepsToRedo } from './rewind.js';

/**
 * Gives the journal of the dead letter in row `dead` to its replay in `row`, which must not be ready yet. With it go the
 * origin, the inbox, the open waits and the children. A dead letter without a journal gets one for its origin: a step may
 * have used its key although nothing was stored.
 *
 * `fromStep` is the id of a step (see rewind.ts). The replay then does that step and the later ones again, and is the origin.
 */
export function handOver(
  state: Tables<'runs' | 'journals' | 'compensations' | 'calls' | 'observer' | 'appendMs'>,
  children: Children,
  dead: number,
  row: number,
  fromStep?: number,
): void {
  const { runs, journals, calls, observer, compensations, appendMs } = state;
  const journal = journals.move(dead, row);
  for (const id of journal.waits?.keys() ?? []) {
    const call = calls.open.get(id);
    if (call !== undefined) call.run = journal.run;
  }
  const redone = stepsToRedo(journal);
  const waits = dropSteps(journal, (step) => (fromStep === undefined ? redone.has(step) : step >= fromStep));
  // These children are the dead letter's, so the replay waits for them like any later run of its key.
  for (const wait of waits) children.cancel(wait, journal.run, appendMs, { caller: runs.id.get(dead), places: [] });
  if (fromStep !== undefined) {
    journal.originRun = journal.run;
    journal.originMs = runs.created.get(row);
  }
  journal.redoSteps = journal.redoIfFailed = journal.failedCalls = undefined;
  journal.hasFailedLate = false;
  journal.compensatesSinceMs = journal.idleSuspensions = 0;
  if (runs.hasTrait(dead, Trait.COMPENSATES)) compensations.add(row);
  observer?.waitTimers.armAll(row);
}
