/** The fields of a task, as the server knows it. */
import type { Answer } from './field.js';
import { job } from './jobs.js';

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const taskWorker: Answer = {
  name: 'TaskWorker',
  help: "A connected worker that has a task's processor",
  fields: {
    workerId: { kind: 'text', help: "The worker's id" },
    hash: { kind: 'text', unset: 'absent',
      help: "The hash of the worker's own declaration. Not set if it has an ordinary processor" },
    isOutdated: { kind: 'boolean', help: 'True unless the worker has the current declaration. It still gets runs' },
  },
};

// biome-ignore format: the facts of a field stand in one row, and its texts below
export const taskInfo: Answer = {
  name: 'TaskInfo',
  help: 'A task as the server knows it: its current declaration, and what uses it',
  fields: {
    app: { kind: 'text', help: "The app's name" },
    name: { kind: 'text', help: "The task's name, which is also that of its processor" },
    hash: { kind: 'text', help: 'Names the current declaration. It covers the settings and the schema, but no code' },
    sinceMs: { kind: 'time', help: 'When this declaration became current' },
    settings: { kind: 'object', type: 'DeclaredSettings', help: 'The settings that are constants' },
    computed: { kind: { choice: 'ComputedSetting', values: ['debounce', 'idempotencyKey', 'key', 'labels', 'uses'] }, isList: true,
      help: 'The settings that are functions of the arguments. Of "debounce", only the key is' },
    schema: { kind: 'json', from: 'schemaText', unset: 'null',
      help: 'The JSON Schema of the arguments, if the workers have sent one. The server checks no arguments with it' },
    schemaText: { kind: 'text', unset: 'absent', only: 'internal', help: '"schema" with its exact numbers and order of keys. Not enumerable' },
    jobCount: { kind: 'count', help: "The jobs that run the task. A task's own schedule is a job with the task's name" },
    jobs: { kind: job, isList: true, help: 'Up to 10 of the jobs that run the task, sorted by name' },
    stats: { kind: 'object', type: 'ProcessorStats', help: "The figures of the task's processor" },
    workerCount: { kind: 'count', help: "The connected workers that have the task's processor" },
    outdatedCount: { kind: 'count', help: 'How many of the workers have another declaration, or none' },
    workers: { kind: taskWorker, isList: true,
      help: 'Up to 10 of the workers in a list of tasks, and otherwise 1,000. The outdated ones come first' },
  },
};
