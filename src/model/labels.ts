/** Converts labels between the library's object and the sorted list in messages. */

import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { labelsProblem } from './policy-rules.js';
import type { Labels } from './setting-catalogue.js';

export type { Labels };

/** @internal */
export type LabelList = readonly taskd.Label.$Properties[];

const byName = (a: taskd.Label.$Properties, b: taskd.Label.$Properties): number => (a.name! < b.name! ? -1 : 1);

/** Returns the list for the option `labels`, of a run, a job or a search. Throws INVALID. @internal */
export function checkedLabels(labels: unknown): taskd.Label.$Properties[] {
  // A Map has no properties, so its labels would be lost.
  if (Object.prototype.toString.call(labels) !== '[object Object]') {
    throw invalid(`labels is ${shown(labels)}: give a plain object, such as { tenant: 'acme' }`);
  }
  const list = Object.keys(labels as object).map((name) => {
    const value: unknown = (labels as Labels)[name];
    if (typeof value !== 'string') throw invalid(`the label ${shown(name)} is ${shown(value)}: give a string`);
    return { name, value };
  });
  const problem = labelsProblem(list.sort(byName));
  if (problem !== '') throw invalid(problem);
  return list;
}

/** Every name becomes an own property, even `__proto__`. @internal */
export function labelsIn(list: LabelList): Labels {
  return Object.fromEntries(list.map(({ name, value }) => [name, value!]));
}
