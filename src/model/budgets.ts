/** Converts budgets and the option `uses` between the library's objects and their messages. */

import { invalid } from '../base/errors.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, shown } from '../base/options.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { costMax, usesProblem } from './budget-rules.js';
import { byName } from './labels.js';
import { budgetLimitsProblem, ratePerMsMax } from './policy-rules.js';
import type { Costs, Rate } from './setting-catalogue.js';

/** The limits of a budget. Give at least one. A run's cost counts against both. */
export interface BudgetLimits {
  /** The costs of the attempts that start in any period of `perMs` add up to at most `count`, which is at most 1e9. */
  readonly rate?: Rate | undefined;
  /** The costs of the runs that execute at the same time add up to at most this. At most 1e9. */
  readonly concurrency?: number | undefined;
}

/** Throws INVALID. @internal */
export function checkedBudgetLimits(limits: BudgetLimits): taskd.BudgetLimits.$Properties {
  checkOptions(limits, 'the budget', { rate: true, concurrency: true });
  const { rate, concurrency } = limits;
  checkInteger(concurrency, 'concurrency', 1, costMax);
  if (rate !== undefined) {
    checkOptions(rate, 'rate', { count: true, perMs: true }, { max: 'did you mean count?' });
    checkInteger(rate.count ?? null, 'rate.count', 1, costMax);
    checkInteger(rate.perMs ?? null, 'rate.perMs', 1, ratePerMsMax);
  }
  const fields = { concurrency: concurrency ?? 0, rate: rate ? { count: rate.count, perMs: rate.perMs } : null };
  const problem = budgetLimitsProblem(fields);
  if (problem !== '') throw invalid(problem);
  return fields;
}

/** Returns the list for the option `uses`. Throws INVALID. @internal */
export function checkedUses(uses: unknown): taskd.Use.$Properties[] {
  return checkedCosts(uses, 'uses', 1);
}

/** Returns the list for the argument of `used`. Throws INVALID. @internal */
export function checkedUsed(used: unknown): taskd.Use.$Properties[] {
  return checkedCosts(used, 'the argument of used', 0);
}

function checkedCosts(uses: unknown, what: string, costMin: number): taskd.Use.$Properties[] {
  // A Map has no properties, so its budgets would be lost.
  if (Object.prototype.toString.call(uses) !== '[object Object]') {
    throw invalid(`${what} is ${shown(uses)}: give a plain object with a cost for each budget, such as { openai: 1 }`);
  }
  const list = Object.entries(uses as Costs).map(([name, cost]) => {
    if (Number.isInteger(cost) && cost >= costMin && cost <= costMax) return { name, cost };
    throw invalid(
      `the cost for the budget ${shown(name)} is ${shown(cost)}: give an integer from ${costMin} to ${costMax}`,
    );
  });
  const problem = usesProblem(list.sort(byName), costMin);
  if (problem !== '') throw invalid(problem);
  return list;
}

/** @internal */
export function usesIn(list: readonly taskd.Use.$Properties[]): Costs {
  return Object.fromEntries(list.map(({ name, cost }) => [name, cost]));
}
