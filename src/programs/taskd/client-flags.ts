/** The flags that the agent, the worker and the gateway share. Each is a client of a cluster, and keeps running. */
import { type Command, Option } from 'commander';
import { InputError } from '../../text/input-error.js';
import { writeError } from '../../text/output.js';
import { parseCount } from '../../text/quantities.js';
import { checkFlags, gathering, isGathering } from '../flag-rules.js';
import type { LogSettings } from '../hosting/config.js';

export interface ClientFlags extends LogSettings {
  readonly server?: string;
  readonly adminPort: number;
}

/** The hidden `--role` of a role that can't share its process. `what` names the role in the error. */
export function roleOption(role: string, what: string): Option {
  return new Option('--role <role>').hideHelp().argParser((text) => {
    if (text === role) return text;
    throw new InputError(`${what} needs a process of its own: start it separately from the other roles.`);
  });
}

export function adminPortOption(paths = '/metrics, /livez and /readyz'): Option {
  const help = `serve ${paths} on this port of 127.0.0.1; 0: none`;
  return new Option('--admin-port <port>', help).argParser(parseCount(0, 65_535)).default(0);
}

/** The parser of a flag that may be repeated. It gathers the values in a list. */
export function each<T>(parse: (text: string) => T): (text: string, before?: T[]) => T[] {
  return gathering((text: string, before: T[] = []) => [...before, parse(text)]);
}

export function serverOption(): Option {
  const help = 'a connection string, or name servers (env: TASKD_SERVER; default: 127.0.0.1:7400)';
  return new Option('--server <host:port,...>', help);
}

/**
 * Adds the flags for the log and the end of the help to `command`, and parses `argv`. If it prints an error or the help,
 * it then throws a `CommanderError`.
 */
export function parseCommand(command: Command, role: string, epilogue: string, argv: readonly string[]): Command {
  command
    .addOption(new Option('--log-level <level>').choices(['debug', 'info', 'warn', 'error', 'silent']).default('info'))
    .addOption(new Option('--log-format <format>').choices(['json', 'pretty', 'auto']).default('auto'))
    .addHelpText('after', epilogue)
    .exitOverride()
    .configureOutput({ outputError: (text) => writeError(role, text.replace(/^error: /, '').trim()) });
  checkFlags(command, argv, isGathering);
  return command.parse(argv, { from: 'user' });
}
