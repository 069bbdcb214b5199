/** Converts the settings of one PowerJob job. Enum values are numbers in an SQL dump, and names in a JSON export. */
import { type DailyWindow, lastSecOf, secondOfDay, setDailyWindow } from './daily-window.js';
import { type Draft, type ImportOptions, plainName, serverZone } from './draft.js';
import { setPowerJobCron } from './powerjob-cron.js';
import { quoted, Refusal, type Row } from './row.js';

const timeTypes = { 1: 'API', 2: 'CRON', 3: 'FIXED_RATE', 4: 'FIXED_DELAY', 5: 'WORKFLOW', 11: 'DAILY_TIME_INTERVAL' };
const executeTypes = { 1: 'STANDALONE', 2: 'BROADCAST', 3: 'MAP_REDUCE', 4: 'MAP' };
const processorTypes = { 1: 'BUILT_IN', 2: 'SHELL', 3: 'PYTHON', 4: 'EXTERNAL' };
const dispatchStrategies = { 1: 'HEALTH_FIRST', 2: 'RANDOM', 11: 'SPECIFY' };
const unitsMs = new Map(
  Object.entries({ MILLISECONDS: 1, SECONDS: 1_000, MINUTES: 60_000, HOURS: 3_600_000, DAYS: 86_400_000 }),
);

function choice(row: Row, column: string, names: Readonly<Record<number, string>>): string {
  return names[Number(row.word(column))] ?? row.word(column);
}

export function timeTypeOf(row: Row): string {
  return choice(row, 'time_expression_type', timeTypes);
}

export function isDeleted(row: Row): boolean {
  return row.word('status') === '99';
}

export function isEnabled(row: Row): boolean {
  return row.has('enable') ? row.flag('enable') : row.word('status') === '1';
}

/** Sets everything except the schedule. */
export function setWork(draft: Draft, id: string, row: Row): void {
  const { job } = draft;
  // Called only for validation: throws if the name is not UTF-8.
  row.text('job_name');
  draft.setAbout('description', row.word('job_description'));
  const type = choice(row, 'processor_type', processorTypes);
  if (type === 'SHELL' || type === 'PYTHON') draft.setScript(`script-${id}`, type);
  // An external processor is written as `containerId#className`. Keep only the class name.
  else job.processor = row.text('processor_info').trim().replace(/^\d+#/, '');
  setArguments(draft, row, 'job_params');
  const instances = row.integer('max_instance_num');
  job.overlap = instances === 1 ? 'skip' : 'allow';
  if (instances > 1) job.queueMax = instances;
  draft.setTimeLimit(row.integer('instance_time_limit'));
  const tries = (column: string): number => Math.max(row.integer(column), 0) + 1;
  // PowerJob doesn't retry the instances of these types.
  const isFrequent = ['FIXED_RATE', 'FIXED_DELAY'].includes(timeTypeOf(row));
  draft.setAttempts((isFrequent ? 1 : tries('instance_retry_num')) * tries('task_retry_num'));
  if (tries('task_retry_num') > 1) {
    draft.differs(
      'its task retries became retries of the run, which wait 10 s',
      'change them with --attempts and --delays',
    );
  }
  setWorkers(draft, row);
  warnOfAlarms(draft, row);
}

/** Sets the arguments, unless the column is empty. */
export function setArguments(draft: Draft, row: Row, column: string): void {
  const parameters = row.text(column);
  if (parameters !== '') draft.job.arguments = parameters;
  if (row.lostObject(column) === undefined) return;
  draft.hold(
    `its parameters ${quoted(parameters)} may be the number of a large object that the dump doesn't have`,
    'compare them with those in PowerJob; if they differ, import a dump of pg_dump --blobs',
  );
}

export function warnOfAlarms(draft: Draft, row: Row): void {
  if (/\d/.test(row.word('notify_user_ids'))) {
    draft.differs('its users are not notified of failures', 'add a receiver: see docs/operate/alarms.md');
  }
}

function setWorkers(draft: Draft, row: Row): void {
  const { job } = draft;
  const execution = choice(row, 'execute_type', executeTypes);
  const dispatch = choice(row, 'dispatch_strategy', dispatchStrategies);
  if (execution === 'BROADCAST') {
    job.broadcast = true;
    draft.differs(
      'a broadcast has no preProcess and postProcess',
      'use --summary to name a processor that runs after all parts, with --allow-failures if some may fail',
    );
  } else if (dispatch === 'RANDOM') job.strategy = 'random';
  if (execution === 'MAP' || execution === 'MAP_REDUCE') {
    draft.differs(
      `it was a ${execution} job, but now runs as a single run`,
      'call runs.map in the processor, with a summary processor as the reduce step',
    );
  }
  const filters = [row.word('designated_workers'), dispatch === 'SPECIFY' ? row.word('dispatch_strategy_config') : ''];
  for (const filter of new Set(filters.filter((each) => each !== ''))) {
    // In PowerJob, a worker must match any one entry of the list. In taskd, a worker must have all tags of the job, so
    // one tag per entry would be too strict. Convert the whole list to a single tag instead.
    const tag = plainName(filter.replace(/^tag(?:In|Equals):/, '').replaceAll(',', '|'));
    job.tags = [...(job.tags ?? []), tag];
    draft.differs(
      `it runs only on workers with the tag ${quoted(tag)}`,
      `give that tag to the workers ${quoted(filter)}`,
    );
  }
  const limits = ['min_cpu_cores', 'min_memory_space', 'min_disk_space', 'max_worker_count'];
  const used = limits.filter((column) => Number(row.word(column)) > 0);
  if (used.length > 0) draft.differs(`taskd has no ${used.join(', ')}`, 'tag the suitable workers, and set --tags');
}

/** `row` is a job or a workflow. */
export function setSchedule(draft: Draft, row: Row, options: ImportOptions): void {
  const type = timeTypeOf(row);
  if (type === 'API' || type === 'WORKFLOW') return;
  if (type === 'CRON') setPowerJobCron(draft, row.word('time_expression'), serverZone(options), options.nowMs);
  else if (type === 'FIXED_RATE') draft.job.everyMs = row.integer('time_expression');
  else if (type === 'FIXED_DELAY') draft.job.afterEndMs = row.integer('time_expression');
  else if (type === 'DAILY_TIME_INTERVAL') setDaily(draft, row.object('time_expression'), options);
  else throw new Refusal(`the time expression type ${quoted(type)} is unknown`, 'create the job yourself');
  // PowerJob ignores a lifecycle that is not JSON.
  if (!row.word('lifecycle').startsWith('{')) return;
  const lifecycle = row.object('lifecycle');
  draft.setPeriod(lifecycle.integer('start'), lifecycle.integer('end'), options.nowMs);
}

function setDaily(draft: Draft, daily: Row, options: ImportOptions): void {
  const window = {
    fromSec: secondOfDay(daily.word('startTimeOfDay').split(':')),
    toSec: secondOfDay(daily.word('endTimeOfDay').split(':')),
    everySec: (daily.integer('interval') * (unitsMs.get(daily.word('intervalUnit') || 'SECONDS') ?? 0)) / 1_000,
    // PowerJob counts from 1 (Monday) to 7 (Sunday). Convert to 1 (Sunday) to 7 (Saturday).
    weekdays: (daily.word('daysOfWeek').match(/\d+/g) ?? []).map((day) => (day === '7' ? 1 : Number(day) + 1)),
  };
  setDailyWindow(draft, window, serverZone(options), options.nowMs);
  checkRestart(draft, window);
}

/**
 * PowerJob adds the interval to the previous fire. Only if the result is outside the window does it move to the start
 * of the next window. A cron expression has the same times only if that gives the start of every window.
 */
function checkRestart(draft: Draft, window: DailyWindow): void {
  const { fromSec, toSec, everySec, weekdays } = window;
  const days = [1, 2, 3, 4, 5, 6, 7].filter((day) => weekdays.length === 0 || weekdays.includes(day));
  // For each day, the start of the next window, in seconds since that day's midnight.
  const startsSec = days.map((day, at) => ((days[at + 1] ?? days[0]! + 7) - day) * 86_400 + fromSec);
  const lastSec = lastSecOf(window);
  if (startsSec.some((startSec) => lastSec + everySec > startSec)) {
    throw new Refusal(
      "its interval reaches past the start of the next daily window, so it can't be written as a cron expression",
      'create the job with --every and --start, or with a similar --cron',
    );
  }
  // If the interval never leaves the windows, a first fire in the middle of a window shifts all later fires.
  if (lastSec < toSec && startsSec.every((startSec) => lastSec + everySec === startSec)) {
    draft.differs(
      'its interval counts from the start of the daily window; PowerJob may count from the time when it was enabled',
      'compare its times with those in PowerJob, and change them with --cron',
    );
  }
}
