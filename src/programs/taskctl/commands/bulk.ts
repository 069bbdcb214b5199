/** Shared code for commands that act on many jobs or runs: counting, confirmation, progress and Ctrl-C. */

import type { BulkProgress, RunAction, Selection } from '../../../client/jobs/bulk.js';
import { IncompleteError } from '../../../client/jobs/incomplete-error.js';
import { unpreparedWarning } from '../../../model/lack-labels.js';
import { type Output, printable } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { plainText } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { appName } from '../new-names.js';
import { conditionsOf, type RunFilterFlags } from './run-filter.js';
import type { CommandContext } from './session.js';

export interface BulkFlags {
  readonly dryRun?: true;
  readonly yes?: true;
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

/** Finds the runs that match the flags. */
export async function selectRuns(
  session: CommandContext,
  app: string,
  action: RunAction,
  flags: RunFilterFlags,
): Promise<Selection> {
  const selector = await conditionsOf(session, app, flags);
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

/** Maximum number of runs or apps that a note names. */
const namedMax = 20;

/** Warns of the erased runs whose undoing is incomplete. */
export function noteUndoIncomplete(output: Output, ids: readonly string[] = []): void {
  if (ids.length === 0) return;
  const named = ids.slice(0, namedMax).join(', ') + (ids.length > namedMax ? ', … (--json lists all)' : '');
  output.note(`the undoing of ${counted(ids.length, 'erased run')} is incomplete, so effects may remain: ${named}`);
}

export function noteUnprepared(output: CommandContext['output'], tasks: readonly string[] = []): void {
  if (tasks.length > 0) output.note(unpreparedWarning(tasks));
}

function noteOtherApps(output: Output, { otherApps = [] }: BulkProgress): void {
  if (otherApps.length === 0) return;
  const named = otherApps.slice(0, namedMax).join(', ') + (otherApps.length > namedMax ? ', …' : '');
  output.note(`other apps have runs with these labels too: ${named}; repeat the erasure with each as --app`);
}

/** Prints the size of the selection, and applies the action. Returns `ExitCode.FAILED` if Ctrl-C stops it early. */
export async function applyInBulk(
  session: CommandContext,
  { ids, apply, unpreparedTasks }: Selection,
  action: BulkAction,
  flags: BulkFlags,
): Promise<ExitCode> {
  const { output } = session;
  const size = counted(ids.length, action.noun);
  noteUnprepared(output, unpreparedTasks);
  if (flags.dryRun) {
    output.lines(ids, `no matching ${action.noun}s`);
    if (ids.length > 0) output.understood(`${size} would be ${action.done}`);
    if (action.isErasure) noteOtherApps(output, await apply({ signal: { aborted: true } }));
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
    progress = await apply({ signal: stopSignal(session), onProgress });
  } catch (error) {
    if (error instanceof IncompleteError) progress = error.progress ?? progress;
    throw error;
  } finally {
    if (progress.done + progress.skipped < progress.total) noteStopped(output, progress, action);
    noteUndoIncomplete(output, progress.undoIncomplete);
    noteOtherApps(output, progress);
  }
  output.done(progressText(progress, action), { ...progress });
  return progress.done + progress.skipped < progress.total ? ExitCode.FAILED : ExitCode.OK;
}
