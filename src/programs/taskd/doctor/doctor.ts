/**
 * The command `taskd doctor`. It checks that the settings of the kernel and the process suit the expected load
 * (`Load`), and changes nothing. machine.ts takes the readings, the files *-checks.ts judge them, and report.ts prints
 * the findings.
 */

import { Command, CommanderError } from 'commander';
import { nameServerConnectionsMax } from '../../../base/limits.js';
import type { Environment } from '../../../runtime/process.js';
import { InputError } from '../../../text/input-error.js';
import { writeError } from '../../../text/output.js';
import { duration, parseBytes, parseCount, parseDurationTo } from '../../../text/quantities.js';
import { ExitCode } from '../../exit-codes.js';
import { checkFlags } from '../../flag-rules.js';
import { ConfigError, readConfig } from '../../hosting/config.js';
import { settings } from '../../hosting/settings.js';
import { realMachine, takeReadings } from './machine.js';
import { memoryFor } from './memory-check.js';
import type { Load } from './readings.js';
import { diagnose, reportJson, reportText } from './report.js';

/** Estimated memory of a server without connections, with room for bursts. An idle server uses about 110 MiB. */
const baseMemoryBytes = 256 * 1024 * 1024;
const connectionMemoryBytes = 64 * 1024;
/** Server settings that the doctor also accepts, as flags or as environment variables. */
const serverSettings = ['data', 'port', 'listen', 'minFree', 'memoryMax'] as const;
const widthMin = 60;
const widthMax = 120;

const epilogue = `
Like the server, the doctor reads TASKD_DATA, TASKD_PORT, TASKD_LISTEN, TASKD_MIN_FREE
and TASKD_MEMORY_MAX.

Examples:
  taskd doctor --connections 10000 --data /var/lib/taskd
      before the first start: is this machine ready for the load?
  taskd doctor --pid "$(systemctl show -P MainPID taskd)" --data /var/lib/taskd
      while taskd runs: also checks that process's limits and cgroups

Exit codes: 0 nothing to fix, 1 something to fix, 2 invalid flag or variable.`;

interface Flags extends Partial<Record<(typeof serverSettings)[number], string>> {
  readonly connections?: number;
  readonly pid?: number;
  readonly memory?: number;
  readonly runs?: number;
  readonly keys?: number;
  readonly syncTime?: number;
  readonly sample?: number;
  readonly verbose?: true;
  readonly json?: true;
}

/** Runs the command and returns its exit code. `argv` holds the words after `doctor`. */
export async function doctor(argv: readonly string[]): Promise<number> {
  let flags: Flags;
  let load: Load;
  try {
    flags = parseFlags(argv);
    load = loadOf(flags, process.env, process.cwd());
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE;
    if (!(error instanceof ConfigError)) throw error;
    for (const line of error.lines) writeError('doctor', line);
    return ExitCode.USAGE;
  }
  if (process.stderr.isTTY && !flags.json) process.stderr.write(`Measuring for ${duration(load.sampleMs)}…\n`);
  const report = diagnose(await takeReadings(load, realMachine), load);
  const width = Math.max(widthMin, Math.min(widthMax, process.stdout.columns || widthMax));
  process.stdout.write(flags.json ? reportJson(report) : reportText(report, flags.verbose === true, width));
  return report.isHealthy ? ExitCode.OK : ExitCode.FAILED;
}

function parseFlags(argv: readonly string[]): Flags {
  const command = new Command('taskd doctor')
    .description(
      'Checks the kernel, the disk and the limits of the process against what a load needs. Prints how to fix each ' +
        'problem, and changes nothing.',
    )
    .option(
      '--connections <n>',
      'concurrent connections of clients and workers that the server must handle (default: 1000)',
      parseCount(1, nameServerConnectionsMax),
    )
    .option(settings.data.flag, "taskd's data folder; it need not exist yet (default: ./taskd-data)")
    .option(settings.port.flag, "taskd's port (default: 7400)")
    .option(settings.listen.flag, "taskd's address, instead of --port")
    .option('--pid <n>', 'check the limits and cgroups of this taskd process (default: those of this shell)', parsePid)
    .option('--runs <n>', 'unfinished runs that the server must hold (default: 0)', parseCount(0, 1e9))
    .option('--keys <n>', 'idempotency keys that the server must hold (default: 0)', parseCount(0, 1e9))
    .option(settings.memoryMax.flag, "taskd's --memory-max")
    .option(
      '--memory <size>',
      'memory that taskd needs (default: enough for --runs and --keys, at least 256MiB, plus 64KiB per connection)',
      parseBytes,
    )
    .option(settings.minFree.flag, "taskd's --min-free, such as 2GiB or 5% (default: as in taskd)")
    .option(
      '--sync-time <duration>',
      'highest acceptable median duration of a disk sync (default: 20ms)',
      parseDurationTo(60_000),
    )
    .option(
      '--sample <duration>',
      'how long to watch the counters and the disk (default: 5s)',
      parseDurationTo(600_000),
    )
    .option('--verbose', 'also explain the checks that passed')
    .option('--json', 'print one JSON document')
    .addHelpText('after', epilogue)
    .exitOverride()
    .configureOutput({ outputError: (text) => writeError('doctor', text.replace(/^error: /, '').trim()) });
  // Allow repeated flags, as the server does. The last value wins.
  checkFlags(command, argv, () => true);
  return command.parse(argv, { from: 'user' }).opts<Flags>();
}

function parsePid(text: string): number {
  const pid = parseCount(0, 2 ** 31 - 1)(text);
  if (pid === 0) throw new InputError('there is no process 0; systemctl prints 0 if the service is stopped.');
  try {
    // Signal 0 is not delivered. It only tests whether the process exists.
    process.kill(pid, 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') throw new InputError('there is no such process.');
  }
  return pid;
}

/**
 * Builds the `Load` from the flags and the environment. The server's own parser reads the `serverSettings`, so the
 * doctor interprets them exactly as the server does. Throws a `ConfigError` if one of them is invalid.
 */
function loadOf(flags: Flags, environment: Environment, workingDirectory: string): Load {
  const given = Object.fromEntries(serverSettings.map((name) => [name, flags[name]]));
  const variables = Object.fromEntries(
    serverSettings.map((name) => [settings[name].env, environment[settings[name].env]]),
  );
  // Turn the admin port off, so that it can't conflict with --port.
  const config = readConfig('standalone', { ...given, adminPort: '0' }, variables, workingDirectory);
  const { connections = 1_000, runs = 0, keys = 0 } = flags;
  return {
    connections,
    port: config.listen.port,
    dataFolder: config.dataFolder,
    pid: flags.pid,
    memoryBytes: flags.memory ?? Math.max(baseMemoryBytes, memoryFor(runs, keys)) + connections * connectionMemoryBytes,
    memoryBytesMax: config.memoryBytesMax,
    syncMsMax: flags.syncTime ?? 20,
    minFree: config.minFreeShare === undefined ? config.space.minFreeBytes : { share: config.minFreeShare },
    sampleMs: flags.sample ?? 5_000,
  };
}
