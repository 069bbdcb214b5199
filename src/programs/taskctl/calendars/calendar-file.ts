/** Reads the files of `taskctl calendars put`: a list of dates, or iCalendar. */

import { calendarDay, dayWords } from '../../../base/typed-dates.js';
import { calendarDaysMax } from '../../../model/policy-rules.js';
import { refuseTextFormat } from '../../../text/file-formats.js';
import { InputError } from '../../../text/input-error.js';
import { cut } from '../../../text/output.js';
import { decodeText, readFileBytes } from '../../../text/text-file.js';
import { plainText } from '../../../text/typed-text.js';
import { type CalendarFile, icsDays } from './ics-days.js';

const bytesMax = 16 * 1024 * 1024;
const formats = 'give an .ics file, or a list that has only dates, and comments after #';

/**
 * Reads a file, or standard input if `path` is `-`. A recurrence rule without an end date is expanded through the year
 * of `nowMs` plus `yearsAhead` (see ics-days.ts). Make-up working days are left out, unless `withWorkingDays`.
 */
export function readCalendarFile(path: string, nowMs: number, withWorkingDays = false): CalendarFile {
  return parseCalendarFile(
    readFileBytes(path, bytesMax),
    path === '-' ? 'standard input' : path,
    nowMs,
    withWorkingDays,
  );
}

export function parseCalendarFile(bytes: Buffer, path: string, nowMs: number, withWorkingDays = false): CalendarFile {
  const text = decodeText(withWholeCharacters(bytes), path);
  if (text.trim() === '') throw new InputError(`${path} is empty: write one date on each line`);
  if (/^\s*BEGIN:VCALENDAR/i.test(text)) return icsDays(text, path, nowMs, withWorkingDays);
  const days = new Set<string>();
  for (const [index, line] of text.split('\n').entries()) {
    for (const word of dayWords(plainText(line))) {
      const day = calendarDay(word);
      // A list of dates with commas looks like CSV too. It has no letters, though.
      if (day === undefined && /[\p{L}{]/u.test(word)) refuseTextFormat(text, path, formats, []);
      days.add(day ?? refuseDay(word, `${path}:${index + 1}`));
    }
    if (days.size > calendarDaysMax) {
      throw new InputError(`${path} has more than ${calendarDaysMax} days, which is the limit: split it`);
    }
  }
  return { days: [...days], notes: [], unsupported: [] };
}

/**
 * iCalendar folds (wraps) long lines, and a fold can fall between the bytes of one UTF-8 character. This function moves
 * such a fold to just after the character, so that the text can be decoded.
 */
function withWholeCharacters(bytes: Buffer): Buffer {
  if (bytes.includes(0)) return bytes;
  return Buffer.from(bytes.toString('latin1').replace(/(\r?\n[ \t])([\x80-\xbf]+)/g, '$2$1'), 'latin1');
}

function refuseDay(word: string, place: string): never {
  const problem = /^\d\d?[-/.]\d\d?[-/.]\d+$/.test(word)
    ? "doesn't say which number is the day and which the month"
    : 'is not a date';
  const remedy = 'write 2030-12-31, or 12-31 for every year; begin a comment with #';
  throw new InputError(`${place}: "${cut(word.slice(0, 80), 40)}" ${problem}: ${remedy}`);
}
