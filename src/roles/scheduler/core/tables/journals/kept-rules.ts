/** A run that was under way before `replayRulesStopping` keeps the rules that its code was written for, until it restarts. */
import { replayRulesStopping } from '../../../../../model/replay-rules.js';
import { StopFact, type StopFacts } from '../runs/stop-facts.js';
import type { Journals } from './journals.js';

/** What this file uses of `ShardState`. */
interface State {
  readonly rules: number;
  readonly stopFacts: StopFacts;
}

export function keepsEarlierRules({ rules, stopFacts }: State, row: number): boolean {
  return rules < replayRulesStopping || stopFacts.has(row, StopFact.EARLIER_RULES);
}

/** True if a cancelled caller waits until its children have undone their steps, and have ended. */
export function awaitsEndOfChildren(state: State & { readonly journals: Journals }, caller: number): boolean {
  return !keepsEarlierRules(state, caller) || state.journals.hasMarks(caller);
}
