/** The field "accepted" in the requests of an HTTP worker. See `Accepted` in scheduler-records.proto. */
import { z } from 'zod';
import { defaultsBytesMax, stepsMax } from '../../model/steps.js';
import { namedObject } from './named-shapes.js';

export interface AcceptedJson {
  readonly arguments?: boolean | undefined;
  readonly waits?: readonly string[] | null | undefined;
  readonly defaults?: string | undefined;
}

export const accepted: z.ZodOptional<z.ZodType<AcceptedJson>> = namedObject('Accepted', {
  arguments: z.boolean().optional().describe('Later executions then get "hasAcceptedArguments"'),
  waits: z
    .array(z.string())
    .max(stepsMax)
    .nullish()
    .describe('The names in "steps" of the waits that have got such signals. These steps then have "isAccepted"'),
  defaults: z
    .string()
    .refine((text) => Buffer.byteLength(text) <= defaultsBytesMax, `give at most ${defaultsBytesMax} bytes`)
    .optional()
    .describe('Up to 16 KiB. Prefer the operation "defaults", which stores them before your code executes'),
})
  .optional()
  .describe(
    "The stored values that the worker's schemas have accepted and left unchanged. It is stored with the next step or the end of the execution",
  );
