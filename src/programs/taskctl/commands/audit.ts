import { type Command, Option } from 'commander';
import { auditJson, changesOf } from '../../../admin/operations/audit.js';
import type { AuditFilter } from '../../../client/audit/audit.js';
import type { AuditEntry } from '../../../client/audit/audit-entry.js';
import { type AuditKind, auditKinds } from '../../../model/audit-actions.js';
import { parseInstant } from '../../../text/instants.js';
import { changedJobColumns, jobJson } from '../../../text/job-views.js';
import { jsonText } from '../../../text/json.js';
import { type Column, cut } from '../../../text/output.js';
import { parseCount } from '../../../text/quantities.js';
import { isoInstant } from '../../../text/shown-instants.js';
import type { CommandContext, WithSession } from './session.js';
import { ifVersionFlag, type VersionFlags } from './versions.js';

interface AuditFlags extends Pick<AuditFilter, 'app' | 'name' | 'run' | 'who'> {
  readonly kind?: AuditKind;
  readonly since?: number;
  readonly until?: number;
  readonly limit: number;
}

/** `--json` has the whole values. */
const valueWidthMax = 60;
const pageMax = 500;
const parseLimit = parseCount(1, 1_000_000);

const time: Column<AuditEntry> = ['TIME', ({ timeMs }) => isoInstant(timeMs)!.replace(/\.\d+/, '')];
const who: Column<AuditEntry> = ['WHO', ({ who, via }) => who || (via ? `(${via})` : '-')];
const action: Column<AuditEntry> = ['ACTION', ({ action }) => action];
const what: Column<AuditEntry> = [
  'WHAT',
  ({ app, name, run, before, after }) => {
    const value = (after ?? before)?.for;
    return `${[app, name].filter(Boolean).join('/')} ${value === undefined ? run : `for ${value}`}`.trim();
  },
];
const version: Column<AuditEntry> = ['VERSION', ({ before, after }) => (after ?? before)?.job?.version ?? '-'];
const replaces: Column<AuditEntry> = [
  'REPLACES',
  ({ action, before }) => (action === 'job.change' ? before?.job?.version : undefined) ?? '-',
];
const change: Column<AuditEntry> = ['CHANGE', changeText, 'prose'];

function changeText(entry: AuditEntry): string {
  if (entry.valuesDropped) return '(values dropped to make room, or erased)';
  const shown = (value: unknown): string =>
    value === null ? '-' : cut(jsonText(value).slice(0, 1_000), valueWidthMax);
  const texts = changesOf(entry).map(({ field, before, after, default: usual = null }) => {
    const side = (value: unknown): string =>
      value === null && usual !== null ? `${shown(usual)} (default)` : shown(value);
    if (entry.before === undefined) return `${field}: ${shown(after)}`;
    return entry.after === undefined || (entry.run !== '' && after === null)
      ? `${field} was ${shown(before)}`
      : `${field}: ${side(before)} -> ${side(after)}`;
  });
  return texts.join(', ');
}

async function list(
  { client, output }: CommandContext,
  filter: AuditFilter,
  limit: number,
  columns: readonly Column<AuditEntry>[],
): Promise<undefined> {
  const found: AuditEntry[] = [];
  const warnings = new Set<string>();
  let from: { before?: string } | undefined = {};
  while (from !== undefined && found.length < limit) {
    const page = await client.audit.list({ ...filter, ...from, limit: Math.min(limit - found.length, pageMax) });
    if (page.warning !== undefined) warnings.add(page.warning);
    found.push(...page.entries);
    from = page.next === undefined ? undefined : { before: page.next };
  }
  output.list(found, columns, auditJson, 'no matching entries in the audit trail');
  for (const warning of warnings) output.note(warning);
  if (from !== undefined) output.noteLimit(found.length, limit);
  return undefined;
}

/** Adds `audit`, `jobs versions` and `jobs restore`. */
export function addAudit(program: Command, withSession: WithSession): void {
  program
    .command('audit')
    .description('list who changed what, newest first')
    .option('--app <name>', 'only entries of this app')
    .addOption(new Option('--kind <kind>', 'only entries about such things').choices(auditKinds))
    .option('--name <name>', 'only entries about this job, calendar, budget, worker, token or consumer group')
    .option('--run <id>', 'only entries about this run')
    .option('--who <text>', 'only entries with this text in the name of their author')
    .option('--since <instant>', 'only entries of this time or later, such as "2h ago"', parseInstant)
    .option('--until <instant>', 'only entries before this time', parseInstant)
    .option('--limit <n>', 'maximum number to list', parseLimit, 50)
    .addHelpText(
      'after',
      `
Examples:
  taskctl audit --app mail --name digest
  taskctl audit --who carol --since "1d ago" --json`,
    )
    .action(({ limit, since, until, ...names }: AuditFlags) => {
      const period = { ...(since !== undefined && { sinceMs: since }), ...(until !== undefined && { untilMs: until }) };
      return withSession((session) => list(session, { ...names, ...period }, limit, [time, who, action, what, change]));
    });

  const jobs = program.commands.find((command) => command.name() === 'jobs')!;
  jobs
    .command('versions')
    .argument('<app>', 'the app that the job belongs to')
    .argument('<name>', 'the job, which may be deleted')
    .description('list the versions of a job, with who changed what')
    .option('--limit <n>', 'maximum number to list', parseLimit, 50)
    .addHelpText('after', '\nExample:\n  taskctl jobs versions mail digest')
    .action((app: string, name: string, { limit }: AuditFlags) =>
      withSession((session) =>
        list(session, { app, name, kind: 'job' }, limit, [version, replaces, time, who, action, change]),
      ),
    );

  jobs
    .command('restore')
    .argument('<app>', 'the app that the job belongs to')
    .argument('<name>', 'the job, which may be deleted')
    .argument('<version>', 'a version that "jobs versions" lists', parseCount(1, Number.MAX_SAFE_INTEGER))
    .description('give a job the settings of an earlier version, or bring a deleted job back')
    .addOption(ifVersionFlag('only if the job is at this version now; 0: only if it is deleted'))
    .addHelpText('after', '\nExample:\n  taskctl jobs restore mail digest 17')
    .action((app: string, name: string, wanted: number, { ifVersion }: VersionFlags) =>
      withSession(async ({ client, output, nowMs }) => {
        const job = await client.jobs.restore(app, name, wanted, { expectedVersion: ifVersion });
        if (output.isJson) output.one(jobJson(job));
        else output.list([job], changedJobColumns(nowMs, [job]), jobJson, '');
        return undefined;
      }),
    );
}
