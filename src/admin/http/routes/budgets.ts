import { z } from 'zod';
import { budgetJson } from '../../operations/budgets.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { rate } from '../policy-shapes.js';
import { type Route, route } from '../route.js';
import { present } from '../work-body.js';

const budgetPath = '/apps/{app}/budgets/{budget}';
const count = z.int().min(0);

const rateHelp = 'The attempts that start in any period of "perMs" may cost "count" together';
const concurrencyHelp = 'The runs that execute at the same time may cost this much together';

const limits = namedObject('BudgetLimits', {
  rate: rate.nullish().describe(rateHelp),
  concurrency: z.int().nullish().describe(concurrencyHelp),
});

const budget = namedObject('Budget', {
  name: z.string(),
  rate: rate.optional().describe(rateHelp),
  concurrency: count.optional().describe(concurrencyHelp),
  spent: count.describe('The cost of the attempts that have started in the current window of "rate"'),
  inUse: count.describe('The cost of the runs that workers execute or have prefetched'),
  waiting: count.describe('The number of due runs that use the budget, and wait for a budget or a worker'),
  throttledUntil: instant.optional().describe('Set while the budget is throttled: none of its runs starts until then'),
});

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
    summary: 'Show the limits and the use of a budget.',
    status: 200,
    answer: budget,
    handle: async ({ client, path }) => budgetJson(await client.budgets.get(path['app']!, path['budget']!)),
  }),
  route({
    method: 'PUT',
    path: budgetPath,
    id: 'putBudget',
    summary: 'Create a budget, or replace its limits. It needs a rate, a concurrency, or both.',
    body: limits,
    status: 200,
    answer: budget,
    handle: async ({ client, path, body }) => {
      await client.budgets.put(path['app']!, path['budget']!, present(body));
      return budgetJson(await client.budgets.get(path['app']!, path['budget']!));
    },
  }),
  route({
    method: 'DELETE',
    path: budgetPath,
    id: 'deleteBudget',
    summary: 'Delete a budget that no job and no unfinished run uses.',
    status: 204,
    handle: ({ client, path }) => client.budgets.remove(path['app']!, path['budget']!),
  }),
];
