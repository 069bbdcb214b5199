import type { Command } from 'commander';
import { failureJson } from '../../../admin/operations/failures.js';
import type { FailureGroup } from '../../../client/jobs/failures.js';
import type { Column } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { pastDistance } from '../../../text/shown-instants.js';
import { ExitCode } from '../../exit-codes.js';
import { appName } from '../new-names.js';
import type { WithSession } from './session.js';

const examples = `
Examples:
  taskctl dlq failures
  taskctl dlq failures mail --job digest

"dlq ls", "dlq replay" and "dlq purge" take the id of a group as --failure.`;

const columns = (nowMs: number): readonly Column<FailureGroup>[] => [
  ['FAILURE', ({ id }) => id],
  ['APP', ({ app }) => app],
  ['JOB', ({ job }) => job || '-'],
  ['PROCESSOR', ({ processor }) => processor],
  ['RUNS', ({ count, isPartial }) => `${count}${isPartial ? '+' : ''}`],
  ['FIRST', ({ firstMs }) => pastDistance(firstMs, nowMs)],
  ['LAST', ({ lastMs }) => pastDistance(lastMs, nowMs)],
  ['ERROR', ({ error }) => error.replace(/\s+/g, ' '), 'prose'],
];

/** Adds `dlq failures`. */
export function addFailures(dlq: Command, withSession: WithSession): void {
  dlq
    .command('failures [app]')
    .description('list the dead letters of all apps, or of one, grouped by job and error')
    .option('--job <name>', 'only runs of this job')
    .addHelpText('after', examples)
    .action((app: string | undefined, { job }: { readonly job?: string }) =>
      withSession(async ({ client, output, nowMs }) => {
        const { groups, total, unread, problems } = await client.dead.failures({
          ...(app === undefined ? {} : { app: await appName(client, app) }),
          ...(job === undefined ? {} : { job: job.normalize('NFC') }),
        });
        output.list(groups, columns(nowMs), failureJson, total === 0 ? 'no dead letters' : 'no groups yet');
        const older = groups.reduce((left, { count }) => left - count, total - unread);
        if (older > 0)
          output.note(`older groups with ${counted(older, 'dead letter')} are not shown: give an app or --job`);
        if (unread > 0)
          output.note(`the counts lack ${counted(unread, 'dead letter')} still being read: repeat the command`);
        for (const problem of problems) output.note(`the list lacks ${problem}`);
        return problems.length === 0 ? ExitCode.OK : ExitCode.FAILED;
      }),
    );
}
