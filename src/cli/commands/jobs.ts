import { type Command, InvalidArgumentError } from 'commander';
import type { Job } from '../../client/job.js';
import type { JobChange } from '../../client/job-change.js';
import { type Dialect, type JobDefinition, timeoutMsMax } from '../../client/job-definition.js';
import { applyJobs } from '../apply-jobs.js';
import { changedJobColumns, jobColumns, jobFields, jobJson, noteJobs } from '../job-views.js';
import { parseArguments } from '../json.js';
import { appName, checkZone, findJob, jobNames, newName, processorName } from '../new-names.js';
import { parsePath } from '../paths.js';
import { parseCount, parseDuration, parseDurationTo, parseRetryDelays } from '../quantities.js';
import { orNone, parseChoice, parseCronText, parseZone } from '../typed-text.js';
import { appByApp } from './app-by-app.js';
import { argumentsHelp, showSubmitted } from './runs.js';
import type { CommandContext, WithSession } from './session.js';

/** The flags of `jobs put`. The value `none` removes a setting. */
interface PutFlags {
  readonly file?: string;
  readonly processor?: string;
  readonly cron?: string;
  readonly dialect?: Dialect;
  readonly zone?: string;
  readonly args?: Uint8Array | 'none';
  readonly timeout?: number | 'none';
  readonly priority?: number;
  readonly attempts?: number | 'none';
  readonly delays?: readonly number[] | 'none';
  readonly paused?: true;
  readonly ifVersion?: number;
}

export function addJobs(program: Command, withSession: WithSession): void {
  const jobs = program.command('jobs').description('jobs: what to run, and when');
  addPut(jobs, withSession);

  jobs
    .command('run <app> <name>')
    .description(
      'run a job now, in addition to its schedule; refused if a run of the job is active and another one waits',
    )
    .option('--args <json>', `${argumentsHelp} (default: those of the job)`, parseArguments)
    .option('--wait [duration]', 'wait until the run has ended, at most this long (default: 60s)', parseDuration)
    .addHelpText('after', '\nExamples:\n  taskctl jobs run mail digest\n  taskctl jobs run reports nightly --wait 10m')
    .action((app: string, name: string, flags: { readonly args?: Uint8Array; readonly wait?: number | true }) =>
      withSession(async (session) => {
        const options = flags.args === undefined ? {} : { arguments: flags.args };
        const { id } = await session.client.jobs.run(...(await jobNames(session.client, app, name)), options);
        return showSubmitted(session, id, flags.wait);
      }),
    );

  jobs
    .command('ls [app]')
    .description('list the jobs of an app, or of all apps')
    .addHelpText('after', '\nExamples:\n  taskctl jobs ls\n  taskctl jobs ls mail --json')
    .action((app: string | undefined) =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const { found, exitCode } =
          app === undefined
            ? await appByApp(session, ({ name }) => client.jobs.list(name))
            : { found: [await client.jobs.list(await appName(client, app))], exitCode: undefined };
        const list = found.flat();
        const where = app === undefined ? '' : ` in ${app}`;
        output.list(list, jobColumns(nowMs), jobJson, exitCode === undefined ? `no jobs${where}` : 'no other jobs');
        noteJobs(output, list);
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

  const verbs = [
    ['pause', 'stop a job from firing; its existing runs continue', 'is paused'],
    ['resume', 'let a paused job fire again, at its next regular time', 'fires again'],
    ['rm', 'delete a job; its waiting runs are cancelled, running ones continue', 'is deleted'],
  ] as const;
  for (const [verb, description, done] of verbs) {
    jobs
      .command(`${verb} <app> <name>`)
      .description(description)
      .addHelpText('after', `\nExample:\n  taskctl jobs ${verb} mail digest`)
      .action((app: string, name: string) =>
        withSession(async ({ client, output }) => {
          await client.jobs[verb === 'rm' ? 'remove' : verb](...(await jobNames(client, app, name)));
          output.done(`${app}/${name} ${done}`, { app, name });
          return undefined;
        }),
      );
  }
}

function addPut(jobs: Command, withSession: WithSession): void {
  jobs
    .command('put [app] [name]')
    .description('create a job, or change the given settings of an existing one; existing runs keep their settings')
    .option('--processor <name>', 'the processor of its runs; required for a new job')
    .option(
      '--cron <expression>',
      'when to run, in 5 or 6 fields; "none": only when "jobs run" is used',
      orNone(parseCronText),
    )
    .option('--dialect <name>', 'syntax of the cron expression: cron or quartz', parseChoice(['cron', 'quartz']))
    .option('--zone <name>', 'IANA time zone of the cron expression, or "none" (default: UTC)', orNone(parseZone))
    .option('--args <json>', `${argumentsHelp}; or "none"`, orNone(parseArguments))
    .option('--timeout <duration>', 'time limit for one attempt, or "none"', orNone(parseDurationTo(timeoutMsMax)))
    .option('--priority <n>', '0 to 9; higher priorities start first', parseCount(0, 9))
    .option('--attempts <n>', 'maximum number of attempts; "none": the default', orNone(parseCount(1, 100)))
    .option(
      '--delays <list>',
      'delays before the 2nd, 3rd … attempt, such as 1s,10s,1m; "none": the default',
      orNone(parseRetryDelays),
    )
    .option('--paused', 'pause the job: it does not fire until "jobs resume"')
    .option(
      '--if-version <n>',
      'change the job only if it has this version; 0: only if it does not exist',
      parseVersion,
    )
    .option(
      '--file <path>',
      'create or change all jobs in a YAML or JSON file; if one of them is refused, none is changed; "-" reads standard input',
      parsePath,
    )
    .addHelpText(
      'after',
      `
Examples:
  taskctl jobs put reports nightly --processor build --cron '0 3 * * *' --zone Europe/Berlin
  taskctl jobs put reports nightly --priority 5    other settings are kept
  taskctl jobs put mail digest --processor send --cron '*/30 * * * * *' --args '{"to":"all"}'
  taskctl jobs put --file jobs.yaml

A file is a list of complete jobs; omitted settings get their defaults:
  - app: reports
    name: nightly
    processor: build
    cron: "0 3 * * *"
    zone: Europe/Berlin
    arguments: { kind: full }
    attempts: 5
    delays: [10s, 1m]
    timeout: 10m
The output of "jobs ls --json" and "jobs get --json" is a valid file, too.`,
    )
    .action(async (app: string | undefined, name: string | undefined, flags: PutFlags, command: Command) => {
      if (flags.file !== undefined) {
        // Load the YAML library lazily, because it would account for a third of the startup time.
        const { readJobFile } = await import('../job-file.js');
        const entries = readJobFile(flags.file);
        if (app !== undefined || Object.keys(flags).length > 1) {
          command.error('error: --file contains all settings; use it without other arguments');
        }
        await withSession(async ({ client, output, nowMs }) => {
          for (const note of entries.flatMap(({ notes }) => notes)) output.note(note);
          const put = await applyJobs(client, entries);
          output.list(put, changedJobColumns(nowMs), jobJson, 'the file has no jobs in it');
          noteJobs(output, put);
          return undefined;
        });
        return;
      }
      if (app === undefined || name === undefined) command.error('error: give an app and a name, or --file');
      if (Object.keys(flags).length === 0) {
        command.error('error: --processor is missing; for an existing job, give the settings to change');
      }
      await withSession((session) => putOne(session, app!, name!, flags));
    });
}

/** A job's version is an offset in its shard's log. */
const parseVersion = parseCount(0, Number.MAX_SAFE_INTEGER);

async function putOne(
  { client, output, nowMs }: CommandContext,
  app: string,
  name: string,
  flags: PutFlags,
): Promise<undefined> {
  const before = flags.ifVersion === 0 ? undefined : await findJob(client, app, name);
  const cron = flags.cron ?? before?.cron;
  if (flags.zone !== 'none' && (cron === undefined || cron === '' || cron === 'none')) checkZone(flags.zone);
  let job: Job;
  if (before === undefined) {
    if (flags.processor === undefined) {
      throw new InvalidArgumentError(`there is no job ${app}/${name}; to create it, give --processor`);
    }
    const newApp = await appName(client, app);
    const processor = await processorName(client, newApp, flags.processor);
    job = await client.jobs.put(newApp, newName('the job', name), definitionOf(processor, flags));
  } else {
    job = await client.jobs.update(before.app, before.name, changeOf(flags));
  }
  output.one(output.isJson ? jobJson(job) : jobFields(job, nowMs));
  if (before !== undefined && job.paused && flags.paused === undefined) {
    output.understood(`${job.app}/${job.name} is still paused; "taskctl jobs resume" lets it fire again`);
  }
  return undefined;
}

/** Returns the settings that the user has given. */
function changeOf(flags: PutFlags): JobChange {
  const { processor, cron, dialect, zone, args, timeout, attempts, delays, priority, paused, ifVersion } = flags;
  const retry = {
    ...(attempts === undefined ? {} : { attemptsMax: attempts === 'none' ? null : attempts }),
    ...(delays === undefined ? {} : { delaysMs: delays === 'none' ? null : delays }),
  };
  const change = {
    processor,
    cron: orNull(cron),
    dialect,
    zone: orNull(zone),
    arguments: orNull(args),
    timeoutMs: orNull(timeout),
    retry: Object.keys(retry).length === 0 ? undefined : retry,
    priority,
    paused,
    expectedVersion: ifVersion,
  };
  return Object.fromEntries(Object.entries(change).filter(([, value]) => value !== undefined));
}

function orNull<T>(value: T | 'none'): T | null {
  return value === 'none' ? null : (value as T);
}

function definitionOf(processor: string, flags: PutFlags): JobDefinition {
  const withoutNull = (settings: object) =>
    Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== null));
  const { retry, ...rest } = changeOf(flags);
  return { ...withoutNull(rest), ...(retry == null ? {} : { retry: withoutNull(retry) }), processor };
}
