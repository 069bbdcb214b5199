/** The processor `exec`: checks that the operator allows a run's command, executes it, and reports the outcome. */

import { isAbsolute } from 'node:path';
import { z } from 'zod';
import { withoutPrintedSecrets } from '../../base/credentials.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import { payloadText } from '../../model/payload.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Environment } from '../../runtime/process.js';
import type { User } from '../../text/accounts.js';
import { AttemptContext } from '../../worker/attempts/attempt.js';
import { handBackReport, ReportedFailure } from '../../worker/attempts/report.js';
import type { AttemptStopped } from '../../worker/attempts/run-error.js';
import type { BytesProcessor, TaskContext } from '../../worker/processors/processor.js';
import {
  checkArguments,
  checkFields,
  failure,
  finalFailure,
  fitted,
  must,
  parseRunArguments,
  unfitWorker,
} from '../run-arguments.js';
import { upstreamFires } from '../upstream-fires.js';
import type { AllowedCommands } from './allowed-commands.js';
import type { LastOutput, OutputLines } from './command-output.js';
import { type CommandEnd, type Ended, leftoverGraceMs, outputBytesMax } from './execute.js';
import { Guard, type GuardLost } from './guard.js';

export interface ExecSettings {
  readonly app: string;
  readonly commands: AllowedCommands;
  /** The system users that commands may run as. The first one is the default. */
  readonly users: readonly User[];
  /** The variables that each command gets. */
  readonly env: Environment;
  /** The names of the variables that a run may set. A name that ends with `*` allows all names with that prefix. */
  readonly allowedEnv: readonly string[];
}

export const variableName: RegExp = /^[A-Za-z_]\w*$/;

const text = z.string(must('text')).refine((value) => !value.includes('\0'), 'must not contain a NUL character');
/** Text, or an integer. Other numbers are refused, because their spelling could change: 1.10 would become 1.1. */
const word = z.union([text, z.int().transform(String)], must('text or a whole number: put quotes around it'));
const exitCodes = z.array(
  z.int(must('an exit code')).min(0, must('0 to 255')).max(255, must('0 to 255')),
  must('a list of exit codes'),
);
const schema = z.strictObject({
  command: text.min(1, must('a path or a name')).max(4_096, must('at most 4,096 characters long')),
  args: z.array(word, must('a list, with one entry for each argument')).default([]),
  env: z.record(z.string(), word, must('an object of variables')).default({}),
  cwd: text.refine(isAbsolute, 'must be an absolute path').optional(),
  user: text.optional(),
  input: z.string(must('text')).default(''),
  success: exitCodes.default([0]),
  retry: exitCodes.optional(),
});
type Arguments = z.output<typeof schema>;

/**
 * Maximum size of stdout, and of stderr, in a run's result. Together with the result's field `notes`, the two must fit
 * into `runArgumentsBytesMax`.
 */
const streamBytesMax = runArgumentsBytesMax / 2 - 1_024;
const logSources = {
  stdout: taskd.LogSource.LOG_SOURCE_STDOUT,
  stderr: taskd.LogSource.LOG_SOURCE_STDERR,
  cut: taskd.LogSource.LOG_SOURCE_CUT,
};

export class ExecProcessor implements BytesProcessor {
  readonly bytes = true;
  readonly #settings: ExecSettings;
  readonly #guards: readonly Guard[];
  /** The commands in progress. Maps the controller that stops a command to the promise of its end. */
  readonly #running = new Map<AbortController, Promise<unknown>>();
  #isClosed = false;

  constructor(settings: ExecSettings) {
    this.#settings = settings;
    this.#guards = settings.users.map((user) => new Guard(user));
  }

  readonly run = async (bytes: Uint8Array, context: TaskContext): Promise<unknown> => {
    const given = parseRunArguments(payloadText(bytes), ['args', 'env']);
    const args = checkArguments(schema, given, '{"command":"backup.sh","args":["--full"]}');
    const path = this.#settings.commands.find(args.command);
    const guard = this.#guardOf(args.user);
    const spec = {
      path,
      args: args.args,
      env: this.#envOf(args, guard.user, context),
      cwd: args.cwd,
      input: args.input,
    };
    const log = ({ source, text }: OutputLines): void =>
      AttemptContext.attemptOf(context).write({ source: logSources[source], text, cut: source === 'cut' ? 1 : 0 });
    const stop = new AbortController();
    context.signal.addEventListener('abort', () => stop.abort());
    if (this.#isClosed) throw abandoned(path);
    const ending = guard.run(spec, log, stop.signal);
    this.#running.set(stop, ending);
    const end = await ending.finally(() => this.#running.delete(stop));
    if (this.#isClosed && end.kind !== 'exited') throw abandoned(path);
    return resultOf(end, path, guard.user, args, context);
  };

  /** Ends the commands that still run. Their runs are handed back. */
  readonly close = async (): Promise<void> => {
    this.#isClosed = true;
    for (const stop of this.#running.keys()) stop.abort();
    await Promise.allSettled(this.#running.values());
    for (const guard of this.#guards) guard.close();
  };

  #guardOf(name: string | undefined): Guard {
    const guard = this.#guards.find(({ user }) => name === undefined || user.name === name);
    if (guard !== undefined) return guard;
    const names = this.#guards.map(({ user }) => user.name).join(', ');
    throw unfitWorker(
      `the user ${JSON.stringify(name)} is not allowed on this worker, which allows ${names}. Correct it, or add it to the worker's --allow-user.`,
    );
  }

  #envOf({ env }: Arguments, user: User, context: TaskContext): Record<string, string> {
    const { allowedEnv, app } = this.#settings;
    for (const name of Object.keys(env)) {
      const matches = (each: string): boolean =>
        each.endsWith('*') ? name.startsWith(each.slice(0, -1)) : name === each;
      if (variableName.test(name) && allowedEnv.some(matches)) continue;
      throw unfitWorker(
        `the variable ${JSON.stringify(name)} is not allowed on this worker. Set it in the script, or add it to the worker's --allow-env.`,
      );
    }
    const { runId, attempt, leaseToken, job, fireMs, part, key, traceparent } = context;
    const after = upstreamFires(context);
    const all = {
      ...{ HOME: user.home, USER: user.name, LOGNAME: user.name },
      ...this.#settings.env,
      ...env,
      ...{ RUN_APP: app, RUN_ID: runId, RUN_ATTEMPT: attempt, RUN_LEASE_TOKEN: leaseToken, RUN_JOB: job || undefined },
      ...{ RUN_KEY: key?.replaceAll('\0', ''), RUN_PART: part?.index, RUN_PARTS: part?.total },
      RUN_FIRE_TIME: fireMs === undefined ? undefined : new Date(fireMs).toISOString(),
      ...{ RUN_AFTER: after?.byJob, RUN_AFTER_FIRE_TIME: after?.newest },
      TRACEPARENT: traceparent || undefined,
    };
    return Object.fromEntries(
      Object.entries(all).flatMap(([name, value]) => (value === undefined ? [] : [[name, `${value}`]])),
    );
  }
}

function abandoned(path: string): Error {
  return new ReportedFailure(handBackReport(`${path} was ended: its worker stopped`));
}

/** Returns the run's result, or throws its failure. */
function resultOf(
  end: CommandEnd | GuardLost,
  path: string,
  user: User,
  args: Arguments,
  context: TaskContext,
): unknown {
  if (end.kind === 'guard-lost') throw failure(`${path} was ended, because the worker's guard process ${end.problem}`);
  if (end.kind === 'not-started') {
    throw (end.isTemporary ? failure : unfitWorker)(`${path} could not start as ${user.name}: ${end.problem}`);
  }
  const { kind, code, output } = end;
  const explained = (problem: string): string => withOutput(`${path} ${problem}`, output);
  if (kind === 'stopped') throw failure(explained(`was ended: ${(context.signal.reason as AttemptStopped).message}`));
  if (kind === 'flooded') {
    const limit = `${outputBytesMax / 1024 ** 3} GiB`;
    throw finalFailure(explained(`was ended, because it printed more than ${limit}: redirect its output to a file`));
  }
  const isSuccess = code !== null && args.success.includes(code);
  if (isSuccess && end.leftovers === '') {
    const { notes } = output;
    // Standard output is the command's value, which others may need as it is.
    const [stdout, stderr] = [output.stdout, withoutPrintedSecrets(output.stderr)].map((text) =>
      fitted(text, streamBytesMax, 'end'),
    );
    return { exitCode: code, stdout, stderr, ...(notes.length === 0 ? {} : { notes }) };
  }
  // A command that has succeeded but left processes behind has done its work, which a retry would repeat.
  const isRetried = !isSuccess && (code === null || (args.retry?.includes(code) ?? true));
  throw (isRetried ? failure : finalFailure)(explained(endText(end)));
}

function endText({ code, signal, leftovers }: Ended): string {
  const end = code === null ? `was killed by ${signal}` : `exited with ${code}`;
  if (leftovers === '') return end;
  const remedy = 'let the script wait for its children, or start a daemon with setsid';
  return `${end}, but ${leftovers} still ran ${leftoverGraceMs / 1_000} s later and had to be ended: ${remedy}`;
}

/**
 * Builds an error text from `problem` and the command's last lines of output. Standard error usually shows the cause of
 * a failure, so it comes last and may have more lines than standard output.
 */
function withOutput(problem: string, { stdout, stderr, notes }: LastOutput): string {
  const last = (text: string, lines: number): string =>
    text
      .trimEnd()
      .split('\n')
      .slice(-lines)
      .join('\n')
      .slice(-100 * lines);
  const parts = [[problem, ...notes].join('; '), last(stdout, stderr.trim() === '' ? 20 : 5), last(stderr, 20)];
  return parts.filter((part) => part !== '').join('\n');
}

/** Returns what is wrong with these arguments of a run, or undefined. */
export function argumentsProblem(given: unknown): string | undefined {
  const checked = checkFields(schema, given);
  return typeof checked === 'string' ? checked : undefined;
}
