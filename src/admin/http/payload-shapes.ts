/** The schemas of the fields that are payloads, and of the fields with their types. */
import { z } from 'zod';

export const payload: z.ZodType = z
  .unknown()
  .describe('A JSON value. Non-JSON text is a string; binary data is { "base64": … }');

const typesHelp = (name: string): string =>
  `Which parts of "${name}" stand for values that JSON lacks, such as dates. "bytes" if all of it is bytes. Absent for plain JSON`;

/** The fields of the types of the payload `name`, in an answer. */
export function typesField(name: string): Record<string, z.ZodType> {
  return {
    [`${name}Types`]: z.unknown().optional().describe(typesHelp(name)),
    [`${name}TypesAreOld`]: z
      .boolean()
      .optional()
      .describe('The value is from before 0.7.0, so another language than its own reads its instants and sets as JSON'),
  };
}

/** Adds the field of its types to each of these payloads of an answer. */
export function answered<F extends z.ZodRawShape>(fields: F): F {
  return Object.assign({}, fields, ...Object.keys(fields).map(typesField));
}

/** Like `answered`, for a request. `parseJsonBody` moves types into their payload, so these fields see only strays. */
export function requested<F extends z.ZodRawShape>(fields: F): F {
  const stray = (name: string): z.ZodRawShape => ({
    [`${name}Types`]: z
      .unknown()
      .refine(() => false, `send it only with "${name}"`)
      .optional()
      .describe(typesHelp(name)),
  });
  return Object.assign({}, fields, ...Object.keys(fields).map(stray));
}
