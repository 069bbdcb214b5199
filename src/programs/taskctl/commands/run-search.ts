import type { Command } from 'commander';
import { foundRunJson } from '../../../admin/operations/runs.js';
import { definedFields } from '../../../base/options.js';
import type { FoundRun } from '../../../client/client.js';
import { runStates } from '../../../model/run.js';
import { parseInstant } from '../../../text/instants.js';
import { parseCount, parseRunId } from '../../../text/quantities.js';
import { shellWord } from '../../../text/shell-word.js';
import { pastDistance } from '../../../text/shown-instants.js';
import { appName } from '../new-names.js';
import { addRunFilter, type RunFilterFlags, runSelector } from './bulk.js';
import { parseStates, runColumns } from './runs.js';
import type { WithSession } from './session.js';

interface SearchFlags extends RunFilterFlags {
  readonly app?: string;
  readonly text?: string;
  readonly parent?: string;
  readonly after?: string;
  readonly limit: number;
}

export function addRunSearch(runs: Command, withSession: WithSession): void {
  const command = runs
    .command('search')
    .description('find waiting, running and ended runs of all apps, newest first')
    .option('--app <name>', 'only runs of this app');
  addRunFilter(command)
    .option('--state <list>', `only runs in these states: ${runStates.join(', ')}`, parseStates(runStates))
    .option('--since <instant>', 'only runs created at this time or later, such as "2h ago"', parseInstant)
    .option('--until <instant>', 'only runs created before this time', parseInstant)
    .option('--text <text>', 'only runs with this text in their id, job, processor, error, arguments or result')
    .option('--parent <id>', 'only the children and parts of this run', parseRunId)
    .option('--after <cursor>', 'continue after the run that has this cursor')
    .option('--limit <n>', 'maximum number to list', parseCount(1, 10_000), 50)
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs search --label tenant=acme
  taskctl runs search --app shop --label tenant=acme --label document=d7 --state dead
  taskctl runs search --key customer-7 --since "1d ago" --json | jq '.[].result'

With --json, each run has its arguments, its result and its cursor.`,
    )
    .action((flags: SearchFlags) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const { text, parent, after, limit } = flags;
        const app = flags.app && (await appName(client, flags.app));
        const search = { ...(await runSelector(session, app, flags)), ...definedFields({ app, text, parent, after }) };
        const found: FoundRun[] = [];
        for await (const run of client.runs.search({ ...search, withValues: output.isJson })) {
          if (found.push(run) >= limit) break;
        }
        const [id, ...columns] = runColumns(nowMs, found).filter(([title]) => title !== 'DUE' && title !== 'WORKER');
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
