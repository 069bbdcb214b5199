import type { Command } from 'commander';
import { appOwners, moveApp } from '../../../admin/operations/apps.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { appShardsMax } from '../../../base/limits.js';
import type { Paused } from '../../../client/jobs/app-pauses.js';
import type { AppSplit, AppThrottle, RemoveAppOptions } from '../../../client/jobs/apps.js';
import type { Erased } from '../../../client/jobs/run-eraser.js';
import { needing } from '../../../link/needed-right.js';
import { shownSettings } from '../../../text/job-settings.js';
import { counted, duration, parseCount } from '../../../text/quantities.js';
import { ExitCode } from '../../exit-codes.js';
import { appName, processorName } from '../new-names.js';
import { appByApp } from './app-by-app.js';
import { addAppEvents } from './app-events.js';
import { addAppProcessors } from './app-processors.js';
import { addAppWorkers } from './app-workers.js';
import { confirmErasure, noteUndoIncomplete, unconfirmed } from './bulk.js';
import { addRetention, addWipe, countedRuns, countRuns } from './erasure.js';
import type { CommandContext, WithSession } from './session.js';
import { addSettingFlags, changedOptions, withoutNull } from './setting-flags.js';
import { changeStored, ifVersionFlag, type VersionFlags } from './versions.js';

/** Adds the commands for apps. */
export function addApps(program: Command, withSession: WithSession): void {
  const apps = program.command('apps').description('apps: groups of jobs that share workers');
  apps
    .command('ls')
    .description('list all apps with the number of their runs and workers')
    .addHelpText('after', '\nExample:\n  taskctl apps ls')
    .action(() =>
      withSession(async (session) => {
        const { client, output, nowMs } = session;
        const { found: rows, exitCode } = await appByApp(session, async ({ name, shard, split }) => {
          const stats = await client.apps.stats(name);
          return {
            name,
            shard,
            ...(split && { split }),
            scheduled: stats.scheduled,
            ready: stats.ready,
            running: stats.running,
            retryWait: stats.retryWait,
            dead: stats.dead,
            workers: stats.workers.length,
            ...(stats.paused && { paused: stats.paused }),
            ...(stats.throttles && { throttles: stats.throttles }),
          };
        });
        const columns = [
          ['NAME', (row: (typeof rows)[number]) => row.name],
          ['SHARD', (row: (typeof rows)[number]) => (row.split ? shownSplit(row.split) : row.shard)],
          ['SCHEDULED', (row: (typeof rows)[number]) => row.scheduled],
          ['READY', (row: (typeof rows)[number]) => row.ready],
          ['RUNNING', (row: (typeof rows)[number]) => row.running],
          ['RETRY', (row: (typeof rows)[number]) => row.retryWait],
          ['DEAD', (row: (typeof rows)[number]) => row.dead],
          ['WORKERS', (row: (typeof rows)[number]) => row.workers],
        ] as const;
        const pausedColumn = ['PAUSED', (row: (typeof rows)[number]) => shownPaused(row.paused)] as const;
        const throttledColumn = [
          'THROTTLED',
          (row: (typeof rows)[number]) => shownThrottles(row.throttles, nowMs),
          'prose',
        ] as const;
        const shown = [
          ...columns,
          ...(rows.some(({ paused }) => paused) ? [pausedColumn] : []),
          ...(rows.some(({ throttles }) => throttles) ? [throttledColumn] : []),
        ];
        output.list(rows, shown, (row) => row, exitCode === undefined ? 'no apps' : 'no other apps');
        return exitCode;
      }),
    );

  apps
    .command('owners')
    .description('show which scheduler handles which apps, or move an app')
    .argument('[APP]', 'the app to show or to move; all apps that share its shard move with it')
    .option('--to <NODE>', 'the scheduler to move the app to; see `taskctl nodes`')
    .addHelpText('after', '\nExamples:\n  taskctl apps owners\n  taskctl apps owners mail --to host2-7420')
    .action((app: string | undefined, { to }: { to?: string }) =>
      withSession(async ({ client, output }) => {
        if (to !== undefined && app === undefined) {
          throw new TaskdError(ErrorCode.INVALID, '--to needs an app: taskctl apps owners APP --to NODE');
        }
        const rows = to === undefined ? await appOwners(client, app) : [await moveApp(client, app!, to)];
        const columns = [
          ['NAME', (row: (typeof rows)[number]) => row.name],
          ['SHARD', (row: (typeof rows)[number]) => row.shard],
          ['SCHEDULER', (row: (typeof rows)[number]) => row.scheduler],
        ] as const;
        output.list(rows, columns, (row) => row, 'no apps');
        return undefined;
      }),
    );

  addAppWorkers(apps, withSession);
  addAppProcessors(apps, withSession);
  addAppEvents(apps, withSession);
  addPause(apps, withSession);
  addLimits(apps, withSession);
  addSplit(apps, withSession);
  addRetention(apps, withSession);
  addRemove(apps, withSession);
  addWipe(apps, withSession);
}

/** Adds `apps pause` and `apps resume`. */
function addPause(apps: Command, withSession: WithSession): void {
  for (const [verb, description] of [
    ['pause', 'stop the runs of an app from starting; submissions are accepted, and running attempts go on'],
    ['resume', 'end the pause of an app, or that of one processor; other pauses stay'],
  ] as const) {
    apps
      .command(`${verb} <app>`)
      .description(description)
      .option('--processor <NAME>', 'only the runs of this processor')
      .addHelpText('after', `\nExamples:\n  taskctl apps ${verb} mail\n  taskctl apps ${verb} mail --processor send`)
      .action((typed: string, flags: { readonly processor?: string }) =>
        withSession(async ({ client, output }) => {
          const app = await appName(client, typed);
          const processor = flags.processor && (await processorName(client, app, flags.processor));
          const result = await client.apps[verb](app, { processor });
          if (result.warning !== undefined) output.note(`warning: ${result.warning}`);
          const subject = processor === undefined ? `app ${app}` : `processor ${processor} of app ${app}`;
          const rest = verb === 'resume' && result.paused ? `; still paused: ${shownPaused(result.paused)}` : '';
          output.done(`${subject} is ${verb}d${rest}`, { app, ...result });
          return undefined;
        }),
      );
  }
}

function shownPaused(paused: Paused | undefined): string {
  if (paused === undefined) return '-';
  return paused.app ? 'whole app' : paused.processors.join(',');
}

/** Such as `budget openai for 30s, budget plan (acme) for 1m, key acme for 2m`. */
function shownThrottles(throttles: readonly AppThrottle[] | undefined, nowMs: number): string {
  const shown = ({ scope, name, value, untilMs }: AppThrottle): string => {
    const what = name === '' ? `a ${scope}` : `${scope} ${name}`;
    const part = value === undefined ? '' : ` (${value || 'one value'})`;
    return `${what}${part} for ${duration(Math.max(0, untilMs - nowMs))}`;
  };
  return throttles?.map(shown).join(', ') ?? '-';
}

function addLimits(apps: Command, withSession: WithSession): void {
  const names = ['concurrency', 'rate'];
  addSettingFlags(apps.command('limits <app>'), names, { isResettable: true })
    .description('show the limits for all runs of an app, or change the given ones; "none" removes a limit')
    .addOption(ifVersionFlag('change the limits only if they have this version; with 0, only if there are none'))
    .addHelpText(
      'after',
      `
Examples:
  taskctl apps limits mail
  taskctl apps limits mail --concurrency 50 --rate 100/1s
  taskctl apps limits mail --rate none`,
    )
    .action((typed: string, flags: VersionFlags) =>
      withSession(async ({ client, output, nowMs }) => {
        const app = await appName(client, typed);
        const change = changedOptions(flags, names);
        const read = () => client.apps.limits(app);
        if (Object.keys(change).length > 0 || flags.ifVersion !== undefined) {
          await changeStored(flags, read, (before, check) =>
            client.apps.setLimits(app, withoutNull({ ...before, ...change, ...check })),
          );
        }
        const { version, ...limits } = await read();
        const absent = output.isJson ? null : 'no limit';
        output.one({
          app,
          concurrency: absent,
          rate: absent,
          ...(output.isJson ? limits : shownSettings(limits, nowMs)),
          version,
        });
        return undefined;
      }),
    );
}

function addRemove(apps: Command, withSession: WithSession): void {
  apps
    .command('rm <app>')
    .alias('remove')
    .description(
      'cancel all runs of an app, and delete its jobs, dead letters, calendars, limits, budgets, pauses and idempotency keys',
    )
    .option('--erase', 'also erase all its runs, including the ended ones; works for a deleted app too')
    .option('--force', "the runs don't undo their steps first, so their effects may remain")
    .option('--with-undo-incomplete', 'with --erase: also if runs have ended with an incomplete undoing')
    .option(
      '--yes',
      'required, unless --erase asks at a terminal; without it, the command only shows what would be deleted',
    )
    .addHelpText('after', '\nExamples:\n  taskctl apps rm mail --yes\n  taskctl apps rm mail --erase')
    .action((typed: string, { yes, erase, ...options }: { readonly yes?: true } & RemoveAppOptions) =>
      withSession(async (session) => {
        const { client, output } = session;
        const app = await appName(client, typed);
        if (erase) return removeAndErase(session, app, yes, options);
        const contents = await contentsOf(session, app);
        if (!yes) return unconfirmed(output, `app ${app} would be deleted with ${contents}`);
        await client.apps.remove(app, options);
        output.done(`app ${app} is deleted with ${contents}`, { app });
        return undefined;
      }),
    );
}

async function contentsOf({ client }: CommandContext, app: string): Promise<string> {
  const { scheduled, ready, running, retryWait, dead } = await needing('manage', client.apps.stats(app));
  const jobs = counted((await client.jobs.list(app)).length, 'job');
  const runs = counted(scheduled + ready + running + retryWait, 'unfinished run');
  return `${jobs}, ${runs} and ${counted(dead, 'dead letter')}`;
}

async function removeAndErase(
  session: CommandContext,
  app: string,
  yes: true | undefined,
  options: RemoveAppOptions,
): Promise<ExitCode> {
  if (!yes) {
    const deletion = await contentsOf(session, app).then(
      (contents) => `app ${app} would be deleted with ${contents}`,
      (error: unknown) =>
        isTaskdError(error, ErrorCode.NOT_FOUND) ? `app ${app} is deleted already` : Promise.reject(error),
    );
    const runs = countedRuns(await countRuns(session, { app }));
    if (!(await confirmErasure(session, `${deletion}, and its runs would be erased: ${runs}`))) return ExitCode.USAGE;
  }
  const { undoIncomplete }: Erased = await session.client.apps.remove(app, { ...options, erase: true });
  noteUndoIncomplete(session.output, undoIncomplete);
  session.output.done(`app ${app} is deleted, and all its runs are erased`, {
    app,
    erased: true,
    ...(undoIncomplete.length > 0 && { undoIncomplete }),
  });
  return ExitCode.OK;
}

/** Adds `apps split` and `apps merge`. */
function addSplit(apps: Command, withSession: WithSession): void {
  apps
    .command('split <app>')
    .description('spread the new runs of an app over several shards, until you merge it')
    .requiredOption('--groups <N>', 'number of shards; 1 prevents automatic splits', parseCount(1, appShardsMax))
    .addHelpText('after', '\nExample:\n  taskctl apps split mail --groups 4')
    .action((typed: string, { groups }: { readonly groups: number }) =>
      withSession(async ({ client, output }) => {
        const app = await appName(client, typed);
        const shards = await client.apps.split(app, groups);
        const where = groups === 1 ? `stays in shard ${shards[0]}` : `is split over the shards ${shards.join(', ')}`;
        output.done(`app ${app} ${where}`, { app, shards });
        return undefined;
      }),
    );

  apps
    .command('merge <app>')
    .description('send the new runs of an app to its home shard again, and allow automatic splits')
    .addHelpText('after', '\nExample:\n  taskctl apps merge mail')
    .action((typed: string) =>
      withSession(async ({ client, output }) => {
        const app = await appName(client, typed);
        await client.apps.merge(app);
        output.done(`app ${app} is merged; its other shards will finish their remaining runs`, { app });
        return undefined;
      }),
    );
}

/** Formats the shards of a split app, for example as `3,7 (by hand)` or `3 (merging 7,9)`. */
function shownSplit({ shards, merging, byHand }: AppSplit): string {
  const notes = [...(byHand ? ['by hand'] : []), ...(merging.length > 0 ? [`merging ${merging.join(',')}`] : [])];
  return notes.length === 0 ? shards.join(',') : `${shards.join(',')} (${notes.join('; ')})`;
}
