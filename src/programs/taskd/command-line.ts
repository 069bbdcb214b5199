import { Command, Option } from 'commander';
import { version } from '../../base/version.js';
import { allRoleNames } from '../../server/role-names.js';
import { checkFlags } from '../flag-rules.js';
import type { Flags } from '../hosting/given-settings.js';
import { type Command as CommandName, isReadBy, readersText, settings } from '../hosting/settings.js';

const epilogue = `
Each flag above has an environment variable: TASKD_ followed by the flag's name, such as TASKD_ADMIN_PORT.

Examples:
  taskd standalone
      everything in one process on 127.0.0.1:7400, data in ./taskd-data
  taskd standalone --data /var/lib/taskd --port 7500 --admin-port 7501
  taskd --role=nameserver
  taskd --role=broker
  taskd --role=scheduler
      three processes on this machine, started in any order; add --help for the flags of one role
  taskd standalone --log kafka://kafka-1:9092,kafka-2:9092
      jobs and runs in Kafka; see also taskd move --help and taskd keys --help
  taskd --role=worker --app ops --allow-exec /srv/jobs
      runs commands and HTTP calls; see taskd --role=worker --help
  taskd --role=xxl-gateway --listen 10.0.0.7:8080 --allow-host 10.0.0.0/16
      makes XXL-JOB's executors workers; see taskd --role=xxl-gateway --help
  taskd agent '/var/log/shop/*.log' --topic logs
      copies the lines of log files into a topic; see taskd agent --help
  taskd doctor
      checks the settings of this machine; see taskd doctor --help

Signals: SIGTERM or SIGINT drains for at most 10 s and exits with 0; a second signal exits immediately.
SIGHUP reloads the --tls-cert, --tls-key and --alarms files. Closing the terminal starts a drain, except with nohup.
Exit codes: 0 stopped normally, 1 failed, 2 invalid flag or variable, 8 data folder unusable, 9 address unusable.`;

const joined = (text: string, before?: string): string => (before === undefined ? text : `${before},${text}`);

/** Parses the command line. Throws a `CommanderError` after printing an error or the help. */
export function parseCommandLine(
  argv: readonly string[],
  write: { out(text: string): void; err(text: string): void },
): { command: CommandName; flags: Flags } {
  let parsed: { command: CommandName; flags: Flags } | undefined;
  const roles = allRoleNames.filter((role) => hasRole(argv, role));
  const prepare = (command: Command, name: CommandName): Command => {
    for (const setting of Object.values(settings)) {
      const { flag, help, readBy, commands, standalone, repeated } = setting;
      const isRefused = name === 'standalone' && standalone === 'refuses';
      const isForOthers = roles.length > 0 && !isReadBy(setting, roles, true);
      const option = new Option(flag, help).hideHelp(isRefused || isForOthers);
      if (readBy !== 'all') option.helpGroup(`For ${readersText(readBy)}:`);
      if (repeated === 'joined') option.argParser(joined);
      if (commands.includes(name) || isRefused) command.addOption(option);
    }
    return command
      .exitOverride()
      .configureOutput({
        writeOut: write.out,
        writeErr: write.err,
        outputError: (text) =>
          write.err(
            `taskd: ${text
              .replace(/^error: /, '')
              .trim()
              .replaceAll('\n', ' ')}\n`,
          ),
      })
      .allowExcessArguments(true)
      .action((flags: Flags) => {
        const extra = command.args[0];
        if (extra !== undefined) {
          command.error(
            `error: there is no command ${JSON.stringify(extra)}; use "taskd standalone" or "taskd --role=…"`,
          );
        }
        if (command.parent !== null && Object.keys(command.parent.opts()).length > 0) {
          command.error('error: flags must come after "standalone", such as "taskd standalone --port 7500"');
        }
        parsed = { command: name, flags };
      });
  };
  const program = prepare(new Command('taskd'), 'roles')
    .description('The taskd server: name server, broker and scheduler, in one process or in several.')
    .version(version)
    .enablePositionalOptions()
    .addHelpText('after', epilogue);
  program.addCommand(
    prepare(new Command('standalone'), 'standalone')
      .description('all roles in one process')
      .addHelpText('after', epilogue),
  );
  const lists = Object.values(settings).filter(({ repeated }) => repeated === 'refused');
  checkFlags(program, argv, (option) => !lists.some(({ long }) => long === option.long));
  program.parse(argv as string[], { from: 'user' });
  return parsed!;
}

/** True if `--role` includes `role`. */
export function hasRole(argv: readonly string[], role: string): boolean {
  const rolesAt = (at: number): string | undefined =>
    argv[at] === '--role' ? argv[at + 1] : /^--role=(.*)/.exec(argv[at]!)?.[1];
  return argv.some((_, at) => rolesAt(at)?.split(',').includes(role));
}
