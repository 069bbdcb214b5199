/** Without `force`, neither an erasure nor the removal of an app may cut an undoing off. The shard refuses such a record. */
import { eachBelow, type Sliced } from '../../../../base/sliced.js';
import { replayRulesOutcomes, replayRulesStopping } from '../../../../model/replay-rules.js';
import type { Tables } from '../tables/shard-state.js';
import { cutOffSteps } from './cut-off-steps.js';
import { newestFirst } from './newest-first.js';
import { stopOf } from './stored-stop.js';

/** See `RunView.may_undo`. */
export function mayUndo(state: Tables<'runs' | 'journals' | 'stopFacts'>, row: number): boolean {
  const { runs, journals } = state;
  if (!runs.isLive(row) || !(journals.hasEntries(row) || journals.facts.restarts(row) > 0)) return false;
  return !stopOf(state, row).isForced;
}

/** True for a child with which a run above it may undo its work. */
export function servesUndoing({ runs, relations }: Tables<'runs' | 'relations'>, row: number): boolean {
  if (relations.callers.size === 0 || !runs.isLive(row) || runs.isCancelled(row)) return false;
  return relations.callers.get(row)?.isUndoing === true;
}

type State = Tables<'runs' | 'relations' | 'queues' | 'journals' | 'stopFacts' | 'rules'>;

/** Returns why these runs of the app, or all of them, can't be ended without `force`, or ''. */
export function* cutOffProblem(state: State, appId: number, given?: readonly number[]): Sliced<string> {
  const { runs, queues, rules } = state;
  if (rules < replayRulesStopping) return '';
  const ids = given ?? (yield* newestFirst(runs, (row) => runs.isLive(row) && queues.of(row).app.id === appId));
  const protectsRefunds = given === undefined && rules >= replayRulesOutcomes;
  let count = 0;
  yield* eachBelow(ids.length, (i) => {
    const row = runs.find(ids.at(i)!);
    if (row === 0 || queues.of(row).app.id !== appId) return;
    if (mayUndo(state, row) || (protectsRefunds && servesUndoing(state, row))) count++;
  });
  if (count === 0) return '';
  return `that would cut off the undoing of ${count} of the app's runs: cancel them, and repeat it when they have ended`;
}

/** True if an erased run that still stops its attempt leaves work behind. It can store no further step. */
export function isCutOffByErasure(
  { runs, journals, rules }: Tables<'runs' | 'journals' | 'rules'>,
  row: number,
): boolean {
  if (!runs.isErased(row) || !runs.isLive(row)) return false;
  const journal = journals.of(row);
  if (journal?.marks !== undefined) return journal.marks.left(false) !== '' || cutOffSteps(journal, rules) !== '';
  return journals.hasEntries(row) || journals.facts.restarts(row) > 0;
}
