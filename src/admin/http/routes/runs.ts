import { z } from 'zod';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { definedFields } from '../../../base/options.js';
import { needing } from '../../../link/needed-right.js';
import { runSubmit } from '../../../model/job-definition.js';
import { deadStates, type RunState, runStates } from '../../../model/run.js';
import { NodeClock } from '../../../runtime/node/node-clock.js';
import { pageSize } from '../../../runtime/paging.js';
import type { ControlClient } from '../../operations/control-client.js';
import { runJson } from '../../operations/runs.js';
import { keepTypes, keepTypesOfRun } from '../given-payload.js';
import { namedObject } from '../named-shapes.js';
import { HttpProblem } from '../problems.js';
import { type Route, route, starterOf } from '../route.js';
import { ended, firstEnded } from '../run-ends.js';
import {
  duplicateState,
  erased,
  erasedBody,
  errorDetail,
  forcedErasure,
  newRun,
  run,
  singleSubmission,
  startShape,
  submission,
  submitted,
  waitMs,
  waitMsMax,
  withUndoIncomplete,
} from '../shapes.js';
import { withStandIns } from '../stand-ins.js';
import { submissionOf, submitEach } from '../submissions.js';
import { startOf } from '../work-body.js';

const pageMax = 1_000;
/** Maximum number of runs in one request. */
const manyMax = 10_000;
/** Maximum number of concurrent replays. */
const parallelMax = 200;

const filter = z.strictObject({
  state: z
    .string()
    .transform((text) => text.toUpperCase().split(',') as RunState[])
    .pipe(z.array(z.enum(runStates)))
    .optional()
    .describe(`States, separated by commas: ${runStates.join(', ')}`),
  job: z.string().optional().describe('Only runs of this job'),
  failure: z.string().optional().describe('Only the dead runs of this group from GET /failures'),
  before: z.string().optional().describe('Only runs that are older than the run with this id'),
  limit: z.coerce.number().int().min(1).max(pageMax).default(50),
});

const page = namedObject('RunPage', {
  runs: z.array(run),
  next: z.string().nullable().describe('Value of "before" for the next page; null if this is the last one'),
});

const outcome = namedObject('SubmitOutcome', {
  id: z.string().optional().describe('Id of the run, unless it was refused'),
  isDuplicate: z
    .boolean()
    .optional()
    .describe('Set if an earlier run has the idempotency key, or made "overlap" skip this one'),
  state: duplicateState,
  error: errorDetail.optional().describe('Why the run was refused'),
});

/** For an optional body. As for requests without fields, `null`, `""` and `[]` count as none. */
const orNone = (body: unknown): unknown =>
  body === null || body === '' || (Array.isArray(body) && body.length === 0) ? undefined : body;

const cancelBody = z.preprocess(
  orNone,
  namedObject('CancelRequest', {
    force: z
      .boolean()
      .optional()
      .describe('Skip the undoing of its steps. A second cancel without this changes nothing'),
    freeKey: z.boolean().optional().describe('Free its idempotency key for a new run, also if it is already cancelled'),
  }).optional(),
);

const eraseBody = z.preprocess(
  orNone,
  namedObject('EraseRequest', { force: forcedErasure, withUndoIncomplete }).optional(),
);

const replayBody = z.preprocess(
  orNone,
  namedObject('ReplayRequest', {
    ...startShape('dead letter'),
    fromStep: z.string().optional().describe('Run this step and all later ones again. Default: keep finished steps'),
    allowFailures: z.boolean().optional().describe("True: a parent's summary runs even if some parts don't succeed"),
  }).optional(),
);

/** Replays a dead run. Returns an empty list if another client has already replayed it. */
async function replay(
  client: ControlClient,
  id: string,
  traceparent: string | undefined,
): Promise<{ run: string; replayOf: string }[]> {
  try {
    return [{ run: (await client.dead.replay(id, { traceparent })).id, replayOf: id }];
  } catch (error) {
    if (isTaskdError(error, ErrorCode.CONFLICT)) return [];
    throw error;
  }
}

export const runRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/apps/{app}/runs',
    id: 'submitRun',
    summary: 'Submit a run. It is on disk when the answer arrives.',
    query: z.strictObject({
      describe: z.enum(['true', 'false']).optional().describe('Add "created" and "labels" to the answer'),
    }),
    body: singleSubmission,
    status: 201,
    answer: submitted,
    handle: async (call) => {
      const { client, path, query, traceparent } = call;
      const { typesFrom, ...body } = call.body;
      if (typesFrom !== undefined) await keepTypesOfRun(client, body, typesFrom);
      const given = submissionOf(body, traceparent);
      if (query.describe !== 'true') return starterOf(call).runs.submit(path['app']!, given);
      const { createdMs, ...rest } = await starterOf(call).runs.submitDescribed(path['app']!, given);
      return createdMs === undefined ? rest : { ...rest, created: new Date(createdMs).toISOString() };
    },
  }),
  route({
    method: 'POST',
    path: '/runs/check',
    id: 'checkRun',
    summary: 'Check the settings of a run without submitting it. It does not check that its budgets exist.',
    body: namedObject('RunCheck', { run: singleSubmission }),
    status: 204,
    handle: async ({ body }) => {
      const { typesFrom: _typesFrom, ...run } = body.run;
      runSubmit(0, submissionOf(run), new NodeClock());
    },
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/runs/many',
    id: 'submitRuns',
    summary: "Submit many runs in order. Each has its own outcome, so a bad run doesn't stop the others.",
    body: z.strictObject({ runs: z.array(z.unknown()).max(manyMax) }),
    describedBody: namedObject('SubmissionList', { runs: z.array(submission).max(manyMax) }),
    status: 200,
    answer: namedObject('SubmitOutcomeList', {
      outcomes: z.array(outcome).describe('One for each run, in the same order'),
    }),
    handle: async ({ client, path, body, traceparent }) => ({
      outcomes: await submitEach(client, path['app']!, body.runs, (each) => each, traceparent),
    }),
  }),
  route({
    method: 'GET',
    path: '/apps/{app}/runs',
    id: 'listRuns',
    summary: 'List the runs of an app, newest first, without arguments and results.',
    query: filter,
    status: 200,
    answer: page,
    handle: async ({ client, path, query }) => {
      const { state, job, failure, before, limit } = query;
      const runs = await client.runs.list(path['app']!, {
        limit,
        ...definedFields({ states: state, job, failure, before }),
      });
      return { runs: runs.map(runJson), next: runs.length < limit ? null : runs.at(-1)!.id };
    },
  }),
  route({
    method: 'GET',
    path: '/runs/{id}',
    id: 'getRun',
    summary: 'Show a run with its arguments and result.',
    query: z.strictObject({
      waitMs: waitMs('How long to wait for the run to end'),
      truncate: z.enum(['true', 'false']).optional().describe('Show only the beginning of payloads above 1 MiB'),
    }),
    status: 200,
    answer: run,
    handle: async (call) => {
      const { client, path, query } = call;
      const id = path['id']!;
      const found = await (query.waitMs === 0 ? client.runs.get(id) : ended(client, id, query.waitMs, call.gone));
      return runJson(query.truncate === 'true' ? found : withStandIns(found));
    },
  }),
  route({
    method: 'POST',
    path: '/runs/wait',
    id: 'waitForRuns',
    summary: 'Wait for many runs on one connection, until one of them has ended.',
    body: namedObject('RunWait', {
      runs: z.array(z.string()).max(pageMax).describe('The ids of the runs'),
      waitMs: z.int().min(0).max(waitMsMax).default(waitMsMax).describe('How long to wait'),
    }),
    status: 200,
    answer: namedObject('EndedRunList', {
      ended: z.array(z.string()).describe("Ids of runs that have ended or can't be read. Ask again for the others"),
    }),
    handle: async ({ client, body, gone }) => ({ ended: await firstEnded(client, body.runs, body.waitMs, gone) }),
  }),
  route({
    method: 'GET',
    path: '/apps/{app}/idempotency-keys/{key}',
    id: 'findRun',
    summary: 'Show the run that has an idempotency key.',
    status: 200,
    answer: run,
    handle: async ({ client, path }) => {
      const found = await client.runs.withKey(path['app']!, path['key']!);
      if (found !== undefined) return runJson(withStandIns(found));
      const why = 'it was never used, or has expired';
      throw new HttpProblem(404, 'NOT_FOUND', `no run of the app ${path['app']} has this idempotency key: ${why}`);
    },
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/cancel',
    id: 'cancelRun',
    summary: 'Cancel a run. A waiting run never starts, and the signal of a running one is aborted.',
    body: cancelBody,
    status: 200,
    answer: run,
    handle: async ({ client, path, body }) => runJson(await client.runs.cancel(path['id']!, body)),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/retry-now',
    id: 'retryRunNow',
    summary: 'End the wait of a run that is delayed, or waits for a retry.',
    status: 200,
    answer: run,
    handle: async ({ client, path }) => runJson(await client.runs.retryNow(path['id']!)),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/catch-up',
    id: 'catchUpRun',
    summary: "Let a flow go on although its code doesn't fit the steps that it has stored so far.",
    status: 200,
    answer: run,
    handle: async ({ client, path }) => runJson(await client.runs.catchUp(path['id']!)),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/replay',
    id: 'replayRun',
    summary: `Start a dead run again, as a new run. A run is dead if its state is ${deadStates.join(' or ')}.`,
    body: replayBody,
    status: 201,
    answer: newRun,
    handle: async (call) => {
      const { client, path, body, traceparent } = call;
      await keepTypes(client, body, () => client.runs.get(path['id']!));
      const { fromStep, allowFailures } = body ?? {};
      return starterOf(call).dead.replay(path['id']!, { ...startOf(body), fromStep, allowFailures, traceparent });
    },
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/purge',
    id: 'purgeRun',
    summary: 'Remove a dead run from the dead letters without running it again.',
    status: 204,
    handle: ({ client, path }) => client.dead.purge(path['id']!),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/erase',
    id: 'eraseRun',
    summary:
      'Erase the values, steps, log and labels of a run, its children, its replays and the dead letters that it replays. An unfinished run is cancelled first.',
    body: eraseBody,
    status: 204,
    answer: erased,
    handle: async ({ client, path, body }) => erasedBody(await client.runs.erase(path['id']!, body)),
  }),
  route({
    method: 'POST',
    path: '/apps/{app}/dead/replay',
    id: 'replayRuns',
    summary: 'Replay all dead runs of an app in one request.',
    status: 200,
    answer: namedObject('ReplayedRunList', {
      replayed: z.array(namedObject('ReplayedRun', { run: z.string(), replayOf: z.string() })),
    }),
    handle: async ({ client, path, gone, traceparent }) => {
      const replayed: { run: string; replayOf: string }[] = [];
      const dead = await needing('submit', client.dead.list(path['app']!, Number.POSITIVE_INFINITY));
      const size = pageSize(client, parallelMax);
      for (let from = 0; from < dead.length; from += size) {
        gone.throwIfAborted();
        const made = await Promise.all(dead.slice(from, from + size).map(({ id }) => replay(client, id, traceparent)));
        replayed.push(...made.flat());
      }
      return { replayed };
    },
  }),
];
