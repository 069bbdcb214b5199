/** The logs and the output of the runs of HTTP workers. */
import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { stepNameLengthMax } from '../../../model/steps.js';
import { payloadIn } from '../given-payload.js';
import type { HttpWorker } from '../http-worker.js';
import { namedObject } from '../named-shapes.js';
import { requested } from '../payload-shapes.js';
import { refusedItem } from '../problems.js';
import { type Route, route } from '../route.js';
import { errorDetail } from '../shapes.js';

const valuesMax = 1_000;
const itemsMax = 1_000;

const leaseToken = z.int().min(0).describe('Identifies the attempt, as in the taken run');

const emitted = namedObject('EmittedValue', {
  ...requested({ value: z.unknown().describe('Any JSON value, limited to 64 KiB') }),
  step: z.string().min(1).max(stepNameLengthMax).optional().describe('The step that has emitted the value'),
  isBesideStep: z
    .boolean()
    .optional()
    .describe('Without "step": a step was executing, so the next execution may not emit this value again'),
  isNew: z
    .boolean()
    .optional()
    .describe(
      'Without "step": the code has executed a step, or got an outcome whose "isSeen" is false, so this is no repeat',
    ),
});

const logRequest = namedObject('LogRequest', {
  leaseToken,
  text: z.string().default('').describe('One or more lines'),
  progress: z.number().min(0).max(1).optional().describe('Fraction of the run that is complete'),
});

const outputRequest = namedObject('OutputRequest', {
  leaseToken,
  index: z
    .int()
    .min(0)
    .describe(
      'How many values the code has emitted before these, with this lease token. An index that skips values gets a 400',
    ),
  values: z.array(emitted).min(1).max(valuesMax).describe('The values to add to the output, up to 1,000'),
});

const roomBytes = z.int().describe('How much more output the run may have');

const outcomes = z
  .array(
    namedObject('UpdateOutcome', {
      roomBytes: roomBytes.optional().describe('For output that was stored: how much more the run may have'),
      error: errorDetail.optional().describe('The error that the item would have got as a request of its own'),
    }),
  )
  .describe('One for each item of the same list in the request, in the same order');

async function log(worker: HttpWorker, { leaseToken, text, progress }: z.infer<typeof logRequest>): Promise<void> {
  worker.log(leaseToken, text, progress);
}

async function emit(worker: HttpWorker, request: z.infer<typeof outputRequest>): Promise<{ roomBytes: number }> {
  const values = request.values.map(({ value = null, ...origin }) => ({
    value: payloadIn('value', value),
    ...definedFields(origin),
  }));
  return { roomBytes: await worker.emit(request.leaseToken, request.index, values) };
}

export const workerOutputRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/workers/{worker}/logs',
    id: 'logRun',
    summary: "Add lines or a progress update to a run's log.",
    body: logRequest,
    status: 204,
    handle: ({ workers, token, path, body }) => workers.use(path['worker']!, token, (worker) => log(worker, body)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/output',
    id: 'emitOutput',
    summary: "Add values to a run's output. They are on disk when the answer arrives. A repeat adds nothing.",
    body: outputRequest,
    status: 200,
    answer: namedObject('OutputAnswer', { roomBytes }),
    handle: ({ workers, token, path, body }) => workers.use(path['worker']!, token, (worker) => emit(worker, body)),
  }),
  route({
    method: 'POST',
    path: '/workers/{worker}/updates',
    id: 'updateRuns',
    summary:
      "Add to the logs and the output of many runs. Each item has its own outcome, so a refusal doesn't stop the others.",
    body: namedObject('UpdateRequest', {
      logs: z.array(logRequest).max(itemsMax).default([]).describe('Up to 1,000 bodies of requests to "logs"'),
      output: z.array(outputRequest).max(itemsMax).default([]).describe('Up to 1,000 bodies of requests to "output"'),
    }),
    status: 200,
    answer: namedObject('UpdateOutcomeList', { logs: outcomes, output: outcomes }),
    handle: ({ workers, token, path, body }) =>
      workers.use(path['worker']!, token, async (worker) => {
        // All stores begin in one turn of the event loop, so they share a call to the scheduler, and its syncs.
        const [logs, output] = await Promise.all([
          Promise.all(body.logs.map((each) => log(worker, each).then(() => ({}), refusedItem))),
          Promise.all(body.output.map((each) => emit(worker, each).catch(refusedItem))),
        ]);
        return { logs, output };
      }),
  }),
];
