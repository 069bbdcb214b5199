import { z } from 'zod';
import { definedFields } from '../../../base/options.js';
import { stepNameLengthMax } from '../../../model/steps.js';
import { namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { jsonBytes } from '../work-body.js';

const valuesMax = 1_000;

const emitted = namedObject('EmittedValue', {
  value: z.unknown().describe('Any JSON value, limited to 64 KiB'),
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

export const workerOutputRoute: Route = route({
  method: 'POST',
  path: '/workers/{worker}/output',
  id: 'emitOutput',
  summary: "Add values to a run's output. They are on disk when the answer arrives. A repeat adds nothing.",
  body: namedObject('OutputRequest', {
    leaseToken: z.int().min(0),
    index: z.int().min(0).describe('How many values the code has emitted before these, with this lease token'),
    values: z.array(emitted).min(1).max(valuesMax),
  }),
  status: 200,
  answer: namedObject('OutputAnswer', { roomBytes: z.int().describe('How much more output the run may have') }),
  handle: ({ workers, token, path, body }) =>
    workers.use(path['worker']!, token, async (worker) => {
      const values = body.values.map(({ value = null, ...origin }) => ({
        value: jsonBytes(value),
        ...definedFields(origin),
      }));
      return { roomBytes: await worker.emit(body.leaseToken, body.index, values) };
    }),
});
