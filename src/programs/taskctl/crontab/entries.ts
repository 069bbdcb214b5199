/**
 * Splits a crontab into entries, by the rules of Debian's cron. Also accepts the extensions of cronie, the cron of Red
 * Hat and Fedora.
 */
import { Refusal } from '../import/row.js';

/** A line that is not empty, not a comment and not a variable. */
export interface Line {
  readonly number: number;
  readonly text: string;
  /** The comment directly above the line, or empty. */
  readonly comment: string;
  /** The variables that are set above the line. */
  readonly variables: ReadonlyMap<string, string>;
}

export interface Entry {
  /** Five fields with one space between them, or a macro such as `@daily`. */
  readonly schedule: string;
  /** Undefined in a crontab without a user column. */
  readonly user: string | undefined;
  /** The text that the shell gets. */
  readonly command: string;
  /** The text for standard input. */
  readonly input: string;
  /** True if the command has `\\`. Debian's cron passes one backslash to the shell, and cronie passes both. */
  readonly hasDoubleBackslash: boolean;
}

/**
 * Maximum number of variables that apply to a line. The limit is needed because the import copies all of a line's
 * variables into the script that it generates for the line.
 */
export const variablesMax = 200;
/** Maximum total length of those variables, in characters. */
export const variablesLengthMax = 16_384;

/** Thrown for a line that cron itself would reject. */
export class WrongLine extends Refusal {}

/** Matches characters that look like a space or like nothing, but that cron treats as ordinary text. */
const invisible = /(?! )[\p{Z}\p{Cf}]/u;
const invisibleNames: Readonly<Record<string, string>> = {
  '\u00a0': 'a no-break space',
  '\u200b': 'a zero-width space',
  '\u3000': 'a full-width space',
  '\ufeff': 'a byte-order mark',
};

/**
 * Matches a comment that describes nothing: an empty one, a rule, a heading of the columns, or a disabled line or
 * variable. The last two may contain secrets.
 */
const noProse = /^(?:\P{L}*$|[*@|]|[\d,/*-]+\s+[\d,/*-]+\s|m(?:in|inute)?\s+h(?:our)?\s|\w+\s*=)/iu;

export function linesOf(crontab: string): Line[] {
  const lines: Line[] = [];
  let variables = new Map<string, string>();
  let comments: string[] = [];
  for (const [at, raw] of crontab.split('\n').entries()) {
    const text = raw.replace(/^[ \t]+/, '');
    if (text === '' || text.startsWith('#')) {
      const words = text.replace(/^#+/, '').trim();
      if (noProse.test(words)) comments = [];
      else comments.push(words);
      continue;
    }
    const comment = comments.join(' ');
    comments = [];
    const variable = variableOf(text);
    if (variable === undefined) {
      lines.push({ number: at + 1, text, comment, variables });
      continue;
    }
    // Once there are too many variables, the import refuses all later lines, so don't collect any more variables.
    if (variables.size > variablesMax) continue;
    if (lines.at(-1)?.variables === variables) variables = new Map(variables);
    variables.set(...variable);
  }
  return lines;
}

/** Parses `NAME=value`. As in cron, nothing in the value is expanded, and `#` doesn't start a comment. */
function variableOf(text: string): [name: string, value: string] | undefined {
  const match = /^(?:"([^"=]+)"|'([^'=]+)'|([^"'= \t][^= \t]*))[ \t]*=[ \t]*(.*)$/s.exec(text);
  if (match === null) return undefined;
  const name = match[1] ?? match[2] ?? match[3]!;
  // `readEntry` reports such a line.
  if (invisible.test(name)) return undefined;
  const value = withoutEndBlanks(match[4]!);
  if (!/^["']/.test(value)) return [name, value];
  if (value.indexOf(value[0]!, 1) !== value.length - 1) return undefined;
  // Like Debian's cron, remove the quotes, then trailing blanks, then a second pair of quotes around the rest. For
  // example, "'a' " becomes a.
  return [name, withoutEndBlanks(value.slice(1, -1)).replace(/^(["'])(.*)\1$/s, '$2')];
}

function withoutEndBlanks(text: string): string {
  let end = text.length;
  while (text[end - 1] === ' ' || text[end - 1] === '\t') end--;
  return text.slice(0, end);
}

export function isUserName(text: string): boolean {
  return /^\w[\w.@-]{0,63}\$?$/.test(text);
}

/** Throws WrongLine if the line is invalid. The message never quotes the command, which may contain a password. */
export function readEntry(text: string, hasUserColumn: boolean): Entry {
  refuseInvisible(text, hasUserColumn);
  if (/^[A-Za-z_][\w \t]*=/.test(text)) {
    const remedy = 'write NAME=value, without "export", and with nothing after a closing quote';
    throw new WrongLine('it is not a variable that cron can read', remedy);
  }
  // In cronie, a leading "-" turns off the message to syslog.
  const match = /^-?(@[^ \t]*|[\d*~][^ \t]*(?:[ \t]+[^ \t]+){4})(?:[ \t]+(.*))?$/s.exec(text);
  if (match === null) {
    const remedy = 'write five time fields and a command on one line, with plain spaces, or begin the line with #';
    throw new WrongLine('it is not a valid crontab line', remedy);
  }
  let rest = match[2] ?? '';
  if (/^[*?](?:[ \t]|$)/.test(rest)) {
    throw new WrongLine('it has more than five time fields', 'remove the field for seconds or years');
  }
  let user: string | undefined;
  if (hasUserColumn) {
    [, user = '', rest = ''] = /^([^ \t]*)[ \t]*(.*)$/s.exec(rest)!;
    if (!isUserName(user)) {
      throw new WrongLine(
        'it has no user name after the schedule',
        "add the user, or omit --system for a user's crontab",
      );
    }
  }
  // In cronie, "-n" sends mail only if the command fails.
  const { command, ...others } = splitCommand(rest.replace(/^-n[ \t]+/, ''));
  if (command.trim() === '') throw new WrongLine('it has no command', 'add one, or remove the line');
  return { schedule: match[1]!.replace(/[ \t]+/g, ' '), user, command, ...others };
}

/** Throws if a variable's name, the schedule, the user or the start of the command has an invisible character. */
function refuseInvisible(text: string, hasUserColumn: boolean): void {
  const name = /^[^= \t]+[ \t]*=/.exec(text)?.[0];
  const count = (/^-?@/.test(text) ? 1 : 5) + (hasUserColumn ? 1 : 0);
  const fields = text.split(/[ \t]+/, count + 1);
  const found = invisible.exec(name ?? fields.slice(0, count).join('') + (fields[count]?.[0] ?? ''))?.[0];
  if (found === undefined) return;
  const code = `U+${found.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`;
  const column = [...text.slice(0, text.indexOf(found))].length + 1;
  const character = `${invisibleNames[found] ?? 'an invisible character'} (${code})`;
  const remedy = /\p{Z}/u.test(found) ? 'replace it with a plain space' : 'remove it';
  // Cron accepts such a variable, but under a name that includes the character.
  if (name !== undefined) throw new Refusal(`it has ${character} before "=", so the variable is not set`, remedy);
  throw new WrongLine(`its character ${column} is ${character}`, remedy);
}

/**
 * Splits the text at the first unescaped `%` into the command and its standard input. In the input, each further
 * unescaped `%` is a line break.
 */
function splitCommand(text: string): Omit<Entry, 'schedule' | 'user'> {
  const written = /^(?:[^\\%]|\\.?)*/s.exec(text)![0];
  const input = text
    .slice(written.length + 1)
    .replace(/\\+%?|%/g, (found) => (found === '%' ? '\n' : found.replace('\\%', '%')));
  return {
    command: written.replace(/\\([\\%])/g, '$1'),
    // cron appends a line break to the last line, unless that line is empty or has only backslashes.
    input: /[^\n\\]\\*$/.test(input) ? `${input}\n` : input,
    hasDoubleBackslash: written.includes('\\\\'),
  };
}
