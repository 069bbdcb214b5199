/** What the readers of calendar files have in common. */

import { calendarDaysMax } from '../../../model/policy-rules.js';
import { InputError } from '../../../text/input-error.js';

export interface CalendarFile {
  /** The days off, in the formats that `calendars.put` accepts: YYYY-MM-DD, or MM-DD for every year. */
  readonly days: readonly string[];
  readonly workdays: readonly string[];
  /** Notes for the user, for example about cancelled events. Each begins with the file's path. */
  readonly notes: readonly string[];
  /** Describes the entries that could not be converted to days, in the same format as `notes`. */
  readonly unsupported: readonly string[];
}

/** What becomes of a holiday feed's make-up working days: they are left out, or stored as days off or as working days. */
export type MakeUpDays = 'omitted' | 'off' | 'working';

export const isWeekend = (date: string): boolean => [0, 6].includes(new Date(date).getUTCDay());

/** Collects the two lists of a calendar. */
export class DayLists {
  readonly off: Set<string> = new Set();
  readonly working: Set<string> = new Set();

  /** Throws if the list gets too long. `place` begins the message. */
  add(list: 'off' | 'working', day: string, place: string): void {
    if (this[list].add(day).size <= calendarDaysMax) return;
    const limit = `the calendar would have more than ${calendarDaysMax} days, which is the limit`;
    throw new InputError(`${place}: ${limit}: remove some, or split it`);
  }

  file(notes: readonly string[] = [], unsupported: readonly string[] = []): CalendarFile {
    return { days: [...this.off], workdays: [...this.working], notes, unsupported };
  }
}
