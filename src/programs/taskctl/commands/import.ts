import { resolve } from 'node:path';
import type { Command } from 'commander';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Job } from '../../../model/job.js';
import { checkName } from '../../../model/job-definition.js';
import { InputError } from '../../../text/input-error.js';
import { parseNewKey } from '../../../text/job-settings.js';
import { changedJobColumns, jobJson, noteJobs } from '../../../text/job-views.js';
import { jsonText } from '../../../text/json.js';
import type { Output } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { inputName, readFileBytes } from '../../../text/text-file.js';
import { parseChoice, parseFilledText } from '../../../text/typed-text.js';
import { applyJobs, stillPaused } from '../apply-jobs.js';
import { type CrontabFlags, CrontabImport } from '../crontab/crontab-import.js';
import { parseUser, thisMachine } from '../crontab/machine.js';
import type { Conversion, Draft } from '../import/draft.js';
import { dumpBytesMax } from '../import/export-file.js';
import { fileEntryOf, planImport, type System } from '../import/plan.js';
import { exitCodeFor, findingsJson, noteFindings, summaryOf } from '../import/report.js';
import { type SqlDialect, sqlDialects } from '../import/sql-dialect.js';
import { checkZone, findJob, newName } from '../new-names.js';
import type { WithOffline } from './logs.js';
import type { CommandContext, WithSession } from './session.js';

interface ImportFlags extends CrontabFlags {
  readonly dryRun?: true;
  readonly sqlDialect?: SqlDialect;
}

const examples = `
Examples:
  taskctl import xxl-job xxl_job.sql --zone Asia/Shanghai --dry-run > jobs.json
  taskctl import powerjob job1.json job2.json --app orders --zone Asia/Shanghai
  taskctl import quartz qrtz_*.sql --replace --active
  crontab -l | taskctl import crontab -
  taskctl import crontab --system /etc/crontab /etc/cron.d/* --dry-run

The exit code is 1 if some jobs are not imported. docs/move/ has a guide for each system.`;

/** Adds the command that creates jobs from the export of another scheduler. */
export function addImport(program: Command, withSession: WithSession, withOffline: WithOffline, nowMs: number): void {
  program
    .command('import')
    .description('create jobs from crontabs or an export of XXL-JOB, PowerJob or Quartz, and list what differs')
    .argument(
      '<system>',
      'crontab, xxl-job, powerjob or quartz',
      parseChoice(['crontab', 'xxl-job', 'powerjob', 'quartz']),
    )
    .argument('<file...>', 'crontabs, or the SQL, JSON or XML files of one export; - for standard input', addPath)
    .option('--app <name>', 'put all jobs into this app (default: the apps in an SQL dump, or cron)', asFlag(parseApp))
    .option('--zone <zone>', 'the time zone of the old server, such as Asia/Shanghai', parseKnownZone)
    .option('--active', 'start the jobs that were enabled in the old scheduler (default: all jobs are paused)')
    .option(
      '--replace',
      'replace existing jobs except their labels, and the scripts of a crontab (default: leave them unchanged)',
    )
    .option('--dry-run', 'print the jobs as a job file, without a server')
    .option(
      '--sql-dialect <name>',
      'mysql, postgres or sqlserver: the syntax of an SQL dump (default: detected)',
      parseChoice(sqlDialects),
    )
    .option('--system', 'crontab: the lines have a column for the user, as in /etc/crontab')
    .option('--user <name>', 'crontab: the user whose crontab it is (default: you)', parseUser)
    .option(
      '--scripts <folder>',
      'crontab: where the scripts are written (default: ~/.local/share/taskd-scripts/APP; for root /var/lib/taskd-scripts/APP)',
      parsePath,
    )
    .option('--worker <id>', 'crontab: the worker that runs the jobs (default: USER@HOST; root: HOST)', parseNewKey)
    .addHelpText('after', examples)
    .action(async (system: System | 'crontab', paths: string[], flags: ImportFlags) => {
      const { plan, place, crontabs } = readSource(system, paths, flags, nowMs);
      const valid = (): Draft[] => plan.drafts.filter(({ refusal }) => refusal === undefined);
      if (flags.dryRun) {
        await withOffline(async ({ output, sink }) => {
          sink.out(`${jsonText(valid().map(fileEntryOf), 2)}\n`);
          noteFindings(output, plan);
          output.note(summaryOf(plan, 'can be imported'));
          noteZoneAndWorker(output, crontabs);
          return exitCodeFor(plan);
        });
        return;
      }
      await withSession(async ({ client, output }) => {
        await (flags.replace ? keepLabels : refuseExisting)(client, valid());
        const superseded = crontabs?.reconcile(await jobsOf(client, crontabs.app)) ?? [];
        crontabs?.writeScripts();
        const entries = valid().map(({ app, name, source, job }) => ({
          ...{ app, name, isFormat1: false, notes: [] },
          job: flags.replace ? job : { ...job, expectedVersion: 0 },
          place: place + source,
        }));
        const jobs = await applyJobs(client, entries);
        for (const { app, name } of superseded) await client.jobs.pause(app, name);
        // A job that was paused with `jobs pause` stays paused when it is replaced. If the import should start such a
        // job (--active), resume it here.
        for (const job of stillPaused(entries, jobs))
          jobs[jobs.indexOf(job)] = await client.jobs.resume(job.app, job.name);
        if (output.isJson)
          output.one({
            jobs: jobs.map(jobJson),
            ...findingsJson(plan),
            ...(crontabs && { workerCommand: crontabs.workerCommand() ?? null }),
          });
        else {
          if (jobs.length > 0) output.list(jobs, changedJobColumns(nowMs), jobJson, '');
          noteJobs(output, jobs);
          noteFindings(output, plan);
          output.note(summaryOf(plan, 'imported'));
          if (jobs.length > 0 && !flags.active) {
            output.note('to start them, stop the old scheduler, and repeat this command with --replace --active');
          }
          noteZoneAndWorker(output, crontabs);
        }
        return exitCodeFor(plan);
      });
    });
}

interface Source {
  readonly plan: Conversion;
  /** Names the file in error messages. It is put before a draft's `source`, such as `job 12`. Empty for crontabs. */
  readonly place: string;
  readonly crontabs?: CrontabImport;
}

function readSource(system: System | 'crontab', paths: readonly string[], flags: ImportFlags, nowMs: number): Source {
  if (system === 'crontab') {
    if (flags.sqlDialect !== undefined) throw new InputError('--sql-dialect is only for SQL dumps: omit it');
    const crontabs = new CrontabImport(paths, flags, thisMachine(), nowMs);
    return { plan: crontabs.plan, place: '', crontabs };
  }
  const misplaced = (['system', 'user', 'scripts', 'worker'] as const).find((name) => flags[name] !== undefined);
  if (misplaced !== undefined) throw new InputError(`--${misplaced} is only for crontabs: omit it`);
  if (new Set(paths.map((path) => resolve(path))).size < paths.length) {
    throw new InputError('a file is given twice: give it once');
  }
  let size = 0;
  const files = paths.map((path) => {
    const bytes = readFileBytes(path, dumpBytesMax);
    size += bytes.length;
    if (size > dumpBytesMax) {
      throw new InputError(
        `the files have more than ${dumpBytesMax} bytes, which is the limit: omit the tables of logs`,
      );
    }
    return { name: inputName(path), bytes };
  });
  const file = files.map(({ name }) => name).join(' + ');
  return { plan: planImport(system, files, { ...flags, file, nowMs }), place: `${file}, ` };
}

function noteZoneAndWorker(output: Output, crontabs: CrontabImport | undefined): void {
  if (crontabs === undefined) return;
  output.note(`times are in ${crontabs.zone}; if cron runs in another zone, give --zone`);
  const command = crontabs.workerCommand();
  if (command !== undefined) output.note(`the jobs need this worker on this machine: ${command}`);
}

async function jobsOf(client: CommandContext['client'], app: string): Promise<readonly Job[]> {
  try {
    return await client.jobs.list(app);
  } catch (error) {
    if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.FORBIDDEN)) return [];
    throw error;
  }
}

function addPath(text: string, before: readonly string[] = []): string[] {
  return [...before, parsePath(text)];
}

/** The imported files have no labels, and a job that lost its own would create runs that an erasure by label misses. */
async function keepLabels(client: CommandContext['client'], drafts: readonly Draft[]): Promise<void> {
  for (const { app, name, job } of drafts) {
    const labels = (await findJob(client, app, name))?.labels;
    if (labels !== undefined) job.labels = labels;
  }
}

async function refuseExisting(client: CommandContext['client'], drafts: readonly Draft[]): Promise<void> {
  for (const draft of drafts) {
    if ((await findJob(client, draft.app, draft.name)) === undefined) continue;
    draft.refusal = { reason: 'a job with this name exists already', remedy: 'give --replace, or another --app' };
  }
}

function parseApp(text: string): string {
  checkName(text, 'the app');
  return newName('the app', text);
}

export const parseKnownZone: (text: string) => string = asFlag((text) => {
  const zone = parseFilledText(text);
  checkZone(zone);
  return zone;
});

/**
 * Wraps a flag's parser, so that its `TaskdError` is reported as an invalid flag value. Checking the value while the
 * flags are parsed gives one error, instead of the same error for every imported job.
 */
function asFlag(parse: (text: string) => string): (text: string) => string {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      throw isTaskdError(error) ? new InputError(error.message) : error;
    }
  };
}
