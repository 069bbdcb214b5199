import type { Command } from 'commander';
import { editedArguments } from '../../../admin/operations/edited-arguments.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { definedFields } from '../../../base/options.js';
import type { JobChange } from '../../../client/jobs/job-change.js';
import { needing } from '../../../link/needed-right.js';
import type { Job } from '../../../model/job.js';
import type { JobDefinition } from '../../../model/job-definition.js';
import { resultValue } from '../../../model/payload.js';
import { splitPayload } from '../../../model/values/trailer.js';
import { InputError } from '../../../text/input-error.js';
import { jobTimeHelp } from '../../../text/instants.js';
import { optionName, scheduleNames, settingNames, withInstants } from '../../../text/job-settings.js';
import { changedJobColumns, jobFields, jobJson, noteJobs } from '../../../text/job-views.js';
import { parseArguments } from '../../../text/json.js';
import type { Output } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { orNone } from '../../../text/typed-text.js';
import { applyJobs, stillPaused } from '../apply-jobs.js';
import { appName, checkZone, findJob, newName, processorName } from '../new-names.js';
import { argumentsHelp } from './runs.js';
import type { CommandContext, WithSession } from './session.js';
import { addSettingFlags, changedOptions, flagOf, withFlagNames, withoutNull } from './setting-flags.js';
import { ifVersionFlag } from './versions.js';

/**
 * The flags of `jobs put` that this file reads directly. setting-flags.ts handles the others. Giving a flag the value
 * `none` removes that setting from the job.
 */
interface PutFlags {
  readonly file?: string;
  readonly processor?: string;
  readonly cron?: string;
  readonly zone?: string;
  readonly args?: Uint8Array | 'none';
  readonly paused?: true;
  readonly ifVersion?: number;
}

const names = settingNames('job');

export function addJobPut(jobs: Command, withSession: WithSession): void {
  const put = jobs
    .command('put [app] [name]')
    .description('create a job, or change the given settings of an existing one')
    .option('--processor <name>', 'the processor of its runs; required for a new job')
    .option('--args <json>', `${argumentsHelp}; or "none"`, orNone(parseArguments, true))
    .option('--paused', 'pause the job: it does not fire until "jobs resume"')
    .addOption(ifVersionFlag('change the job only if it has this version; with 0, only create a new job'))
    .option(
      '--file <path>',
      'create or change all jobs in a YAML or JSON file; if one is refused, the others are restored; "-" reads standard input',
      parsePath,
    );
  addSettingFlags(put, names, { isResettable: true })
    .addHelpText(
      'after',
      `
Examples:
  taskctl jobs put reports nightly --processor build --cron '0 3 * * *' --zone Europe/Berlin
  taskctl jobs put reports nightly --priority 5    other settings are kept
  taskctl jobs put mail digest --processor send --cron '*/30 * * * * *' --args '{"to":"all"}'
  taskctl jobs put mail poll --processor fetch --every 5m --jitter 30s --overlap skip
  taskctl jobs put reports send --processor send --after nightly,billing::export
  taskctl jobs put --file jobs.yaml

The value "none" restores a setting's default. A job without a schedule runs only with "jobs run".
${jobTimeHelp}
The labels that you give replace all labels of the job, and the budgets of --uses all its budgets.
If a job has no --key, then --concurrency and --rate apply to that job's runs only.
If a name in a list contains "," or "::", write JSON: --after '["a,b", {"app":"billing","job":"export"}]'

A file is a list of complete jobs; omitted settings get their defaults. The keys are the flag names in camelCase,
except that --args is called "arguments", and --label "labels":
  - app: reports
    name: nightly
    description: Builds the sales report
    owner: data team
    processor: build
    cron: "0 3 * * *"
    zone: Europe/Berlin
    arguments: { kind: full }
    labels: { team: sales }
    attempts: 5
    delays: [10s, 1m]
    timeout: 10m
  - app: reports
    name: send
    processor: send
    after: [nightly, { app: billing, job: export }]
    afterWithin: 12h
    rate: 10/1s
    uses: { mails: 20 }
The output of "jobs ls --json" and "jobs get --json" is a valid file, too.
New arguments keep the types of the old ones that still fit, such as dates. In
a file, "argumentsTypes: null" makes them plain JSON.`,
    )
    .action(async (app: string | undefined, name: string | undefined, flags: PutFlags, command: Command) => {
      if (flags.file !== undefined) {
        // Import job-file.js only when it is needed. It loads the YAML library, which would otherwise take a third of
        // taskctl's startup time.
        const { readJobFile } = await import('../job-file.js');
        const entries = readJobFile(flags.file);
        if (app !== undefined || Object.keys(flags).length > 1) {
          command.error('error: --file contains all settings; use it without other arguments');
        }
        await withSession(async (session) => {
          const { client, output, nowMs } = session;
          for (const note of entries.flatMap(({ notes }) => notes)) output.note(note);
          const stored = await applyJobs(client, entries);
          output.list(stored, changedJobColumns(nowMs, stored), jobJson, 'the file has no jobs in it');
          noteJobs(output, stored);
          await noteArguments(output, stored);
          for (const job of stillPaused(entries, stored))
            output.note(`${job.app}/${job.name} is still paused; "taskctl jobs resume" lets it fire again`);
          for (const job of stored) await noteUnknownUpstream(session, job, '{ app: APP, job: JOB }');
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

async function putOne(session: CommandContext, app: string, name: string, given: PutFlags): Promise<undefined> {
  const { client, output, nowMs } = session;
  const before = given.ifVersion === 0 ? undefined : await findJob(client, app, name);
  const zone = given.zone === undefined ? before : { zone: given.zone === 'none' ? '' : given.zone };
  const flags = withInstants(given, zone ?? {}, flagOf);
  const cron = flags.cron ?? before?.cron;
  if (flags.zone !== 'none' && (cron === undefined || cron === '' || cron === 'none')) checkZone(flags.zone);
  let job: Job;
  if (before === undefined) {
    if (flags.processor === undefined) {
      // `findJob` also finds nothing if the token may not see the app.
      await needing('manage', client.jobs.get(app, name)).catch((error: unknown) => {
        if (isTaskdError(error, ErrorCode.FORBIDDEN)) throw error;
      });
      throw new InputError(`there is no job ${app}/${name}; to create it, give --processor`);
    }
    const newApp = await appName(client, app);
    const processor = await processorName(client, newApp, flags.processor);
    job = await withFlagNames(client.jobs.put(newApp, newName('the job', name), definitionOf(processor, flags)));
  } else {
    checkSchedule(before, flags);
    const json = flags.args instanceof Uint8Array && flags.args;
    const edited = json && { arguments: await editedArguments(client, () => before, { json }) };
    job = await withFlagNames(client.jobs.update(before.app, before.name, { ...changeOf(flags), ...edited }));
  }
  output.one(output.isJson ? jobJson(job) : jobFields(job, nowMs));
  await noteUnknownUpstream(session, job, 'APP::JOB');
  if (before?.set !== undefined && job.set === before.set && job.version !== before.version) {
    output.note(
      `the job is declared in the job set ${job.set}, so the next deploy undoes this change: make it in the code too`,
    );
  } else if (before?.isDeclared && job.isDeclared && job.version !== before.version) {
    output.note(
      "the changed settings override the task's code, also after a deploy; to undo all such changes, remove the job",
    );
  }
  if (before !== undefined && job.paused && flags.paused === undefined) {
    output.understood(`${job.app}/${job.name} is still paused; "taskctl jobs resume" lets it fire again`);
  }
  await noteArguments(output, [job]);
  return undefined;
}

/**
 * Throws if the flags set a new kind of schedule without removing the job's current one. The message says which flag
 * removes it.
 */
function checkSchedule(before: Job, flags: PutFlags): void {
  const old = scheduleNames.find((name) => Reflect.get(before, optionName(name)) && !(name in flags));
  const given = scheduleNames.find((name) => name in flags && Reflect.get(flags, name) !== 'none');
  if (old === undefined || given === undefined) return;
  const remedy = `add "${flagOf(old)} none" to replace it with ${flagOf(given)}`;
  throw new TaskdError(ErrorCode.INVALID, `${before.app}/${before.name} already has a schedule: ${remedy}`);
}

/**
 * Warns if `job.after` names a job that doesn't exist in the same app. The warning includes `form`, an example of how
 * to name a job of another app.
 */
async function noteUnknownUpstream({ client, output }: CommandContext, job: Job, form: string): Promise<void> {
  for (const name of job.after ?? []) {
    if (typeof name !== 'string' || (await findJob(client, job.app, name)) !== undefined) continue;
    const remedy = `create that job too; for a job of another app, write ${form}`;
    output.note(`WARNING: ${job.app}/${job.name} runs after "${name}", which ${job.app} doesn't have: ${remedy}`);
  }
}

/** Returns the settings that the user has given. */
function changeOf(flags: PutFlags): JobChange {
  const { processor, args, paused, ifVersion } = flags;
  return definedFields({
    processor,
    arguments: args === 'none' ? null : args,
    ...changedOptions(flags, names),
    paused,
    expectedVersion: ifVersion,
  });
}

function definitionOf(processor: string, flags: PutFlags): JobDefinition {
  const { retry, ...rest } = changeOf(flags);
  return { ...withoutNull(rest), ...(retry == null ? {} : { retry: withoutNull(retry) }), processor };
}

/** Warns about arguments that a built-in processor would refuse, so that the user learns it before the first fire. */
async function noteArguments(output: Output, jobs: readonly Job[]): Promise<void> {
  for (const { app, name, processor, arguments: bytes, argumentsArtifact } of jobs) {
    if ((processor !== 'exec' && processor !== 'http') || argumentsArtifact !== undefined) continue;
    const { argumentsProblem } = await (processor === 'exec'
      ? import('../../../processors/exec/exec-processor.js')
      : import('../../../processors/http/http-processor.js'));
    // These processors read the JSON without its types.
    const problem = argumentsProblem(resultValue(splitPayload(bytes).body));
    if (problem === undefined) continue;
    output.note(`WARNING: ${app}/${name}: "taskd --role=worker" would refuse these arguments: ${problem}`);
  }
}
