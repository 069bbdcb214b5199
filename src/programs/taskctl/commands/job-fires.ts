/** `jobs fires` and `jobs backfill`: list a job's scheduled times in a period, or create runs for them. */
import type { Command } from 'commander';
import { needing } from '../../../link/needed-right.js';
import { periodMsMax } from '../../../model/setting-catalogue.js';
import { type JobTime, jobInstant, jobTimeHelp, parseJobTime } from '../../../text/instants.js';
import { fireText } from '../../../text/job-views.js';
import { parseArguments } from '../../../text/json.js';
import { counted, parseCount } from '../../../text/quantities.js';
import { isoInstant, shownInstant } from '../../../text/shown-instants.js';
import { jobNames } from '../new-names.js';
import { argumentsHelp } from './runs.js';
import type { CommandContext, WithSession } from './session.js';
import { editOptions, labelOption, type StartFlags } from './setting-flags.js';

interface FiresFlags {
  readonly from?: JobTime;
  readonly to?: JobTime;
  readonly limit?: number;
}

interface BackfillFlags extends StartFlags {
  readonly from: JobTime;
  readonly to: JobTime;
  readonly dryRun?: true;
}

export function addJobFires(jobs: Command, withSession: WithSession): void {
  jobs
    .command('fires <app> <name>')
    .description("list a job's scheduled times, past or future")
    .option('--from <instant>', 'the start of the period (default: now)', parseJobTime)
    .option('--to <instant>', 'the end of the period, inclusive', parseJobTime)
    .option('--limit <n>', 'maximum number to list (default: 10; with --to: 1000)', parseCount(1, 100_000))
    .addHelpText(
      'after',
      `
Examples:
  taskctl jobs fires reports nightly
  taskctl jobs fires reports nightly --from "7d ago" --to now

${jobTimeHelp}`,
    )
    .action((app: string, name: string, flags: FiresFlags) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const job = await client.jobs.get(...(await jobNames(client, app, name)));
        const from = jobInstant('--from', flags.from ?? nowMs, job);
        const to = jobInstant('--to', flags.to ?? from + periodMsMax, job);
        const { limit = flags.to === undefined ? 10 : 1_000 } = flags;
        const fires = await client.jobs.fires(job.app, job.name, { fromMs: from, toMs: to, limit: limit + 1 });
        showFires(session, fires.slice(0, limit), job.zone);
        if (fires.length > limit && flags.to !== undefined) output.note('the period has more fires: raise --limit');
        return undefined;
      }),
    );

  jobs
    .command('backfill <app> <name>')
    .description('create a run for each past scheduled time in a period, even if the job already ran at that time')
    .requiredOption('--from <instant>', 'the start of the period', parseJobTime)
    .requiredOption(
      '--to <instant>',
      'the end of the period, inclusive; a date means the start of that day',
      parseJobTime,
    )
    .option('--args <json>', `${argumentsHelp} (default: those of the job)`, parseArguments)
    .addOption(labelOption("a label for these runs, in addition to the job's"))
    .option('--dry-run', 'only list the times')
    .addHelpText(
      'after',
      `
Examples:
  taskctl jobs backfill reports nightly --from "7d ago" --to now --dry-run
  taskctl jobs backfill reports nightly --from 2025-11-01 --to "2025-11-30 23:59"

${jobTimeHelp}`,
    )
    .action((app: string, name: string, flags: BackfillFlags) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const job = await needing('submit', client.jobs.get(...(await jobNames(client, app, name))));
        const [from, to] = [jobInstant('--from', flags.from, job), jobInstant('--to', flags.to, job)];
        const period = { fromMs: from, toMs: to };
        const fires = await client.jobs.backfillFires(job.app, job.name, period);
        const [first, last] = [shownInstant(from, nowMs), shownInstant(to, nowMs)];
        output.understood(`${counted(fires.length, 'fire')} from ${first} to ${last}`);
        if (to > nowMs) output.note('the period ends in the future: those fires are left to the schedule');
        if (flags.dryRun) return showFires(session, fires, job.zone);
        output.list(
          await client.jobs.backfill(job.app, job.name, period, await editOptions(client, flags, () => job)),
          [
            ['RUN', ({ id }) => id],
            ['FIRE', ({ fireMs }) => fireText(fireMs, job.zone, nowMs)],
          ],
          ({ id, fireMs }) => ({ id, fire: isoInstant(fireMs) }),
          'no runs were created',
        );
        return undefined;
      }),
    );
}

function showFires({ output, nowMs }: CommandContext, fires: readonly number[], zone: string): undefined {
  const json = (ms: number): unknown => ({ fire: new Date(ms).toISOString() });
  output.list(fires, [['FIRE', (ms) => fireText(ms, zone, nowMs)]], json, 'no fires in this period');
  return undefined;
}
