import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { budget as budgetAnswer } from '../../../model/answers/budgets.js';
import { ownValuesPageMax } from '../../../model/budget-rules.js';
import { budgetJson } from '../../operations/budgets.js';
import { schemaOf } from '../answer-shapes.js';
import { namedObject } from '../named-shapes.js';
import { rate } from '../policy-shapes.js';
import { type Route, route } from '../route.js';
import { expectedVersion, versionQuery } from '../version-shapes.js';
import { present } from '../work-body.js';

const budgetPath = '/apps/{app}/budgets/{budget}';

const rateHelp = 'The attempts that start in any period of "perMs" may cost "count" together';
const concurrencyHelp = 'The runs that execute at the same time may cost this much together';
const perHelp = 'The name of a label. Each of its values has the limits to itself';

const ofValue = z.strictObject({
  for: z.string().optional().describe('One value of the label, in a budget with "per". Default: the whole budget'),
});

const limits = namedObject('BudgetLimits', {
  rate: rate.nullish().describe(rateHelp),
  concurrency: z.int().nullish().describe(concurrencyHelp),
  per: z.string().nullish().describe(`${perHelp}. Not with "for"`),
  expectedVersion,
});

const budget = schemaOf(budgetAnswer);

export const budgetRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/apps/{app}/budgets',
    id: 'listBudgets',
    summary: 'List the budgets of an app, with their use.',
    status: 200,
    answer: namedObject('BudgetList', { budgets: z.array(budget) }),
    handle: async ({ client, path }) => ({ budgets: (await client.budgets.list(path['app']!)).map(budgetJson) }),
  }),
  route({
    method: 'GET',
    path: budgetPath,
    id: 'getBudget',
    summary: 'Show the limits and the use of a budget, or of one of its values.',
    query: ofValue,
    status: 200,
    answer: budget,
    handle: async ({ client, path, query }) =>
      budgetJson(await client.budgets.get(path['app']!, path['budget']!, definedFields(query))),
  }),
  route({
    method: 'GET',
    path: `${budgetPath}/values`,
    id: 'listBudgetValues',
    summary: 'List the values of a budget that have limits of their own, or that wait, with their use.',
    query: z.strictObject({
      waiting: z
        .enum(['true', 'false'])
        .optional()
        .describe('If true, the values that wait because the budget has no room for them'),
      after: z.string().optional().describe('Value of "next" from the previous page'),
      limit: z.coerce.number().int().min(1).max(ownValuesPageMax).default(100),
    }),
    status: 200,
    answer: namedObject('BudgetValuePage', {
      values: z.array(budget),
      next: z.string().nullable().describe('Value of "after" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, path, query }) => {
      const { values, next } = await client.budgets.values(path['app']!, path['budget']!, {
        ...query,
        waiting: query.waiting === 'true',
      });
      return { values: values.map(budgetJson), next: next ?? null };
    },
  }),
  route({
    method: 'PUT',
    path: budgetPath,
    id: 'putBudget',
    summary: 'Create a budget, or replace its limits or those of one value. Give a rate, a concurrency, or both.',
    query: ofValue,
    body: limits,
    status: 200,
    answer: budget,
    handle: async ({ client, path, query, body }) => {
      const value = definedFields(query);
      await client.budgets.put(path['app']!, path['budget']!, { ...present(body), ...value });
      return budgetJson(await client.budgets.get(path['app']!, path['budget']!, value));
    },
  }),
  route({
    method: 'DELETE',
    path: budgetPath,
    id: 'deleteBudget',
    summary: 'Delete a budget that no job and no unfinished run uses, or the own limits of one value.',
    query: ofValue.extend(versionQuery),
    status: 204,
    handle: ({ client, path, query }) => client.budgets.remove(path['app']!, path['budget']!, definedFields(query)),
  }),
];
