/** A run that was under way before `replayRulesStopping` keeps the rules that its code was written for, until it restarts. */
import type { Sliced } from '../../../../base/sliced.js';
import { replayRulesStopping } from '../../../../model/replay-rules.js';
import { StopFact } from '../runs/stop-facts.js';
import type { Tables } from '../shard-state.js';

export function keepsEarlierRules({ rules, stopFacts }: Tables<'rules' | 'stopFacts'>, row: number): boolean {
  return rules < replayRulesStopping || stopFacts.has(row, StopFact.EARLIER_RULES);
}

/** Call this when the shard gets those rules. A dead letter counts too, because its replay takes its journal over. */
export function* noteRunsUnderWay(state: Tables<'runs' | 'journals' | 'relations' | 'stopFacts'>): Sliced {
  const { runs, journals, relations, stopFacts } = state;
  yield* runs.eachRow((row) => {
    if (!runs.isLive(row) && !runs.isDeadLetter(row)) return;
    if (runs.isLeased(row) || journals.hasEntries(row) || relations.groups.has(row))
      stopFacts.add(row, StopFact.EARLIER_RULES);
  });
}
