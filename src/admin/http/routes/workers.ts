import { z } from 'zod';
import { withoutPrintedSecrets } from '../../../base/credentials.js';
import { definedFields } from '../../../base/options.js';
import { aheadMsMax } from '../../../model/job-definition.js';
import { jobSetOf, withSchedules } from '../../../model/job-set.js';
import { libraryRulesOf } from '../../../model/releases.js';
import { replayRulesDefaults } from '../../../model/replay-rules.js';
import { scheduleWarnings } from '../../../model/schedule-warning.js';
import { stepNameLengthMax, stepsMax } from '../../../model/steps.js';
import { Restart } from '../../../worker/attempts/restart.js';
import { placementOf } from '../../../worker/placement.js';
import { type AcceptedJson, accepted } from '../accepted-shape.js';
import { type ErrorFields, errorCopyOf, errorFields } from '../error-fields.js';
import { longIntegerIn, payloadIn } from '../given-payload.js';
import type { FailureFacts } from '../http-steps.js';
import type { HttpFailure, HttpSuccess } from '../http-worker.js';
import { runsAtOnceMax, silentMsMax } from '../http-workers.js';
import { namedObject } from '../named-shapes.js';
import { requested } from '../payload-shapes.js';
import { costs } from '../policy-shapes.js';
import { HttpProblem } from '../problems.js';
import { type Route, route } from '../route.js';
import { waitMsMax } from '../shapes.js';
import { type ThrottleBody, throttleFields, throttleIn } from '../throttle-shapes.js';
import { checkedDeclarations, taskDeclaration, tasksOfJobs } from '../worker-tasks.js';
import { checkedDefinitions, jobsByName } from './job-sync.js';
import { takenJson, takenRun } from './taken-run.js';
import { workerOutputRoutes } from './worker-output.js';
import { workerPreparationRoutes } from './worker-preparations.js';
import { trail, workerSpan } from './worker-steps.js';

const processorsMax = 1_000;
const slotsMax = 100;
const prefetchMax = 256;
const batchMax = 1_000;
/** Above what a worker can hold: its runs, and the reports that wait for the disk. */
const resumedMax = 50_000;

const leaseToken = z.int().min(0);

interface ReportBody extends ThrottleBody, FailureFacts {
  readonly leaseToken: number;
  readonly result?: unknown;
  readonly restart?: boolean | undefined;
  readonly arguments?: unknown;
  readonly unreadWaits?: readonly string[] | null | undefined;
  readonly errorFields?: ErrorFields | undefined;
  readonly traceparent?: string | undefined;
  readonly final?: boolean | undefined;
  readonly refusesArguments?: boolean | undefined;
  readonly refusedStep?: string | undefined;
  readonly accepted?: AcceptedJson | undefined;
}

const report: z.ZodType<ReportBody> = namedObject('Report', {
  leaseToken: leaseToken.describe('Identifies the attempt, as in the taken run'),
  ...requested({
    result: z.unknown().optional().describe('Any JSON value, limited to 64 MiB. Omit it if there is no result'),
  }),
  restart: z
    .boolean()
    .optional()
    .describe('Instead of "result". The run begins again, with no steps and no attempts used'),
  ...requested({
    arguments: z
      .unknown()
      .optional()
      .describe('Only with "restart". The new arguments: any JSON value, limited to 64 MiB'),
  }),
  unreadWaits: z
    .array(z.string())
    .max(stepsMax)
    .nullish()
    .describe(
      'With a result or "restart": the names in "steps" of the waits from which the code has read no signal, such as open waits and the losers of races. Default: it has read each signal that has ended a wait',
    ),
  error: z.string().nullish().describe('Why the attempt failed'),
  errorFields,
  traceparent: workerSpan,
  trail,
  accepted,
  failedStep: z
    .string()
    .optional()
    .describe('Only with "error". The step or call whose failure has ended the code, also if that is not stored'),
  refusedStep: z
    .string()
    .min(1)
    .max(stepNameLengthMax)
    .optional()
    .describe(
      'The first step, call, sleep or wait without an undo that the cancel has dropped, and that followed the cancel or a caught failure. The run then has "isUndoIncomplete", unless it is undone because it has failed',
    ),
  final: z.boolean().optional().describe('Only with "error". If true, the run is not retried'),
  refusesArguments: z
    .boolean()
    .optional()
    .describe(
      'Only with "error", and if no work has begun. The run goes to another worker, and uses no attempt. The failure counts only once each worker has refused',
    ),
  retryAfterMs: z
    .int()
    .min(0)
    .max(aheadMsMax)
    .optional()
    .describe('Only with "error" or "throttle". Delay before the run starts again'),
  ...throttleFields,
});

const longIntegerOf = (body: ReportBody): Error | undefined =>
  longIntegerIn('result', body.result) ?? longIntegerIn('arguments', body.arguments);

function endOf(body: ReportBody): HttpSuccess | HttpFailure {
  const { result, error, errorFields, final = false, refusesArguments, retryAfterMs, traceparent, restart } = body;
  const unreadWaits = body.unreadWaits ?? undefined;
  const throttle = throttleIn(body);
  if (restart ? (result ?? error ?? throttle) != null : body.arguments !== undefined) {
    const remedy = 'send "arguments" only with "restart": true, and that without a result, an error or a throttle';
    throw new HttpProblem(400, 'INVALID', `the body is invalid: ${remedy}`);
  }
  if (throttle !== undefined && (result != null || final)) {
    throw new HttpProblem(400, 'INVALID', 'the body is invalid: a throttled run has neither a result nor "final"');
  }
  if (refusesArguments && (error == null || throttle !== undefined)) {
    throw new HttpProblem(400, 'INVALID', 'the body is invalid: "refusesArguments" needs an error, and no throttle');
  }
  if ((error ?? throttle) != null && result == null)
    return {
      error: withoutPrintedSecrets(error ?? '') || 'failed without a message',
      errorCopy: errorCopyOf(errorFields),
      ...((body.trail ?? body.failedStep) && { facts: { trail: body.trail, failedStep: body.failedStep } }),
      isFinal: final,
      refusesArguments,
      traceparent,
      retryAfterMs,
      throttle,
    };
  if (error == null && !final && retryAfterMs === undefined) {
    // Another attempt would return the same value, and an error would refuse the other reports of an exchange.
    const refusal = longIntegerOf(body);
    if (refusal !== undefined) return { error: refusal.message, isFinal: true, traceparent, retryAfterMs };
    if (restart) return { result: new Restart(payloadIn('arguments', body.arguments)), unreadWaits };
    const encoded = payloadIn('result', result);
    return unreadWaits === undefined ? encoded : { result: encoded, unreadWaits };
  }
  const remedy = 'send either a result, or an error (optionally with "final" and "retryAfterMs")';
  throw new HttpProblem(400, 'INVALID', `the body is invalid: ${remedy}`);
}

const profileShape = {
  processors: z.array(z.string()).min(1).max(processorsMax).describe('Processors that the worker can run'),
  slots: z.int().min(1).max(slotsMax).default(1).describe('Maximum number of runs or batches at the same time'),
  batches: z
    .record(
      z.string(),
      namedObject('BatchSettings', {
        size: z.int().describe('Maximum number of runs in a batch'),
        waitMs: z.int().describe('How long the first run of a batch waits for others'),
        uses: costs.optional().describe('What each batch pays to budgets before the worker gets it'),
      }),
    )
    .optional()
    .describe('The processors that take their runs in batches, by name. Report each run as usual'),
  tasks: z
    .record(z.string(), taskDeclaration)
    .optional()
    .describe('The processors that are tasks, by name. The newest declaration of a task holds for all its runs'),
  jobSet: z
    .string()
    .optional()
    .describe('A name for "jobs", which may then be any jobs. The newest replace the others. Needs the right "manage"'),
  jobs: jobsByName
    .optional()
    .describe(
      'The schedules, as in a sync. Without "jobSet", each has the name of its processor, which becomes a task',
    ),
  defaults: z
    .record(
      z.string(),
      namedObject('ProcessorDefaults', {
        attemptsMax: z.int().nullish().describe('For runs that have the default of 14 attempts'),
        delaysMs: z.array(z.int()).nullish().describe('For runs that have the default delays'),
        timeoutMs: z.int().nullish().describe('For runs without a time limit'),
      }),
    )
    .optional()
    .describe('Declares these settings for processors that "tasks" does not name'),
  name: z.string().default('http').describe("Prefix for the worker's id, such as the name of its machine"),
  tags: z.array(z.string()).nullish().describe('Runs with "tags" go only to workers that have all of them'),
  zone: z.string().optional().describe('Runs with this "workerZone" prefer this worker'),
  weight: z.int().optional().describe("The worker's share of the runs, relative to others. Default: slots"),
  steps: z.boolean().default(false).describe('The worker uses steps. Only such workers get runs with stored steps'),
  announcesSteps: z
    .boolean()
    .default(false)
    .describe('The worker asks at /workers/{worker}/starts before it begins a step or a call'),
  undoesSteps: z
    .boolean()
    .default(false)
    .describe('Only with "announcesSteps". The worker executes undos. Only such workers get runs with "hasUndo"'),
  checksSteps: z
    .boolean()
    .default(false)
    .describe('Only with "announcesSteps". The worker asks at /workers/{worker}/checks whether its code fits a run'),
  loadsValues: z
    .boolean()
    .default(false)
    .describe(
      'Only with "steps". Lists of steps may leave values out, and the worker gets these at /workers/{worker}/values',
    ),
  prefetch: z
    .int()
    .min(0)
    .max(prefetchMax)
    .default(0)
    .describe('While runs are short, the server keeps up to this many more ready for the worker'),
  resumable: z
    .boolean()
    .default(false)
    .describe('The worker keeps its runs when its server goes away, and logs in again with "resumes"'),
  resumes: namedObject('PreviousLogin', {
    id: z.string().describe('The id from the previous login'),
    running: z
      .array(leaseToken)
      .max(resumedMax)
      .describe(
        'Lease tokens of all runs that the worker has begun, and whose end is not confirmed. Any other run is started again',
      ),
  })
    .optional()
    .describe('For a resumable worker that logs in again: its previous id, and its runs'),
  silentMsMax: z
    .int()
    .min(3_000)
    .max(600_000)
    .optional()
    .describe('The worker is considered lost if it sends no request for this long. Default 30,000'),
};

export const workerRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/workers',
    id: 'openWorker',
    summary: 'Create a worker that takes runs over HTTP.',
    // Each declaration is checked later, so that its error has the task's name.
    body: z.strictObject({ ...profileShape, tasks: z.record(z.string(), z.unknown()).optional() }),
    describedBody: namedObject('WorkerProfile', profileShape),
    status: 201,
    answer: namedObject('OpenedWorker', {
      id: z.string().describe("The worker's id, which is {worker} in the other paths"),
      running: z
        .array(leaseToken)
        .optional()
        .describe('With "resumes": the runs that the worker keeps. The others have ended'),
      silentMsMax: z.int().describe('The worker is considered lost if it sends no request for this long'),
      warnings: z.array(z.string()).optional().describe(`About the schedules in "jobs", for the worker's log`),
    }),
    handle: async ({ workers, token, path, body, userAgent: software }) => {
      const { tags, zone, weight, defaults, tasks, jobSet: set, jobs: given = {}, ...profile } = body;
      const placement = placementOf(definedFields({ tags: tags ?? undefined, zone, weight }), profile.slots);
      const app = path['app']!;
      const implied = set === undefined ? tasksOfJobs(given, profile.processors) : {};
      const plain = checkedDeclarations(app, { ...implied, ...defaults, ...tasks }, profile.processors);
      const jobs = checkedDefinitions(given);
      const jobSet = set === undefined ? undefined : jobSetOf(set, jobs);
      // A worker of an older library must have the same declarations with a set as without one.
      const declaresSchedules = set === undefined || libraryRulesOf(software ?? '') >= replayRulesDefaults;
      const declarations = declaresSchedules ? withSchedules(plain, jobs) : plain;
      const { id, running } = await workers.open(token, { app, ...profile, placement, declarations, jobSet, software });
      const warnings = scheduleWarnings(jobs);
      return {
        id,
        silentMsMax: profile.silentMsMax ?? silentMsMax,
        ...(profile.resumes && { running }),
        ...(warnings.length > 0 && { warnings }),
      };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/take',
    id: 'takeRuns',
    summary: 'Wait for runs, and take them.',
    body: namedObject('TakeRequest', {
      running: z
        .array(leaseToken)
        .max(runsAtOnceMax)
        .default([])
        .describe('Lease tokens of the runs still in progress. Any other unreported run counts as lost'),
      waitMs: z.int().min(0).max(waitMsMax).default(waitMsMax).describe('How long to wait for a run'),
    }).prefault({}),
    status: 200,
    answer: namedObject('TakenRunList', {
      runs: z.array(takenRun).describe('The runs to execute. Empty if none came in time'),
    }),
    handle: ({ workers, token, path, body, gone }) =>
      workers.use(path['worker']!, token, async (worker) => {
        const runs = await worker.take(new Set(body.running), body.waitMs, gone);
        return { runs: runs.map(takenJson) };
      }),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/exchange',
    id: 'exchangeRuns',
    summary: 'Report many runs and take many, without waiting for the disk. Only for resumable workers.',
    body: namedObject('ExchangeRequest', {
      reports: z.array(report).max(batchMax).default([]).describe('The ends of runs, up to 1,000'),
      returned: z
        .array(leaseToken)
        .max(batchMax)
        .default([])
        .describe('Runs that the worker has not begun, and will not'),
      givenUp: z
        .array(leaseToken)
        .max(batchMax)
        .default([])
        .describe('Runs that the worker cannot finish. They count as lost'),
      ahead: z.int().min(0).max(prefetchMax).default(0).describe('How many runs the worker wants beyond its slots'),
      drain: z.boolean().default(false).describe('The worker wants no more runs'),
      waitMs: z.int().min(0).max(waitMsMax).default(waitMsMax).describe('How long to wait for a run'),
    }).prefault({}),
    status: 200,
    answer: namedObject('Exchange', {
      runs: z.array(takenRun).describe('The runs to execute'),
      stop: z.array(leaseToken).describe('Runs that were cancelled or timed out'),
      timedOut: z.array(leaseToken).describe('Those of "stop" that have timed out'),
      finishStep: z.array(leaseToken).describe('Those of "stop" whose executing steps should still be finished'),
      refused: z.array(leaseToken).describe('Those of "reports" whose attempts had ended already'),
      unstored: z
        .array(leaseToken)
        .describe('The ends from this and earlier exchanges that are not on disk yet. Keep them for the next login'),
    }),
    handle: ({ workers, token, path, body, gone, holdsScarceMemory }) =>
      workers.use(path['worker']!, token, async (worker) => {
        if (worker.succession === undefined) {
          throw new HttpProblem(400, 'INVALID', 'this worker is not resumable: create it with "resumable": true');
        }
        const ends = body.reports.map(endOf);
        for (const each of body.reports) {
          worker.accept(each.leaseToken, each.accepted);
          worker.noteRefusal(each.leaseToken, each.refusedStep);
        }
        const refused = body.reports.map((each) => each.leaseToken).filter((each, i) => !worker.end(each, ends[i]!));
        if (body.drain) worker.drain();
        for (const each of body.returned) worker.end(each, 'returned');
        for (const each of body.givenUp) worker.end(each, 'given-up');
        worker.lookahead.want(body.ahead);
        // The results stay in memory until they are stored, so the request keeps its reservation for that long.
        if (holdsScarceMemory) await worker.endsStored(body.reports.map((each) => each.leaseToken));
        const runs = await worker.poll(holdsScarceMemory ? 0 : body.waitMs, gone, true);
        const stop = worker.stopping();
        const finishStep = stop.filter((each) => worker.mayFinishStep(each));
        const timedOut = stop.filter((each) => worker.hasTimedOut(each));
        return { runs: runs.map(takenJson), stop, timedOut, finishStep, refused, unstored: worker.unstored() };
      }),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/heartbeat',
    id: 'keepWorker',
    summary: 'Keep a worker alive during long runs, and find out which runs it should stop.',
    status: 200,
    answer: namedObject('Heartbeat', {
      stop: z.array(leaseToken).describe('Lease tokens of runs that were cancelled or timed out'),
    }),
    handle: ({ workers, token, path }) =>
      workers.use(path['worker']!, token, async (worker) => ({ stop: worker.stopped() })),
  }),
  ...workerOutputRoutes,
  ...workerPreparationRoutes,
  route({
    method: 'POST',
    path: '/workers/{worker}/defaults',
    id: 'storeDefaults',
    summary:
      "Store what your schema has added to a run's arguments, such as a generated id, before you execute the run.",
    body: namedObject('DefaultsRequest', {
      leaseToken: leaseToken.describe('Identifies the attempt, as in the taken run'),
      defaults: z
        .string()
        .min(1)
        .describe('Any text. It replaces the earlier one, and later executions get it back in "defaults"'),
    }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, (worker) => worker.storeDefaults(body.leaseToken, body.defaults)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/throttles',
    id: 'throttleRuns',
    summary: "Hold other runs back at once, if a throttled run can't be reported or suspended yet. The run goes on.",
    body: namedObject('ThrottleRequest', {
      leaseToken: leaseToken.describe('Identifies the attempt, as in the taken run'),
      budget: throttleFields.budget.describe("The budget to hold back. Default: the run's key, or else its processor"),
      retryAfterMs: z.int().min(0).optional().describe('How long the service takes no calls. Default: 5,000'),
    }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, (worker) =>
        worker.throttle(body.leaseToken, throttleIn({ ...body, throttle: true })!),
      ),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/reports',
    id: 'reportRun',
    summary: 'Report the result, the restart or the error of a run.',
    body: report,
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) => {
        const end = endOf(body);
        worker.accept(body.leaseToken, body.accepted);
        worker.noteRefusal(body.leaseToken, body.refusedStep);
        await ('error' in end ? worker.failed(body.leaseToken, end) : worker.succeeded(body.leaseToken, end));
        const refusal = longIntegerOf(body);
        if (refusal !== undefined)
          throw new HttpProblem(413, 'TOO_LARGE', `the run has failed, because ${refusal.message}`);
      }),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/drain',
    id: 'drainWorker',
    summary: 'Give a worker no more runs, and answer its open take request. It can still report the runs that it has.',
    status: 204,
    handle: ({ workers, token, path }) => workers.use(path['worker']!, token, async (worker) => worker.drain()),
  }),
  route({
    method: 'DELETE',
    path: '/workers/{worker}',
    id: 'closeWorker',
    summary: 'Log out a worker. Runs that it has not reported are handed back.',
    status: 204,
    handle: ({ workers, token, path }) => workers.logOut(path['worker']!, token),
  }),
];
