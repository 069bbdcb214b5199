import { type Command, Option } from 'commander';
import { budgetJson } from '../../../admin/operations/budgets.js';
import type { Budget, BudgetValueOptions } from '../../../client/jobs/budgets.js';
import { costMax, ownValuesPageMax, waitingValuesMax } from '../../../model/budget-rules.js';
import type { BudgetLimits } from '../../../model/budgets.js';
import { parseKey, parseName, parseNewKey, rateForm, shownSettings } from '../../../text/job-settings.js';
import type { Column } from '../../../text/output.js';
import { parseCount } from '../../../text/quantities.js';
import { distance, shownInstant } from '../../../text/shown-instants.js';
import { orNone } from '../../../text/typed-text.js';
import { appName, newName } from '../new-names.js';
import type { CommandContext, WithSession } from './session.js';
import { changedOptions, withoutNull } from './setting-flags.js';
import { changeStored, ifVersionFlag, type VersionFlags } from './versions.js';

interface PutFlags extends BudgetValueOptions, VersionFlags {
  readonly per?: string;
}

interface ValuesFlags {
  readonly after?: string;
  readonly waiting?: true;
  readonly limit: number;
}

const limitNames = ['rate', 'concurrency'];

const forFlag = (help: string): Option => new Option('--for <value>', help).argParser(parseKey);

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
    .option(
      '--per <label>',
      'give each value of this label the limits to itself, such as each tenant; "none" ends that',
      orNone(parseNewKey, true),
    )
    .addOption(
      forFlag("change only this value's own limits; a limit that it lacks is that of the budget").conflicts('per'),
    )
    .addOption(ifVersionFlag('change the limits only if they have this version; with 0, only create them'))
    .addHelpText(
      'after',
      `
Examples:
  taskctl budgets put chat requests --rate 500/1m --concurrency 20
  taskctl budgets put chat tokens --rate 90000/1m
  taskctl runs submit chat answer --uses requests=1 --uses tokens=1200
  taskctl budgets put chat plan --per tenant --concurrency 2
  taskctl budgets put chat plan --for acme --concurrency 10`,
    )
    .action((typed: string, name: string, flags: PutFlags, command: Command) => {
      const change = changedOptions(flags, limitNames);
      if (flags.per !== undefined) change['per'] = flags.per === 'none' ? null : flags.per;
      if (Object.keys(change).length === 0) command.error('error: give --rate, --concurrency, or both');
      const value = flags.for === undefined ? {} : { for: flags.for };
      return withSession(async (session) => {
        const { client } = session;
        const app = await appName(client, typed);
        const read = (): Promise<Budget> => client.budgets.get(app, name, value);
        await changeStored(flags, read, (before, check) => {
          const kept: Partial<Budget> = (flags.for === undefined ? before : before?.own) ?? {};
          const { rate = null, concurrency = null, per = null } = kept;
          const limits = withoutNull({ rate, concurrency, per, ...change });
          return client.budgets.put(app, before?.name ?? newName('the budget', name), {
            ...limits,
            ...value,
            ...check,
          });
        });
        return show(session, app, name, value);
      });
    });

  onBudget('get')
    .description('show the limits and the use of a budget')
    .addOption(forFlag('show only this value of a budget with --per'))
    .addHelpText('after', '\nExamples:\n  taskctl budgets get chat tokens\n  taskctl budgets get chat plan --for acme')
    .action((app: string, name: string, value: BudgetValueOptions) =>
      withSession(async (session) => show(session, await appName(session.client, app), name, value)),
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
If a budget has PER, each value of that label has the limits to itself, and the three figures are sums over all values.

Example:
  taskctl budgets ls chat`,
    )
    .action((typed: string) =>
      withSession(async ({ client, output, nowMs }) => {
        const app = await appName(client, typed);
        const found = await client.budgets.list(app);
        const columns = [nameColumn, ...(found.some(({ per }) => per) ? perColumns : []), ...usageColumns(nowMs)];
        output.list(found, columns, budgetJson, `no budgets in ${app}`);
        for (const each of output.isJson ? [] : found)
          if (each.waitingValues) output.note(`${each.name} has no room for: ${waitingText(each)}`);
        return undefined;
      }),
    );

  onBudget('values')
    .description('list the values of a budget that have limits of their own, with their use')
    .option('--waiting', 'list the values that wait because the budget has no room for them, whatever their limits')
    .option('--after <value>', 'only values that sort after this one', parseKey)
    .option('--limit <n>', 'maximum number to list', parseCount(1, 1_000_000), 100)
    .addHelpText(
      'after',
      `
OWN names the limits that were put for the value. Its other limit is that of the budget.

Example:
  taskctl budgets values chat plan`,
    )
    .action((app: string, name: string, flags: ValuesFlags) =>
      withSession(async (session) => listValues(session, await appName(session.client, app), name, flags)),
    );

  onBudget('rm')
    .alias('remove')
    .description('delete a budget; refused while a job or an unfinished run uses it')
    .addOption(forFlag("delete only this value's own limits, so that those of the budget hold for it again"))
    .addOption(ifVersionFlag('only if it is at this version'))
    .addHelpText('after', '\nExamples:\n  taskctl budgets rm chat tokens\n  taskctl budgets rm chat plan --for acme')
    .action((app: string, name: string, { ifVersion, ...value }: BudgetValueOptions & VersionFlags) =>
      withSession(async ({ client, output }) => {
        await client.budgets.remove(await appName(client, app), name, { ...value, expectedVersion: ifVersion });
        const sentence =
          value.for === undefined
            ? `budget ${app}/${name} is deleted`
            : `the own limits of ${value.for} in budget ${app}/${name} are deleted`;
        output.done(sentence, { app, name, ...value });
        return undefined;
      }),
    );
}

const rateText = ({ rate }: BudgetLimits): string | undefined => shownSettings({ rate }, 0)['rate'];
const waitingText = ({ waitingValues: values }: Budget): string | undefined =>
  values && `${values.join(', ')}${values.length < waitingValuesMax ? '' : '; "budgets values --waiting" lists all'}`;
const ownText = ({ own }: Budget): string | undefined => own && Object.keys(own).join(', ');
/** A budget without a rate can have values with a rate of their own. */
const spentOf = ({ rate, spent }: Budget): number | undefined => (rate !== undefined || spent > 0 ? spent : undefined);

const nameColumn: Column<Budget> = ['NAME', ({ name }) => name];
const perColumns: readonly Column<Budget>[] = [
  ['PER', ({ per }) => per ?? '-'],
  ['OWN VALUES', ({ ownValues }) => ownValues ?? '-'],
];
const valueColumns: readonly Column<Budget>[] = [
  ['VALUE', (budget) => budget.for!],
  ['OWN', (budget) => ownText(budget) ?? '-'],
];

function usageColumns(nowMs: number): Column<Budget>[] {
  return [
    ['RATE', (budget) => rateText(budget) ?? '-'],
    ['SPENT', (budget) => spentOf(budget) ?? '-'],
    ['CONCURRENCY', ({ concurrency }) => concurrency ?? '-'],
    ['IN USE', ({ inUse }) => inUse],
    ['WAITING', ({ waiting }) => waiting],
    ['THROTTLE ENDS', ({ throttledUntilMs }) => distance(throttledUntilMs, nowMs)],
  ];
}

async function listValues(
  { client, output, nowMs }: CommandContext,
  app: string,
  name: string,
  { after, limit, waiting }: ValuesFlags,
): Promise<undefined> {
  const found: Budget[] = [];
  let next = after;
  do {
    const size = Math.min(limit - found.length, ownValuesPageMax);
    const page = await client.budgets.values(app, name, { after: next, limit: size, ...(waiting && { waiting }) });
    found.push(...page.values);
    next = page.next;
  } while (next !== undefined && found.length < limit);
  const none = `no values ${waiting ? 'that wait' : 'with limits of their own'} in budget ${app}/${name}`;
  output.list(found, [...valueColumns, ...usageColumns(nowMs)], budgetJson, none);
  if (next !== undefined) output.noteLimit(found.length, limit);
  return undefined;
}

async function show(
  { client, output, nowMs }: CommandContext,
  app: string,
  name: string,
  value: BudgetValueOptions,
): Promise<undefined> {
  const budget = await client.budgets.get(app, name, value);
  const { per, ownValues, concurrency, inUse, waiting, throttledUntilMs } = budget;
  const forPeople = {
    ...{ name, version: budget.version, per, for: budget.for, own: ownText(budget), ownValues },
    ...{ rate: rateText(budget), spent: spentOf(budget), concurrency, inUse, waiting },
    waitingValues: waitingText(budget),
    throttledUntil: throttledUntilMs && shownInstant(throttledUntilMs, nowMs),
  };
  output.one({ app, ...(output.isJson ? budgetJson(budget) : forPeople) });
  return undefined;
}
