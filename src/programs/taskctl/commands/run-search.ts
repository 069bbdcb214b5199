import type { Command } from 'commander';
import { foundRunJson } from '../../../admin/operations/runs.js';
import { definedFields } from '../../../base/options.js';
import { shellWord } from '../../../base/shell-word.js';
import type { CountBy, FoundRun, RunConditions } from '../../../client/client.js';
import { historyPageMax } from '../../../model/history-limits.js';
import { runStates } from '../../../model/run.js';
import { countedFields } from '../../../model/run-tally.js';
import { counted, parseCount, parseDuration } from '../../../text/quantities.js';
import { pastDistance } from '../../../text/shown-instants.js';
import { parseChoice } from '../../../text/typed-text.js';
import { appName } from '../new-names.js';
import { noteUnprepared } from './bulk.js';
import { addRunFilter, conditionsOf, type RunFilterFlags } from './run-filter.js';
import { runColumns } from './runs.js';
import type { CommandContext, WithSession } from './session.js';

interface AppFlags extends RunFilterFlags {
  readonly app?: string;
}

interface CountFlags extends AppFlags {
  readonly by?: CountBy;
  readonly byLabel?: string;
  readonly limit: number;
  readonly within?: number;
}

interface SearchFlags extends AppFlags {
  readonly after?: string;
  readonly limit: number;
}

async function searchedRuns(session: CommandContext, flags: AppFlags): Promise<RunConditions> {
  const app = flags.app && (await appName(session.client, flags.app));
  return { ...(await conditionsOf(session, app, flags)), ...definedFields({ app }) };
}

export function addRunCount(runs: Command, withSession: WithSession): void {
  const command = runs
    .command('count')
    .description('count the runs that a search would find, in all or in groups')
    .option('--app <name>', 'only runs of this app');
  addRunFilter(command, runStates)
    .option('--by <field>', `count for each value of: ${countedFields.join(', ')}`, parseChoice(countedFields))
    .option('--by-label <name>', 'count for each value of this label')
    .option('--limit <n>', 'maximum number of groups', parseCount(1, 10_000), 100)
    .option('--within <duration>', 'give a lower bound after about this long (default: 5s)', parseDuration)
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs count --app shop --state ready --by-label tenant
  taskctl runs count --state dead,timed_out --ended-since "1d ago" --by processor`,
    )
    .action((flags: CountFlags) => {
      const { by, byLabel: label, limit, within: withinMs } = flags;
      if (by !== undefined && label !== undefined) command.error('error: give --by or --by-label, but not both');
      return withSession(async (session) => {
        const { client, output } = session;
        const options = { by: label === undefined ? by : { label }, limit, withinMs };
        const count = await client.runs.count(await searchedRuns(session, flags), options);
        noteUnprepared(output, count.unpreparedTasks);
        const total = `${count.isLowerBound ? 'at least ' : ''}${counted(count.total, 'run')}`;
        if (output.isJson || count.groups.length === 0) output.done(total, { ...count });
        else {
          const title = (label ?? String(by)).toUpperCase();
          output.list(
            count.groups,
            [
              [title, ({ value }) => value || '-'],
              ['RUNS', (group) => String(group.count)],
            ],
            (group) => group,
            '',
          );
          output.note(`${total} in all${count.hasMoreGroups ? '; only the largest groups are shown' : ''}`);
        }
        return undefined;
      });
    });
}

export function addRunSearch(runs: Command, withSession: WithSession): void {
  const command = runs
    .command('search')
    .description('find waiting, running and ended runs of all apps, newest first')
    .option('--app <name>', 'only runs of this app');
  addRunFilter(command, runStates)
    .option('--after <cursor>', 'continue after the run that has this cursor')
    .option('--limit <n>', 'maximum number to list', parseCount(1, 10_000), 50)
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs search --label tenant=acme
  taskctl runs search --app shop --label tenant=acme --label document=d7 --state dead
  taskctl runs search --app shop --waits-for-signal approval
  taskctl runs search --key customer-7 --since "1d ago" --json | jq '.[].result'

With --json, each run has its arguments, its result and its cursor.`,
    )
    .action((flags: SearchFlags) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const { after, limit } = flags;
        const search = await searchedRuns(session, flags);
        const found: FoundRun[] = [];
        const unprepared = new Set<string>();
        let next = after;
        do {
          const part = definedFields({ after: next, limit: Math.min(limit - found.length, historyPageMax) });
          const page = await client.runs.searchPage({ ...search, ...part, withValues: output.isJson });
          found.push(...page.runs);
          for (const name of page.unpreparedTasks ?? []) unprepared.add(name);
          next = page.next;
        } while (next !== undefined && found.length < limit);
        noteUnprepared(output, [...unprepared]);
        const [id, ...columns] = runColumns(nowMs, found).filter(([title]) => title !== 'DUE');
        output.list(
          found,
          [id!, ['APP', (run) => run.app], ['CREATED', (run) => pastDistance(run.createdMs, nowMs)], ...columns],
          foundRunJson,
          'no matching runs',
        );
        if (found.length === limit) {
          output.note(
            `the list ends at ${limit}, and there may be more: add --after ${shellWord(found.at(-1)!.cursor)}`,
          );
        }
        return undefined;
      }),
    );
}
