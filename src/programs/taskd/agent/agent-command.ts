/** The command `taskd agent`: its flags, its start and its stop. */
import { existsSync, statSync } from 'node:fs';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { Command, Option } from 'commander';
import { AdminServer } from '../../../admin/admin-server.js';
import { MetricSet } from '../../../base/counters.js';
import type { Logger } from '../../../base/logger.js';
import { type ClientNetwork, connect } from '../../../client/client-network.js';
import { FileError } from '../../../runtime/files.js';
import { nodeRuntime } from '../../../runtime/node/node-runtime.js';
import { withSlashes } from '../../../runtime/node/slashes.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { InputError } from '../../../text/input-error.js';
import { parsePath } from '../../../text/paths.js';
import { parseRegExp } from '../../../text/regexp.js';
import { ExitCode } from '../../exit-codes.js';
import { gathering } from '../../flag-rules.js';
import { absolutePattern, exclusionTest, listedPatterns, selectionOf } from '../../patterns.js';
import { adminPortOption, type ClientFlags, parseCommand, serverOption } from '../client-flags.js';
import { exitCodeAfter, Failure } from '../failures.js';
import { openLog } from '../logs.js';
import { Agent } from './agent.js';
import { AgentState, StateError } from './agent-state.js';

const epilogue = `
Put quotes around patterns, so that the agent also finds files that are created later.
Match only the files that are being written. The agent finds their rotated and compressed copies by itself.

--exclude applies to rotated files too. "private" leaves out files of that name, and folders of that name below
the folder that all patterns begin with. "debug*" matches only files, and "debug*/" matches folders.
--record-start has the syntax of JavaScript with the flag u: write \\d, not [[:digit:]], and - or :, not \\- or \\:.

Examples:
  taskd agent '/var/log/shop/*.log'
  taskd agent '/srv/**/app.log' --topic app-logs --record-start '^\\d{4}-' --data /var/lib/taskd-agent
  taskctl logs -f

Exit codes: 0 stopped normally, 1 failed, 2 invalid flag, 5 the server refuses the token or the topic,
8 data folder unusable, 9 admin port unusable.`;

interface Flags extends ClientFlags {
  readonly topic: string;
  readonly data: string;
  readonly exclude?: string[];
  readonly from: 'beginning' | 'end';
  readonly recordStart?: RegExp;
  readonly oldFolder?: string;
  readonly host?: string;
}

/** Runs the command and returns its exit code. `argv` holds the words after `agent`. */
export function agent(argv: readonly string[]): Promise<number> {
  return exitCodeAfter('agent', () => {
    const command = parse(argv);
    return follow(command.processedArgs[0] as string[], command.opts<Flags>());
  });
}

function parse(argv: readonly string[]): Command {
  const patterns = (text: string, before: string[] = []): string[] => [...before, parsePath(text)];
  const command = new Command('taskd agent')
    .description('Copies the lines of log files into a topic exactly once, even across log rotations and restarts.')
    .argument('<patterns...>', 'paths of log files, with * ? [a-z] {a,b}, and ** for any number of folders', patterns)
    .option('--topic <name>', 'the topic for the lines', 'logs')
    .addOption(serverOption())
    .option('--data <folder>', 'where the agent saves how far it has read each file', parsePath, './taskd-agent')
    .option(
      '--exclude <pattern>',
      'leave these files or folders out; may be repeated, or a list such as a,b',
      gathering((text: string, before: string[] = []) => [...before, ...parseExcluded(text)]),
    )
    .addOption(
      new Option('--from <where>', 'where to begin in the files that exist at the very first start')
        .choices(['beginning', 'end'])
        .default('beginning'),
    )
    .option(
      '--record-start <regexp>',
      'matches the first line of a record; other lines, such as a stack trace, join the previous record',
      parseRegExp,
    )
    .option('--old-folder <folder>', "where rotated files are moved, like logrotate's olddir", parseSlashed)
    .option('--host <name>', "the name of this machine in the records (default: the system's host name)", parseHost)
    .addOption(adminPortOption('/metrics'));
  return parseCommand(command, 'agent', epilogue, argv);
}

const parseSlashed = (text: string): string => withSlashes(parsePath(text));

function parseExcluded(text: string): string[] {
  const path = parseSlashed(text);
  return existsSync(path) ? [path] : listedPatterns(withSlashes(text)).map(parseSlashed);
}

function parseHost(text: string): string {
  if (/^[^\s/]{1,255}$/.test(text)) return text;
  throw new InputError('give 1 to 255 characters, without spaces and slashes.');
}

async function follow(given: readonly string[], flags: Flags): Promise<void> {
  const folder = resolve(flags.data);
  const [directory] = given.filter((path) => isFolder(path));
  if (directory !== undefined) {
    throw new Failure(
      ExitCode.USAGE,
      `${directory} is a folder: name its files, as in '${directory.replace(/\/$/, '')}/*.log'`,
    );
  }
  const absolute = (pattern: string): string => absolutePattern(pattern, process.cwd());
  const excluded = (flags.exclude ?? []).map((each) => (/^\.\.?\//.test(each) ? absolute(each) : each));
  const isExcluded = exclusionTest(excluded, given.map(absolute));
  const selection = selectionOf(
    given.map(absolute),
    (path) => path.startsWith(`${withSlashes(folder)}/`) || isExcluded(path),
  );
  const logger: Logger = openLog(flags);
  const runtime = nodeRuntime(logger);
  const { host = hostname() } = flags;
  const network: ClientNetwork = connect({
    runtime,
    clientId: `agent-${host}`.slice(0, 100),
    ...(flags.server === undefined ? {} : { servers: flags.server }),
  });
  const metrics = new MetricSet();
  const admin =
    flags.adminPort === 0
      ? undefined
      : new AdminServer(metrics, () => ({ status: 'ready', roles: { agent: 'ready' } }));
  const state = await openState(runtime, folder);
  try {
    await admin?.listen({ host: '127.0.0.1', port: flags.adminPort }).catch((error: Error) => {
      throw new Failure(
        ExitCode.ADDRESS,
        `the admin port can't be used (${error.message}): choose another --admin-port`,
      );
    });
    const running = new Agent(runtime, network.brokerNetwork().topics, state, {
      selection: { ...selection, oldFolder: flags.oldFolder?.replace(/(?<=.)\/+$/, '') },
      recordStart: flags.recordStart,
      fromEnd: flags.from === 'end',
      topic: flags.topic,
      host,
    });
    running.registerMetrics(metrics);
    // Remove the handlers at the first signal, so that a second signal kills the process. Killing it loses no lines.
    const stop = (): void => {
      process.off('SIGINT', stop).off('SIGTERM', stop);
      running.stop();
    };
    process.on('SIGINT', stop).on('SIGTERM', stop);
    await running.run();
  } finally {
    admin?.close();
    await network.close();
    await state.close();
  }
}

function isFolder(path: string): boolean {
  try {
    return statSync(path).isDirectory();
  } catch {
    return false;
  }
}

function openState({ files }: Runtime, folder: string): Promise<AgentState> {
  return AgentState.open(files, folder).catch((error: unknown) => {
    const fail = (why: string): never => {
      throw new Failure(ExitCode.DATA, `the folder ${folder} can't be used: ${why}`);
    };
    if (error instanceof StateError) {
      fail(
        `${error.message}. Give a new folder with --data. The agent then reads all files again; add --from end to read only new lines`,
      );
    }
    if (!(error instanceof FileError)) throw error;
    return fail(
      `${error.code === 'LOCKED' ? 'another process uses it' : error.message}. Give another folder with --data`,
    );
  });
}
