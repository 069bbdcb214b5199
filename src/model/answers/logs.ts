/** The fields of a run's log lines and of its output. */
import type { Answer } from './field.js';

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const logLine: Answer = {
  name: 'RunLogLine',
  schemaName: 'LogLine',
  help: "One line of a run's log",
  fields: {
    timeMs: { kind: 'time', help: "When the line was written, by the worker's clock" },
    attempt: { kind: 'count', help: '1 for the first attempt' },
    source: { kind: { choice: 'LogSource', values: ['log', 'stdout', 'stderr', 'progress', 'cut'] }, type: 'RunLogSource',
      help: 'Where the line comes from. "cut": the text says how many lines are missing here' },
    text: { kind: 'text', help: 'What the processor wrote' },
    progress: { kind: 'number', unset: 'null', help: 'Fraction of the run completed, 0 to 1; only for the source "progress"' },
  },
};

/** The library has a union of three interfaces instead. */
// biome-ignore format: the facts of a field stand in one row, and its texts below
export const output: Answer = {
  name: 'RunOutput',
  help: "A value of a run's output, a discard, or a note that older output has expired",
  fields: {
    type: { kind: { choice: 'OutputType', values: ['output', 'discard', 'expired'] }, only: 'json',
      help: '"discard": drop the values that have this passage. It has no value, attempt or step. "expired": older output is no longer stored. It has at most a runId' },
    value: { kind: 'payload', unset: 'absent', only: 'json', help: 'What the processor has emitted, in the form of a result' },
    cursor: { kind: 'text', unset: 'absent', only: 'json', help: 'Value of "after" to go on with the next value' },
    passage: { kind: 'count', unset: 'absent', only: 'json', help: 'The same for the values that a discard would drop together' },
    attempt: { kind: 'count', unset: 'absent', only: 'json', help: '1 for the first attempt' },
    step: { kind: 'text', unset: 'absent', only: 'json', help: 'The step whose function has emitted the value' },
    runId: { kind: 'text', unset: 'absent', only: 'json', help: 'Only with "children": the run that the event is about. Each run numbers its own passages' },
  },
};
