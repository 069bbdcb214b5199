/** The commands that erase runs, limit how long they are kept, and wipe their bytes. */

import type { Command } from 'commander';
import { definedFields } from '../../../base/options.js';
import type { RunSearch } from '../../../client/client.js';
import type { BulkProgress, Selection } from '../../../client/jobs/bulk.js';
import { checkComplete } from '../../../client/jobs/incomplete-error.js';
import type { EraseOptions } from '../../../client/jobs/run-eraser.js';
import { retentionMsMax, retentionMsMin } from '../../../model/erasure.js';
import { type Run, type RunState, runStates } from '../../../model/run.js';
import { pageSize } from '../../../runtime/paging.js';
import { period } from '../../../text/job-settings.js';
import { counted, exactDuration, parseRunId } from '../../../text/quantities.js';
import { orNone } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { appName } from '../new-names.js';
import { applyInBulk, type BulkAction, type BulkFlags, confirmErasure, selectRuns, stopSignal } from './bulk.js';
import { addRunFilter, type RunFilterFlags } from './run-filter.js';
import type { CommandContext, WithSession } from './session.js';
import { changeStored, ifVersionFlag, type VersionFlags } from './versions.js';

const erasing: BulkAction = { noun: 'run', done: 'erased', isDestructive: true, isErasure: true };
/** Maximum number of runs, of those given by id, that are read or erased at the same time. */
const parallelMax = 200;
/** Counting for a question stops here, so that the question comes soon. */
const countedMax = 10_000;

export function addRunErase(runs: Command, withSession: WithSession): void {
  const erase = runs
    .command('erase')
    .argument('[id...]', "the runs' ids, such as 3:1742", (text, ids: string[] = []) => [...ids, parseRunId(text)])
    .description('erase the values, steps, logs and labels of runs and their children; unfinished ones are cancelled')
    .option('--app <name>', 'all runs of this app that match the filters, instead of ids');
  addRunFilter(erase, runStates, '--app')
    .option('--force', 'also erase the runs that have not undone their steps after 10 s; their effects may remain')
    .option('--with-undo-incomplete', 'also erase the runs that have ended with an incomplete undoing')
    .option('--dry-run', 'only list the runs')
    .option('--yes', "don't ask; required without a terminal")
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs erase 3:1742 3:1790
  taskctl runs erase --app shop --label tenant=acme --dry-run
  taskctl runs erase --app shop --label tenant=acme --yes

An id also erases the run's replays, and the dead letters that it replays.
With --label, it names the other apps that have runs with these labels.
With only --label or --job, removed jobs that match are erased from the audit trail too.
The bytes leave the disks within a day, or with "taskctl apps wipe".`,
    )
    .action((ids: string[], flags: { readonly app?: string } & EraseOptions & RunFilterFlags & BulkFlags) => {
      const { app, force, withUndoIncomplete, yes: _yes, dryRun: _dryRun, ...filters } = flags;
      const hasFilter = Object.keys(filters).length > 0;
      if (ids.length === 0 ? app === undefined : app !== undefined || hasFilter) {
        erase.error('error: give either the ids of runs, or --app with filters');
      }
      if (app !== undefined && !hasFilter) {
        erase.error('error: give a filter, such as --label tenant=acme; to erase a whole app, use "apps rm --erase"');
      }
      return withSession(async (session) => {
        const selecting = app === undefined ? selectIds(session, ids) : selectRuns(session, app, 'erase', flags);
        const selection = await selecting;
        const apply: Selection['apply'] = (options) => selection.apply({ ...options, force, withUndoIncomplete });
        return applyInBulk(session, { ...selection, apply }, erasing, flags);
      });
    });
}

/**
 * Selects the runs with the dead letters and replays that are erased with them. Rejects if one of the runs doesn't exist,
 * so that nothing is erased after a typing mistake.
 */
async function selectIds({ client }: CommandContext, given: readonly string[]): Promise<Selection> {
  const named = new Set<string>();
  for (const id of given) {
    if (named.has(id)) continue;
    await client.runs.erasing(async (eraser) => {
      for (const run of await eraser.findNamed([id])) named.add(run.id);
    });
  }
  const ids = [...named];
  const size = pageSize(client, parallelMax);
  const steps = Array.from({ length: Math.ceil(ids.length / size) }, (_, i) => ids.slice(i * size, (i + 1) * size));
  const apply: Selection['apply'] = async ({ signal, onProgress, force, withUndoIncomplete } = {}) => {
    let progress: BulkProgress = { total: ids.length, done: 0, skipped: 0 };
    const [incomplete, undoing, notUndone] = [new Set<string>(), new Set<string>(), new Set<string>()];
    for (const step of steps) {
      if (signal?.aborted) break;
      const outcome = await client.runs.erasing((eraser) => eraser.eraseNamed(step), { force, withUndoIncomplete });
      const done = progress.done + step.filter((id) => !outcome.spared.includes(id)).length;
      for (const id of outcome.notUndone) notUndone.add(id);
      for (const id of outcome.undoIncomplete) incomplete.add(id);
      for (const id of outcome.undoing) undoing.add(id);
      progress = { ...progress, done, ...(incomplete.size > 0 && { undoIncomplete: [...incomplete] }) };
      onProgress?.(progress);
    }
    checkComplete('the erasure is not complete', { undoing: [...undoing], notUndone: [...notUndone] }, progress);
    return progress;
  };
  return { ids, apply };
}

/** Counts the runs that aren't erased yet, up to a little more than `countedMax`. */
export async function countRuns(
  { client }: CommandContext,
  search: RunSearch,
  counts: (run: Run) => boolean = () => true,
): Promise<number> {
  let count = 0;
  for await (const run of client.runs.search({ ...search, withValues: false })) {
    if (!run.isErased && counts(run) && ++count > countedMax) break;
  }
  return count;
}

/** Formats a result of `countRuns`. */
export function countedRuns(count: number): string {
  return count > countedMax ? `more than ${counted(countedMax, 'run')}` : counted(count, 'run');
}

type Outcome = 'succeeded' | 'failed';
type RetentionFlags = VersionFlags & { readonly [O in Outcome]?: number | 'none' } & { readonly yes?: true };

const statesOf: Readonly<Record<Outcome, readonly RunState[]>> = {
  succeeded: ['SUCCEEDED', 'CANCELLED'],
  failed: ['DEAD', 'TIMED_OUT', 'REFUSED'],
};

const parseRetention = orNone(period(retentionMsMin, retentionMsMax).parse);

export function addRetention(apps: Command, withSession: WithSession): void {
  apps
    .command('retention <app>')
    .description('show how long the ended runs of an app are kept, or change it; "none" restores the server\'s limits')
    .option('--succeeded <duration>', 'for runs that have succeeded or were cancelled', parseRetention)
    .option('--failed <duration>', 'for all other runs, including dead letters', parseRetention)
    .addOption(ifVersionFlag('change the retention only if it has this version; with 0, only if none is set'))
    .option('--yes', "don't ask if runs would expire now; required for that without a terminal")
    .addHelpText(
      'after',
      `
Examples:
  taskctl apps retention mail
  taskctl apps retention mail --succeeded 1d --failed 30d
  taskctl apps retention mail --failed none`,
    )
    .action((typed: string, flags: RetentionFlags) =>
      withSession(async (session) => {
        const { client, output } = session;
        const app = await appName(client, typed);
        const read = () => client.apps.retention(app);
        if ((flags.succeeded ?? flags.failed ?? flags.ifVersion) !== undefined) {
          let isConfirmed = flags.yes === true;
          await changeStored(flags, read, async (before, check) => {
            const count = isConfirmed || before === undefined ? 0 : await countExpiring(session, app, flags);
            const effect = `${countedRuns(count)} of ${app} would expire now`;
            isConfirmed = count === 0 || (await confirmErasure(session, effect));
            if (!isConfirmed) return;
            const [succeededMs, failedMs] = (['succeeded', 'failed'] as const).map((outcome) => {
              const given = flags[outcome];
              return given === 'none' ? undefined : (given ?? before?.[`${outcome}Ms`]);
            });
            await client.apps.setRetention(app, definedFields({ succeededMs, failedMs, ...check }));
          });
          if (!isConfirmed) return ExitCode.USAGE;
        }
        const { succeededMs, failedMs, version } = await read();
        const shown = (ms: number | undefined): string =>
          ms === undefined ? "the server's limits" : exactDuration(ms);
        output.one(
          output.isJson
            ? { app, succeededMs: succeededMs ?? null, failedMs: failedMs ?? null, version }
            : { app, succeeded: shown(succeededMs), failed: shown(failedMs), version },
        );
        return undefined;
      }),
    );
}

/** Counts the runs that have ended longer ago than the flags allow. */
async function countExpiring(session: CommandContext, app: string, flags: RetentionFlags): Promise<number> {
  let count = 0;
  for (const outcome of ['succeeded', 'failed'] as const) {
    const keptMs = flags[outcome];
    if (typeof keptMs !== 'number') continue;
    const untilMs = session.nowMs - keptMs;
    count += await countRuns(session, { app, states: statesOf[outcome], untilMs }, ({ endedMs }) => endedMs < untilMs);
  }
  return count;
}

export function addWipe(apps: Command, withSession: WithSession): void {
  apps
    .command('wipe <app>')
    .description('remove the bytes of erased and expired runs from the disks of all brokers now, and say what is left')
    .addHelpText('after', '\nExample:\n  taskctl apps wipe shop')
    .action((typed: string) =>
      withSession(async (session) => {
        const { client, output } = session;
        const app = await appName(client, typed);
        const signal = stopSignal(session);
        output.understood('wiping; this can take minutes');
        try {
          const { left } = await client.apps.wipe(app, { signal });
          output.done(`the erased and expired runs of ${app} are wiped`, { app, left });
          if (!output.isJson) for (const each of left) output.text(`left: ${each}`);
          return undefined;
        } catch (error) {
          if (!signal.aborted) throw error;
          output.note('stopped before the wipe has ended: repeat the command to be sure that the bytes are gone');
          return ExitCode.FAILED;
        }
      }),
    );
}
