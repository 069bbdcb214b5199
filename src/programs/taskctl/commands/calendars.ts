import { type Command, Option } from 'commander';
import type { CalendarDays } from '../../../client/jobs/calendars.js';
import { InputError } from '../../../text/input-error.js';
import { parseName } from '../../../text/job-settings.js';
import type { Output } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { counted } from '../../../text/quantities.js';
import { ExitCode } from '../../exit-codes.js';
import { gathering } from '../../flag-rules.js';
import { readCalendarFiles, workdayKeyword } from '../calendars/calendar-file.js';
import type { ChoiceFlags } from '../calendars/day-choice.js';
import { yearsAhead } from '../calendars/ics-days.js';
import { appName, newName } from '../new-names.js';
import type { WithOffline } from './logs.js';
import type { WithSession } from './session.js';
import { ifVersionFlag, type VersionFlags } from './versions.js';

interface PutFlags extends ChoiceFlags, VersionFlags {
  readonly file: readonly string[];
  readonly makeUpDays?: true;
  readonly skipUnsupported?: true;
  readonly withWorkingDays?: true;
  readonly dryRun?: true;
}

/** Maximum number of unsupported calendar events that the error message lists. */
const shownMax = 5;

/** Prints a calendar as a file for `calendars put`. In JSON, one without working days is an array. */
function printCalendar(output: Output, { days, workdays = [] }: CalendarDays, empty: string): void {
  if (output.isJson && workdays.length > 0) output.one({ days: days.toSorted(), workdays: workdays.toSorted() });
  else output.lines([...days, ...workdays.map((day) => `${day} ${workdayKeyword}`)].sort(), empty);
}

export function addCalendars(program: Command, withSession: WithSession, withOffline: WithOffline): void {
  const calendars = program
    .command('calendars')
    .description("calendars: days on which jobs don't fire, and extra working days");
  const onCalendar = (verb: string): Command =>
    calendars
      .command(verb)
      .argument('<app>', 'the app whose jobs can use the calendar')
      .argument('<name>', 'the name of the calendar', parseName);
  const texts = gathering((text: string, before: string[] = []) => [...before, text]);

  onCalendar('put')
    .description('create a calendar, or replace all its days; the change applies to its jobs at once')
    .requiredOption(
      '--file <path>',
      'a list of dates, an .ics file, or a holiday feed in JSON; "-" reads standard input; may be repeated',
      gathering((text: string, before: string[] = []) => [...before, parsePath(text)]),
    )
    .option('--off <title>', "a title or category of a feed's entries that are days off; may be repeated", texts)
    .option('--not-off <title>', "a title or category of a feed's entries that are not; may be repeated", texts)
    .option('--all-off', "store a feed's observances, shortened days and regional holidays as days off too")
    .option('--region <name>', 'the region whose holidays count; "none" takes only the national ones')
    .addOption(
      new Option(
        '--make-up-days',
        "store a feed's make-up days as working days, for jobs with --only-workdays",
      ).conflicts('withWorkingDays'),
    )
    .option('--skip-unsupported', "list the events that can't be stored and leave them out, instead of failing")
    .option('--with-working-days', "store a feed's make-up days as days off")
    .addOption(ifVersionFlag('replace the calendar only if "calendars ls" shows this version; with 0, only create it'))
    .option('--dry-run', 'only print the days; needs no server')
    .addHelpText(
      'after',
      `
Examples:
  taskctl calendars put reports holidays --file holidays.ics
  taskctl jobs put reports nightly --calendars holidays
  taskctl calendars put reports uk --file bank-holidays.json --region scotland
  taskctl calendars put reports us --file us.ics --off 'Christmas Eve' --not-off 'Columbus Day'
  taskctl calendars put reports china --file 2030.json --file 2031.json --make-up-days
  taskctl jobs put reports daily --cron '0 9 * * *' --calendars china --only-workdays

A list has one date on each line:
  2031-04-14           # Easter Monday
  12-25                # that day of every year
  2031-04-19 workday   # a Saturday on which jobs with --only-workdays fire

From an .ics file, all-day events are read, with RRULE, RDATE, EXDATE and moved or cancelled instances.
An event that repeats forever on the same date applies to every year, even years before the event's start.
Other rules are expanded for the next ${yearsAhead} years. Only working days may have a time of day.
Observances and shortened days are left out. If a feed mixes them in unmarked, choose with --off or --not-off.
Without --make-up-days, a feed's make-up working days, such as 补班 in a Chinese one, are left out.`,
    )
    .action((app: string, name: string, flags: PutFlags) => {
      const makeUpDays = flags.makeUpDays ? 'working' : flags.withWorkingDays ? 'off' : 'omitted';
      const { days, workdays, notes, unsupported } = readCalendarFiles(flags.file, Date.now(), makeUpDays, flags);
      if (unsupported.length > 0 && !flags.skipUnsupported) {
        const more = unsupported.length > shownMax ? `; and ${unsupported.length - shownMax} more` : '';
        const remedy = 'Nothing was stored: correct the file, or leave these out with --skip-unsupported';
        throw new InputError(`${unsupported.slice(0, shownMax).join('; ')}${more}. ${remedy}`);
      }
      const printNotes = (output: Output): void => {
        for (const note of [...notes, ...unsupported.map((each) => `left out: ${each}`)]) output.note(note);
      };
      if (flags.dryRun) {
        return withOffline(async ({ output }) => {
          printNotes(output);
          printCalendar(output, { days, workdays }, 'the file has no days');
          return ExitCode.OK;
        });
      }
      return withSession(async ({ client, output }) => {
        printNotes(output);
        const lists = { days, workdays, expectedVersion: flags.ifVersion };
        await client.calendars.put(await appName(client, app), newName('the calendar', name), lists);
        const more = workdays.length === 0 ? '' : ` off and ${counted(workdays.length, 'working day')}`;
        const counts = { days: days.length, ...(workdays.length > 0 && { workdays: workdays.length }) };
        output.done(`calendar ${app}/${name} has ${counted(days.length, 'day')}${more}`, { app, name, ...counts });
        return undefined;
      });
    });

  onCalendar('get')
    .description('print the days of a calendar; the output is a valid file for "calendars put"')
    .addHelpText('after', '\nExample:\n  taskctl calendars get reports holidays')
    .action((app: string, name: string) =>
      withSession(async ({ client, output }) => {
        printCalendar(
          output,
          await client.calendars.describe(await appName(client, app), name),
          'the calendar has no days',
        );
        return undefined;
      }),
    );

  calendars
    .command('ls <app>')
    .description('list the calendars of an app, with the jobs that use them')
    .addHelpText('after', '\nExample:\n  taskctl calendars ls reports')
    .action((typed: string) =>
      withSession(async ({ client, output }) => {
        const app = await appName(client, typed);
        const jobs = await client.jobs.list(app);
        const rows = await Promise.all(
          (await client.calendars.list(app)).map(async (name) => {
            const { days, workdays, version } = await client.calendars.describe(app, name);
            const users = jobs.filter((job) => job.calendars?.includes(name)).map((job) => job.name);
            return { name, days: days.length, ...(workdays && { workdays: workdays.length }), version, jobs: users };
          }),
        );
        const hasWorkdays = rows.some((row) => row.workdays !== undefined);
        output.list(
          rows,
          [
            ['NAME', (row) => row.name],
            ['DAYS', (row) => row.days],
            ...(hasWorkdays ? [['WORKDAYS', (row: (typeof rows)[number]) => row.workdays ?? 0] as const] : []),
            ['VERSION', (row) => row.version],
            ['JOBS', (row) => row.jobs.join(', ') || '-', 'prose'],
          ],
          (row) => row,
          `no calendars in ${app}`,
        );
        return undefined;
      }),
    );

  onCalendar('rm')
    .description('delete a calendar; refused while a job uses it')
    .addOption(ifVersionFlag('only if it is at this version'))
    .addHelpText('after', '\nExample:\n  taskctl calendars rm reports holidays')
    .action((app: string, name: string, { ifVersion }: VersionFlags) =>
      withSession(async ({ client, output }) => {
        await client.calendars.remove(await appName(client, app), name, { expectedVersion: ifVersion });
        output.done(`calendar ${app}/${name} is deleted`, { app, name });
        return undefined;
      }),
    );
}
