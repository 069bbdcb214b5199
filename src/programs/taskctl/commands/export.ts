import type { Command } from 'commander';
import { shellWord } from '../../../base/shell-word.js';
import { parseKey } from '../../../text/job-settings.js';
import { parseChoice } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { crontabText, type ExportOptions, exportJob } from '../crontab/crontab-export.js';
import { defaultWorkerId, localZone, parseUser, thisMachine } from '../crontab/machine.js';
import { appName } from '../new-names.js';
import { parseKnownZone } from './import.js';
import type { WithSession } from './session.js';

interface ExportFlags {
  readonly system?: true;
  readonly user?: string;
  readonly worker?: string;
  readonly zone?: string;
}

const examples = `
Examples:
  taskctl export crontab cron > my.crontab
  taskctl export crontab cron --system --worker web1 --zone Europe/Berlin > web1.crontab

The exit code is 1 if some jobs are not exported. docs/move/crontab.md has the steps.`;

const systemAdvice = 'install them as a new file in /etc/cron.d, with no dot in its name';
const userAdvice =
  '"crontab FILE" deletes the lines that are in cron now, so append them: { crontab -l; cat FILE; } | crontab -';

function pauseCommand(app: string, names: readonly string[]): string {
  return `for job in ${names.map(shellWord).join(' ')}; do taskctl jobs pause -- ${shellWord(app)} "$job"; done`;
}

/** Adds the command that prints the jobs of an app as a crontab. */
export function addExport(program: Command, withSession: WithSession): void {
  program
    .command('export')
    .description("print an app's command jobs in crontab format, and list how cron would run them differently")
    .argument('<format>', 'crontab', parseChoice(['crontab']))
    .argument('<app>', 'the app of the jobs')
    .option('--system', 'write a column for the user, as in /etc/cron.d (default: export only the jobs of --user)')
    .option(
      '--user <name>',
      "the crontab's owner; also the user for jobs that don't specify one (default: you; for root, such jobs are left out)",
      parseUser,
    )
    .option('--worker <id>', 'skip jobs that are bound to any other worker (default: same as for import)', parseKey)
    .option('--zone <zone>', "the time zone in which cron runs (default: this machine's)", parseKnownZone)
    .addHelpText('after', examples)
    .action((_format: string, typedApp: string, flags: ExportFlags) => {
      const machine = thisMachine();
      const { worker = defaultWorkerId(machine), zone = localZone(), user: owner = machine.user } = flags;
      // `defaultUser` applies to jobs that name no user. Leave it undefined if taskctl runs as root without --user.
      // Those jobs are then not exported, so that they don't run as root by accident.
      const defaultUser = flags.user ?? (machine.isRoot ? undefined : owner);
      return withSession(async ({ client, output, nowMs }) => {
        const options: ExportOptions = { system: flags.system === true, owner, defaultUser, zone, nowMs };
        const app = await appName(client, typedApp);
        const all = await client.jobs.list(app);
        const jobs = all.filter((job) => (job.worker ?? worker) === worker).map((job) => exportJob(job, options));
        const otherWorkers = [...new Set(all.map((job) => job.worker ?? worker))].filter((id) => id !== worker);
        const differences = jobs.flatMap(({ name, ...job }) =>
          'line' in job ? job.differences.map((each) => ({ app, name, ...each })) : [],
        );
        const notExported = jobs.flatMap(({ name, ...job }) => ('line' in job ? [] : [{ app, name, ...job.refusal }]));
        const activeJobs = jobs.flatMap((job) => ('line' in job && job.isActive ? [job.name] : []));
        const crontab = crontabText(app, jobs, options);
        if (output.isJson) output.one({ crontab, activeJobs, differences, notExported, otherWorkers });
        else {
          output.frame(crontab);
          for (const [label, findings] of Object.entries({ DIFFERS: differences, 'NOT EXPORTED': notExported })) {
            for (const { name, reason, remedy } of findings) {
              output.note(`${label}: ${app}/${name}: ${reason}. Remedy: ${remedy}.`);
            }
          }
          if (otherWorkers.length > 0) {
            output.note(`the jobs of other workers are left out; --worker selects one of: ${otherWorkers.join(', ')}`);
          }
          output.note(`${jobs.length - notExported.length} of ${jobs.length} jobs exported for the worker ${worker}`);
          output.note('cron runs any command, without an allow-list: review the lines before you install them');
          output.note(options.system ? systemAdvice : userAdvice);
          if (activeJobs.length > 0) {
            output.note(`then pause the jobs, so that they do not run twice: ${pauseCommand(app, activeJobs)}`);
          }
        }
        return notExported.length > 0 || jobs.length === 0 ? ExitCode.FAILED : ExitCode.OK;
      });
    });
}
