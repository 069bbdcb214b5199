/** The fields of a run. `runOf` in run.ts fills them. */
import type { Answer, Field } from './field.js';
import { runState } from './run-state.js';

export const argumentsBase64: Field = {
  ...{ kind: 'base64', from: 'arguments', unset: 'absent', only: 'json' },
  help: 'The exact bytes, if they cannot be restored from "arguments"',
};

export const waitReason: Field = {
  ...{ kind: 'reason', unset: 'absent', help: '"waitsFor" as data' },
  inLibrary: 'Absent if it waits for nothing.',
};

export const artifactHelp = 'For a value above 64 KiB: the digest of the artifact that holds it';

export const partOf: Answer = {
  name: 'PartOf',
  schemaName: 'PartPosition',
  help: "Identifies a part: its parent run, and its index among the parent's parts",
  fields: {
    parent: { kind: 'text', help: 'The id of the parent' },
    index: { kind: 'count', help: 'Counted from 0' },
    total: { kind: 'count', help: 'Number of parts that the parent has, including this one' },
  },
};

export const partCounts: Answer = {
  name: 'PartCounts',
  help: "Counts a run's parts, and their outcomes so far",
  fields: {
    total: { kind: 'count', help: 'Number of parts that the run has, ended or not' },
    succeeded: { kind: 'count', help: 'Parts that ended as SUCCEEDED' },
    failed: { kind: 'count', help: 'Parts that ended in a state other than SUCCEEDED' },
  },
};

export const awaitedSignal: Answer = {
  name: 'AwaitedSignal',
  help: 'A signal that a run waits for',
  fields: {
    name: { kind: 'text', help: 'The name of the signal' },
    about: { kind: 'text', unset: 'absent', help: 'The "about" that the signal must have' },
    dueMs: { kind: 'time', unset: 'null', help: 'When the wait times out' },
  },
};

const link = { of: 'RunLinks', unset: 'undefined' } as const;
const internal = { only: 'internal', unset: 'absent' } as const;

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const run: Answer = {
  name: 'Run',
  help: 'A run, as it was when the server answered',
  inLibrary: 'Times are in milliseconds since 1970, or 0 if the event has not happened yet.',
  fields: {
    id: { kind: 'text', help: "The run's id, in the form `shard:offset`" },
    app: { kind: 'text', help: 'The name of the app that the run belongs to' },
    job: { kind: 'text', unset: 'empty', help: 'The job that created the run', inLibrary: 'Empty for a run from `runs.submit`.' },
    processor: { kind: 'text', help: 'The name of the processor that executes the run' },
    state: { kind: runState, type: 'RunState',
      help: 'Whether the run waits, runs or has ended, and how. While it waits, "waitsFor" says why' },
    attempt: { kind: 'count',
      help: 'Number of attempts that have succeeded or failed, plus the one in progress. 0 before the first start. Attempts that were lost or handed back count in "lost" and "stops" instead' },
    attemptsMax: { kind: 'count', help: 'How many attempts the run may use', inLibrary: 'This is the setting `retry.attemptsMax`, or its default.' },
    priority: { kind: 'count', help: 'From 0 to 9. Runs with a higher priority start first' },
    delaysMs: { kind: 'duration', isList: true, unset: 'absent',
      help: 'The delays between attempts. Set if the run does not have the default delays' },
    timeoutMs: { kind: 'duration', unset: 'absent', help: 'The time limit of one attempt, if the run has one' },
    lost: { kind: 'count', help: 'Attempts whose worker was lost before it reported a result' },
    stops: { kind: 'tally', unset: 'absent', help: 'Attempts that a stopping worker has handed back, if there were any' },
    dueMs: { kind: 'time', unset: 'empty',
      help: 'The earliest start of the next attempt. Once an attempt has begun, the time at which that attempt was due' },
    createdMs: { kind: 'time', unset: 'empty', help: 'When the run was submitted, or when its job created it' },
    startedMs: { kind: 'time', unset: 'empty', help: 'When the latest attempt began. A run with steps keeps this time when it resumes' },
    endedMs: { kind: 'time', unset: 'empty', help: 'When the run reached its final state' },
    workerId: { kind: 'text', unset: 'empty', json: 'worker',
      help: 'The id of the worker that has the run, or had it last', inLibrary: 'Empty if no worker has had it.' },
    arguments: { kind: 'payload', help: "The run's arguments",
      inLibrary: 'Empty in lists: only `runs.get`, `runs.result` and `runs.search` return them. If they are stored as an artifact, only `runs.get` loads them.' },
    result: { kind: 'payload', help: "The processor's result",
      inLibrary: 'Empty in lists: only `runs.get`, `runs.result` and `runs.search` return it.' },
    error: { kind: 'text', unset: 'empty',
      help: 'Error of the last failed attempt, or of a branch that keeps failing while the run waits, or why the run was refused' },
    waitsFor: { kind: 'text', unset: 'empty',
      help: 'Why the run has not started yet, or which steps it waits for. A RUNNING run can wait for the budget of a step' },
    waitReason,
    replayOf: { kind: 'text', unset: 'null', help: 'Id of the dead run that this run replays' },
    replayedAs: { kind: 'text', unset: 'absent',
      help: 'Id of the run that replays this dead run, as long as that run is kept. Lists and searches lack it', inLibrary: 'Use `runs.get`.' },
    duplicateOf: { kind: 'text', unset: 'absent',
      help: "Set if the run was CANCELLED without executing, because this other run does its work: by its task's idempotency key, debounce or overlap" },
    key: { kind: 'text', ...link,
      help: 'The setting "key", which groups related runs for fairness, limits and order. It is not the idempotency key' },
    ordered: { kind: 'flag', unset: 'absent', help: "Set if the run keeps its place in its key's order" },
    uses: { kind: 'costs', unset: 'undefined', help: 'The budgets that the run uses, with its cost in each' },
    labels: { kind: 'labels', ...link, help: "The run's names with values, by which a search finds it" },
    settings: { kind: 'object', type: 'RunSettings', unset: 'absent',
      help: 'All settings that do not have their defaults, as in a submission. An erased run has none' },
    taskSettings: { kind: 'object', type: 'RunSettings', unset: 'absent',
      help: "Repeats those of the settings that come from the run's task. Lists lack it", inLibrary: 'Use `runs.get`.' },
    progress: { kind: 'number', unset: 'absent',
      help: 'The latest progress that the processor has reported, 0 to 1. It stays through retries and after the end',
      inLibrary: "The limits of the log don't affect it." },
    status: { kind: 'payload', type: 'unknown', from: 'encodedStatus', unset: 'absent',
      help: 'The latest status that the flow has set. Lists and searches lack it. It stays through retries and restarts, and after the end',
      inLibrary: 'It is the value of `setStatus`, decoded like a result. Use `runs.get` or `runs.result`.' },
    unreadSignals: { kind: 'tally', unset: 'absent',
      help: 'The number of signals that the run has ended without reading, if any. Its log names them' },
    refusedSignals: { kind: 'tally', unset: 'absent',
      help: "The number of signals that were set aside because no worker's schema accepted their value, if any. The run's log says why" },
    awaitedSignals: { kind: awaitedSignal, isList: true, unset: 'absent',
      help: 'Only in a search with "waitsForSignal" or "waitsAbout": the open waits that match, oldest first. At most 100' },
    restarts: { kind: 'tally', unset: 'absent', help: 'How often the flow has restarted, if it has' },
    hasUndo: { kind: 'flag', unset: 'absent',
      help: 'Set while an unfinished run has begun a step or a call with an undo. Only a cancel with "force" skips its undoing' },
    mayUndo: { kind: 'flag', unset: 'absent', only: 'internal',
      help: 'Set while an unfinished run has stored steps, so that a cancel lets it undo them' },
    servesUndoing: { kind: 'flag', unset: 'absent', only: 'internal',
      help: 'Set for an unfinished child with which a run above it may undo its work' },
    isUndoIncomplete: { kind: 'flag', unset: 'absent',
      help: 'Set if the run has ended without success, and some of its work may not be undone. "error" says which',
      inLibrary: '`runs.get` drops the flag once a replay has finished the undoing. An erasure keeps the flag without the names, and sets it at once, even if the run is still CANCELLING.' },
    outputCount: { kind: 'tally', unset: 'absent',
      help: 'The number of values and discards in the output, if there are any. All attempts count' },
    isErased: { kind: 'flag', unset: 'absent',
      help: 'Set if the run was erased. It then has no arguments, result, error, key, labels, settings, steps, log or output' },
    fireMs: { kind: 'time', ...link,
      help: "The time in the job's schedule that the run is for, also in a backfill. Retries and replays keep this time" },
    part: { kind: partOf, ...link, help: "For a part: its parent's id, and its index among the parts, counted from 0",
      inLibrary: 'The parent is a map, a broadcast, or a run with the setting `parts`.' },
    parts: { kind: partCounts, ...link, help: 'For a parent: how its parts have ended so far' },
    caller: { kind: 'text', ...link, help: 'For a child: the id of the run that has called it' },
    after: { kind: 'object', type: 'Readonly<Record<string, string>>', unset: 'absent',
      help: 'The ids of the upstream runs that this run followed, keyed by job. Set if its job has the setting "after"' },
    argumentsBase64,
    argumentsArtifact: { kind: 'text', unset: 'absent', help: artifactHelp },
    resultArtifact: { kind: 'text', unset: 'absent', help: artifactHelp },
    argumentsBytes: { kind: 'count', unset: 'absent', help: 'Full size of the arguments, if they were truncated to 8 KiB in the history' },
    resultBytes: { kind: 'count', unset: 'absent', help: 'Full size of the result, if it was truncated to 8 KiB in the history' },
    warning: { kind: 'text', unset: 'absent',
      help: 'A message for the user. Set if "arguments", "result" or "status" is missing or cut, because it is no longer stored' },

    encodedStatus: { kind: 'payload', ...internal, help: 'The bytes of "status"' },
    originals: { kind: 'text', isList: true, ...internal,
      help: 'The ids of the earlier runs whose children or parts this run may have taken over' },
    replayUndoes: { kind: 'flag', ...internal, help: 'Set with "isUndoIncomplete" if a replay only goes on undoing' },
    hasSupersededCaller: { kind: 'flag', ...internal, help: "Set if a newer run supersedes one of this dead run's callers in another app" },
    hasUndoneCaller: { kind: 'flag', ...internal, help: 'Set with "hasSupersededCaller" if the reason is that a caller was undone' },
  },
};

export const runLinks: Answer = {
  name: 'RunLinks',
  help: "A run's key, labels, scheduled time and related runs. Each property is absent if it doesn't apply",
  fields: Object.fromEntries(Object.entries(run.fields).filter(([, { of }]) => of === link.of)),
};
