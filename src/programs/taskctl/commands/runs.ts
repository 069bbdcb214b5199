import { Argument, type Command } from 'commander';
import { runJson } from '../../../admin/operations/runs.js';
import { errorLine } from '../../../base/error-text.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import type { Debounce } from '../../../model/debounce.js';
import { aheadMsMax } from '../../../model/job-definition.js';
import { debounceMsMax } from '../../../model/policy-rules.js';
import type { Run, RunState, Submitted } from '../../../model/run.js';
import { runStates } from '../../../model/run.js';
import { submissionOverlap } from '../../../model/setting-catalogue.js';
import { parseInstant } from '../../../text/instants.js';
import { clientOptions, labelsText, parseKey, settingNames, shownSettings } from '../../../text/job-settings.js';
import { parseArguments, shownValue } from '../../../text/json.js';
import type { Column } from '../../../text/output.js';
import { duration, parseCount, parseDuration, parseDurationTo, parseRunId } from '../../../text/quantities.js';
import { distance, isoInstant, pastDistance, shownInstant } from '../../../text/shown-instants.js';
import { parseChoice } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { appName, jobNames, processorName } from '../new-names.js';
import { applyInBulk, type BulkFlags, selectRuns } from './bulk.js';
import { addRunFilter, parseStates, type RunFilterFlags } from './run-filter.js';
import { addRunLogs } from './run-logs.js';
import type { CommandContext, WithSession } from './session.js';
import { addSettingFlags, withFlagNames } from './setting-flags.js';
import { addSubmitMany } from './submit-many.js';

interface SubmitFlags {
  readonly args?: Uint8Array;
  readonly at?: number;
  readonly after?: number;
  readonly debounceKey?: string;
  readonly debounceDelay?: number;
  readonly debounceMaxDelay?: number;
  readonly overlap?: (typeof submissionOverlap.choices)[number];
  readonly idempotencyKey?: string;
  readonly wait?: number | true;
}

interface KeyFlags {
  readonly app?: string;
  readonly idempotencyKey?: string;
}

interface ListFlags {
  readonly state?: RunState[];
  readonly job?: string;
  readonly limit: number;
}

/** Adds the `runs` command to `program`, and returns the new command. */
export function addRuns(program: Command, withSession: WithSession): Command {
  const runs = program
    .command('runs')
    .description('submit, find, show, signal, cancel and erase runs, and show their logs and steps');

  const submit = runs
    .command('submit <app> <processor>')
    .description('submit a run; returns once it is on disk')
    .option('--args <json>', argumentsHelp, parseArguments)
    .option(
      '--at <instant>',
      'earliest start, such as 2030-01-31T08:00:00Z; without Z or an offset it is local time',
      parseInstant,
    )
    .option('--after <duration>', 'start after this delay, such as 90s', parseDurationTo(aheadMsMax))
    .option(
      '--debounce-key <key>',
      'merge the submissions with this key into one run with the last arguments',
      parseKey,
    )
    .option(
      '--debounce-delay <duration>',
      'start when the key has been quiet for this long',
      parseDurationTo(debounceMsMax),
    )
    .option(
      '--debounce-max-delay <duration>',
      'but at most this long after the first submission',
      parseDurationTo(debounceMsMax),
    )
    .option(
      '--overlap <name>',
      `${submissionOverlap.help}: ${submissionOverlap.choices.join(' or ')}`,
      parseChoice(submissionOverlap.choices),
    )
    .option('--wait [duration]', 'wait until the run has ended, at most this long (default: 60s)', parseDuration);
  addSettingFlags(submit, settingNames('run'))
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs submit mail send --args '{"to":"me@example.org"}'
  taskctl runs submit mail send --after 10m --label tenant=acme
  taskctl runs submit reports build --at 2030-01-31T08:00:00Z --attempts 5 --delays 10s,1m
  taskctl runs submit mail send --args @message.json --wait 30s    exit code 7 unless it succeeds
  taskctl runs submit shop charge --key customer-7 --concurrency 1 --idempotency-key order-17
  taskctl runs submit shop reindex --args 7 --debounce-key product-7 --debounce-delay 2s
  taskctl runs submit chat answer --key thread-7 --ordered --uses requests=1 --uses tokens=1200
  taskctl runs submit chat suggest --key thread-7 --overlap cancel-previous
  taskctl runs submit shop clear-cache --broadcast

--concurrency, --rate, --share and --ordered apply to the runs with the same --key.`,
    )
    .action(async (app: string, processor: string, flags: SubmitFlags, command: Command) => {
      if (flags.at !== undefined && flags.after !== undefined) {
        command.error('error: --at and --after both set the start time; give only one of them');
      }
      const debounce = debounceOf(flags, command);
      await withSession(async (session) => {
        const { client, output, nowMs } = session;
        const { at } = flags;
        const name = await appName(client, app);
        const submission = {
          processor: await processorName(client, name, processor),
          ...(flags.args === undefined ? {} : { arguments: flags.args }),
          ...(at === undefined ? {} : { runAtMs: at }),
          ...(flags.after === undefined ? {} : { delayMs: flags.after }),
          ...(debounce && { debounce }),
          ...(flags.overlap && { overlap: flags.overlap }),
          ...clientOptions(flags, settingNames('run')),
        };
        const run = await withFlagNames(client.runs.submit(name, { ...submission, byHand: true }));
        if (at !== undefined && !run.isDuplicate) output.understood(`due ${shownInstant(at, nowMs)}`);
        return showSubmitted(session, run, flags.wait, duplicateCauseOf(flags));
      });
    });

  addSubmitMany(runs, withSession);

  runs
    .command('ls <app>')
    .description('list the runs of an app, newest first')
    .option('--state <list>', `only runs in these states: ${runStates.join(', ')}`, parseStates(runStates))
    .option('--job <name>', 'only runs of this job')
    .option('--limit <n>', 'maximum number to list', parseCount(1, 10_000), 50)
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs ls mail
  taskctl runs ls mail --state running,retry_wait
  taskctl runs ls mail --job nightly --json | jq '.[].id'`,
    )
    .action((app: string, flags: ListFlags) =>
      withSession(async ({ client, output, nowMs }) => {
        const list = await client.runs.list(await appName(client, app), {
          limit: flags.limit,
          ...(flags.state === undefined ? {} : { states: flags.state }),
          ...(flags.job === undefined ? {} : { job: (await jobNames(client, app, flags.job))[1] }),
        });
        output.list(list, runColumns(nowMs, list), runJson, `no matching runs in ${app}`);
        output.noteLimit(list.length, flags.limit);
        return undefined;
      }),
    );

  runs
    .command('get')
    .addArgument(runIdArgument('[id]'))
    .description('show all details of a run')
    .option('--app <name>', 'with --idempotency-key: the app of the run')
    .option('--idempotency-key <key>', 'the run that has this key, instead of an id', parseKey)
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl runs get 3:1742\n  taskctl runs get --app shop --idempotency-key order-17',
    )
    .action((id: string | undefined, flags: KeyFlags, command: Command) => {
      if (Object.keys(flags).length !== (id === undefined ? 2 : 0)) {
        command.error('error: give either the id of a run, or --app and --idempotency-key');
      }
      return withSession(async (session) => {
        const { client, output, nowMs } = session;
        const run = id === undefined ? await runWithKey(session, flags) : await client.runs.get(id);
        output.one(output.isJson ? runJson(run) : runFields(run, nowMs));
        return undefined;
      });
    });

  addRetryNow(runs, withSession);
  addCatchUp(runs, withSession);
  addRunLogs(runs, withSession);
  addCancel(runs, withSession);
  return runs;
}

function addRetryNow(runs: Command, withSession: WithSession): void {
  const retry = runs
    .command('retry-now')
    .addArgument(runIdArgument('[id]'))
    .description('end the wait of a run that is delayed, or of runs that wait for a retry, also of a step or an undo')
    .option('--app <name>', 'all runs of this app that wait for a retry and match the filters, instead of an id');
  addRunFilter(retry, ['RETRY_WAIT', 'SCHEDULED', 'CANCELLING'], '--app')
    .option('--dry-run', 'with --app: only list the runs')
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl runs retry-now 3:1742\n  taskctl runs retry-now --app mail --failure 9f2c41d07be3',
    )
    .action((id: string | undefined, flags: { readonly app?: string } & RunFilterFlags & BulkFlags) => {
      if (id === undefined ? flags.app === undefined : Object.keys(flags).length > 0) {
        retry.error('error: give either the id of a run, or --app with filters');
      }
      return withSession(async (session) => {
        if (id === undefined) {
          const selection = await selectRuns(session, flags.app!, 'retry', flags);
          return applyInBulk(session, selection, { noun: 'run', done: 'retried', isDestructive: false }, flags);
        }
        await session.client.runs.retryNow(id);
        session.output.done(`${id} is due now`, { id });
        return undefined;
      });
    });
}

function addCatchUp(runs: Command, withSession: WithSession): void {
  const catchUp = runs
    .command('catch-up')
    .addArgument(runIdArgument('[id]'))
    .description("let flows go on whose code doesn't fit their steps; their new steps may repeat stored work")
    .option('--app <name>', 'all runs of this app that wait for fitting code and match the filters, instead of an id');
  addRunFilter(catchUp, ['SCHEDULED'], '--app')
    .option('--dry-run', 'with --app: only list the runs')
    .option('--yes', 'required with --app')
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl runs catch-up 3:1742\n  taskctl runs catch-up --app shop --processor order --yes',
    )
    .action((id: string | undefined, flags: { readonly app?: string } & RunFilterFlags & BulkFlags) => {
      if (id === undefined ? flags.app === undefined : Object.keys(flags).length > 0) {
        catchUp.error('error: give either the id of a run, or --app with filters');
      }
      return withSession(async (session) => {
        if (id === undefined) {
          const selection = await selectRuns(session, flags.app!, 'catchUp', flags);
          return applyInBulk(session, selection, { noun: 'run', done: 'let go on', isDestructive: true }, flags);
        }
        await session.client.runs.catchUp(id);
        session.output.done(`${id} goes on`, { id });
        return undefined;
      });
    });
}

const cancellable: readonly RunState[] = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'];

type CancelFlags = KeyFlags & RunFilterFlags & BulkFlags & { readonly force?: boolean; readonly freeKey?: true };

function addCancel(runs: Command, withSession: WithSession): void {
  const cancel = runs
    .command('cancel')
    .addArgument(runIdArgument('[id]'))
    .description('cancel runs: a waiting run never starts, and the signal of a running one is aborted')
    .option('--app <name>', 'all unfinished runs of this app that match the filters, instead of an id')
    .option('--idempotency-key <key>', 'with --app: the one run that has this key', parseKey)
    .option('--force', 'end the run without undoing its steps any further')
    .option('--no-force', 'let the run undo its steps first (the default)')
    .option('--free-key', 'free its idempotency key for a new run, also if it is already cancelled');
  addRunFilter(cancel, cancellable, '--app')
    .option('--dry-run', 'with --app: only list the runs')
    .option('--yes', 'confirm; required with --app, unless --idempotency-key is given')
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs cancel 3:1742
  taskctl runs cancel 3:1742 --force
  taskctl runs cancel --app shop --idempotency-key remind-order-17
  taskctl runs cancel --app mail --processor send --state ready --dry-run
  taskctl runs cancel --app mail --key customer-7 --yes`,
    )
    .action((id: string | undefined, { force, freeKey, ...flags }: CancelFlags) => {
      const { app, idempotencyKey, yes: _, ...others } = flags;
      if ((id === undefined) === (app === undefined) || (id !== undefined && idempotencyKey !== undefined)) {
        cancel.error('error: give either the id of a run, or --app with filters or --idempotency-key');
      }
      const isOne = (id ?? idempotencyKey) !== undefined;
      if (isOne && Object.keys(others).length > 0) {
        cancel.error('error: filters and --dry-run are for many runs; leave them out for an id or an idempotency key');
      }
      if (!isOne && (force || freeKey))
        cancel.error(`error: --${force ? 'force' : 'free-key'} is for one run: give its id or its idempotency key`);
      return withSession(async (session) => {
        if (!isOne) {
          const selection = await selectRuns(session, app!, 'cancel', flags);
          return applyInBulk(session, selection, { noun: 'run', done: 'cancelled', isDestructive: true }, flags);
        }
        const runId = id ?? (await runWithKey(session, flags)).id;
        await session.client.runs.cancel(runId, { force, freeKey });
        session.output.done(
          `${runId} ${freeKey ? 'is cancelled, and its idempotency key is free' : 'is being cancelled'}`,
          { id: runId },
        );
        return undefined;
      });
    });
}

async function runWithKey({ client }: CommandContext, { app, idempotencyKey }: KeyFlags): Promise<Run> {
  const run = await client.runs.withKey(await appName(client, app!), idempotencyKey!);
  if (run !== undefined) return run;
  const message = `no run in ${app} has the idempotency key "${idempotencyKey}": it was never used, or has expired`;
  throw new TaskdError(ErrorCode.NOT_FOUND, message);
}

function debounceOf(flags: SubmitFlags, command: Command): Debounce | undefined {
  const { debounceKey: key, debounceDelay: delayMs, debounceMaxDelay: maxDelayMs } = flags;
  if ((key ?? delayMs ?? maxDelayMs) === undefined) return undefined;
  if (key === undefined || delayMs === undefined) {
    return command.error('error: to debounce, give both --debounce-key and --debounce-delay');
  }
  if ((flags.at ?? flags.after) !== undefined) {
    command.error('error: --debounce-delay sets the start time; leave out --at and --after');
  }
  if (maxDelayMs !== undefined && maxDelayMs < delayMs) {
    command.error('error: --debounce-max-delay is less than --debounce-delay; raise it, or leave it out');
  }
  return { key, delayMs, maxDelayMs };
}

export const argumentsHelp = 'arguments for the processor: JSON, @FILE with JSON in it, or - for standard input';

const hasKey = 'has this idempotency key';

function duplicateCauseOf({ overlap, idempotencyKey }: SubmitFlags): string {
  if (overlap !== 'skip') return hasKey;
  return `has this --key and is unfinished${idempotencyKey === undefined ? '' : `, or ${hasKey}`}`;
}

/** After this long, `--wait` checks once whether the run is waiting for something, and if so prints what. */
const explainWaitMs = 2_000;

/**
 * Without `--wait`, prints the id of a submitted run. With `--wait`, waits until the run has ended and prints all its
 * details.
 */
export async function showSubmitted(
  { client, output, nowMs }: CommandContext,
  { id, isDuplicate, state }: Submitted,
  wait: number | true | undefined,
  duplicateCause: string = hasKey,
): Promise<ExitCode | undefined> {
  const duplicate = isDuplicate ? { isDuplicate, ...(state && { state }) } : {};
  if (isDuplicate) output.understood(`the earlier run ${id} ${duplicateCause}, so no new run was created`);
  if (state !== undefined) output.understood(`that run has ended as ${state}`);
  if (wait === undefined) {
    output.done(id, { id, ...duplicate });
    return undefined;
  }
  const startedMs = performance.now();
  const explain = ({ waitsFor }: Run): void => {
    if (waitsFor) output.understood(`run ${id} is stored, and waits for ${waitsFor}`);
  };
  // Ignore errors of `get`, because `result` below reports the same errors.
  const timer = setTimeout(() => client.runs.get(id).then(explain, () => {}), explainWaitMs);
  const run = await client.runs
    .result(id, wait === true ? 60_000 : wait)
    .catch((error: unknown) => {
      if (state === undefined || !isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
    })
    .finally(() => clearTimeout(timer));
  if (!run) output.done(id, { id, ...duplicate });
  else
    output.one(
      output.isJson ? { ...runJson(run), ...duplicate } : runFields(run, nowMs + performance.now() - startedMs),
    );
  return (run ? run.state : state) === 'SUCCEEDED' ? undefined : ExitCode.RUN_FAILED;
}

export function runIdArgument(name = '<id>'): Argument {
  return new Argument(name, "a run's id, such as 3:1742").argParser(parseRunId);
}

/** The column LABELS is there only if one of the `runs` has labels, or was erased. */
export function runColumns(nowMs: number, runs: readonly Run[]): Column<Run>[] {
  const labelsCell = ({ labels, isErased }: Run): string => (isErased ? '(erased)' : labels ? labelsText(labels) : '-');
  const awaitedCell = ({ awaitedSignals = [] }: Run): string => awaitedSignals.map(signalText).join(', ');
  return [
    ['ID', (run) => run.id],
    ['STATE', (run) => run.state],
    ['PROCESSOR', (run) => run.processor],
    ['JOB', (run) => run.job || '-'],
    ['TRIES', (run) => `${run.attempt}/${run.attemptsMax || '-'}`],
    ['DUE', (run) => distance(run.dueMs, nowMs)],
    ['TOOK', (run) => (run.endedMs === 0 || run.startedMs === 0 ? '-' : duration(run.endedMs - run.startedMs))],
    ['WORKER', (run) => run.workerId || '-'],
    ...(runs.some((run) => run.labels ?? run.isErased) ? [['LABELS', labelsCell, 'prose'] as const] : []),
    ...(runs.some((run) => run.awaitedSignals) ? [['WAITS FOR', awaitedCell, 'prose'] as const] : []),
    ['ERROR', (run) => shortError(run.error), 'prose'],
  ];
}

export const signalText = ({ name, about }: { readonly name: string; readonly about?: string }): string =>
  about === undefined ? name : `${name} about ${about}`;

/** A run in text output. */
export function runFields(run: Run, nowMs: number): Record<string, unknown> {
  const { part, parts, progress } = run;
  // These three have a form of their own below.
  const { attemptsMax: _attempts, delaysMs: _delays, timeoutMs: _timeout, ...others } = run.settings ?? {};
  const settings = shownSettings(others, nowMs);
  const past = (ms: number): string => (ms === 0 ? '' : `${isoInstant(ms)} (${pastDistance(ms, nowMs)})`);
  return {
    ...runJson(run),
    arguments: shownValue(run.arguments),
    result: shownValue(run.result),
    status: run.encodedStatus && shownValue(run.encodedStatus),
    ...{ argumentsBase64: '', argumentsTypes: '', resultTypes: '', statusTypes: '' },
    ...{ argumentsTypesAreOld: '', resultTypesAreOld: '', statusTypesAreOld: '' },
    waitReason: '',
    ordered: run.ordered && 'yes',
    uses: run.uses && labelsText(run.uses),
    labels: run.labels && labelsText(run.labels),
    ...{ isErased: '', erased: run.isErased && 'yes' },
    ...{ hasUndo: '', isUndoIncomplete: '' },
    undoing: run.isUndoIncomplete ? 'incomplete' : run.hasUndo && 'declared; only "runs cancel --force" skips it',
    tries: `${run.attempt} of ${run.attemptsMax}`,
    attempt: '',
    attemptsMax: '',
    ...{ delaysMs: '', delays: run.delaysMs?.map((ms) => duration(ms)).join(', ') ?? '' },
    ...{ timeoutMs: '', timeout: run.timeoutMs === undefined ? '' : duration(run.timeoutMs) },
    lost: run.lost || '',
    priority: run.priority || '',
    due:
      run.dueMs === 0
        ? ''
        : `${isoInstant(run.dueMs)} (${(run.startedMs > 0 && run.endedMs > 0 ? pastDistance : distance)(run.dueMs, nowMs)})`,
    created: past(run.createdMs),
    started: past(run.startedMs),
    ended: past(run.endedMs),
    fire: run.fireMs === undefined ? '' : shownInstant(run.fireMs, nowMs),
    part: part && `index ${part.index} of ${part.total} parts of run ${part.parent}`,
    ...{ settings: '', taskSettings: '', ...settings },
    progress: progress === undefined ? '' : `${Math.floor(progress * 100)} %`,
    parts: parts ? `${parts.total}: ${parts.succeeded} succeeded, ${parts.failed} failed` : settings['parts'],
    after: Object.entries(run.after ?? {})
      .map(([job, id]) => `${job} (run ${id})`)
      .join(', '),
  };
}

function shortError(text: string): string {
  const line = errorLine(text);
  return line.length > 60 ? `${line.slice(0, 59)}…` : line;
}
