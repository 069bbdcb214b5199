/** The replay rules that the settings of a policy need. A program that doesn't know these rules would drop the settings. */

import type { taskd } from '../net/wire/generated/messages.js';
import { type NamedSetting, settingsOf, submissionOverlap } from './setting-catalogue.js';

type Policy = taskd.RunPolicy.$Properties | null | undefined;

const ofRuns = [...settingsOf('RunPolicy').filter(({ rules }) => rules !== undefined), submissionOverlap];

/** False for a field that stands for the default. */
export const isSet = (field: unknown): boolean => (Array.isArray(field) ? field.length > 0 : Boolean(field));

/** Returns the setting of `policy` that needs the newest rules, if they are newer than `rules`. @internal */
export function settingBeyond(policy: Policy, rules: number): NamedSetting | undefined {
  if (policy == null) return undefined;
  let newest: NamedSetting | undefined;
  for (const setting of ofRuns) {
    if (setting.rules! > (newest?.rules ?? rules) && isSet(policy[setting.name as keyof typeof policy]))
      newest = setting;
  }
  return newest;
}
