import { setTimeout as sleep } from 'node:timers/promises';
import { Argument, Command } from 'commander';
import { runJson } from '../../../admin/operations/runs.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { definedFields } from '../../../base/options.js';
import type { Selection } from '../../../client/jobs/bulk.js';
import { deadStates } from '../../../model/run.js';
import { InputError } from '../../../text/input-error.js';
import { parseArguments } from '../../../text/json.js';
import { counted, parseCount, parseRunId } from '../../../text/quantities.js';
import { ExitCode, exitCodeOf } from '../../exit-codes.js';
import { appName } from '../new-names.js';
import {
  applyInBulk,
  type BulkAction,
  type BulkFlags,
  noteStopped,
  progressPrinter,
  selectRuns,
  stopSignal,
} from './bulk.js';
import {
  addFilter,
  type DeadFlags,
  filterOf,
  hasFilter,
  isDeadRecordId,
  listDeadRecords,
  purgeDeadRecords,
  replayDeadRecords,
  showDeadRecord,
} from './dead-records.js';
import { addFailures } from './failures.js';
import { addRunFilter, type RunFilterFlags } from './run-filter.js';
import { argumentsHelp, runColumns, runFields } from './runs.js';
import type { CommandContext, WithSession } from './session.js';
import { editOptions, type StartFlags } from './setting-flags.js';

interface ListFlags extends DeadFlags {
  readonly limit: number;
  readonly failure?: string;
}

/** The flags of `replay` and `purge`. */
interface ChangeFlags extends DeadFlags, RunFilterFlags, BulkFlags, Omit<StartFlags, 'label'> {
  readonly all?: string;
  readonly fromStep?: string;
  readonly allowFailures?: true;
}

/** Maximum number of replays in progress at the same time. */
const replayStepMax = 200;
const replaying: BulkAction = { noun: 'dead letter', done: 'replayed', isDestructive: false };
const purging: BulkAction = { noun: 'dead letter', done: 'purged', isDestructive: true };

/**
 * Adds the commands for dead letters. An app's dead letters are runs, and a consumer group's dead letters are records.
 * The same commands handle both.
 */
export function addDeadLetters(program: Command, withSession: WithSession): void {
  const dlq = program
    .command('dlq')
    .description('dead letters: runs and consumer-group records that have used up their attempts');

  addFilter(
    dlq
      .command('ls [app]')
      .description('list the dead letters of an app (newest first) or of a group (newest last)')
      .option('--limit <n>', 'maximum number to list', parseCount(1, 10_000), 50)
      .option('--failure <id>', 'with an app: only the runs of this group from "dlq failures"'),
  )
    .addHelpText(
      'after',
      "\nExamples:\n  taskctl dlq ls mail\n  taskctl dlq ls --group billing --error 'no such customer'",
    )
    .action(async (app: string | undefined, flags: ListFlags, command: Command) => {
      const group = oneOf(command, app, flags, '<app>');
      const { failure, limit } = flags;
      if (group !== undefined && failure !== undefined) command.error('error: --failure can only be used with an app');
      await withSession(async (session) => {
        if (group !== undefined) return listDeadRecords(session, group, filterOf(session, flags), limit);
        const { client, output, nowMs } = session;
        const list = await client.dead.list(
          await appName(client, app!),
          failure === undefined ? limit : { limit, failure },
        );
        output.list(list, runColumns(nowMs, list), runJson, `no dead letters in ${app}`);
        output.noteLimit(list.length, limit);
        return undefined;
      });
    });

  addFailures(dlq, withSession);

  dlq
    .command('show')
    .addArgument(letterArgument('<id>'))
    .description('show a dead letter with its arguments or value, and its last error')
    .addHelpText('after', '\nExamples:\n  taskctl dlq show 3:1742\n  taskctl dlq show dlq.billing.orders/2:17')
    .action((id: string) =>
      withSession(async (session) => {
        if (isDeadRecordId(id)) return showDeadRecord(session, id);
        const { client, output, nowMs } = session;
        const run = await client.dead.get(id);
        output.one(output.isJson ? runJson(run) : runFields(run, nowMs));
        return undefined;
      }),
    );

  const replay = addChange(dlq, 'replay');
  replay.options.find(({ long }) => long === '--label')!.description =
    "with an id: a label for the new run, in addition to the dead letter's; with --all: only runs with this label; may be repeated";
  replay
    .option('--args <json>', `with an id: new ${argumentsHelp}`, parseArguments)
    .option('--per-second <n>', 'maximum number of dead letters per second', parseCount(1, 100_000), 100)
    .option('--from-step <name>', 'run this step and all later ones again; by default, finished steps are kept')
    .option('--allow-failures', "with the id of a parent: run its summary even if some parts don't succeed")
    .option('--dry-run', 'only show which dead letters would be replayed')
    .description(
      'replay dead letters: start new runs, or send records back to their group; a dead letter is replayed only once',
    )
    .addHelpText(
      'after',
      `
Examples:
  taskctl dlq replay 3:1742
  taskctl dlq replay 3:1742 --from-step charge
  taskctl dlq replay 3:1742 --args '{"to":"ada@example.com"}' --label fixed=address
  taskctl dlq replay --all mail
  taskctl dlq replay --all mail --job digest --since "2h ago"
  taskctl dlq replay --all mail --failure 9f2c41d07be3
  taskctl dlq replay dlq.billing.orders/2:17
  taskctl dlq replay --group billing --topic orders --dry-run`,
    )
    .action(async (id: string | undefined, flags: ChangeFlags, command: Command) => {
      const { all, fromStep } = flags;
      const isOneRun = id !== undefined && !isDeadRecordId(id);
      const { label: _, ...unlabelled } = flags;
      const group = checkTarget(command, id, isOneRun ? unlabelled : flags);
      const [listed] =
        Object.entries(isOneRun ? { ...flags.label } : {}).find(([, value]) => Array.isArray(value)) ?? [];
      if (listed !== undefined) command.error(`error: the label ${listed} is given twice: give it one value`);
      if (flags.args !== undefined && !isOneRun) command.error('error: --args needs the id of one run, such as 3:1742');
      if (flags.allowFailures && !isOneRun)
        command.error('error: --allow-failures needs the id of one run, such as 3:1742');
      if (fromStep !== undefined && (group !== undefined || (id !== undefined && isDeadRecordId(id)))) {
        command.error('error: --from-step is for runs; the records of a consumer group have no steps');
      }
      await withSession(async (session) => {
        if (group !== undefined) return replayDeadRecords(session, group, filterOf(session, flags), flags);
        if (id !== undefined && isDeadRecordId(id)) {
          const { group: owner } = await session.client.deadRecords.get(id);
          return replayDeadRecords(session, owner, { ids: [id] }, flags);
        }
        const { output } = session;
        const ids = id === undefined ? (await selectDead(session, 'replay', flags)).ids : [id];
        if (flags.dryRun) {
          if (id !== undefined) await checkReplayable(session, id);
          if (id !== undefined && fromStep !== undefined) await session.client.runs.stepId(id, fromStep);
          output.list(
            ids,
            [['WOULD REPLAY', (dead) => dead]],
            (dead) => ({ replayOf: dead }),
            `no dead letters in ${all}`,
          );
          if (id === undefined && ids.length > 0)
            output.understood(`${counted(ids.length, replaying.noun)} would be replayed`);
          return ExitCode.OK;
        }
        if (id === undefined && ids.length > 0)
          output.understood(`${counted(ids.length, replaying.noun)} to be replayed`);
        return replayRuns(session, ids, flags);
      });
    });

  addChange(dlq, 'purge')
    .option('--dry-run', 'only show which dead letters would be purged')
    .option('--yes', 'confirm the purge; required with --all')
    .description('discard dead letters: they are no longer listed or replayed')
    .addHelpText(
      'after',
      `
Examples:
  taskctl dlq purge 3:1742
  taskctl dlq purge --all mail --before "7d ago" --yes
  taskctl dlq purge dlq.billing.orders/2:17
  taskctl dlq purge --group billing --before 2030-01-31T00:00:00Z`,
    )
    .action(async (id: string | undefined, flags: ChangeFlags, command: Command) => {
      const group = checkTarget(command, id, flags);
      await withSession(async (session) => {
        if (group !== undefined) return purgeDeadRecords(session, group, filterOf(session, flags), flags);
        if (id === undefined) return applyInBulk(session, await selectDead(session, 'purge', flags), purging, flags);
        if (!isDeadRecordId(id)) return purgeRun(session, id, flags.dryRun === true);
        const { group: owner } = await session.client.deadRecords.get(id);
        return purgeDeadRecords(session, owner, { ids: [id] }, flags);
      });
    });
}

/** Adds `replay` or `purge`. The command acts on one dead letter, or on the matching ones of an app or a group. */
function addChange(dlq: Command, verb: string): Command {
  const command = dlq
    .command(verb)
    .addArgument(letterArgument('[id]'))
    .option('--all <app>', `${verb} all dead letters of this app that match the filters`);
  return addRunFilter(addFilter(command, '; with --all: only runs created in that period'), deadStates, '--all');
}

/**
 * Checks that the user chose dead letters in exactly one way: by id, with --all or with --group. Also checks that each
 * given filter is valid for that choice. Returns the value of --group.
 */
function checkTarget(command: Command, id: string | undefined, flags: ChangeFlags): string | undefined {
  const { all } = flags;
  const { since: _since, before: _before, ...withoutTimes } = flags;
  const group = oneOf(
    command,
    id ?? all,
    all === undefined ? flags : withoutTimes,
    'the id of a dead letter, --all <app>',
  );
  if (id !== undefined && all !== undefined) {
    command.error('error: give the id of a dead letter or --all <app>, but not both');
  }
  const filters = addRunFilter(new Command(), deadStates, '--all').options.filter(({ long }) => long !== '--since');
  const misplaced = filters.find((option) => all === undefined && option.attributeName() in flags);
  if (misplaced !== undefined) command.error(`error: ${misplaced.long} can only be used with --all`);
  return group;
}

function selectDead(session: CommandContext, action: 'replay' | 'purge', flags: ChangeFlags): Promise<Selection> {
  const { all, before } = flags;
  return selectRuns(session, all!, action, before === undefined ? flags : { ...flags, until: before });
}

async function purgeRun(session: CommandContext, id: string, dryRun: boolean): Promise<undefined> {
  if (dryRun) await checkReplayable(session, id);
  else await session.client.dead.purge(id);
  session.output.done(`1 dead letter ${dryRun ? 'would be purged' : 'purged'}`, { purged: [id], dryRun });
  return undefined;
}

/**
 * Rejects unless the run is in its app's list of dead letters. Checking the run's state would not be enough: a replayed
 * run leaves that list, but stays DEAD.
 */
async function checkReplayable({ client }: CommandContext, id: string): Promise<void> {
  const run = await client.dead.get(id);
  if ((await client.dead.list(run.app, Infinity)).some((each) => each.id === run.id)) return;
  throw new TaskdError(ErrorCode.CONFLICT, `run ${id} has already been replayed, or is no longer listed`);
}

/**
 * Replays dead runs and prints the new runs. If an error interrupts the replay, still prints the runs created so far.
 * With --all, skips runs that are no longer dead letters, for example because another client replayed them.
 * Skipping a superseded dead letter is no failure, because a newer run has its work.
 * `Selection.apply` is not used, because it doesn't return the new runs.
 */
async function replayRuns(session: CommandContext, ids: readonly string[], flags: ChangeFlags): Promise<ExitCode> {
  const { all, fromStep, allowFailures, perSecond = 100 } = flags;
  const { client, output } = session;
  const signal = all === undefined ? undefined : stopSignal(session);
  const print = progressPrinter(output, replaying);
  const replayed: { readonly run: string; readonly replayOf: string }[] = [];
  // With --all, --label is a filter.
  const given = {
    ...(all === undefined && (await editOptions(client, flags as StartFlags, () => client.runs.get(ids[0]!)))),
    ...definedFields({ fromStep, allowFailures }),
  };
  let exitCode: ExitCode = ExitCode.OK;
  let secondEndsMs = 0;
  try {
    for (let index = 0; index < ids.length;) {
      if (index % perSecond === 0) {
        const waitMs = secondEndsMs - performance.now();
        if (waitMs > 0) await sleep(waitMs);
        secondEndsMs = performance.now() + 1_000;
      }
      const progress = { total: ids.length, done: replayed.length, skipped: index - replayed.length };
      if (signal?.aborted) {
        noteStopped(output, progress, replaying);
        return ExitCode.FAILED;
      }
      if (replayed.length > 1) print(progress);
      // Replay in small batches at first, so that an early error or Ctrl-C affects few dead letters.
      const size = Math.min(Math.max(1, index >> 2), replayStepMax, perSecond - (index % perSecond));
      const step = ids.slice(index, index + size);
      index += size;
      const failures: unknown[] = [];
      const outcomes = await Promise.allSettled(step.map((id) => client.dead.replay(id, given)));
      for (const [i, outcome] of outcomes.entries()) {
        if (outcome.status === 'fulfilled') replayed.push({ run: outcome.value.id, replayOf: step[i]! });
        else if (all !== undefined && isTaskdError(outcome.reason, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND)) {
          const { message, hint } = outcome.reason;
          output.note(`skipped ${step[i]}: ${message}`);
          if (hint !== 'superseded') exitCode = exitCodeOf(outcome.reason);
        } else failures.push(outcome.reason);
      }
      if (failures.length > 0) throw failures[0];
    }
  } finally {
    const columns = [
      ['RUN', (item: { readonly run: string }) => item.run],
      ['REPLAYS', (item: { readonly replayOf: string }) => item.replayOf],
    ] as const;
    if (replayed.length > 0 || ids.length === 0)
      output.list(replayed, columns, (item) => item, `no dead letters in ${all}`);
  }
  return exitCode;
}

/**
 * Checks that the user gave either --group or `other`, but not both. `other` is an app's name or a dead letter's id.
 * `what` is how the usage error refers to `other`, for example "<app>". Returns the value of --group, if given.
 */
function oneOf(command: Command, other: string | undefined, flags: DeadFlags, what: string): string | undefined {
  if ((other === undefined) === (flags.group === undefined)) {
    command.error(`error: give ${what}, or --group <group>${other === undefined ? '' : ', but only one of them'}`);
  }
  if (flags.group === undefined && hasFilter(flags)) {
    command.error('error: --topic, --error, --since and --before can only be used with --group');
  }
  return flags.group;
}

function letterArgument(name: string): Argument {
  return new Argument(name, "a run's id, or dlq.GROUP.TOPIC/partition:offset").argParser(parseLetterId);
}

function parseLetterId(text: string): string {
  if (isDeadRecordId(text.trim())) return text.trim();
  try {
    return parseRunId(text);
  } catch {
    throw new InputError('expected a run such as 3:1742, or a record such as dlq.billing.orders/2:17.');
  }
}
