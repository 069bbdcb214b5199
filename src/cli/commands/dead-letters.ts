import { setTimeout as sleep } from 'node:timers/promises';
import { Argument, type Command, InvalidArgumentError } from 'commander';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { ExitCode, exitCodeOf } from '../exit-codes.js';
import { appName } from '../new-names.js';
import { parseCount, parseRunId } from '../quantities.js';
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
import { runColumns, runFields, runJson } from './runs.js';
import type { CommandContext, WithSession } from './session.js';

/**
 * Adds the commands for dead letters. An app's dead letters are runs, and a consumer group's dead letters are records.
 * The same commands handle both.
 */
export function addDeadLetters(program: Command, withSession: WithSession): void {
  const dlq = program
    .command('dlq')
    .description('dead letters: runs of an app, and records of a group, that used up their attempts');

  addFilter(
    dlq
      .command('ls [app]')
      .description('list the dead letters of an app (newest first) or of a group (newest last)')
      .option('--limit <n>', 'maximum number to list', parseCount(1, 10_000), 50),
  )
    .addHelpText(
      'after',
      "\nExamples:\n  taskctl dlq ls mail\n  taskctl dlq ls --group billing --error 'no such customer'",
    )
    .action(async (app: string | undefined, flags: DeadFlags & { readonly limit: number }, command: Command) => {
      const group = oneOf(command, app, flags, '<app>');
      await withSession(async (session) => {
        if (group !== undefined) return listDeadRecords(session, group, filterOf(session, flags), flags.limit);
        const { client, output, nowMs } = session;
        const list = await client.dead.list(await appName(client, app!), flags.limit);
        output.list(list, runColumns(nowMs), runJson, `no dead letters in ${app}`);
        return undefined;
      });
    });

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

  addFilter(
    dlq
      .command('replay')
      .addArgument(letterArgument('[id]'))
      .option('--all <app>', 'replay all dead letters of this app')
      .option('--per-second <n>', 'maximum number of dead letters per second', parseCount(1, 100_000), 100)
      .option('--dry-run', 'only show which dead letters would be replayed'),
  )
    .description(
      'replay dead letters: start new runs, or send records back to their group; a dead letter is replayed only once',
    )
    .addHelpText(
      'after',
      `
Examples:
  taskctl dlq replay 3:1742
  taskctl dlq replay --all mail
  taskctl dlq replay dlq.billing.orders/2:17
  taskctl dlq replay --group billing --topic orders --dry-run`,
    )
    .action(async (id: string | undefined, flags: DeadFlags & { readonly all?: string }, command: Command) => {
      const { all } = flags;
      const group = oneOf(command, id ?? all, flags, 'the id of a dead letter, --all <app>');
      if (id !== undefined && all !== undefined)
        command.error('error: give the id of a dead letter or --all <app>, but not both');
      await withSession(async (session) => {
        if (group !== undefined) return replayDeadRecords(session, group, filterOf(session, flags), flags);
        if (id !== undefined && isDeadRecordId(id)) {
          const { group: owner } = await session.client.deadRecords.get(id);
          return replayDeadRecords(session, owner, { ids: [id] }, flags);
        }
        const { client, output } = session;
        const ids =
          id === undefined
            ? (await client.dead.list(await appName(client, all!), Infinity)).map((run) => run.id)
            : [id];
        if (flags.dryRun) {
          if (id !== undefined) await checkReplayable(session, id);
          output.list(
            ids,
            [['WOULD REPLAY', (dead) => dead]],
            (dead) => ({ replayOf: dead }),
            `no dead letters in ${all}`,
          );
          return ExitCode.OK;
        }
        return replayRuns(session, ids, flags);
      });
    });

  addFilter(
    dlq
      .command('purge')
      .addArgument(new Argument('[id]', 'dlq.GROUP.TOPIC/partition:offset').argParser(parseLetterId))
      .option('--dry-run', 'only show which dead letters would be purged'),
  )
    .description('discard dead letters of a group: they are no longer listed or replayed')
    .addHelpText(
      'after',
      `
Examples:
  taskctl dlq purge dlq.billing.orders/2:17
  taskctl dlq purge --group billing --before 2030-01-31T00:00:00Z`,
    )
    .action(async (id: string | undefined, flags: DeadFlags, command: Command) => {
      const group = oneOf(command, id, flags, 'the id of a dead letter');
      if (id !== undefined && !isDeadRecordId(id)) command.error('error: only dead letters of groups can be purged');
      await withSession(async (session) => {
        if (group !== undefined) return purgeDeadRecords(session, group, filterOf(session, flags), flags);
        const { group: owner } = await session.client.deadRecords.get(id!);
        return purgeDeadRecords(session, owner, { ids: [id!] }, flags);
      });
    });
}

/** Rejects unless the run is a listed dead letter. Its state is not enough, because a replayed run stays DEAD. */
async function checkReplayable({ client }: CommandContext, id: string): Promise<void> {
  const run = await client.dead.get(id);
  if ((await client.dead.list(run.app, Infinity)).some((each) => each.id === run.id)) return;
  throw new TaskdError(ErrorCode.CONFLICT, `run ${id} has already been replayed, or is no longer listed`);
}

/**
 * Replays dead runs and prints the new runs, even if an error stops it partway. With --all, skips runs that are no
 * longer dead letters, for example because another client replayed them.
 */
async function replayRuns(
  { client, output }: CommandContext,
  ids: readonly string[],
  { all, perSecond = 100 }: DeadFlags & { readonly all?: string },
): Promise<ExitCode> {
  const replayed: { readonly run: string; readonly replayOf: string }[] = [];
  let exitCode: ExitCode = ExitCode.OK;
  let secondEndsMs = 0;
  try {
    for (const [index, id] of ids.entries()) {
      if (index % perSecond === 0) {
        const waitMs = secondEndsMs - performance.now();
        if (waitMs > 0) await sleep(waitMs);
        secondEndsMs = performance.now() + 1_000;
      }
      try {
        replayed.push({ run: (await client.dead.replay(id)).id, replayOf: id });
      } catch (error) {
        if (all === undefined || !isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND)) throw error;
        output.note(`skipped ${id}: ${error.message}`);
        exitCode = exitCodeOf(error);
      }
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
 * Checks that the user gave exactly one of two things: --group, or an app name or dead letter id (passed in `other`).
 * The parameter `what` is the name of the second choice in the usage error. Returns the value of --group, if given.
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
    throw new InvalidArgumentError('expected a run such as 3:1742, or a record such as dlq.billing.orders/2:17.');
  }
}
