/** Lets an HTTP worker compute the keys, the labels and the budgets of runs that lack them. See proto/preparations.proto. */

import { z } from 'zod';
import { withoutPrintedSecrets } from '../../../base/credentials.js';
import { type Computable, computables, failureWarning } from '../../../model/lack-labels.js';
import { payloadFields } from '../../../text/payload-fields.js';
import { type Prepared, preparedValue } from '../../../worker/preparer.js';
import { preparationsMax } from '../http-preparations.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { answered, payload } from '../payload-shapes.js';
import { costs, labels } from '../policy-shapes.js';
import { checked, refusedItem } from '../problems.js';
import { type Route, route } from '../route.js';
import { waitMsMax } from '../shapes.js';
import { present } from '../work-body.js';

const id = z.int().min(0);

const values = {
  key: z.string().nullish().describe('The computed key'),
  labels: labels.nullish().describe('The computed labels'),
  uses: costs.nullish().describe('The computed costs in budgets'),
  idempotencyKey: z.string().nullish().describe('As it is stored: NAME:KEY'),
  debounce: z.string().nullish().describe('The computed key of the debounce'),
};
const error = z.string().min(1).optional();
const failure = error.describe('The error of the function that computes this setting');
const outcome = {
  id: id.describe('The id of the preparation'),
  refusal: error.describe("The arguments don't fit. The run is dead once each worker has refused it"),
  defaults: z
    .string()
    .optional()
    .describe(
      'If your schema has added further fields to the arguments: all defaults, as for the operation "defaults"',
    ),
  failures: namedObject('PreparationFailures', {
    key: failure,
    labels: failure,
    uses: failure,
    idempotencyKey: failure,
    debounce: failure,
  })
    .optional()
    .describe(
      'The error of each function that has failed. Send the other values too. If that happens on each worker, the run is dead',
    ),
};
const answer = namedObject('PreparationAnswer', { ...outcome, ...values });
/** An invalid value must not fail the whole request. */
const uncheckedAnswer = z.strictObject({
  ...outcome,
  key: z.unknown().optional(),
  labels: z.unknown().optional(),
  uses: z.unknown().optional(),
  idempotencyKey: z.unknown().optional(),
  debounce: z.unknown().optional(),
});

const request = <A extends z.ZodType>(item: A) => ({
  answers: z
    .array(item)
    .max(preparationsMax)
    .default([])
    .describe('The computed settings of runs that an earlier answer has listed'),
  waitMs: z.int().min(0).max(waitMsMax).default(waitMsMax).describe('How long to wait for a request'),
});

/** Calls `warn` for each invalid value. */
function preparedBy(
  body: z.infer<typeof uncheckedAnswer>,
  warn: (setting: Computable, error: string) => void,
): Prepared {
  if (body.refusal !== undefined) return { refusal: withoutPrintedSecrets(body.refusal) };
  const prepared: Prepared = body.defaults ? { defaults: Buffer.from(body.defaults) } : {};
  for (const setting of computables) {
    let error = body.failures?.[setting];
    try {
      const given = present(checked(z.object(values), { [setting]: body[setting] }, 'the answer'));
      // A missing debounce key is invalid, but only the owner knows whether it has asked for one.
      if (setting in given) Object.assign(prepared, preparedValue(setting, given[setting]));
    } catch (invalid) {
      error = refusedItem(invalid).error.message;
      warn(setting, error);
    }
    if (error !== undefined) (prepared.failures ??= []).push({ setting, error: withoutPrintedSecrets(error) });
  }
  return prepared;
}

export const workerPreparationRoutes: readonly Route[] = [
  route({
    method: 'POST',
    path: '/workers/{worker}/preparations',
    id: 'prepareRuns',
    summary: 'Send computed settings, and wait for more runs that lack them. This starts no run, and needs no slot.',
    body: z.strictObject(request(uncheckedAnswer)).prefault({}),
    describedBody: namedObject('PreparationRequest', request(answer)).prefault({}),
    status: 200,
    answer: namedObject('PreparationList', {
      preparations: z
        .array(
          namedObject('Preparation', {
            id: id.describe('Identifies the preparation in its answer'),
            processor: z.string().describe('The task whose functions compute the settings'),
            ...answered({ arguments: payload }),
            defaults: z
              .string()
              .optional()
              .describe('The defaults that the run has already. Add them to the arguments'),
            settings: z.array(namedEnum('ComputableSetting', computables)).describe('Compute only these'),
          }),
        )
        .describe('Each is listed until it is answered. Its id holds only for this login'),
      warnings: z.array(z.string()).describe("One for each invalid value in the answers, for the worker's log"),
    }),
    handle: ({ workers, token, path, body, gone }) =>
      workers.use(path['worker']!, token, async ({ preparations }) => {
        const warnings: string[] = [];
        for (const each of body.answers) {
          preparations.answer(each.id, (task) =>
            preparedBy(each, (setting, error) => warnings.push(failureWarning(task, setting, error))),
          );
        }
        const open = await preparations.poll(warnings.length > 0 ? 0 : body.waitMs, gone);
        return {
          warnings,
          preparations: open.map(({ id, processor, arguments: bytes, defaults, settings }) => ({
            id,
            processor,
            ...payloadFields('arguments', bytes),
            ...(defaults?.length && { defaults: Buffer.from(defaults).toString() }),
            settings,
          })),
        };
      }),
  }),
];
