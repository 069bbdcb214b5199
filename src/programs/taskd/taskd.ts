import { CommanderError } from 'commander';
import { withoutTokens } from '../../base/secrets.js';
import { ExitCode } from '../exit-codes.js';
import { ConfigError, type HostConfig, readConfig } from '../hosting/config.js';
import { hasRole, parseCommandLine } from './command-line.js';
import { compiledAtOnce } from './v8-tuning.js';

/** Runs the program `taskd`. `argv` excludes the paths of node and the script. */
export async function main(argv: readonly string[]): Promise<void> {
  // Ignore a broken pipe, as in `taskd --help | head`. A server keeps running if the reader of its output exits.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') return;
    writeError(`taskd: the output can't be written: ${error.message}\n`);
    leave(ExitCode.FAILED);
  });
  process.stderr.on('error', () => {});
  if (argv[0] === 'doctor') return leave(await (await import('./doctor/doctor.js')).doctor(argv.slice(1)));
  if (argv[0] === 'agent') return leave(await (await import('./agent/agent-command.js')).agent(argv.slice(1)));
  // The worker and the gateway have their own flags.
  if (hasRole(argv, 'worker')) {
    const { commandWorker } = await import('./command-worker/command-worker.js');
    return leave(await commandWorker(argv));
  }
  if (hasRole(argv, 'xxl-gateway')) return leave(await (await import('./xxl-gateway/xxl-gateway.js')).xxlGateway(argv));
  if (argv[0] === 'move' || argv[0] === 'keys') {
    return leave(await (await import('./kafka/kafka-commands.js')).kafkaCommand(argv[0], argv.slice(1)));
  }
  let config: HostConfig;
  try {
    const { command, flags } = parseCommandLine(argv, {
      out: (text) => process.stdout.write(text),
      err: writeError,
    });
    config = readConfig(command, flags, process.env, process.cwd());
  } catch (error) {
    if (error instanceof CommanderError) return leave(error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE);
    if (error instanceof ConfigError) {
      for (const line of error.lines) writeError(`taskd: ${line}\n`);
      return leave(ExitCode.USAGE);
    }
    throw error;
  }
  // Load the rest of the program only now, so that `--help` and error messages appear quickly.
  const load = (): Promise<typeof import('./daemon.js')> => import('./daemon.js');
  const { Daemon } = await (config.brokers === undefined ? load() : compiledAtOnce(load));
  await new Daemon(config).run();
}

/**
 * Writes to standard error, with tokens redacted. Errors quote user input, which may include a connection string that
 * was given in the wrong place.
 */
function writeError(text: string): void {
  process.stderr.write(withoutTokens(text));
}

function leave(code: number): void {
  process.exitCode = code;
}
