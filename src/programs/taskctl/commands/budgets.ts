import type { Command } from 'commander';
import { budgetJson } from '../../../admin/operations/budgets.js';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Budget } from '../../../client/jobs/budgets.js';
import { needing } from '../../../link/needed-right.js';
import { costMax } from '../../../model/budget-rules.js';
import { parseName, rateForm, shownSettings } from '../../../text/job-settings.js';
import { parseCount } from '../../../text/quantities.js';
import { distance, shownInstant } from '../../../text/shown-instants.js';
import { orNone } from '../../../text/typed-text.js';
import { appName, newName } from '../new-names.js';
import type { CommandContext, WithSession } from './session.js';
import { changedOptions, withoutNull } from './setting-flags.js';

const limitNames = ['rate', 'concurrency'];

export function addBudgets(program: Command, withSession: WithSession): void {
  const budgets = program.command('budgets').description('budgets: named limits that runs share');
  const onBudget = (verb: string): Command =>
    budgets
      .command(verb)
      .argument('<app>', 'the app whose runs share the budget')
      .argument('<name>', 'the name of the budget', parseName);

  onBudget('put')
    .description('create a budget, or change the given limits of an existing one; "none" removes a limit')
    .option(
      '--rate <count/period>',
      'maximum cost of the attempts started per sliding window, such as 10/1s',
      orNone(rateForm(costMax).parse),
    )
    .option(
      '--concurrency <n>',
      'maximum cost of the runs that execute at the same time',
      orNone(parseCount(1, costMax)),
    )
    .addHelpText(
      'after',
      `
Examples:
  taskctl budgets put chat requests --rate 500/1m --concurrency 20
  taskctl budgets put chat tokens --rate 90000/1m
  taskctl runs submit chat answer --uses requests=1 --uses tokens=1200`,
    )
    .action((typed: string, name: string, flags: object, command: Command) => {
      const change = changedOptions(flags, limitNames);
      if (Object.keys(change).length === 0) command.error('error: give --rate, --concurrency, or both');
      return withSession(async (session) => {
        const { client } = session;
        const app = await appName(client, typed);
        const before = await needing('manage', client.budgets.get(app, name)).catch((error: unknown) => {
          if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
        });
        const limits = withoutNull({ rate: before?.rate ?? null, concurrency: before?.concurrency ?? null, ...change });
        await client.budgets.put(app, before?.name ?? newName('the budget', name), limits);
        return show(session, app, name);
      });
    });

  onBudget('get')
    .description('show the limits and the use of a budget')
    .addHelpText('after', '\nExample:\n  taskctl budgets get chat tokens')
    .action((app: string, name: string) =>
      withSession(async (session) => show(session, await appName(session.client, app), name)),
    );

  budgets
    .command('ls <app>')
    .alias('list')
    .description('list the budgets of an app, with their use')
    .addHelpText(
      'after',
      `
SPENT is the cost of the attempts in the current window of RATE, and IN USE the cost of the runs that workers have.
WAITING counts the due runs that use the budget, and wait for a budget or a worker.

Example:
  taskctl budgets ls chat`,
    )
    .action((typed: string) =>
      withSession(async ({ client, output, nowMs }) => {
        const app = await appName(client, typed);
        output.list(
          await client.budgets.list(app),
          [
            ['NAME', ({ name }) => name],
            ['RATE', (budget) => rateText(budget) ?? '-'],
            ['SPENT', ({ rate, spent }) => (rate === undefined ? '-' : spent)],
            ['CONCURRENCY', ({ concurrency }) => concurrency ?? '-'],
            ['IN USE', ({ inUse }) => inUse],
            ['WAITING', ({ waiting }) => waiting],
            ['THROTTLE ENDS', ({ throttledUntilMs }) => distance(throttledUntilMs, nowMs)],
          ],
          budgetJson,
          `no budgets in ${app}`,
        );
        return undefined;
      }),
    );

  onBudget('rm')
    .alias('remove')
    .description('delete a budget; refused while a job or an unfinished run uses it')
    .addHelpText('after', '\nExample:\n  taskctl budgets rm chat tokens')
    .action((app: string, name: string) =>
      withSession(async ({ client, output }) => {
        await client.budgets.remove(await appName(client, app), name);
        output.done(`budget ${app}/${name} is deleted`, { app, name });
        return undefined;
      }),
    );
}

const rateText = ({ rate }: Budget): string | undefined => shownSettings({ rate }, 0)['rate'];

async function show({ client, output, nowMs }: CommandContext, app: string, name: string): Promise<undefined> {
  const budget = await client.budgets.get(app, name);
  const { rate, spent, concurrency, inUse, waiting, throttledUntilMs } = budget;
  const forPeople = {
    ...{ name, rate: rateText(budget), spent: rate && spent, concurrency, inUse, waiting },
    throttledUntil: throttledUntilMs && shownInstant(throttledUntilMs, nowMs),
  };
  output.one({ app, ...(output.isJson ? budgetJson(budget) : forPeople) });
  return undefined;
}
