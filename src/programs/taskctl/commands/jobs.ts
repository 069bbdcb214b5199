import type { Command } from 'commander';
import { dependentsOf } from '../../../admin/operations/dependents.js';
import { coversWorker } from '../../../base/worker-name.js';
import { needing } from '../../../link/needed-right.js';
import type { Job } from '../../../model/job.js';
import { parseText } from '../../../text/job-settings.js';
import { foundJobColumns, jobColumns, jobFields, jobJson, noteJobs } from '../../../text/job-views.js';
import { parseArguments } from '../../../text/json.js';
import { counted, parseCount, parseDuration } from '../../../text/quantities.js';
import { appName, jobNames } from '../new-names.js';
import { appByApp } from './app-by-app.js';
import { applyInBulk, type BulkFlags } from './bulk.js';
import { addJobFires } from './job-fires.js';
import { addJobGraph } from './job-graph.js';
import { addJobPut } from './job-put.js';
import { argumentsHelp, showSubmitted } from './runs.js';
import type { CommandContext, WithSession } from './session.js';
import { editOptions, labelOption, type StartFlags } from './setting-flags.js';
import { ifVersionFlag, type VersionFlags } from './versions.js';

interface SelectFlags extends BulkFlags, VersionFlags {
  readonly name?: string;
  readonly processor?: string;
  readonly search?: string;
  readonly failing?: true;
  readonly all?: true;
}

interface ListFlags {
  readonly search?: string;
  readonly processor?: string;
  readonly failing?: true;
  readonly limit?: number;
  readonly after?: string;
}

export function addJobs(program: Command, withSession: WithSession): void {
  const jobs = program.command('jobs').description('jobs: what to run, and when');
  addJobPut(jobs, withSession);

  jobs
    .command('run <app> <name>')
    .description(
      "run a job now, in addition to its schedule; refused if the job's overlap setting allows no further run",
    )
    .option('--args <json>', `${argumentsHelp} (default: those of the job)`, parseArguments)
    .addOption(labelOption("a label for this run, in addition to the job's"))
    .option('--worker <id>', 'only on this worker, even if it is paused; see `taskctl apps workers`')
    .option('--wait [duration]', 'wait until the run has ended, at most this long (default: 60s)', parseDuration)
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl jobs run mail digest\n  taskctl jobs run reports nightly --wait 10m\n  taskctl jobs run reports nightly --worker web-2',
    )
    .action(
      (app: string, name: string, flags: StartFlags & { readonly worker?: string; readonly wait?: number | true }) =>
        withSession(async (session) => {
          const { client, output } = session;
          const { worker } = flags;
          const names = await jobNames(client, app, name);
          const isAbsent =
            worker !== undefined &&
            !(await client.apps.stats(names[0])).workers.some(({ workerId }) => coversWorker(worker, workerId));
          const run = await client.jobs.run(...names, {
            ...(await editOptions(client, flags, () => client.jobs.get(...names))),
            ...(worker !== undefined && { worker }),
          });
          if (isAbsent)
            output.note(`warning: no worker "${worker}" is connected, so the run waits: start it, or cancel the run`);
          return showSubmitted(session, run, flags.wait);
        }),
    );

  jobs
    .command('ls [app]')
    .description('list the jobs of an app, or of all apps')
    .option(
      '--search <text>',
      'only jobs with this text in their name, description, owner or processor, in any case',
      parseText,
    )
    .option('--processor <name>', 'only jobs that run exactly this processor')
    .option('--failing', 'only jobs whose last run is dead, or whose attempts keep failing')
    .option('--limit <n>', 'maximum number of jobs per app; default: all', parseCount(1, 1_000_000))
    .option('--after <name>', 'only jobs whose names come after this one')
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl jobs ls\n  taskctl jobs ls --failing\n  taskctl jobs ls --search invoice\n  taskctl jobs ls --processor send\n  taskctl jobs ls mail --json\n  taskctl jobs ls mail --limit 100 --after digest',
    )
    .action((app: string | undefined, { search: text, processor, failing, ...page }: ListFlags) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const isSearch = (text ?? processor ?? failing) !== undefined;
        const jobsOf = (app: string): Promise<readonly Job[]> =>
          isSearch
            ? client.jobs.search({
                ...page,
                app,
                text: text ?? '',
                ...(processor !== undefined && { processor }),
                failing: failing ?? false,
                after: { app, name: page.after ?? '' },
              })
            : client.jobs.list(app, page);
        const { found, exitCode } =
          app === undefined
            ? await appByApp(session, ({ name }) => jobsOf(name))
            : { found: [await jobsOf(await appName(client, app))], exitCode: undefined };
        const list = found.flat();
        const where = app === undefined ? '' : ` in ${app}`;
        output.list(
          list,
          isSearch ? foundJobColumns(nowMs) : jobColumns(nowMs, list),
          jobJson,
          exitCode === undefined ? `no ${isSearch ? 'such ' : ''}jobs${where}` : 'no other jobs',
        );
        noteJobs(output, list);
        const failed = failing ? 0 : list.filter((job) => job.failing).length;
        if (failed > 0) output.understood(`${counted(failed, 'failing job')}: see "taskctl jobs ls --failing"`);
        return exitCode;
      }),
    );

  jobs
    .command('get <app> <name>')
    .description('show all details of a job')
    .addHelpText('after', '\nExample:\n  taskctl jobs get mail digest')
    .action((app: string, name: string) =>
      withSession(async ({ client, output, nowMs }) => {
        const job = await client.jobs.get(...(await jobNames(client, app, name)));
        output.one(output.isJson ? jobJson(job) : jobFields(job, nowMs));
        return undefined;
      }),
    );

  addJobFires(jobs, withSession);
  addJobGraph(jobs, withSession);
  for (const change of changes) addChange(jobs, withSession, change);
}

const changes = [
  {
    verb: 'pause',
    action: 'pause',
    done: 'paused',
    state: 'is paused',
    description: 'stop jobs from firing; their existing runs continue',
  },
  {
    verb: 'resume',
    action: 'resume',
    done: 'resumed',
    state: 'fires again',
    description: 'let paused jobs fire again, at their next regular time',
  },
  {
    verb: 'rm',
    action: 'remove',
    done: 'deleted',
    state: 'is deleted',
    description: 'delete jobs; their waiting runs are cancelled, running ones continue',
  },
] as const;

async function noteDependents(
  { client, output }: CommandContext,
  app: string,
  names: readonly string[],
): Promise<void> {
  const found = (await needing('manage', dependentsOf(client, app, names))).map((each) => `${each.app}/${each.job}`);
  if (found.length === 0) return;
  const upstream = names.length === 1 ? `${app}/${names[0]}` : 'these jobs';
  output.note(
    `WARNING: jobs that run after ${upstream} will wait in vain, unless you change their --after: ${found.join(', ')}`,
  );
}

/** Adds a command that changes one job, or all jobs that match a filter. */
function addChange(jobs: Command, withSession: WithSession, change: (typeof changes)[number]): void {
  const { verb, action, done, state, description } = change;
  const isDestructive = action === 'remove';
  const command = jobs
    .command(`${verb} <app> [name]`)
    .description(description)
    .option('--name <pattern>', 'all jobs whose names match this pattern; * matches any text')
    .option('--processor <name>', 'all jobs with this processor')
    .option('--search <text>', 'all jobs that "jobs ls --search" lists', parseText)
    .option('--failing', 'all jobs that "jobs ls --failing" lists')
    .option('--all', 'all jobs of the app')
    .option('--dry-run', 'with a filter or --all: only list the jobs');
  if (isDestructive) {
    command.option('--yes', 'required with a filter or --all');
    command.addOption(ifVersionFlag('with a name: only if the job is at this version'));
  }
  command
    .addHelpText(
      'after',
      `
Examples:
  taskctl jobs ${verb} mail digest
  taskctl jobs ${verb} mail --name 'digest-*' --dry-run
  taskctl jobs ${verb} mail --all${isDestructive ? ' --yes' : ''}`,
    )
    .action((app: string, name: string | undefined, flags: SelectFlags) => {
      const filter = {
        ...(flags.name === undefined ? {} : { name: flags.name.normalize('NFC') }),
        ...(flags.processor === undefined ? {} : { processor: flags.processor }),
        ...(flags.search === undefined ? {} : { text: flags.search }),
        ...(flags.failing && { failing: flags.failing }),
      };
      const choices = [name !== undefined, Object.keys(filter).length > 0, flags.all].filter(Boolean).length;
      if (choices !== 1) {
        const hint = choices === 0 ? '' : ', but only one of them; put quotes around a pattern with *';
        command.error(
          `error: give the name of a job, a filter (--name, --processor, --search, --failing), or --all${hint}`,
        );
      }
      if (name === undefined && flags.ifVersion !== undefined)
        command.error('error: --if-version needs the name of a job');
      if (name !== undefined && flags.dryRun) command.error('error: --dry-run needs a filter or --all');
      return withSession(async (session) => {
        const { client, output } = session;
        if (name === undefined) {
          const found = await appName(client, app);
          const selection = await client.bulk.jobs(found, action, filter);
          if (isDestructive) await noteDependents(session, found, selection.ids);
          return applyInBulk(session, selection, { noun: 'job', done, isDestructive }, flags);
        }
        const names = await jobNames(client, app, name);
        if (isDestructive) await noteDependents(session, names[0], [names[1]]);
        if (action === 'remove') await client.jobs.remove(...names, { expectedVersion: flags.ifVersion });
        else await client.jobs[action](...names);
        output.done(`${app}/${name} ${state}`, { app, name });
        return undefined;
      });
    });
}
