import type { Command } from 'commander';
import { InputError } from '../../../text/input-error.js';
import { parseName } from '../../../text/job-settings.js';
import { parsePath } from '../../../text/paths.js';
import { counted } from '../../../text/quantities.js';
import { readCalendarFile } from '../calendars/calendar-file.js';
import { yearsAhead } from '../calendars/ics-days.js';
import { appName, newName } from '../new-names.js';
import type { WithSession } from './session.js';

interface PutFlags {
  readonly file: string;
  readonly skipUnsupported?: true;
  readonly withWorkingDays?: true;
  readonly dryRun?: true;
}

/** Maximum number of unsupported calendar events that the error message lists. */
const shownMax = 5;

export function addCalendars(program: Command, withSession: WithSession): void {
  const calendars = program.command('calendars').description("calendars: days on which jobs don't fire");
  const onCalendar = (verb: string): Command =>
    calendars
      .command(verb)
      .argument('<app>', 'the app whose jobs can use the calendar')
      .argument('<name>', 'the name of the calendar', parseName);

  onCalendar('put')
    .description('create a calendar, or replace all its days; the change applies to its jobs at once')
    .requiredOption('--file <path>', 'a list of dates, or an .ics file; "-" reads standard input', parsePath)
    .option('--skip-unsupported', "list the events that can't be stored and leave them out, instead of failing")
    .option('--with-working-days', 'also store the events that an .ics file marks as working days')
    .option('--dry-run', 'only print the days')
    .addHelpText(
      'after',
      `
Examples:
  taskctl calendars put reports holidays --file holidays.ics
  taskctl jobs put reports nightly --calendars holidays

A list has one date on each line:
  2031-04-14   # Easter Monday
  12-25        # that day of every year

From an .ics file, all-day events are read, with RRULE, RDATE, EXDATE and moved or cancelled instances.
An event that repeats forever on the same date applies to every year, even years before the event's start.
Other rules are expanded for the next ${yearsAhead} years. Events with a time of day are not supported.
Make-up working days, such as 补班 in a Chinese holiday feed, are listed and left out.`,
    )
    .action((app: string, name: string, flags: PutFlags) => {
      const { days, notes, unsupported } = readCalendarFile(flags.file, Date.now(), flags.withWorkingDays);
      if (unsupported.length > 0 && !flags.skipUnsupported) {
        const more = unsupported.length > shownMax ? `; and ${unsupported.length - shownMax} more` : '';
        const remedy = 'Nothing was stored: correct the file, or leave these out with --skip-unsupported';
        throw new InputError(`${unsupported.slice(0, shownMax).join('; ')}${more}. ${remedy}`);
      }
      return withSession(async ({ client, output }) => {
        for (const note of [...notes, ...unsupported.map((each) => `left out: ${each}`)]) output.note(note);
        if (flags.dryRun) {
          output.lines(days.toSorted(), 'the file has no days');
          return undefined;
        }
        await client.calendars.put(await appName(client, app), newName('the calendar', name), days);
        output.done(`calendar ${app}/${name} has ${counted(days.length, 'day')}`, { app, name, days: days.length });
        return undefined;
      });
    });

  onCalendar('get')
    .description('print the days of a calendar; the output is a valid file for "calendars put"')
    .addHelpText('after', '\nExample:\n  taskctl calendars get reports holidays')
    .action((app: string, name: string) =>
      withSession(async ({ client, output }) => {
        output.lines(await client.calendars.get(await appName(client, app), name), 'the calendar has no days');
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
          (await client.calendars.list(app)).map(async (name) => ({
            name,
            days: (await client.calendars.get(app, name)).length,
            jobs: jobs.filter((job) => job.calendars?.includes(name)).map((job) => job.name),
          })),
        );
        output.list(
          rows,
          [
            ['NAME', (row) => row.name],
            ['DAYS', (row) => row.days],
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
    .addHelpText('after', '\nExample:\n  taskctl calendars rm reports holidays')
    .action((app: string, name: string) =>
      withSession(async ({ client, output }) => {
        await client.calendars.remove(await appName(client, app), name);
        output.done(`calendar ${app}/${name} is deleted`, { app, name });
        return undefined;
      }),
    );
}
