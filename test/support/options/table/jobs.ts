/** The operations on jobs. */
import { mentions, no, type Operation, omits, type Rows, sends, type Values } from '../row.js';
import type { Stage } from '../stage.js';
import { budget, dailyJob } from './hooks.js';
import { args, earlier, labels, later, notInPython, pagesItself, traceparent } from './samples.js';
import { jobSettings, origins } from './settings.js';

const expectedVersion = { value: 987_654, taskctl: 'ifVersion', refusal: /version/ };

/** Creates what the settings refer to. */
async function neighbours(stage: Stage, { app }: Values): Promise<void> {
  await Promise.all([
    budget(stage, { app }),
    dailyJob(stage, { app }),
    stage.client.calendars.put(app, 'holidays', ['12-25']),
    stage.client.jobs.put('depot', 'shared', { processor: 'p', sharedWith: [app] }),
  ]);
}

async function twoChains({ client }: Stage, { app }: Values): Promise<void> {
  for (const name of ['first', 'second']) {
    await client.jobs.put(app, name, { processor: 'p' });
    await client.jobs.put(app, `${name}-next`, { processor: 'p', after: [name] });
  }
}

const ofOtherApp = { with: { 'after.0.app': 'depot', 'after.0.job': 'shared' } };
const definition = {
  at: 'JobPut',
  before: neighbours,
  echoesExcept: ['after.0.app', 'after.0.job', 'expectedVersion'],
  taskctl: 'jobs put {app} {job}',
};
const definitionRows: Rows = {
  ...jobSettings,
  'after.0.app': { value: 'depot', at: 'jobPolicy.after.app', taskctl: ['--after', 'depot::shared'], ...ofOtherApp },
  'after.0.job': { value: 'shared', at: 'jobPolicy.after.job', taskctl: [], ...ofOtherApp },
  paused: { value: true },
  expectedVersion,
};

const period = {
  at: 'JobFiresRequest',
  before: dailyJob,
  given: { from: new Date('2020-03-03'), to: new Date('2020-03-07') },
  python: notInPython,
};
const periodRows: Rows = { from: { value: earlier }, to: { value: later } };
const forTheConsole = no("it serves the console's form");

export const jobOperations: readonly Operation[] = [
  {
    id: 'putJob',
    ...definition,
    beforeEach: async (_, { fresh }) => ({ job: fresh }),
    given: { processor: 'p' },
    library: ({ jobs }, options, { app, job }) => jobs.put(app, job, options),
    python: 'put_job {app} {job}',
    rows: { ...definitionRows, ...origins },
  },
  {
    id: 'changeJob',
    ...definition,
    beforeEach: async ({ client }, { app, fresh }) => ({
      job: (await client.jobs.put(app, fresh, { processor: 'p' })).name,
    }),
    given: { priority: 1 },
    library: ({ jobs }, options, { app, job }) => jobs.update(app, job, options),
    python: 'update_job {app} {job}',
    rows: { ...definitionRows, paused: { value: true, effect: sends('JobPause') } },
  },
  {
    id: 'getJob',
    before: dailyJob,
    given: { job: '{job}' },
    library: ({ jobs }, { job }, { app }) => jobs.get(app, job),
    taskctl: 'jobs get {app} {job}',
    python: 'get_job {app} {job}',
    rows: { job: { value: '{job}', at: 'GetJobRequest.name' } },
  },
  {
    id: 'deleteJob',
    beforeEach: dailyJob,
    given: { job: '{job}' },
    library: ({ jobs }, { job, ...options }, { app }) => jobs.remove(app, job, options),
    taskctl: 'jobs rm {app} {job}',
    python: 'delete_job {app} {job}',
    rows: { job: { value: '{job}', at: 'JobDelete.name' }, expectedVersion },
  },
  {
    id: 'runJob',
    at: 'JobRun',
    beforeEach: dailyJob,
    library: ({ jobs }, options, { app, job }) => jobs.run(app, job, options),
    taskctl: 'jobs run {app} {job}',
    python: 'run_job {app} {job}',
    rows: {
      arguments: args,
      labels,
      traceparent,
      worker: { value: 'web-2' },
      typesFrom: { testedIn: 'admin/http/kept-types' },
    },
  },
  {
    id: 'restoreJob',
    before: async (stage, { app }) => {
      const first = await dailyJob(stage, { app });
      await stage.client.jobs.update(app, first.job, { cron: null });
      return first;
    },
    given: { version: '{version}' },
    library: ({ jobs }, { version, ...options }, { app, job }) => jobs.restore(app, job, version, options),
    taskctl: 'jobs restore {app} {job} {version}',
    python: notInPython,
    rows: { version: { value: '{version}', at: 'JobPut.cron', as: '0 0 * * *' }, expectedVersion },
  },
  {
    id: 'listJobs',
    at: 'ListJobsRequest',
    before: twoChains,
    given: { app: '{app}' },
    library: ({ jobs }, { app, ...options }) => jobs.list(app, options),
    taskctl: 'jobs ls {app}',
    python: 'jobs {app}',
    rows: {
      app: { value: '{app}', effect: mentions('second-next') },
      after: { value: 'first', python: pagesItself },
      limit: { value: 3, effect: omits('second-next'), python: pagesItself },
    },
  },
  {
    id: 'searchJobs',
    at: 'SearchJobsRequest',
    before: twoChains,
    given: { app: '{app}', text: 'next' },
    library: ({ jobs }, options) => jobs.search(options),
    taskctl: 'jobs ls {app}',
    python: notInPython,
    rows: {
      app: { value: '{app}' },
      text: { value: 'needle', taskctl: 'search' },
      processor: { value: 'needed' },
      failing: { value: true },
      after: { value: 'a/first', as: 'first', library: no('it takes a job'), taskctl: ['--after', 'first'] },
      limit: { value: 1, effect: omits('second-next') },
    },
  },
  {
    id: 'listDependents',
    library: no('each job has its "after"'),
    taskctl: no('"jobs rm" names them'),
    python: notInPython,
    rows: { jobs: { testedIn: 'e2e/console-edits' } },
  },
  {
    id: 'getGraph',
    before: twoChains,
    library: no('each job has its "after"'),
    taskctl: 'jobs graph {app}',
    python: notInPython,
    rows: { job: { value: 'first', taskctl: ['first'], effect: omits('second') } },
  },
  {
    id: 'listFires',
    ...period,
    library: ({ jobs }, options, { app, job }) => jobs.fires(app, job, options),
    taskctl: 'jobs fires {app} {job}',
    rows: { ...periodRows, limit: { value: 2, at: 'countMax', as: /^[23]$/ } },
  },
  {
    id: 'backfillJob',
    ...period,
    beforeEach: dailyJob,
    library: ({ jobs }, { fromMs, toMs, ...options }, { app, job }) =>
      jobs.backfill(app, job, { fromMs, toMs }, options),
    taskctl: 'jobs backfill {app} {job}',
    rows: {
      ...periodRows,
      arguments: { ...args, at: 'JobRun.arguments' },
      labels: { ...labels, at: 'JobRun.labels' },
      traceparent: { ...traceparent, at: 'JobRun.traceparent' },
    },
  },
  {
    id: 'previewFires',
    given: { cron: '0 12 * * *' },
    library: forTheConsole,
    taskctl: forTheConsole,
    python: forTheConsole,
    rows: {
      cron: { value: '34 5 * * *', effect: mentions('T05:34') },
      zone: { value: 'Asia/Tokyo', effect: mentions('T03:00') },
      dialect: {
        value: 'quartz',
        with: { cron: '0 0 12 ? * 2', dialect: 'quartz' },
        effect: ({ answer }) => new Date(JSON.parse(answer).fires[0]).getUTCDay() === 1,
      },
      count: { value: 2, effect: ({ answer }) => JSON.parse(answer).fires.length === 2 },
      onlyWorkdays: { testedIn: 'admin/http/fire-preview' },
      calendars: { testedIn: 'admin/http/fire-preview' },
      app: { testedIn: 'admin/http/fire-preview' },
    },
  },
];
