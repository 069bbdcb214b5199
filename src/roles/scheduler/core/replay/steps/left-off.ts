/** What a journal keeps for model/past-check.ts, apart from its entries. Needs `replayRulesDeploys`. */
import { stepsMax } from '../../../../../model/steps.js';
import type { Journal } from '../../tables/journals/journal.js';
import type { Tables } from '../../tables/shard-state.js';
import type { StepMachine } from './step-machine.js';

export function addUnderWay(journal: Journal, hashes: readonly number[]): void {
  if (hashes.length > 0) journal.underWay = [...new Set([...(journal.underWay ?? []), ...hashes])].slice(-stepsMax);
}

/** RunHurry with `catch_up`. Returns why that is impossible, or ''. */
export function catchUp(
  { runs, journals }: Tables<'runs' | 'journals'>,
  steps: StepMachine,
  run: number,
  offset: number,
  appendMs: number,
): string {
  const row = runs.find(run);
  if (row === 0 || !runs.isLive(row)) return 'it has ended';
  if (!journals.hasEntries(row)) return 'it has stored no step';
  const journal = journals.ensure(row);
  journal.checkedFrom = offset;
  // The present execution may yet report a mismatch.
  if (runs.isLeased(row)) journal.isWoken = true;
  else if (journal.mismatch !== undefined) steps.wake(row, appendMs);
  return '';
}
