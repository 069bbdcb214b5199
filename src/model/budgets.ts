/** Converts budgets and the option `uses` between the library's objects and their messages. */

import { invalid } from '../base/errors.js';
import { hasFields } from '../base/objects.js';
import { checkInteger } from '../base/option-values.js';
import { checkOptions, shown } from '../base/options.js';
import type { Duration, InMs } from '../base/time-options.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { costMax, usesProblem } from './budget-rules.js';
import { type VersionCheck, versionFields } from './expected-version.js';
import type { BudgetLimits } from './generated/answers/budgets.js';
import { setOwn, sortByName } from './labels.js';
import { budgetLimitsProblem, labelProblem, ratePerMsMax } from './policy-rules.js';
import type { Costs } from './setting-catalogue.js';

export type { BudgetLimits } from './generated/answers/budgets.js';

/** What `budgets.put` sets: the limits of a budget, or with `for`, those of one of its values. */
export interface BudgetOptions extends BudgetLimits<Duration>, VersionCheck {
  /**
   * The name of a label, such as 'tenant'. Each value of that label then has the limits to itself, and each run that uses
   * the budget must have the label. It can't change while the budget is in use, or while values have limits of their own.
   */
  readonly per?: string | undefined;
  /**
   * A value of the label, such as 'acme', in a budget that has `per`. Only this value gets the limits, and a limit that
   * they omit is that of the budget. Can't be combined with `per`, and can't be undefined.
   */
  readonly for?: string;
}

/** Throws INVALID. @internal */
export function checkedBudgetPut(
  given: BudgetOptions,
): Pick<taskd.BudgetPut.$Properties, 'limits' | 'value' | 'expectedVersion'> {
  const options = checkOptions(given, 'the budget', {
    rate: true,
    concurrency: true,
    per: true,
    for: true,
    expectedVersion: true,
  });
  const { per, rate, concurrency } = options;
  const value = checkedFor(options);
  if (per !== undefined && (typeof per !== 'string' || per === '')) {
    throw invalid(`per is ${shown(per)}: give the name of a label, such as 'tenant'`);
  }
  if (value === undefined) return { limits: checkedLimits(options), ...versionFields(options) };
  if (per !== undefined)
    throw invalid('give either per or for, not both: per is for the budget, and for is for one value');
  if (rate === undefined && concurrency === undefined) {
    throw invalid("for needs a limit: give rate, concurrency or both, or remove the value's own limits instead");
  }
  return { limits: checkedLimits(options), value, ...versionFields(options) };
}

/**
 * Returns the option `for`, or undefined if it is absent. Throws INVALID, also for `{ for: undefined }`: a missing
 * tenant must not stand for the whole budget. @internal
 */
export function checkedFor(options: Pick<BudgetOptions, 'for'>): string | undefined {
  if (!('for' in options)) return undefined;
  const value: unknown = options.for;
  if (typeof value !== 'string' || value === '') {
    throw invalid(
      `for is ${shown(value)}: give a value of the budget's label, or leave out for to mean the whole budget`,
    );
  }
  if (labelProblem('for', value) === '') return value;
  throw invalid(
    'for is too long for a label, or is not printable text: give the value as the runs have it in their label',
  );
}

function checkedLimits({ rate, concurrency, per }: InMs<BudgetOptions>): taskd.BudgetLimits.$Properties {
  checkInteger(concurrency, 'concurrency', 1, costMax);
  if (rate !== undefined) {
    checkOptions(rate, 'rate', { count: true, perMs: true }, { max: 'did you mean count?' });
    checkInteger(rate.count ?? null, 'rate.count', 1, costMax);
    checkInteger(rate.perMs ?? null, 'rate.perMs', 1, ratePerMsMax);
  }
  const fields = {
    concurrency: concurrency ?? 0,
    rate: rate ? { count: rate.count, perMs: rate.perMs } : null,
    ...(per !== undefined && { per }),
  };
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
  if (!hasFields(uses)) {
    throw invalid(`${what} is ${shown(uses)}: give a plain object with a cost for each budget, such as { openai: 1 }`);
  }
  const list = Object.keys(uses as Costs).map((name) => {
    const cost = (uses as Costs)[name]!;
    if (Number.isInteger(cost) && cost >= costMin && cost <= costMax) return { name, cost };
    throw invalid(
      `the cost for the budget ${shown(name)} is ${shown(cost)}: give an integer from ${costMin} to ${costMax}`,
    );
  });
  const problem = usesProblem(sortByName(list), costMin);
  if (problem !== '') throw invalid(problem);
  return list;
}

/** @internal */
export function usesIn(list: readonly taskd.Use.$Properties[]): Costs {
  const costs: Record<string, number> = {};
  for (const { name, cost } of list) setOwn(costs, name!, cost!);
  return costs;
}
