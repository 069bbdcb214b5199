/** The versions of what a client replaces as a whole: a budget, a value's own limits, a calendar, an app's limits or retention. */

import { ErrorCode } from '../../../../../base/errors.js';
import { replayRulesConsole } from '../../../../../model/replay-rules.js';
import type { Versioned } from '../../tables/log/versioned.js';
import { versionOf } from '../../tables/log/versioned.js';
import type { Tables } from '../../tables/shard-state.js';

/** The `version` to store for the record at `offset`. */
export function versionAt({ rules }: Tables<'rules'>, offset: number): number {
  return rules >= replayRulesConsole ? offset : 0;
}

/** Refuses the record at `offset`, and returns false, if it expects another version than that of `stored`. */
export function checkVersion(
  state: Tables<'rules' | 'budgets' | 'refuse'>,
  { expectedVersion }: { readonly expectedVersion?: number | null },
  stored: Versioned | undefined,
  what: 'budget' | 'value' | 'calendar' | 'limits' | 'retention',
  offset: number,
): boolean {
  const version = versionOf(stored);
  if (expectedVersion == null || expectedVersion === version || state.rules < replayRulesConsole) return true;
  // In a damaged log, the record with the expected version may be lost.
  if (state.budgets.mayLackRecords && expectedVersion > version) return true;
  const [subject, missing] = subjects[what];
  const found = version === 0 ? missing : `${subject} is at version ${version}`;
  const text = `version ${expectedVersion} was expected, but ${found}: read ${subject} again`;
  return state.refuse(offset, ErrorCode.CONFLICT, text);
}

const subjects = {
  budget: ['the budget', 'there is no such budget'],
  value: ['the value', 'the value has no limits of its own'],
  calendar: ['the calendar', 'there is no such calendar'],
  limits: ['the set of limits', 'the app has no limits'],
  retention: ['the retention', 'the app has no retention'],
} as const;
