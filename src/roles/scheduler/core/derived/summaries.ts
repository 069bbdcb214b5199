/** Whether the summary of a parent runs without the parts that have not succeeded. See part-group.ts. */

import { keepsEarlierRules } from '../tables/journals/kept-rules.js';
import type { Tables } from '../tables/shard-state.js';

/** `parent` is the row of a run that has a `PartGroup`. */
export function allowsFailures(state: Tables<'runs' | 'relations' | 'rules' | 'stopFacts'>, parent: number): boolean {
  // A parent that had succeeded before `replayRulesStopping` was not under way then, but a repair can still repeat it.
  if (keepsEarlierRules(state, parent) || state.relations.groups.get(parent)!.isProvisional) return true;
  return state.runs.policyOf(parent)!.allowFailures;
}
