/** The small answers of counts, erasures, bulk actions, syncs, signals and an app's retention. */
import type { Answer } from './field.js';

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const countGroup: Answer = {
  name: 'CountGroup',
  help: 'The runs of a count that have the same value',
  fields: {
    value: { kind: 'text', help: 'The state, the name or the value. Empty for the runs that have no job, no key, or not this label' },
    count: { kind: 'integer', help: 'The number of these runs' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const runCount: Answer = {
  name: 'RunCount',
  help: 'The result of counting runs',
  fields: {
    total: { kind: 'integer', help: 'The number of matching runs, also of those in no group of "groups"' },
    groups: { kind: countGroup, isList: true, help: 'Largest first, and then by value. Empty without "by"' },
    isLowerBound: { kind: 'boolean',
      help: 'The total or a count may be too low: the time was over, a part of the history is damaged or off, or there were more than 40,000 values' },
    hasMoreGroups: { kind: 'boolean', help: 'Only the largest groups are listed' },
    unpreparedTasks: { kind: 'text', isList: true, unset: 'absent',
      help: 'For a filter or groups with labels or a key: tasks whose runs may be missed, because no worker has computed these' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const erased: Answer = {
  name: 'Erased',
  help: 'The result of an erasure',
  fields: {
    undoIncomplete: { kind: 'text', isList: true,
      help: 'The ids of the erased runs and descendants whose undoing is incomplete, so that effects may remain',
      inLibrary: 'They have `isUndoIncomplete`, for example because an undo has failed, or `force` has cut their undoing off. taskd no longer knows which effects remain.' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const bulkProgress: Answer = {
  name: 'BulkProgress',
  help: 'How far a bulk action has got',
  fields: {
    total: { kind: 'count', help: 'Number of jobs or runs in the selection' },
    done: { kind: 'count', help: 'Number of jobs or runs that were changed so far' },
    skipped: { kind: 'count',
      help: 'Number of jobs or runs to which the action no longer applied, for example because another client changed them' },
    undoIncomplete: { ...erased.fields['undoIncomplete']!, unset: 'absent' },
    unpreparedTasks: { kind: 'text', isList: true, unset: 'absent',
      help: 'For a filter with labels or a key: tasks whose runs may be missed, because no worker has computed these' },
    otherApps: { kind: 'text', isList: true, unset: 'absent',
      help: 'For an erasure by labels: the other apps that still have runs with these labels, as far as the token may see. Erase in each of them too',
      inLibrary: 'Only the result of `apply` has it, also if that was stopped.' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const synced: Answer = {
  name: 'Synced',
  schemaName: 'SyncedJobs',
  help: 'The names of the jobs, by what a sync has done to them',
  fields: {
    created: { kind: 'text', isList: true, help: 'The jobs that did not exist' },
    changed: { kind: 'text', isList: true, help: 'The jobs that have got a new version' },
    unchanged: { kind: 'text', isList: true, help: 'The jobs that already were as declared' },
    removed: { kind: 'text', isList: true, help: 'The jobs that "prune" has removed' },
    unscheduled: { kind: 'text', isList: true, unset: 'undefined',
      help: 'The jobs that keep firing although their tasks have no schedule any more, if there are any' },
    warnings: { kind: 'text', isList: true, unset: 'undefined',
      help: 'A warning for each schedule that may not mean what its author meant, if there are any' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const sentSignal: Answer = {
  name: 'SentSignal',
  parameters: '<V = unknown, D = unknown>',
  help: 'The result of a signal to a task',
  inLibrary: '`V` and `D` are as in `TaskRunId`.',
  fields: {
    id: { kind: 'text', type: 'TaskRunId<V, D>',
      help: 'The run that has got the signal. If it succeeds without reading the signal, the next run may get it' },
    isDuplicate: { kind: 'boolean', help: 'True if an earlier signal had the same idempotency key. This one has then changed nothing' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const retention: Answer = {
  name: 'Retention',
  parameters: '<D = number>',
  schemaName: 'AppRetention',
  help: "How long an app's runs are kept after their end. Each time is from a minute to 10 years",
  fields: {
    succeededMs: { kind: 'duration', type: 'D', unset: 'undefined',
      help: "How long a succeeded or cancelled run is kept. Default: the server's limits" },
    failedMs: { kind: 'duration', type: 'D', unset: 'undefined',
      help: "How long any other ended run is kept, also a dead letter. Default: the server's limits" },
    version: { kind: 'count', unset: 'absent',
      help: 'Only counts in an answer. Pass it as the expected version to detect concurrent changes. 0 if no time is set' },
  },
};
