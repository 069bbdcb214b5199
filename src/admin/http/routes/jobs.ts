import { z } from 'zod';
import { invalid } from '../../../base/errors.js';
import { jobEndMs } from '../../../base/option-values.js';
import { definedFields } from '../../../base/options.js';
import { isoTime } from '../../../base/reason.js';
import { dayNumber } from '../../../client/jobs/calendars.js';
import type { Job } from '../../../model/job.js';
import type { JobDefinition } from '../../../model/job-definition.js';
import { lastDateMs } from '../../../model/policy-rules.js';
import { scheduleWarning } from '../../../model/schedule-warning.js';
import { catalogue } from '../../../model/setting-catalogue.js';
import { pageSize } from '../../../runtime/paging.js';
import { rawJobJson } from '../../../text/job-views.js';
import { onAllowedDays } from '../../../timer/allowed-days.js';
import { Calendar } from '../../../timer/calendar.js';
import { planCron } from '../../../timer/cron-plan.js';
import { ambiguity } from '../../../timer/cron-warnings.js';
import { keepTypes, keepTypesOfRun, payloadIn } from '../given-payload.js';
import { instant } from '../instant-shape.js';
import { namedObject } from '../named-shapes.js';
import { type ApiCall, type Route, route, starterOf } from '../route.js';
import {
  cronDialect,
  type JobBody,
  type JobChangeBody,
  job,
  jobChange,
  jobDefinition,
  newRun,
  startShape,
  typesFrom,
} from '../shapes.js';
import { versionQuery } from '../version-shapes.js';
import { startOf, workOf } from '../work-body.js';

const pageMax = 1_000;
/** A page ends early at about this size of arguments, because building it blocks the server's event loop. */
const pageBytesMax = 512 * 1024;
const firesMax = 100;
const jobFiresMax = 10_000;
const jobPath = '/apps/{app}/jobs/{job}';

const page = namedObject('JobPage', {
  jobs: z.array(job),
  next: z.string().nullable().describe('Value of "after" for the next page; null if this is the last one'),
});

/** The position of a job in a search, as `APP/NAME`. In the app, `%` and `/` are percent-encoded. */
const positionOf = ({ app, name }: Job): string => `${app.replace(/[%/]/g, encodeURIComponent)}/${name}`;

function parsePosition(position: string): Pick<Job, 'app' | 'name'> {
  const [app = '', ...name] = position.split('/');
  return { app: app.replace(/%25|%2F/g, decodeURIComponent), name: name.join('/') };
}

const periodShape = {
  from: instant.describe('Start of the period'),
  to: instant.describe('End of the period, inclusive'),
};

const msOf = (time: string | null | undefined): number | null | undefined => (time == null ? time : Date.parse(time));
const endMsOf: typeof msOf = (time) => (time == null ? time : jobEndMs(Date.parse(time)));

export function definitionIn({ processor, start, end, ...rest }: JobBody): JobDefinition {
  return { ...workOf({ ...rest, startMs: msOf(start), endMs: endMsOf(end) }), processor };
}

/** Converts a PATCH body to a job change. Null values, which reset a setting, are passed through. */
function changeOf({ arguments: args, attemptsMax, delaysMs, start, end, ...rest }: JobChangeBody) {
  const retry = definedFields({ attemptsMax, delaysMs: delaysMs?.length === 0 ? null : delaysMs });
  return {
    ...definedFields({ ...rest, startMs: msOf(start), endMs: endMsOf(end) }),
    ...(args === undefined ? {} : { arguments: args === null ? null : payloadIn('arguments', args) }),
    ...(Object.keys(retry).length === 0 ? {} : { retry }),
  };
}

const keepTypesOfJob = ({ client, path, body }: ApiCall<unknown, { arguments?: unknown } | undefined>): Promise<void> =>
  keepTypes(client, body, () => client.jobs.get(path['app']!, path['job']!));

export const jobRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/jobs',
    id: 'searchJobs',
    summary: 'Find jobs in all apps that the token may see, sorted by app and name.',
    query: z.strictObject({
      app: z.string().optional().describe('Only the jobs of this app'),
      text: z.string().optional().describe("Any part of a job's name, description, owner or processor, in any case"),
      processor: z.string().optional().describe('Only jobs that run exactly this processor'),
      failing: z
        .enum(['true', 'false'])
        .optional()
        .describe('True: only jobs whose last run is dead, or whose attempts keep failing'),
      after: z.string().includes('/').optional().describe('The value of "next" from the previous page'),
      limit: z.coerce.number().int().min(1).max(pageMax).default(100),
    }),
    status: 200,
    answer: page,
    handle: async ({ client, query: { failing, after, ...rest } }) => {
      const search = definedFields({
        ...rest,
        failing: failing === 'true',
        after: after === undefined ? after : parsePosition(after),
      });
      const { jobs, hasMore } = await client.jobs.searchPage(search, pageSize(client, pageBytesMax));
      return { jobs: jobs.map(rawJobJson), next: hasMore ? positionOf(jobs.at(-1)!) : null };
    },
  }),
  route({
    method: 'GET',
    path: '/apps/{app}/jobs',
    id: 'listJobs',
    summary: 'List the jobs of an app by name.',
    query: z.strictObject({
      after: z.string().optional().describe('Only jobs whose names come after this one'),
      limit: z.coerce.number().int().min(1).max(pageMax).default(100),
    }),
    status: 200,
    answer: page,
    handle: async ({ client, path, query: { after, limit } }) => {
      const options = { limit, ...(after === undefined ? {} : { after }) };
      const { jobs, hasMore } = await client.jobs.page(path['app']!, options, pageSize(client, pageBytesMax));
      return { jobs: jobs.map(rawJobJson), next: hasMore ? jobs.at(-1)!.name : null };
    },
  }),
  route({
    method: 'GET',
    path: jobPath,
    id: 'getJob',
    summary: 'Show a job.',
    status: 200,
    answer: job,
    handle: async ({ client, path }) => rawJobJson(await client.jobs.get(path['app']!, path['job']!)),
  }),
  route({
    method: 'PUT',
    path: jobPath,
    id: 'putJob',
    summary: 'Create a job, or replace its definition.',
    body: jobDefinition,
    status: 200,
    answer: job,
    handle: async (call) => {
      const { client, path, body } = call;
      await keepTypesOfJob(call);
      return rawJobJson(await client.jobs.put(path['app']!, path['job']!, definitionIn(body)));
    },
  }),
  route({
    method: 'PATCH',
    path: jobPath,
    id: 'changeJob',
    summary: 'Change some settings of a job, or pause or resume it. Null resets a setting.',
    body: jobChange,
    status: 200,
    answer: job,
    handle: async (call) => {
      const { client, path, body } = call;
      await keepTypesOfJob(call);
      return rawJobJson(await client.jobs.update(path['app']!, path['job']!, changeOf(body)));
    },
  }),
  route({
    method: 'DELETE',
    path: jobPath,
    id: 'deleteJob',
    summary: 'Delete a job. Its waiting runs are cancelled; running ones continue.',
    query: z.strictObject(versionQuery),
    status: 204,
    handle: ({ client, path, query }) => client.jobs.remove(path['app']!, path['job']!, query),
  }),
  route({
    method: 'POST',
    path: `${jobPath}/run`,
    id: 'runJob',
    summary: 'Run a job now, in addition to its schedule.',
    body: namedObject('RunJobRequest', {
      ...startShape('job'),
      typesFrom,
      worker: z
        .string()
        .nullish()
        .describe("The id of the only worker that gets this run, even if it is paused. Default: the job's choice"),
    }).optional(),
    status: 201,
    answer: newRun,
    handle: async (call) => {
      const { client, path, body, traceparent } = call;
      await (body?.typesFrom === undefined ? keepTypesOfJob(call) : keepTypesOfRun(client, body, body.typesFrom));
      return starterOf(call).jobs.run(path['app']!, path['job']!, {
        ...startOf(body),
        worker: body?.worker ?? undefined,
        traceparent,
      });
    },
  }),
  route({
    method: 'GET',
    path: `${jobPath}/fires`,
    id: 'listFires',
    summary: "List the times of a job's schedule in a period, past or future.",
    query: z.strictObject({ ...periodShape, limit: z.coerce.number().int().min(1).max(jobFiresMax).default(100) }),
    status: 200,
    answer: namedObject('FirePage', {
      fires: z.array(z.iso.datetime()),
      next: z.iso.datetime().nullable().describe('Value of "from" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, path, query: { from, to, limit } }) => {
      const period = { fromMs: Date.parse(from), toMs: Date.parse(to), limit: limit + 1 };
      const fires = (await client.jobs.fires(path['app']!, path['job']!, period)).map(isoTime);
      return { fires: fires.slice(0, limit), next: fires[limit] ?? null };
    },
  }),
  route({
    method: 'POST',
    path: `${jobPath}/backfill`,
    id: 'backfillJob',
    summary:
      "Create a run for each past time of a job's schedule in a period, unless it has an unfinished one. More than 10,000 are refused.",
    body: namedObject('BackfillRequest', { ...periodShape, ...startShape('job') }),
    status: 201,
    answer: namedObject('BackfillResult', {
      runs: z.array(namedObject('BackfilledRun', { id: z.string(), fire: z.iso.datetime() })),
    }),
    handle: async (call) => {
      const { path, body, traceparent } = call;
      await keepTypesOfJob(call);
      const period = { fromMs: Date.parse(body.from), toMs: Date.parse(body.to) };
      const runs = await starterOf(call).jobs.backfill(path['app']!, path['job']!, period, {
        ...startOf(body),
        traceparent,
      });
      return { runs: runs.map(({ id, fireMs }) => ({ id, fire: isoTime(fireMs) })) };
    },
  }),
  route({
    method: 'GET',
    path: '/fires',
    id: 'previewFires',
    summary: 'Show when a cron expression fires next.',
    repeatable: ['calendars'],
    query: z.strictObject({
      cron: z.string(),
      zone: z.string().default('UTC'),
      dialect: cronDialect.optional().describe('As in a job'),
      onlyWorkdays: z.enum(['true', 'false']).optional().describe('As in a job'),
      calendars: z.array(z.string()).max(catalogue.calendars.max!).optional().describe('As in a job; may be repeated'),
      app: z.string().optional().describe('The app that has the calendars'),
      count: z.coerce.number().int().min(1).max(firesMax).default(5),
    }),
    status: 200,
    answer: namedObject('FireList', {
      fires: z.array(z.iso.datetime()),
      warning: z.string().optional().describe('The warning that a put of this schedule would get'),
    }),
    handle: async ({ client, query: { cron, zone, dialect, count, app, calendars: names = [], ...query } }) => {
      const times = planCron(cron, zone, dialect ?? 'cron');
      const problem = dialect === undefined ? ambiguity(cron) : '';
      if (problem !== '') throw invalid(problem);
      if (names.length > 0 && app === undefined) throw invalid('calendars belong to an app: add "app"');
      const lists = await Promise.all(names.map((name) => client.calendars.describe(app!, name)));
      const calendars = lists.map(
        ({ days, workdays = [] }) => new Calendar({ days: days.map(dayNumber), workdays: workdays.map(dayNumber) }),
      );
      const onlyWorkdays = query.onlyWorkdays === 'true';
      const plan = onAllowedDays(times, { zone, calendars, onlyWorkdays }, lastDateMs);
      const fires: string[] = [];
      for (let at = plan.next(Date.now()); at !== undefined && fires.length < count; at = plan.next(at)) {
        fires.push(isoTime(at));
      }
      const warning = scheduleWarning({ cron, ...(dialect && { dialect }), onlyWorkdays, calendars: names });
      return { fires, ...(warning !== '' && { warning }) };
    },
  }),
];
