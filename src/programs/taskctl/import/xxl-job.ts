/** Converts the jobs of XXL-JOB 2.0 and later. */

import type { JobPolicy, Strategy } from '../../../model/policy.js';
import { InputError } from '../../../text/input-error.js';
import { appOf, type Conversion, Draft, type ImportOptions, pageWarnings, serverZone } from './draft.js';
import { byId, type InputFile, readExport } from './export-file.js';
import { setQuartzCron } from './quartz-cron.js';
import { quoted, Refusal, type Row } from './row.js';
import { prefixOf } from './sql-dump.js';

/** The tables to read. In version 2.0, their names contain `qrtz`. */
const wanted = /^xxl_job_(?:qrtz_trigger_)?(?:info|group)$/;
const howToExport = "dump the tables xxl_job_info and xxl_job_group, or save the admin's list of jobs as JSON";

const overlaps = new Map<string, NonNullable<JobPolicy['overlap']>>([
  ['DISCARD_LATER', 'skip'],
  ['COVER_EARLY', 'cancel-previous'],
]);
const strategies = new Map<string, Strategy>([
  ['FIRST', 'failover'],
  ['FAILOVER', 'failover'],
  ['LAST', 'failover-last'],
  ['ROUND', 'round-robin'],
  // XXL-JOB counts the uses of an executor for each job, so the least used one is the next in turn.
  ['LEAST_FREQUENTLY_USED', 'round-robin'],
  ['LEAST_RECENTLY_USED', 'round-robin'],
  ['BUSYOVER', 'round-robin'],
  ['RANDOM', 'random'],
  ['CONSISTENT_HASH', 'consistent-hash'],
]);
/** A run that waits at an executor takes one of its 64 slots. This limit leaves slots for the other jobs. */
const spreadRunsMax = 16;
/** XXL-JOB applies the misfire strategy to a fire that is later than this. */
const misfireMs = 5_000;

export function convertXxlJob(files: readonly InputFile[], options: ImportOptions): Conversion {
  const { rows, groups, total } = readJobs(files, options);
  const convert = (id: string, row: Row, suffix = ''): Draft => {
    const app = appOf(options, groups.get(row.word('job_group'))?.word('app_name'));
    // Later releases of XXL-JOB call the field `name` instead of `job_desc`.
    const title = row.has('job_desc') ? 'job_desc' : 'name';
    const draft = new Draft(`job ${id}`, app, `${row.word(title) || `job ${id}`}${suffix}`);
    return draft.attempt(() => {
      // Called only for validation: throws if the name is not UTF-8.
      row.text(title);
      draft.setAbout('description', row.word(title));
      draft.setAbout('owner', row.word('author'));
      if (row.word('id') !== '') draft.job.externalId = id;
      setWork(draft, id, row);
      setRoute(draft, row.word('executor_route_strategy'));
    });
  };
  const drafts = new Map([...rows].map(([id, row]) => [id, convert(id, row)]));
  const parents = parentsOf(rows, drafts);
  const followers = new Map<string, Draft>();
  for (const [id, row] of rows) {
    const draft = drafts.get(id)!;
    // Version 2.0 doesn't say whether a job is stopped.
    const isKnown = row.has('trigger_status');
    const isStopped = isKnown && row.word('trigger_status') !== '1';
    const hasSchedule = row.word('schedule_type') !== 'NONE';
    const isChild = parents.get(id)!.length > 0;
    // In XXL-JOB, a parent job triggers its child job even if the child is stopped. So a child without an active
    // schedule is imported as a job that only runs after its parents.
    if (isChild && (isStopped || !hasSchedule)) {
      if (hasSchedule)
        draft.differs(
          'its own schedule was stopped, so that schedule is not imported',
          'create a second job if you need it',
        );
      continue;
    }
    draft.attempt(() => setSchedule(draft, row, options));
    if (!isKnown) draft.hold("the file doesn't say whether it was stopped", 'check that it should run');
    if (isStopped) draft.staysPaused = true;
    if (!isChild) continue;
    const follower = convert(id, row, ' (as child)');
    draft.exclusiveWith = follower.exclusiveWith = draft;
    follower.differs(
      'it has a schedule and is also a child, so it was split into two jobs',
      'make later changes to both',
    );
    followers.set(id, follower);
  }
  // Both halves of a split job start its children.
  const halvesOf = (id: string): Draft[] => [drafts.get(id)!, followers.get(id) ?? []].flat();
  for (const [id, ids] of parents) setParents(followers.get(id) ?? drafts.get(id)!, ids.flatMap(halvesOf));
  const warnings = [...pageWarnings(rows.size, total), ...addressWarnings(groups)];
  return { drafts: [...drafts.values(), ...followers.values()], warnings };
}

function addressWarnings(groups: ReadonlyMap<string, Row>): string[] {
  return [...groups.values()]
    .filter((group) => group.word('address_type') === '1')
    .map(
      (group) =>
        `the addresses of ${quoted(group.word('app_name'))} were entered by hand, but taskd calls only executors that ` +
        'register: give each this appname, and set xxl.job.executor.address if the gateway must call another address',
    );
}

function readJobs(
  files: readonly InputFile[],
  options: ImportOptions,
): { rows: Map<string, Row>; groups: Map<string, Row>; total: number } {
  const { file } = options;
  const source = readExport(files, options, wanted);
  if (source.format === 'SQL') {
    const prefix = prefixOf(source.tables, 'info', file, howToExport);
    const table = (name: string): Map<string, Row> => byId(source.tables.get(prefix + name), file);
    return { rows: table('info'), groups: table('group'), total: 0 };
  }
  if (source.format === 'XML' || !source.rows.every((row) => row.has('glue_type'))) {
    throw new InputError(`${file} is not an export of XXL-JOB: ${howToExport}`);
  }
  return { rows: byId(source.rows, file), groups: new Map(), total: source.total };
}

function setWork(draft: Draft, id: string, row: Row): void {
  const glue = row.word('glue_type');
  if (glue === 'BEAN' || glue === '') draft.job.processor = row.text('executor_handler').trim();
  else draft.setScript(`glue-${id}`, glue);
  const parameter = row.text('executor_param');
  if (parameter !== '') draft.job.arguments = parameter;
  // XXL-JOB treats an unknown block strategy as SERIAL_EXECUTION.
  draft.job.overlap = overlaps.get(row.word('executor_block_strategy')) ?? 'queue-all';
  draft.setAttempts(row.integer('executor_fail_retry_count') + 1);
  draft.setTimeLimit(row.integer('executor_timeout') * 1_000);
  const mail = row.word('alarm_email');
  if (mail !== '')
    draft.differs(`failures are not mailed to ${quoted(mail)}`, 'add a receiver: see docs/operate/alarms.md');
}

/** Call this after `setWork`, which sets `overlap`. */
function setRoute(draft: Draft, route: string): void {
  const { job } = draft;
  const strategy = strategies.get(route);
  if (strategy !== undefined) job.strategy = strategy;
  else if (route === 'SHARDING_BROADCAST') job.broadcast = true;
  else if (route !== '') {
    draft.differs(
      `taskd has no route ${quoted(route)}; taskd picks the free worker that has received the fewest runs`,
      'if that is not enough, write a strategy: see docs/guide/extending.md',
    );
  }
  if (route === 'BUSYOVER') {
    draft.differs(
      'BUSYOVER took the first idle executor, and failed a fire if all executors were busy; ' +
        'taskd takes them in turn, and a run waits at a busy one',
      'set --queue-max to the number of executors',
    );
  }
  // Each executor has its own queue, so a slow shard must not delay the next fire on the others.
  if (job.broadcast && job.overlap === 'queue-all') job.overlap = 'allow';
  if (strategy !== 'round-robin' && strategy !== 'random') return;
  // A block strategy applies to each executor, so these routes let runs overlap on different executors. An executor
  // still takes the runs of a job one by one. BUSYOVER picks only idle executors, so its block strategy never applies.
  if (job.overlap === 'queue-all' || route === 'BUSYOVER') {
    job.overlap = 'allow';
    job.concurrency = spreadRunsMax;
  } else {
    const effect = job.overlap === 'skip' ? 'is skipped while the previous run lasts' : 'cancels the previous run';
    draft.differs(`a fire ${effect}, even if another executor is free`, 'set --overlap allow if its runs may overlap');
  }
}

function setSchedule(draft: Draft, row: Row, options: ImportOptions): void {
  // Before version 2.3, each job has a cron expression, and misfires are skipped.
  const [type, column] = row.has('job_cron') ? ['CRON', 'job_cron'] : [row.word('schedule_type'), 'schedule_conf'];
  if (type === 'NONE') return;
  if (row.word('misfire_strategy') !== 'FIRE_ONCE_NOW') draft.job.missed = 'skip';
  if (type === 'CRON') setQuartzCron(draft, row.word(column), serverZone(options), options.nowMs);
  else if (type === 'FIX_RATE') {
    draft.job.everyMs = row.integer(column) * 1_000;
    draft.setPeriod(row.integer('trigger_next_time'), 0, options.nowMs);
  } else throw new Refusal(`the schedule type ${quoted(type)} is unknown`, 'create the job yourself');
  // With taskd's limit of a minute, a frequent job would have a burst of runs after an outage. Other jobs keep that
  // limit: a change of scheduler can take more than 5 s, and would lose a fire that a second admin would have made.
  if (draft.job.missed === 'skip' && draft.isFrequent) draft.job.missedWithinMs = misfireMs;
}

/** Returns the ids of the parents of each job, by the job's id. */
function parentsOf(rows: ReadonlyMap<string, Row>, drafts: ReadonlyMap<string, Draft>): Map<string, string[]> {
  const parents = new Map<string, string[]>([...rows.keys()].map((id) => [id, []]));
  for (const [id, row] of rows) {
    const parent = drafts.get(id)!;
    for (const child of new Set(row.word('child_jobid').match(/\d+/g))) {
      if (child === id) {
        parent.differs(
          "it is its own child; older versions of XXL-JOB repeat it after each success, but taskd doesn't",
          'to repeat it, use --after-end',
        );
      } else if (parents.has(child)) parents.get(child)!.push(id);
      else parent.differs(`its child, job ${child}, is not in the file`, 'create that job with --after');
    }
  }
  return parents;
}

function setParents(draft: Draft, parents: readonly Draft[]): void {
  draft.after.push(...parents);
  for (const source of new Set(parents.filter(({ job }) => job.broadcast).map(({ source }) => source))) {
    draft.differs(
      `in XXL-JOB each successful shard of ${source} starts it; in taskd it runs once, after all have succeeded`,
      "to run it after each shard, submit it from the parent's processor",
    );
  }
  if (parents.length > 1) draft.job.afterAny = true;
}
