/** Shared code for commands that act on many jobs or runs: filters, counting, confirmation, progress and Ctrl-C. */
import type { Command } from 'commander';
import { definedFields } from '../../../base/options.js';
import type { BulkProgress, RunAction, RunSelector, Selection } from '../../../client/jobs/bulk.js';
import type { Labels } from '../../../model/labels.js';
import type { RunState } from '../../../model/run.js';
import { parseKey, parseLabel } from '../../../text/job-settings.js';
import { type Output, printable } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { shownInstant } from '../../../text/shown-instants.js';
import { plainText } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { gathering } from '../../flag-rules.js';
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
  readonly label?: Labels;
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
  /** An erasure also hits the children of the selected runs. At a terminal, it asks instead of needing --yes. */
  readonly isErasure?: true;
}

/**
 * Adds the filters --job, --processor, --key and --label. `flag` is the option that makes the command act on many runs,
 * such as `--all`. It appears in each filter's help text, as in "with --all: only runs of this job".
 */
export function addRunFilter(command: Command, flag?: string): Command {
  const only = flag === undefined ? 'only runs' : `with ${flag}: only runs`;
  return command
    .option('--job <name>', `${only} of this job`)
    .option('--processor <name>', `${only} of this processor`)
    .option('--key <key>', `${only} with this key`, parseKey)
    .option('--label <name=value>', `${only} with this label; may be repeated`, gathering(parseLabel));
}

/** Converts the flags to conditions of the client library. Also prints how taskctl interpreted the times. */
export async function runSelector(
  { client, output, nowMs }: CommandContext,
  app: string | undefined,
  { state, job, processor, key, label, failure, since, until }: RunFilterFlags,
): Promise<RunSelector> {
  if (since !== undefined) output.understood(`created since ${shownInstant(since, nowMs)}`);
  if (until !== undefined) output.understood(`created before ${shownInstant(until, nowMs)}`);
  return definedFields({
    job: job === undefined || app === undefined ? job : (await jobNames(client, app, job))[1],
    ...{ states: state, processor, key, labels: label, failure, sinceMs: since, untilMs: until },
  });
}

/** Finds the runs that match the flags. */
export async function selectRuns(
  session: CommandContext,
  app: string,
  action: RunAction,
  flags: RunFilterFlags,
): Promise<Selection> {
  const selector = await runSelector(session, app, flags);
  return session.client.bulk.runs(await appName(session.client, app), action, selector);
}

/** Refuses an action that can't be undone, because --yes is missing. `effect` says what the action would do. */
export function unconfirmed(output: Output, effect: string): ExitCode {
  output.failed('INVALID', `${effect}; this can't be undone, so nothing was changed: add --yes to do it`);
  return ExitCode.USAGE;
}

/** Asks whether `effect` should happen. Without a terminal, or without a yes, prints a refusal and returns false. */
export async function confirmErasure({ output, ask }: CommandContext, effect: string): Promise<boolean> {
  const answer = await ask?.(`${printable(effect, ' ')}. This can't be undone. Continue? [y/N] `);
  if (answer === undefined) unconfirmed(output, effect);
  else if (/^y(?:es)?$/i.test(plainText(answer))) return true;
  else output.failed('INVALID', 'the answer was not yes, so nothing was changed');
  return false;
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
  // An erasure can apply to removed jobs that have no runs.
  if (action.isDestructive && !flags.yes && (ids.length > 0 || action.isErasure)) {
    if (!action.isErasure) return unconfirmed(output, `${size} would be ${action.done} (--dry-run lists them)`);
    const effect = `${size} would be ${action.done}, with any children and parts (--dry-run lists them)`;
    if (!(await confirmErasure(session, effect))) return ExitCode.USAGE;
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
