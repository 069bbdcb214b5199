/** The fields of a run's steps. */
import type { Answer, Choice } from './field.js';

export const stepKind: Choice = { choice: 'StepKind', values: ['step', 'sleep', 'waitFor', 'call'] };
export const stepState: Choice = {
  choice: 'StepState',
  values: ['waiting', 'succeeded', 'failed', 'timed-out', 'cancelled'],
};

export const stepChild: Answer = {
  name: 'StepChild',
  help: 'The child run of a call',
  fields: {
    processor: { kind: 'text', help: "The child's processor" },
    runId: { kind: 'text', unset: 'null', json: 'id', help: "The child's id, once it exists" },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const runStep: Answer = {
  name: 'RunStep',
  help: 'One step, wait or call of a run',
  fields: {
    name: { kind: 'text', help: 'The name that the processor passed. A repeated "waitFor" gets a number, as in `name #2`' },
    kind: { kind: stepKind, help: 'The function of the context that the processor called' },
    state: { kind: stepState, help: 'A step is "waiting" between two of its tries. Only a "waitFor" can time out' },
    startedMs: { kind: 'time', unset: 'empty', help: 'When the step, the wait or the call began' },
    endedMs: { kind: 'time', unset: 'null', help: 'When it got its outcome' },
    dueMs: { kind: 'time', unset: 'null', help: 'While it waits: when the sleep ends, the wait times out, or the next try is due' },
    // A list of steps can leave these two out, so `stepJson` adds them.
    value: { kind: 'json', unset: 'absent', only: 'library', help: 'The result of the step or the child, or the value of the signal' },
    error: { kind: 'text', unset: 'absent', only: 'library', help: 'The error of a failed step or child, or of the last failed try' },
    tries: { kind: 'integer', unset: 'absent', help: 'For a step: how many of its tries are stored' },
    signals: { kind: 'text', isList: true, unset: 'absent', help: 'For a "waitFor" with a list: the names that it takes' },
    signal: { kind: 'text', unset: 'absent', help: 'For a "waitFor" with a list: the name of the signal that it has got' },
    about: { kind: 'text', unset: 'absent', help: 'For a "waitFor": it takes only signals that are about this' },
    role: { kind: { choice: 'StepRole', values: ['status', 'reply'] }, unset: 'absent', help: 'Set for a step that stores a status or a reply' },
    hasUndo: { kind: 'flag', unset: 'absent', help: 'Set if the step or call declares an undo' },
    isUndone: { kind: 'flag', unset: 'absent', help: 'Set once its undo has succeeded' },
    isUnknown: { kind: 'flag', unset: 'absent',
      help: 'Set if it has an undo, and may have had its effect without a result, as after a timeout. Nothing undoes that' },
    undoes: { kind: 'text', unset: 'absent', help: 'For an undo: the name of its step or call' },
    child: { kind: stepChild, unset: 'absent', help: 'For "call": the child run' },
  },
};
