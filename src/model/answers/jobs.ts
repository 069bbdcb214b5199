/** The fields of a job. `jobOf` in job.ts fills them. Its policies come from the catalogue of settings. */

import { inGroupOrder, type NamedSetting, settingsOf } from '../setting-catalogue.js';
import type { Answer, Field, Fields } from './field.js';
import { runState } from './run-state.js';
import { argumentsBase64, artifactHelp, waitReason } from './runs.js';
import { skipReasons } from './skip-reason.js';

function kindOf({ kind }: NamedSetting): Pick<Field, 'kind' | 'isList'> {
  if (kind === 'count' || kind === 'duration' || kind === 'labels' || kind === 'costs') return { kind };
  if (kind === 'flag' || kind === 'rate') return { kind };
  if (kind === 'start' || kind === 'end') return { kind: 'time' };
  if (kind === 'jobs') return { kind: 'json', isList: true };
  return kind === 'texts' || kind === 'names' ? { kind: 'text', isList: true } : { kind: 'text' };
}

function fieldsOf(settings: readonly NamedSetting[]): Fields {
  const fields = settings.map((setting): [string, Field] => {
    const { name, of, help, httpHelp = help[0]!.toUpperCase() + help.slice(1) } = setting;
    return [name, { ...kindOf(setting), of, unset: 'absent', help: httpHelp }];
  });
  return Object.fromEntries(fields);
}

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const skip: Answer = {
  name: 'Skip',
  help: 'Consecutive fires that created no run',
  fields: {
    reason: { kind: { choice: 'SkipReason', values: skipReasons }, type: 'SkipReason', help: 'Why these fires created no run' },
    fireMs: { kind: 'time', unset: 'empty',
      help: `Time of the first skipped fire. If "reason" is 'merged', one run replaces all the skipped fires, and this is instead the time of the fire that created that run. For a job with "after", it is when the merged successes were counted` },
    count: { kind: 'count', help: 'Number of fires in a row that were skipped for this reason' },
  },
};

export const recentRun: Answer = {
  name: 'RecentRun',
  schemaName: 'RunSummary',
  help: 'A run in the snapshot of its job',
  inLibrary: '`runs.get` has the details.',
  fields: {
    id: { kind: 'text', help: "The run's id, in the form `shard:offset`" },
    state: { kind: runState, type: 'RunState', help: "The run's state when the snapshot was taken" },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const job: Answer = {
  name: 'Job',
  help: 'A job, as it was when the server answered, with the settings that its next run gets',
  inLibrary: 'Empty texts and default policies are omitted.',
  fields: {
    app: { kind: 'text', help: 'The name of the app that the job belongs to' },
    name: { kind: 'text', help: 'Identifies the job within its app' },
    shard: { kind: 'count', only: 'library', help: 'The number of the shard that stores the job' },
    generation: { kind: 'count', only: 'library', help: 'Offset of the record that created the job' },
    version: { kind: 'count', help: 'Log offset of the current definition. Pass it as the expected version to detect concurrent changes' },
    processor: { kind: 'text', help: "The name of the processor that the job's runs call" },
    arguments: { kind: 'payload', help: "The processor's arguments",
      inLibrary: 'They are encoded: `client.decode` gives their value. Empty if there are none.' },
    ...fieldsOf(settingsOf('JobAbout')),
    argumentsBase64,
    argumentsArtifact: { kind: 'text', unset: 'absent', help: artifactHelp,
      inLibrary: 'The field `arguments` is then empty, except in a job returned by `jobs.get`.' },
    cron: { kind: 'text', unset: 'empty', help: 'The cron expression', inLibrary: 'Empty if the job has another kind of schedule, or none.' },
    zone: { kind: 'text', unset: 'empty', help: 'The IANA time zone in which "cron" is evaluated. Without one, it is UTC' },
    dialect: { kind: { choice: 'JobDialect', values: ['format-1', 'cron', 'quartz', 'spring'] }, type: 'JobDialect',
      help: 'Determines how the fields "cron" and "zone" are interpreted' },
    attemptsMax: { kind: 'count', help: 'How many attempts each run may use', inLibrary: 'This is the setting `retry.attemptsMax`, or its default.' },
    delaysMs: { kind: 'duration', isList: true, help: 'The delays before successive retries. Empty if the job has the default delays',
      inLibrary: 'This is the setting `retry.delaysMs`.' },
    timeoutMs: { kind: 'duration', unset: 'empty', help: 'The time limit for one attempt', inLibrary: '0 if there is none.' },
    priority: { kind: 'count', help: "The priority of the job's runs, from 0 to 9. Higher priorities start first" },
    isDeclared: { kind: 'flag', unset: 'absent',
      help: 'Set while the job follows the schedule that its task declares. An update overrides only its own settings, but a put ends that' },
    paused: { kind: 'boolean', help: "A paused job doesn't fire", inLibrary: 'True from `jobs.pause` until `jobs.resume`.' },
    pausedBy: { kind: 'text', unset: 'absent',
      help: "What the job's runs wait for while its app, its processor or all workers that could take them are paused" },
    pauseReason: { kind: 'reason', unset: 'absent', help: '"pausedBy" as data' },
    nextFireMs: { kind: 'time', unset: 'null', help: 'Next time at which the job fires, if there is one' },
    fires: { kind: 'count', help: "How often the job has fired and created a run. Runs on request and backfills don't count" },
    skipped: { kind: 'count', help: 'Number of fires that created no run. "skippedBy" has the reasons' },
    refusal: { kind: 'text', unset: 'empty', help: 'Why the last change to the job was rejected, unless it only expected another version' },
    warning: { kind: 'text', unset: 'empty',
      help: 'A warning about a job that an older release saved, if this release would reject the same definition or interpret it differently. Also about one whose latest fire has combined results of different periods. The answer to a change also warns if the schedule may not mean what its author meant' },
    problem: { kind: 'text', unset: 'empty',
      help: "Why the job cannot fire or make progress. Being paused or having no schedule doesn't count as a problem" },
    problemReason: { kind: 'reason', unset: 'absent', help: '"problem" as data',
      inLibrary: 'Absent if there is no problem.' },
    waitReason,
    recentRuns: { kind: recentRun, isList: true, unset: 'absent',
      help: 'The 10 newest runs that have ended, newest first, without parts and refused runs' },
    lastEndedMs: { kind: 'time', unset: 'absent', help: 'When the first of "recentRuns" ended' },
    failing: { kind: 'boolean', unset: 'absent',
      help: 'The newest ended run is a dead letter, or the unfinished runs have failed twice since the last success. Cancelled runs do not count. It ends when a run, a retry or a replay succeeds, or the dead letter is purged. Absent if false and no run has ended' },
    currentRun: { kind: recentRun, unset: 'absent', help: 'The oldest unfinished run' },
    taskSettings: { kind: 'object', unset: 'absent',
      type: "RunPolicy & Partial<Pick<Job, 'attemptsMax' | 'delaysMs' | 'timeoutMs' | 'priority'>>",
      help: "Repeats the settings that come from the job's task. Leave them out when you put the job, so that they follow the task",
      inLibrary: '`jobs.update` leaves them to the task.' },
    ...fieldsOf(settingsOf('RunPolicy')),
    ...fieldsOf(inGroupOrder(settingsOf('JobPolicy'))),
    skips: { kind: skip, isList: true, unset: 'absent', help: 'The last 20 times that fires were skipped, oldest first' },
    skippedBy: { kind: 'object', type: 'Readonly<Record<SkipReason, number>>', unset: 'absent',
      help: 'The number of skipped fires for each reason. Set only with "skips"' },
    waitsFor: { kind: 'text', unset: 'absent', help: 'For a job with "after": what its next fire waits for' },
  },
};
