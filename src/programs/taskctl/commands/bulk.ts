/** Shared code for commands that act on many jobs or runs: filters, counting, confirmation, progress and Ctrl-C. */
import type { Command } from 'commander';
import type { BulkProgress, RunAction, Selection } from '../../../client/jobs/bulk.js';
import type { RunState } from '../../../model/run.js';
import { parseKey } from '../../../text/job-settings.js';
import type { Output } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { shownInstant } from '../../../text/shown-instants.js';
import { ExitCode } from '../../exit-codes.js';
import { appName, jobNames } from '../new-names.js';
import type { CommandContext } from './session.js';

export interface BulkFlags {
  readonly dryRun?: true;
  readonly yes?: true;
}

export interface RunFilterFlags {
  readonly state?: RunState[];
  readonly job?: string;
  readonly processor?: string;
  readonly key?: string;
  readonly failure?: string;
  readonly since?: number;
  readonly until?: number;
}

/** Describes an action on many jobs or runs. */
export interface BulkAction {
  /** What the action applies to, for messages: for example `job`. */
  readonly noun: string;
  /** The action's past participle, for messages: for example `paused`. */
  readonly done: string;
  /** True if the action can't be undone, and therefore needs --yes. */
  readonly isDestructive: boolean;
}

/**
 * Adds the filters --job, --processor and --key. `flag` is the option that makes the command act on many runs, such as
 * `--all`. It appears in each filter's help text, as in "with --all: only runs of this job".
 */
export function addRunFilter(command: Command, flag: string): Command {
  return command
    .option('--job <name>', `with ${flag}: only runs of this job`)
    .option('--processor <name>', `with ${flag}: only runs of this processor`)
    .option('--key <key>', `with ${flag}: only runs with this key`, parseKey);
}

/** Finds the runs that match the flags. Also prints how taskctl interpreted the times. */
export async function selectRuns(
  { client, output, nowMs }: CommandContext,
  app: string,
  action: RunAction,
  { state, job, processor, key, failure, since, until }: RunFilterFlags,
): Promise<Selection> {
  if (since !== undefined) output.understood(`created since ${shownInstant(since, nowMs)}`);
  if (until !== undefined) output.understood(`created before ${shownInstant(until, nowMs)}`);
  return client.bulk.runs(await appName(client, app), action, {
    ...(state === undefined ? {} : { states: state }),
    ...(job === undefined ? {} : { job: (await jobNames(client, app, job))[1] }),
    ...(processor === undefined ? {} : { processor }),
    ...(key === undefined ? {} : { key }),
    ...(failure === undefined ? {} : { failure }),
    ...(since === undefined ? {} : { sinceMs: since }),
    ...(until === undefined ? {} : { untilMs: until }),
  });
}

/** Refuses an action that can't be undone, because --yes is missing. `effect` says what the action would do. */
export function unconfirmed(output: Output, effect: string): ExitCode {
  output.failed('INVALID', `${effect}; this can't be undone, so nothing was changed: add --yes to do it`);
  return ExitCode.USAGE;
}

/** Returns a signal that Ctrl-C aborts. */
export function stopSignal({ onStop }: CommandContext): AbortSignal {
  const controller = new AbortController();
  onStop(() => controller.abort());
  return controller.signal;
}

function progressText({ total, done, skipped }: BulkProgress, action: BulkAction): string {
  return `${done} of ${counted(total, action.noun)} ${action.done}${skipped === 0 ? '' : `, ${skipped} skipped`}`;
}

/** Returns a function that prints the progress to standard error, at most once a second. */
export function progressPrinter(output: Output, action: BulkAction): (progress: BulkProgress) => void {
  let nextMs = 0;
  return (progress) => {
    if (progress.done + progress.skipped === progress.total || performance.now() < nextMs) return;
    nextMs = performance.now() + 1_000;
    output.understood(progressText(progress, action));
  };
}

export function noteStopped(output: Output, progress: BulkProgress, action: BulkAction): void {
  output.note(`stopped with ${progressText(progress, action)}: repeat the command for the rest`);
}

/** Prints the size of the selection, and applies the action. Returns `ExitCode.FAILED` if Ctrl-C stops it early. */
export async function applyInBulk(
  session: CommandContext,
  { ids, apply }: Selection,
  action: BulkAction,
  flags: BulkFlags,
): Promise<ExitCode> {
  const { output } = session;
  const size = counted(ids.length, action.noun);
  if (flags.dryRun) {
    output.lines(ids, `no matching ${action.noun}s`);
    if (ids.length > 0) output.understood(`${size} would be ${action.done}`);
    return ExitCode.OK;
  }
  if (action.isDestructive && !flags.yes && ids.length > 0) {
    return unconfirmed(output, `${size} would be ${action.done} (--dry-run lists them)`);
  }
  output.understood(`${size} to be ${action.done}`);
  const print = progressPrinter(output, action);
  let progress: BulkProgress = { total: ids.length, done: 0, skipped: 0 };
  const onProgress = (now: BulkProgress): void => {
    progress = now;
    print(now);
  };
  try {
    await apply({ signal: stopSignal(session), onProgress });
  } finally {
    if (progress.done + progress.skipped < progress.total) noteStopped(output, progress, action);
  }
  output.done(progressText(progress, action), { ...progress });
  return progress.done + progress.skipped < progress.total ? ExitCode.FAILED : ExitCode.OK;
}
