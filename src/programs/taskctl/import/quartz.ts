/** Converts Quartz jobs. Each trigger becomes a separate job, because a taskd job has only one schedule. */

import { priorityMax } from '../../../model/job-definition.js';
import { InputError } from '../../../text/input-error.js';
import { appOf, type Conversion, Draft, type ImportOptions } from './draft.js';
import type { InputFile } from './export-file.js';
import type { Stored, Trigger } from './quartz-rows.js';
import { keyOf, readStore } from './quartz-store.js';
import { setSchedule } from './quartz-trigger.js';
import { setArguments } from './quartz-values.js';
import { quoted, type Row } from './row.js';

const defaultPriority = 5;

/** The default of Quartz. Exports don't contain this setting. */
const misfireThresholdMs = 60_000;

export function convertQuartz(files: readonly InputFile[], options: ImportOptions): Conversion {
  const store = readStore(files, options);
  const triggersOf = new Map<string, Trigger[]>(store.jobs.map(({ row }) => [keyOf(row, 'job'), []]));
  if (triggersOf.size < store.jobs.length) {
    throw new InputError(`${options.file} has two jobs with the same name and group: remove one`);
  }
  const newDraft = (source: string, row: Row, name: string): Draft =>
    new Draft(source, appOf(options, row.word('sched_name')), name);
  const orphans: Draft[] = [];
  for (const trigger of store.triggers) {
    const { row } = trigger;
    if (triggersOf.get(keyOf(row, 'job'))?.push(trigger)) continue;
    const orphan = newDraft(`trigger ${nameOf(row, 'trigger')}`, row, nameOf(row, 'job'));
    orphan.refusal = { reason: 'its job is not in the file', remedy: 'add the job to the file' };
    orphans.push(orphan);
  }
  const drafts = store.jobs.flatMap((job) => {
    const name = nameOf(job.row, 'job');
    const triggers = triggersOf.get(keyOf(job.row, 'job'))!;
    if (triggers.length === 0) {
      const draft = newDraft(`job ${name}`, job.row, name);
      return draft.attempt(() => setWork(draft, job, undefined));
    }
    let first: Draft | undefined;
    return triggers.map((trigger) => {
      const suffix = triggers.length > 1 ? `.${trigger.row.word('trigger_name')}` : '';
      const draft = newDraft(`trigger ${nameOf(trigger.row, 'trigger')}`, job.row, name + suffix);
      first ??= draft;
      return draft.attempt(() => {
        setTrigger(draft, trigger, options);
        setWork(draft, job, trigger);
        if (triggers.length === 1) return;
        if (draft.job.overlap !== 'allow') draft.exclusiveWith = first;
        draft.differs(
          `each of the ${triggers.length} triggers of ${name} became a job`,
          'change and pause them together',
        );
      });
    });
  });
  return { drafts: [...drafts, ...orphans], warnings: [] };
}

function nameOf(row: Row, kind: 'job' | 'trigger'): string {
  const [group, name] = [row.word(`${kind}_group`), row.word(`${kind}_name`)];
  return group === '' || group === 'DEFAULT' ? name : `${group}.${name}`;
}

function setWork(draft: Draft, { row, data, differences = [] }: Stored, trigger: Trigger | undefined): void {
  const { job } = draft;
  // Called only for validation: throws if the name is not UTF-8.
  row.text('job_name');
  const descriptions = new Set([row.word('description'), trigger?.row.word('description') ?? '']);
  draft.setAbout('description', [...descriptions].join('\n'));
  job.processor = row.text('job_class_name').trim();
  job.priority ??= defaultPriority;
  for (const { reason, remedy } of [...differences, ...(trigger?.differences ?? [])]) draft.differs(reason, remedy);
  setArguments(draft, trigger === undefined ? [data] : [data, trigger.data]);
  // In Quartz 1, `is_stateful` stands for both `is_nonconcurrent` and `is_update_data`.
  const isStateful = row.flag('is_stateful');
  const isKnown = row.has('is_nonconcurrent') || row.has('is_stateful');
  if (isKnown && !isStateful && !row.flag('is_nonconcurrent')) job.overlap = 'allow';
  else if (job.missed === 'all') job.overlap = 'queue-all';
  if (!isKnown) {
    draft.differs(
      "the file doesn't say whether its runs may overlap, so overlapping is disabled",
      'set --overlap allow unless the class has @DisallowConcurrentExecution',
    );
  }
  if (isStateful || row.flag('is_update_data')) {
    draft.differs("a run can't change the arguments of later runs", 'keep that state in your own database');
  }
  if (row.flag('requests_recovery')) {
    // `requests_recovery` makes Quartz repeat a job after a crash. The equivalent in taskd is a second attempt: if a
    // run is allowed only one attempt, it is not repeated after its worker is lost.
    draft.setAttempts(2);
    draft.differs(
      'it gets 2 attempts so that it can recover from a lost worker; failures are then retried too',
      'throw NonRetryable for failures that must not be retried',
    );
  } else if (job.missed === 'skip' && job.overlap === 'allow' && draft.hasFireTimes) {
    // Quartz also skips a fire if the application is down or has no free thread. This limit would prevent a recovery,
    // and a slow non-concurrent job would leave a dead letter after each run, so those jobs don't get it.
    job.startWithinMs = misfireThresholdMs;
  }
}

function setTrigger(draft: Draft, trigger: Trigger, options: ImportOptions): void {
  const { row } = trigger;
  setSchedule(draft, trigger, options);
  const priority = row.integer('priority', defaultPriority);
  draft.job.priority = Math.max(0, Math.min(priority, priorityMax));
  if (draft.job.priority !== priority) {
    draft.differs(
      `its priority ${priority} became ${draft.job.priority}`,
      `give your jobs priorities from 0 to ${priorityMax}`,
    );
  }
  const state = row.word('trigger_state');
  if (state.startsWith('PAUSED')) draft.staysPaused = true;
  if (state === 'ERROR') draft.hold('its trigger is in the state ERROR', 'check that it should run');
  const calendar = row.word('calendar_name');
  if (calendar !== '') {
    draft.hold(
      `its calendar ${quoted(calendar)} is a Java object that can't be read`,
      'create a calendar with its days, and set it with --calendars',
    );
  }
}
