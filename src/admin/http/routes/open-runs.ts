/** Lets a worker's library try new code on copies of unfinished runs. These routes store nothing. */
import { z } from 'zod';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { idempotencyBase } from '../../../model/step-keys.js';
import { stepNameLengthMax } from '../../../model/steps.js';
import { AttemptContext } from '../../../worker/attempts/attempt.js';
import { openRunsOf, type Reader, RunCopy } from '../../../worker/steps/run-copy.js';
import { HttpSteps } from '../http-steps.js';
import type { HttpRun } from '../http-worker.js';
import { namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { takenJson, takenRun } from './taken-run.js';
import { checkAnswer, checkFields } from './worker-steps.js';

const copyFields = {
  entries: z.int().min(0).describe('As in the copy'),
  idempotencyBase: z.string().describe('As in the copy'),
};

export const openRunRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/apps/{app}/tasks/{task}/open-runs',
    id: 'listOpenRuns',
    summary: 'List the unfinished runs of a task or processor, so that new code can be tried on a few of each kind.',
    query: z.strictObject({
      after: z.string().optional().describe('The "next" of the previous page'),
      limit: z.coerce.number().int().min(1).max(1_000).default(1_000),
    }),
    status: 200,
    answer: namedObject('OpenRunPage', {
      runs: z.array(
        namedObject('OpenRun', {
          id: z.string(),
          sequence: z.string().nullable().describe('The same for runs that have stored the same steps; null if none'),
        }),
      ),
      next: z.string().nullable().describe('Value of "after" for the next page; null if this is the last one'),
    }),
    handle: async ({ client, path, query }) => {
      const { runs, next } = await openRunsOf(client, path['app']!, path['task']!, query);
      return { runs, next: next ?? null };
    },
  }),
  route({
    method: 'GET',
    path: '/runs/{id}/copy',
    id: 'copyRun',
    summary: 'Show an unfinished flow as a worker would take it now, without a lease.',
    status: 200,
    answer: takenRun,
    handle: async ({ client, path }) => takenJson((await loaded(client, path['id']!)).run),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/copy/checks',
    id: 'checkCopy',
    summary: 'Like /workers/{worker}/checks, for the copy of a run. Answers 409 if the run has gone on since.',
    body: namedObject('CopyCheckRequest', { ...copyFields, ...checkFields }),
    status: 200,
    answer: checkAnswer,
    handle: async ({ client, path, body }) => (await loaded(client, path['id']!, body)).steps.check(body),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/copy/patches',
    id: 'checkPatchOfCopy',
    summary: 'Like /workers/{worker}/patches, for the copy of a run. Answers 409 if the run has gone on since.',
    body: namedObject('CopyPatchRequest', {
      ...copyFields,
      name: z.string().min(1).max(stepNameLengthMax),
      trail: checkFields.trail,
    }),
    status: 200,
    answer: namedObject('CopyPatchAnswer', { patched: z.boolean() }),
    handle: async ({ client, path, body }) => ({
      patched: await (await loaded(client, path['id']!, body)).steps.patched(body.name, [], body.trail),
    }),
  }),
  route({
    method: 'POST',
    path: '/runs/{id}/copy/failures',
    id: 'checkFailureOfCopy',
    summary: 'Tell whether code fails on a copy where earlier code did not. Answers 409 if the run has gone on since.',
    body: namedObject('CopyFailureRequest', {
      ...copyFields,
      error: z.string().describe('As in a report'),
      failedStep: z.string().optional().describe('As in a report'),
      trail: checkFields.trail.nullish(),
      removed: checkFields.removed,
    }),
    status: 200,
    answer: namedObject('CopyFailureAnswer', {
      isNew: z
        .boolean()
        .describe('False for the error of the last attempt, and for a stored failure that is passed on'),
    }),
    handle: async ({ client, path, body }) => {
      const { copy, steps } = await loaded(client, path['id']!, body);
      const isRethrown =
        body.failedStep !== undefined && (await steps.check({ ...body, trail: body.trail ?? [] })).fits;
      return { isNew: copy.isNewError(body.error, isRethrown) };
    },
  }),
];

/** `known` describes an earlier copy, which the run must still be like. */
async function loaded(
  client: Reader,
  id: string,
  known?: { entries: number; idempotencyBase: string },
): Promise<{ run: HttpRun; steps: HttpSteps; copy: RunCopy }> {
  const copy = await RunCopy.of(client, id);
  if (copy === undefined) {
    const cause = 'it has ended, is cancelled, has stored no step, or has a value above 1 MiB';
    throw new TaskdError(ErrorCode.CONFLICT, `run ${id} has no copy, because ${cause}: try another run`);
  }
  const attempt = copy.attempt();
  const { start } = attempt.flow;
  if (known && (known.entries !== start.length || known.idempotencyBase !== idempotencyBase(start)))
    throw new TaskdError(ErrorCode.CONFLICT, `run ${id} has gone on since it was copied: get a new copy`);
  const steps = new HttpSteps(copy, start, () => {}, { checksSteps: true });
  const stored = { steps: await steps.load(), entries: start.length, undos: [], hasOldRules: steps.hasOldRules };
  const { processor, arguments: bytes } = copy.run;
  return {
    run: { leaseToken: 0, processor, arguments: bytes, context: new AttemptContext(attempt), stored },
    steps,
    copy,
  };
}
