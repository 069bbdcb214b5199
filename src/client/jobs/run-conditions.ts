/** The one filter of searches, counts and bulk actions. */

import { invalid } from '../../base/errors.js';
import { fieldsWhere, hasFields } from '../../base/objects.js';
import { checkBoolean, instantMs } from '../../base/option-values.js';
import { type OptionNames, shown } from '../../base/options.js';
import { runConditions } from '../../model/answers/conditions.js';
import type { RunConditions } from '../../model/generated/answers/conditions.js';
import { checkedLabels } from '../../model/labels.js';
import { checkedText } from '../../model/policy.js';
import { stateNumber } from '../../model/run.js';
import { checkLabelChoices } from '../../model/run-filter.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { parseFailureId } from './failures.js';

export type { RunConditions } from '../../model/generated/answers/conditions.js';

/** For each label, the value that a run must have, or a list of which it must have one. */
export type LabelConditions = Readonly<Record<string, string | readonly string[]>>;

const declared = Object.entries(runConditions.fields);
const namesOf = (kind: string): string[] => declared.filter(([, each]) => each.kind === kind).map(([name]) => name);
/** The protocol has these under the same names. */
type Plain<T> = keyof { [K in keyof RunConditions & keyof Filter as Filter[K] & {} extends T ? K : never]: T };
type Filter = taskd.RunFilter.$Properties;
const texts = namesOf('text').filter((name) => name !== 'parent' && name !== 'failure') as Plain<string>[];
const times = namesOf('time') as Plain<number>[];

/** @internal */
export const conditionNames = Object.fromEntries(declared.map(([name]) => [name, true])) as OptionNames<RunConditions>;

/** @internal */
export const conditionRemedies: Readonly<Record<string, string>> = {
  state: "write states: ['DEAD']",
  tags: "tags choose workers; to find runs, write labels: { tenant: 'acme' }",
};

const refusal = (name: string, what: string): Error =>
  invalid(`${name} is ${what}: give a value, or omit it to match all`);

/** Checks the conditions, and ignores other options. Throws INVALID. @internal */
export function runFilterOf(conditions: RunConditions): taskd.RunFilter.$Properties {
  for (const name of Object.keys(conditionNames) as (keyof RunConditions)[]) {
    if (name in conditions && conditions[name] == null) throw refusal(name, shown(conditions[name]));
  }
  const { labels, states, parent, failure, onlyDeadLetters, onlyMismatched, withErased } = conditions;
  const filter: taskd.RunFilter.$Properties = labels === undefined ? {} : labelFilterOf(labels);
  for (const name of texts) if (name in conditions) filter[name] = checkedText(conditions[name], name);
  for (const name of times) if (name in conditions) filter[name] = Math.ceil(instantMs(conditions[name]!, name));
  if (states !== undefined) {
    if (!Array.isArray(states)) throw invalid(`states is ${shown(states)}: give an array, such as ['DEAD']`);
    if (states.length === 0) throw refusal('states', 'empty');
    filter.states = states.map(stateNumber);
  }
  if (parent !== undefined) filter.parents = [parseRunId(parent)];
  if (failure !== undefined) filter.failure = parseFailureId(failure);
  checkBoolean(onlyDeadLetters, 'onlyDeadLetters');
  checkBoolean(onlyMismatched, 'onlyMismatched');
  checkBoolean(withErased, 'withErased');
  if (onlyDeadLetters) filter.onlyDeadLetters = true;
  if (onlyMismatched) filter.onlyMismatched = true;
  if (withErased === false) filter.withoutErased = true;
  return filter;
}

function labelFilterOf(labels: LabelConditions): Pick<taskd.RunFilter.$Properties, 'labels' | 'labelChoices'> {
  const all = hasFields(labels) ? Object.entries(labels) : [];
  const lists = all.filter((entry): entry is [string, string[]] => Array.isArray(entry[1]));
  const single = checkedLabels(hasFields(labels) ? fieldsWhere(labels, (_, value) => !Array.isArray(value)) : labels);
  if (all.length === 0) throw refusal('labels', 'empty');
  for (const [name, values] of lists) for (const value of values) checkedLabels({ [name]: value });
  const labelChoices = lists.map(([name, values]) => ({ name, values: [...values] }));
  checkLabelChoices(labelChoices);
  return { ...(single.length > 0 && { labels: single }), ...(lists.length > 0 && { labelChoices }) };
}
