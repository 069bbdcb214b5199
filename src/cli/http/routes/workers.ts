import { z } from 'zod';
import { aheadMsMax } from '../../../client/job-definition.js';
import { jsonText, payloadValue } from '../../json.js';
import { isoInstant } from '../../shown-instants.js';
import type { HttpRun } from '../http-worker.js';
import { silentMsMax } from '../http-workers.js';
import { HttpProblem } from '../problems.js';
import { type Route, route } from '../route.js';
import { waitMsMax } from '../shapes.js';

const processorsMax = 1_000;
const slotsMax = 100;

const leaseToken = z.int().min(0);
const instant = z.iso.datetime().nullable();

const takenRun = z.strictObject({
  id: z.string(),
  leaseToken: leaseToken.describe('Names the attempt in its report. Grows with each attempt of a run'),
  processor: z.string(),
  arguments: z.unknown().describe('A JSON value. Other text is a string, and other bytes are { "base64": … }'),
  job: z.string().nullable(),
  attempt: z.int().min(1),
  due: instant,
  deadline: instant.describe('When the attempt times out; null if it has no time limit'),
  traceparent: z.string().nullable().describe("The submitter's span, if there is one"),
});

function takenJson({ processor, arguments: bytes, context }: HttpRun): z.infer<typeof takenRun> {
  const { runId, leaseToken, job, attempt, dueMs, deadline, traceparent } = context;
  return {
    ...{ id: runId, leaseToken, processor, arguments: payloadValue(bytes), job: job === '' ? null : job, attempt },
    ...{ due: isoInstant(dueMs), deadline: isoInstant(deadline), traceparent: traceparent || null },
  };
}

interface ReportBody {
  readonly leaseToken: number;
  readonly result?: unknown;
  readonly error?: string | undefined;
  readonly final?: boolean | undefined;
  readonly retryAfterMs?: number | undefined;
}

const report: z.ZodType<ReportBody> = z.strictObject({
  leaseToken,
  result: z.unknown().optional().describe('Any JSON value, at most 64 KiB. Omit it if there is no result'),
  error: z.string().min(1).optional().describe('The attempt has failed for this reason'),
  final: z.boolean().optional().describe('With an error: true if another attempt would fail too'),
  retryAfterMs: z.int().min(0).max(aheadMsMax).optional().describe('With an error: delay until the next attempt'),
});

export const workerRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/workers',
    id: 'openWorker',
    summary: 'Create a worker that takes runs by HTTP.',
    body: z.strictObject({
      processors: z.array(z.string()).min(1).max(processorsMax).describe('The worker gets only runs for these'),
      slots: z.int().min(1).max(slotsMax).default(1).describe('Maximum number of runs at the same time'),
      name: z.string().default('http').describe("Beginning of the worker's id, such as the name of its machine"),
    }),
    status: 201,
    answer: z.strictObject({
      id: z.string(),
      silentMsMax: z.int().describe('The worker is lost if it sends no request for this long'),
    }),
    handle: async ({ workers, token, path, body }) => {
      return { id: await workers.open(token, { app: path['app']!, ...body }), silentMsMax };
    },
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/take',
    id: 'takeRuns',
    summary: 'Wait for runs, and take them.',
    body: z
      .strictObject({
        running: z
          .array(leaseToken)
          .max(slotsMax)
          .default([])
          .describe('Lease tokens of the runs that the worker still has. Others that it took count as lost'),
        waitMs: z.int().min(0).max(waitMsMax).default(waitMsMax).describe('Answer without runs after this time'),
      })
      .prefault({}),
    status: 200,
    answer: z.strictObject({ runs: z.array(takenRun) }),
    handle: ({ workers, token, path, body, gone }) =>
      workers.use(path['worker']!, token, async (worker) => {
        const runs = await worker.take(new Set(body.running), body.waitMs, gone);
        return { runs: runs.map(takenJson) };
      }),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/heartbeat',
    id: 'keepWorker',
    summary: 'Keep a worker while its runs take long, and learn which of them should stop.',
    status: 200,
    answer: z.strictObject({
      stop: z.array(leaseToken).describe('Lease tokens of runs that were cancelled, or whose time is over'),
    }),
    handle: ({ workers, token, path }) =>
      workers.use(path['worker']!, token, async (worker) => ({ stop: worker.stopped() })),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/logs',
    id: 'logRun',
    summary: 'Add lines or the progress to the log of a run.',
    body: z.strictObject({
      leaseToken,
      text: z.string().default('').describe('One or more lines'),
      progress: z.number().min(0).max(1).optional().describe('Which part of the run is done'),
    }),
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) => worker.log(body.leaseToken, body.text, body.progress)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/reports',
    id: 'reportRun',
    summary: 'Report the result or the error of a run.',
    body: report,
    status: 204,
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) => {
        const { leaseToken, result, error, final = false, retryAfterMs } = body;
        if (error !== undefined && result === undefined) {
          worker.failed(leaseToken, { error, isFinal: final, retryAfterMs });
        } else if (error === undefined && !final && retryAfterMs === undefined) {
          worker.succeeded(leaseToken, result === undefined ? new Uint8Array(0) : Buffer.from(jsonText(result)));
        } else {
          const remedy = 'send either a result, or an error with or without final and retryAfterMs';
          throw new HttpProblem(400, 'INVALID', `the body is wrong: ${remedy}`);
        }
      }),
  }),
  route({
    method: 'DELETE',
    path: '/workers/{worker}',
    id: 'closeWorker',
    summary: 'Log out a worker. Runs that it has not reported count as lost.',
    status: 204,
    handle: ({ workers, token, path }) => workers.logOut(path['worker']!, token),
  }),
];
