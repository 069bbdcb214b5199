/** The flags that the agent, the worker and the gateway share. Each is a client of a cluster, and keeps running. */
import { type Command, Option } from 'commander';
import { writeError } from '../../text/output.js';
import { checkFlags, isGathering } from '../flag-rules.js';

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
