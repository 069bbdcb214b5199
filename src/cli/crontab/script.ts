/** The script that runs one line of a crontab as cron does. */
import { shellWord } from '../shell-word.js';
import type { Entry } from './entries.js';
import { startsBackground } from './shell-text.js';

const heading = '#!/bin/sh\n# Written by "taskctl import crontab" for the user ';

const defaults: readonly (readonly [string, string])[] = [
  ['SHELL', '/bin/sh'],
  ['PATH', '/usr/bin:/bin'],
];
/** Variables that dash or bash doesn't let a script set. */
const reserved: RegExp = /^(?:E?UID|PPID|OPTIND|SHELLOPTS|BASHOPTS|BASH_VERSINFO)$/;

export interface ScriptText {
  readonly text: string;
  /** True if the command starts background processes, for which the script waits. */
  readonly waits: boolean;
}

/**
 * Builds the script for one crontab line. A client that submits a run can choose the user, arguments, input and working
 * folder. So the script checks that it runs as `user`, and ignores the other three.
 */
export function scriptFor({ command, input }: Entry, user: string, given: ReadonlyMap<string, string>): ScriptText {
  const variables = new Map([...defaults, ...given, ['LOGNAME', user]]);
  const exported: string[] = [];
  const passed: string[] = [];
  for (const [name, value] of variables) {
    if (/^[A-Za-z_]\w*$/.test(name) && !reserved.test(name)) exported.push(`export ${name}=${shellWord(value)}`);
    else passed.push(shellWord(`${name}=${value}`));
  }
  const shell = [...(passed.length > 0 ? ['/usr/bin/env --', ...passed] : []), '"$SHELL" -c', shellWord(command)];
  const start = input === '' ? `</dev/null ${shell.join(' ')}` : `printf %s ${shellWord(input)} | ${shell.join(' ')}`;
  const waits = startsBackground(command, variables.get('SHELL')!);
  const lines = [
    `${heading}${user}`,
    `if ! [ "$(command -p id -u)" -eq "$(command -p id -u ${shellWord(user)})" ]; then`,
    `  echo ${shellWord(`this script runs only as ${user}: set "user" in the arguments of the run`)} >&2`,
    '  exit 126',
    'fi',
    ...exported,
    'cd "$HOME" 2>/dev/null || cd /',
    ...(waits ? waitingFor(start) : [input === '' ? `exec ${start}` : start]),
  ];
  return { text: `${lines.join('\n')}\n`, waits };
}

/**
 * Returns script lines that run `start` and wait for its background processes. Unlike cron, the worker would kill
 * processes that outlive the script.
 */
function waitingFor(start: string): string[] {
  return [
    '# Background processes inherit descriptor 7. The script ends when all of them have closed it.',
    'exec 6>&1',
    `exit "$({ ${start}; } 7>&1 >&6 6>&-; echo $?)"`,
  ];
}

/** The user of a script that `scriptFor` has made. Undefined for any other text. */
export function userOfScript(text: string): string | undefined {
  return text.startsWith(heading) ? text.slice(heading.length).split('\n', 1)[0] : undefined;
}
