import { Command, Option } from 'commander';
import { version } from '../../text/version.js';
import { checkFlags } from '../flag-rules.js';
import type { Flags } from './given-settings.js';
import { type Command as CommandName, settings } from './settings.js';

const epilogue = `
Each flag above has an environment variable: TASKD_ followed by the flag's name, such as TASKD_ADMIN_PORT.

Examples:
  taskd standalone
      everything in one process on 127.0.0.1:7400, data in ./taskd-data
  taskd standalone --data /var/lib/taskd --port 7500 --admin-port 7501
  taskd --role=nameserver --listen 127.0.0.1:7410 --admin-port 0
  taskd --role=broker --listen 127.0.0.1:7420 --admin-port 0 --data ./b1 --name-servers 127.0.0.1:7410
  taskd --role=scheduler --listen 127.0.0.1:7430 --admin-port 0 --name-servers 127.0.0.1:7410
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
  const prepare = (command: Command, name: CommandName): Command => {
    for (const { flag, help, commands, standalone, repeated } of Object.values(settings)) {
      const isRefused = name === 'standalone' && standalone === 'refuses';
      const option = new Option(flag, help).hideHelp(isRefused);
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
    .version(version())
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
