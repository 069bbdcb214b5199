import { z } from 'zod';
import { appShardsMax } from '../../../base/limits.js';
import { namedObject } from '../named-shapes.js';
import { rate } from '../policy-shapes.js';
import { type Route, route } from '../route.js';
import { erased, erasedBody, paused } from '../shapes.js';
import { expectedVersion, version, versionQuery } from '../version-shapes.js';
import { present } from '../work-body.js';

const limitsPath = '/apps/{app}/limits';
const splitPath = '/apps/{app}/split';
const calendarPath = '/apps/{app}/calendars/{calendar}';

const limits = namedObject('AppLimits', {
  concurrency: z.int().nullish().describe("Maximum number of the app's runs at the same time. Default: no limit"),
  rate: rate.nullish().describe('At most "count" attempts in any period of "perMs". Default: no limit'),
  version,
  expectedVersion,
});

const pauseScope = namedObject('PauseScope', {
  processor: z.string().nullish().describe('Only the runs of this processor. Default: the whole app'),
});

const pauseResult = namedObject('PauseResult', {
  paused,
  warning: z.string().optional().describe('A name looks mistyped, or a worker may still begin a step'),
});

// The id is not in the path, because that of an XXL-JOB executor is a URL, and proxies rewrite encoded slashes.
const pausedWorker = namedObject('WorkerPauseRequest', {
  workerId: z.string().describe('The id of a worker, or the "name" of HTTP workers, which stands for all of them'),
});

const workerPauseResult = namedObject('WorkerPauseResult', {
  warning: z.string().optional().describe('The id looks mistyped, or changes when the worker restarts'),
});

const calendar = namedObject('JobCalendar', {
  days: z.array(z.string()).describe('The days off: dates such as 2030-12-31, or 12-31 for every year'),
  workdays: z
    .array(z.string())
    .optional()
    .describe('Days on which jobs with "onlyWorkdays" fire besides Monday to Friday. Absent if there are none'),
  version,
  expectedVersion,
});

export const appSettingRoutes: readonly Route[] = [
  route({
    method: 'DELETE',
    path: '/apps/{app}',
    id: 'deleteApp',
    summary:
      "Cancel an app's runs, and delete its jobs, dead runs, calendars, limits, budgets, pauses and idempotency keys.",
    query: z.strictObject({
      erase: z.enum(['true', 'false']).optional().describe('Also erase all runs of the app'),
      force: z.enum(['true', 'false']).optional().describe("The runs don't undo their steps first"),
      withUndoIncomplete: z
        .enum(['true', 'false'])
        .optional()
        .describe('With "erase": also if runs have ended with "isUndoIncomplete". Default: answer 409'),
    }),
    status: 204,
    answer: erased,
    handle: async ({ client, path, query }) => {
      const given = {
        ...(query.force === 'true' && { force: true }),
        ...(query.withUndoIncomplete === 'true' && { withUndoIncomplete: true }),
      };
      if (query.erase !== 'true') return client.apps.remove(path['app']!, { erase: false, ...given });
      return erasedBody(await client.apps.remove(path['app']!, { erase: true, ...given }));
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/pause',
    id: 'pauseApp',
    summary: 'Stop the runs of an app or of one processor from starting. Running attempts go on.',
    body: pauseScope,
    status: 200,
    answer: pauseResult,
    handle: ({ client, path, body }) => client.apps.pause(path['app']!, present(body)),
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/resume',
    id: 'resumeApp',
    summary: 'End the pause of an app, or that of one processor. Other pauses stay.',
    body: pauseScope,
    status: 200,
    answer: pauseResult,
    handle: ({ client, path, body }) => client.apps.resume(path['app']!, present(body)),
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/workers/pause',
    id: 'pauseWorker',
    summary: 'Give a worker no more runs, also after its restart. Its running attempts go on.',
    body: pausedWorker,
    status: 200,
    answer: workerPauseResult,
    handle: ({ client, path, body }) => client.apps.pauseWorker(path['app']!, body.workerId),
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/workers/resume',
    id: 'resumeWorker',
    summary: 'End the pause of a worker.',
    body: pausedWorker,
    status: 200,
    answer: workerPauseResult,
    handle: ({ client, path, body }) => client.apps.resumeWorker(path['app']!, body.workerId),
  }),
  route({
    method: 'GET',
    path: limitsPath,
    id: 'getLimits',
    summary: 'Show the limits for all runs of an app.',
    status: 200,
    answer: limits,
    handle: ({ client, path }) => client.apps.limits(path['app']!),
  }),
  route({
    method: 'PUT',
    path: limitsPath,
    id: 'putLimits',
    summary: 'Replace the limits of an app. An empty object removes them.',
    body: limits,
    status: 200,
    answer: limits,
    handle: async ({ client, path, body }) => {
      await client.apps.setLimits(path['app']!, present(body));
      return client.apps.limits(path['app']!);
    },
  }),
  route({
    method: 'PUT',
    path: splitPath,
    id: 'splitApp',
    summary: 'Spread the new runs of an app over several shards, until it is merged.',
    body: namedObject('SplitRequest', {
      groups: z.int().min(1).max(appShardsMax).describe('Number of shards. 1 prevents automatic splits'),
    }),
    status: 200,
    answer: namedObject('SplitResult', {
      shards: z.array(z.int()).describe('The shards that take new runs, home shard first'),
    }),
    handle: async ({ client, path, body }) => ({ shards: await client.apps.split(path['app']!, body.groups) }),
  }),
  route({
    method: 'DELETE',
    path: splitPath,
    id: 'mergeApp',
    summary: 'Send the new runs of an app to its home shard again, and allow automatic splits.',
    status: 204,
    handle: ({ client, path }) => client.apps.merge(path['app']!),
  }),
  route({
    method: 'GET',
    path: '/apps/{app}/calendars',
    id: 'listCalendars',
    summary: 'List the names of the calendars of an app.',
    status: 200,
    answer: namedObject('CalendarList', { calendars: z.array(z.string()) }),
    handle: async ({ client, path }) => ({ calendars: await client.calendars.list(path['app']!) }),
  }),
  route({
    method: 'GET',
    path: calendarPath,
    id: 'getCalendar',
    summary: 'Show the days of a calendar.',
    status: 200,
    answer: calendar,
    handle: ({ client, path }) => client.calendars.describe(path['app']!, path['calendar']!),
  }),
  route({
    method: 'PUT',
    path: calendarPath,
    id: 'putCalendar',
    summary: 'Create a calendar, or replace its days.',
    body: calendar,
    status: 200,
    answer: calendar,
    handle: async ({ client, path, body }) => {
      await client.calendars.put(path['app']!, path['calendar']!, { ...present(body), days: body.days });
      return client.calendars.describe(path['app']!, path['calendar']!);
    },
  }),
  route({
    method: 'DELETE',
    path: calendarPath,
    id: 'deleteCalendar',
    summary: 'Delete a calendar that no job uses.',
    query: z.strictObject(versionQuery),
    status: 204,
    handle: ({ client, path, query }) => client.calendars.remove(path['app']!, path['calendar']!, query),
  }),
];
