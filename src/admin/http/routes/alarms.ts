import { z } from 'zod';
import { alarmKinds, directAlarmKinds } from '../../../model/alarm-rules.js';
import { problemKinds } from '../../../model/problem.js';
import { alarmJson, problemJson, receiverJson } from '../../operations/alarms.js';
import { reason } from '../answer-shapes.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';

const text = z.string();
const time = z.iso.datetime();

const name = text.optional();

const problem = namedObject('Problem', {
  kind: namedEnum('ProblemKind', [...problemKinds]),
  ...{ app: name, job: name, processor: name, budget: name, calendar: name, group: name, topic: name },
  ...{ service: name, worker: name, server: name, receiver: name },
  runs: z.array(text).optional().describe('The ids of the runs that show the problem, newest first'),
  since: time
    .optional()
    .describe('When it began. For "lastRunDead" and "deadRecords": when the latest run or record died'),
  text: text.describe('What is wrong, in English'),
  reason,
  error: text.optional().describe("The beginning of a run's error, or why a call has failed"),
  backlog: namedObject('ProblemBacklog', {
    processor: name.describe('Absent if these are all ready runs of the app'),
    ready: z.int(),
    waitMs: z.int().describe('How long the oldest has waited'),
  }).optional(),
  alarms: z.int().optional().describe('If the entry stands for several alarms: their number'),
});

const alarm = namedObject('Alarm', {
  kind: namedEnum('AlarmKind', [...alarmKinds, ...directAlarmKinds]),
  server: text
    .optional()
    .describe(
      'The node id of the scheduler, for the kinds "unhealthy", "stalled" and "unregistered". Their "app" is empty',
    ),
  ...{ app: text, job: text.nullable(), processor: text.nullable(), run: text.nullable() },
  since: time.describe(
    'When the run failed, started or was found in a deadlock, the fire was planned, the oldest ready run was due, the processor was found failing, or the pause began',
  ),
  error: text
    .nullable()
    .describe(
      "The beginning of the run's error, the runs of a deadlock, why the job cannot fire, or the cluster's problems",
    ),
  limit: z
    .int()
    .nullable()
    .describe('The limit that was exceeded: milliseconds, a number of runs, or percent for "failing"'),
  worker: z.string().optional().describe('Only for badWorker and a paused worker: the id of the worker'),
  calendar: name.describe('Only for calendarEnded'),
  group: name.describe('Only for deadRecords and groupStuck. Their "app" is empty'),
  topic: name.describe('The topic that the group consumes'),
  text: name.describe(
    'For lastRunDead, mixedFires, calendarEnded, undoFailing, failing jobs, paused workers and groups: what was wrong when it was announced',
  ),
  reason: reason.optional(),
  ready: z.int().nullable().describe('Number of ready runs when the alarm began'),
  receivers: z.array(text),
});

const receiver = namedObject('AlarmReceiver', {
  name: text,
  waiting: z.int().describe('Number of unsent notifications about the start or end of an alarm'),
  error: text.nullable().describe('Why the last message could not be delivered'),
  failingSince: time.nullable(),
});

export const alarmRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/problems',
    id: 'listProblems',
    summary: 'List what needs attention in the cluster, and in its apps, jobs and consumer groups, most urgent first.',
    status: 200,
    answer: namedObject('ProblemList', {
      problems: z.array(problem),
      omitted: z
        .int()
        .describe('How many were left out. A shard gives the newest 100 of each kind, and the broker 500'),
    }),
    handle: async ({ client }) => {
      const { problems, omitted } = await client.problems.list();
      return { problems: problems.map(problemJson), omitted };
    },
  }),
  route({
    method: 'GET',
    path: '/alarms',
    id: 'listAlarms',
    summary: 'List the active alarms, newest first, and the state of their receivers.',
    status: 200,
    answer: namedObject('AlarmList', {
      alarms: z.array(alarm),
      more: z.int().describe('Number of older alarms that are not in the list'),
      receivers: z.array(receiver),
    }),
    handle: async ({ client }) => {
      const { alarms, more, receivers } = await client.alarms.list();
      return { alarms: alarms.map(alarmJson), more, receivers: receivers.map(receiverJson) };
    },
  }),
  route({
    method: 'POST',
    path: '/alarms/receivers/{receiver}/test',
    id: 'testReceiver',
    summary: 'Send a test message to an alarm receiver.',
    status: 204,
    handle: async ({ client, path }) => client.alarms.test(path['receiver']!),
  }),
];
