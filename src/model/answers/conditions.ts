/**
 * The filter of searches, counts and bulk actions. A new condition of the kind 'text' or 'time' reaches the field of
 * the same name in the protocol's `RunFilter`. `runFilterOf` converts the others.
 */
import type { Answer } from './field.js';
import { runState } from './run-state.js';

const time = { kind: 'time', type: 'Time', unset: 'absent' } as const;
const text = { kind: 'text', unset: 'absent' } as const;

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const runConditions: Answer = {
  name: 'RunConditions',
  parameters: '<P extends string = string>',
  help: "Which runs a search finds, a count counts, or a bulk action changes. All given conditions must be true. A condition that is unset or empty is refused, because an unset variable would otherwise match everyone's runs",
  fields: {
    app: { ...text, help: 'Only runs of this app. Default: all apps that the token may see' },
    labels: { kind: 'labels', type: 'LabelConditions', unset: 'absent',
      help: 'Only runs that have all of these labels. For a list, any of its values will do. At most 1,000 values in all' },
    states: { kind: runState, type: 'RunState', isList: true, unset: 'absent',
      help: 'Only runs in one of these states. Default: all states, or those to which a bulk action applies' },
    key: { ...text, help: 'Only runs with this key' },
    processor: { ...text, type: 'P', help: 'Only runs of this processor', inLibrary: 'With a task map, it also gives `value` its type.' },
    job: { ...text, help: 'Only runs of this job' },
    text: { ...text,
      help: 'Part of the id, job, processor, error, arguments or result, in any case. JSON matches as it is stored, with its strings unescaped, and indented. Each field is searched whole' },
    parent: { ...text, help: 'Only the children and parts of the run with this id' },
    worker: { ...text, help: 'Only runs that the worker with this id has, or had last' },
    failure: { ...text, help: 'Only the runs of the group of failures with this id: dead letters, and runs that wait for a retry',
      inLibrary: '`dead.failures` lists the groups.' },
    waitsForSignal: { ...text,
      help: 'Only unfinished runs with an open "waitFor" that takes a signal with this name. A search shows these waits in "awaitedSignals"' },
    waitsAbout: { ...text, help: 'Only unfinished runs with an open "waitFor" that has this "about". With "waitsForSignal", it must be the same wait' },
    onlyMismatched: { kind: 'boolean', unset: 'absent', help: "True: only runs that are held because their worker's code doesn't fit their stored steps" },
    sinceMs: { ...time, help: 'Only runs that were created at this time or later' },
    untilMs: { ...time, help: 'Only runs that were created before this time' },
    endedSinceMs: { ...time, help: 'Only runs that ended at this time or later' },
    endedUntilMs: { ...time, help: 'Only runs that ended before this time' },
    onlyDeadLetters: { kind: 'boolean', unset: 'absent', help: 'True: only dead runs that were neither replayed nor purged' },
    withErased: { kind: 'boolean', unset: 'absent', help: 'False: leave out erased runs. A bulk action always leaves them out' },
  },
};
