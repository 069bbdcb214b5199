import { Command, CommanderError, InvalidArgumentError } from 'commander';
import type { ControlClient } from '../../admin/operations/control-client.js';
import type { NameServers } from '../../admin/operations/name-servers.js';
import { isTaskdError } from '../../base/errors.js';
import { withoutTokens } from '../../base/secrets.js';
import { thrownMessage } from '../../base/thrown.js';
import { version } from '../../base/version.js';
import {
  type ClusterEntry,
  copyAll,
  copyProblem,
  isConnectionString,
  parseConnectionString,
} from '../../discovery/connection-string.js';
import type { Files } from '../../runtime/files.js';
import { parseAddress } from '../../runtime/net.js';
import { InputError } from '../../text/input-error.js';
import { Output, printable, type Sink } from '../../text/output.js';
import { emptyProblem, plainText } from '../../text/typed-text.js';
import { ExitCode, exitCodeOf } from '../exit-codes.js';
import { checkFlags, isGathering } from '../flag-rules.js';
import { addAlarms } from './commands/alarms.js';
import { addApps } from './commands/apps.js';
import { addArtifacts } from './commands/artifacts.js';
import { addAudit } from './commands/audit.js';
import { addBackup, addRestore, type SecretSources } from './commands/backups.js';
import { addBrokers } from './commands/brokers.js';
import { addBudgets } from './commands/budgets.js';
import { addCalendars } from './commands/calendars.js';
import { addCluster } from './commands/cluster.js';
import { addConnections } from './commands/connections.js';
import { addConsume } from './commands/consume.js';
import { addDeadLetters } from './commands/dead-letters.js';
import { addDelayed } from './commands/delayed.js';
import { addRunErase } from './commands/erasure.js';
import { addExport } from './commands/export.js';
import { addFileLogs } from './commands/file-logs.js';
import { addGroups } from './commands/groups.js';
import { addImport } from './commands/import.js';
import { addJobs } from './commands/jobs.js';
import { addLogs, type WithOffline } from './commands/logs.js';
import { addNameServers } from './commands/name-servers.js';
import { addProblems } from './commands/problems.js';
import { addProduce } from './commands/produce.js';
import type { Screen, WithNameServers } from './commands/registry-session.js';
import { addRunChart } from './commands/run-chart.js';
import { addRunHistory } from './commands/run-history.js';
import { addRunParts } from './commands/run-parts.js';
import { addRunCount, addRunSearch } from './commands/run-search.js';
import { addRunSteps } from './commands/run-steps.js';
import { addRuns } from './commands/runs.js';
import type { CommandContext, WithSession } from './commands/session.js';
import { addSessions } from './commands/sessions.js';
import { addTasks } from './commands/tasks.js';
import { addTokens } from './commands/tokens.js';
import { addTopics } from './commands/topics.js';

const defaultServer = '127.0.0.1:7400';

const epilogue = `
Examples:
  taskctl jobs put mail digest --processor send --cron '0 8 * * MON-FRI' --zone Europe/Berlin
  taskctl runs submit mail send --args '{"to":"me@example.org"}' --wait
  taskctl runs ls mail --state running --json
  taskctl runs search --label tenant=acme
  taskctl tasks ls mail
  taskctl dlq ls mail
  taskctl alarms ls
  taskctl artifacts put reports ./templates
  taskctl topics create orders --partitions 8
  taskctl produce orders '{"id":1}' --key customer-7
  taskctl consume orders --from-beginning --max 10
  taskctl logs -f --file 'error*.log'
  taskctl groups describe billing
  taskctl cluster health
  taskctl ns instances billing
  taskctl ns drain billing billing-1
  taskctl tokens add web --submit mail --expires 90d
  taskctl --server 127.0.0.1:7400,127.0.0.1:7402 nodes

Exit codes:
  0  done
  1  failed
  2  invalid flag or argument
  3  not found
  4  no server answers
  5  the server refused the request
  6  no answer in time: the request may or may not have been carried out
  7  with --wait or watch: the run did not succeed`;

/** The external dependencies of taskctl. Tests substitute their own implementations. */
export interface ControlWorld extends SecretSources, Pick<CommandContext, 'ask'> {
  readonly sink: Sink;
  /** The admin connection string from the local server's data folder, if present. */
  readonly adminString?: string | undefined;
  readonly nowMs: number;
  /** The lines of standard input, with their original bytes. */
  lines(): AsyncIterable<string | Uint8Array>;
  /** Connects to the cluster. Rejects if no server answers in time. The timeout is short, because a user is waiting. */
  connect(cluster: ClusterEntry): Promise<ControlClient>;
  /** Returns a client for the name servers. It connects only when the first request is made. */
  nameServers(cluster: ClusterEntry): NameServers;
  /** The terminal, for its width and for live views. Undefined if the output is not a terminal. */
  readonly screen?: Screen | undefined;
  /** The file system, for commands that work on local files and need no server. */
  readonly files: Files;
  /** Calls `callback` when the user stops the command. */
  onStop(callback: () => void): void;
}

interface GlobalFlags {
  readonly server?: string;
  readonly json?: true;
}

/** Runs one taskctl command and resolves with its exit code. All output goes to the sink. */
export async function control(argv: readonly string[], world: ControlWorld): Promise<ExitCode> {
  let exitCode: ExitCode = ExitCode.OK;
  const { sink } = world;
  const program = new Command('taskctl')
    .description('Manages a taskd cluster: jobs, runs, dead letters, topics, consumer groups, name servers and tokens.')
    .version(version)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => sink.out(text),
      writeErr: (text) => sink.err(text),
      // The error is printed where it is caught, because its code is known only there.
      outputError() {},
    })
    .option(
      '--server <host:port,...>',
      `a connection string (taskd://…), or name servers (env: TASKD_SERVER; default: ${defaultServer})`,
    )
    .option('--json', 'print one JSON document instead of a table')
    .addHelpText('after', epilogue);

  const { nowMs, onStop, screen, ask } = world;
  const newOutput = (): Output => new Output(sink, program.opts<GlobalFlags>().json === true, screen?.columns);
  const failed = (output: Output, error: unknown): ExitCode => {
    // A command can throw a usage error while it runs. Rethrow it to the handler at the end of `control`.
    if (error instanceof CommanderError || error instanceof InputError) throw error;
    output.failed(isTaskdError(error) ? error.codeName : 'INTERNAL', thrownMessage(error));
    return exitCodeOf(error);
  };
  const withSession: WithSession = async (command) => {
    const flags = program.opts<GlobalFlags>();
    const output = newOutput();
    const cluster = clusterOf(flags, world);
    let client: ControlClient | undefined;
    try {
      client = await world.connect(cluster);
      exitCode = (await command({ client, output, nowMs, onStop, ask })) ?? ExitCode.OK;
    } catch (error) {
      exitCode = failed(output, error);
    } finally {
      await client?.close();
    }
  };
  const withNameServers: WithNameServers = async (command) => {
    const output = newOutput();
    const names = world.nameServers(clusterOf(program.opts<GlobalFlags>(), world));
    // A live view clears the screen, which a dumb terminal does not support.
    const canvas = world.environment['TERM'] === 'dumb' ? undefined : screen;
    try {
      exitCode = (await command({ names, output, nowMs, screen: canvas, onStop })) ?? ExitCode.OK;
    } catch (error) {
      exitCode = failed(output, error);
    } finally {
      await names.close();
    }
  };
  const withOffline: WithOffline = async (command) => {
    const output = newOutput();
    try {
      exitCode = await command({ output, sink, files: world.files });
    } catch (error) {
      exitCode = failed(output, error);
    }
  };
  addJobs(program, withSession);
  const runs = addRuns(program, withSession);
  addRunParts(runs, withSession);
  addRunSteps(runs, withSession);
  addRunChart(runs, withSession);
  addRunHistory(runs, withSession);
  addRunSearch(runs, withSession);
  addRunCount(runs, withSession);
  addRunErase(runs, withSession);
  addTasks(program, withSession);
  addBudgets(program, withSession);
  addCalendars(program, withSession, withOffline);
  addDeadLetters(program, withSession);
  addProblems(program, withSession);
  addAlarms(program, withSession);
  addAudit(program, withSession);
  addArtifacts(program, withSession, world.environment);
  addTopics(program, withSession);
  addDelayed(program, withSession);
  addProduce(program, withSession, () => world.lines());
  addConsume(program, withSession);
  addFileLogs(program, withSession);
  addGroups(program, withSession);
  addCluster(program, withSession);
  const clusterCommand = addBrokers(program, withNameServers);
  addBackup(clusterCommand, withNameServers, world);
  addRestore(clusterCommand, withOffline, world, nowMs);
  addConnections(program, withNameServers);
  addApps(program, withSession);
  addNameServers(program, withNameServers);
  addTokens(program, withNameServers);
  addSessions(program, withNameServers);
  addLogs(program, withOffline);
  addImport(program, withSession, withOffline, nowMs);
  addExport(program, withSession);

  try {
    // Allow `--server` to be repeated. The last value wins, so that a user can override the one in a shell alias.
    checkFlags(program, argv, (option) => isGathering(option) || option.long === '--server');
    refuseEmpty(program);
    await program.parseAsync(argv as string[], { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) return ExitCode.OK;
      if (error.code !== 'commander.help') sink.err(`taskctl: ${usageError(error, argv)}\n`);
      return ExitCode.USAGE;
    }
    if (!(error instanceof InputError)) throw error;
    sink.err(`taskctl: ${withoutTokens(printable(error.message, ' '))}\n`);
    return ExitCode.USAGE;
  }
  return exitCode;
}

/** Returns Commander's error message as one line. Adds a remedy for some common mistakes. */
function usageError({ code, message }: CommanderError, argv: readonly string[]): string {
  const line = withoutTokens(printable(message.replace(/^error: /, '').trim(), ' '));
  if (code === 'commander.unknownCommand') return `${line}; see taskctl --help`;
  // Only the message says which option it is.
  if (code === 'commander.unknownOption' && /^[^']*'-[^-]/.test(line)) {
    return `${line}; if it is a name or a value, write it at the end, after "--"`;
  }
  if (code === 'commander.excessArguments' || code === 'commander.missingMandatoryOptionValue') {
    const flag = argv
      .map((word) => /^[\u2010-\u2015\u2212\uff0d]{1,2}-?([a-z][a-z-]+)(?:=|$)/.exec(word))
      .find(Boolean);
    if (flag) return `${flag[0].replace('=', '')} begins with a typographic dash: write --${flag[1]}`;
  }
  if (code === 'commander.excessArguments') return `${line} Put quotes around values with spaces or * in them.`;
  return line;
}

/**
 * Makes `command` and its subcommands reject empty values of flags and arguments. An empty value usually comes from an
 * unset shell variable. For example, `--cron "$CRON"` could remove a job's schedule by accident.
 *
 * A flag or argument may still be empty in these cases:
 * - Its name is `key` or `value`, like the key and value of a record.
 * - Its name is `group`, and it belongs to a `taskctl ns` command.
 * - Its default value is the empty string.
 */
function refuseEmpty(command: Command): void {
  const isServices = command.parent?.name() === 'ns';
  const options = command.options.filter((option) => !option.isBoolean() && !option.negate);
  for (const each of [...options, ...command.registeredArguments]) {
    const name = each.name();
    if (each.defaultValue === '' || name === 'key' || name === 'value' || (isServices && name === 'group')) continue;
    const parse = each.parseArg as ((text: string, before: unknown) => unknown) | undefined;
    each.argParser((text: string, before: unknown) => {
      if (text.trim() === '') throw new InvalidArgumentError(emptyProblem);
      return parse === undefined ? text : parse(text, before);
    });
  }
  for (const each of command.commands) refuseEmpty(each);
}

/**
 * Returns the cluster to connect to. Uses the first of these that is set: `--server`, TASKD_SERVER, the local server's
 * admin connection string, `defaultServer`.
 */
function clusterOf({ server }: GlobalFlags, { environment, adminString }: ControlWorld): ClusterEntry {
  const key = server === undefined ? 'TASKD_SERVER' : '--server';
  const given = server ?? environment['TASKD_SERVER'] ?? adminString ?? defaultServer;
  if (given.trim() === '') throw new InputError(`${key} is empty: unset it, or name a server`);
  const text = plainText(given);
  if (isConnectionString(text)) {
    const entry = parseConnectionString(text);
    if (typeof entry !== 'string') return entry;
    throw new InputError(`${key} is not a valid connection string: ${entry}; ${copyAll}`);
  }
  const servers = text.split(',').map((each) => {
    const address = parseAddress(each.trim());
    if (address !== undefined && address.port !== 0) return address;
    throw new InputError(
      `${key} is ${JSON.stringify(text)}: ` +
        (copyProblem(text) ??
          `it must be host:port, such as ${defaultServer}, or a comma-separated list of such addresses`),
    );
  });
  return { servers, credentials: undefined };
}
