import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { shown } from '../base/options.js';
import { checkName } from '../model/job-definition.js';
import { tagsMax } from '../model/policy-rules.js';

const weightMax = 10_000;

/** What the scheduler considers when it chooses among workers. */
export interface Placement {
  readonly tags: string[];
  readonly zone: string;
  readonly weight: number;
}

/** Builds a placement from a worker's options. `weight` defaults to `slots`. Throws INVALID for an invalid option. */
export function placementOf(
  { tags = [], zone, weight }: { readonly tags?: readonly string[]; readonly zone?: string; readonly weight?: number },
  slots: number,
): Placement {
  if (!Array.isArray(tags) || tags.length > tagsMax) {
    throw invalid(`tags is ${shown(tags)}: give an array of at most ${tagsMax} names`);
  }
  for (const tag of tags) checkName(tag, 'a tag');
  if (zone !== undefined) checkName(zone, 'the zone');
  checkInteger(weight, 'weight', 1, weightMax);
  return { tags: [...tags], zone: zone ?? '', weight: weight ?? slots };
}
