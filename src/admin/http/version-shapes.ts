/** The fields by which a request that replaces or deletes something detects concurrent changes. */
import { z } from 'zod';

export const expectedVersion: z.ZodOptional<z.ZodNullable<z.ZodInt>> = z
  .int()
  .nullish()
  .describe('The request fails with 409 if a different version is stored. 0 means that nothing must be stored yet');

/** For a schema that is both a request and an answer. */
export const version: z.ZodOptional<z.ZodInt> = z
  .int()
  .optional()
  .describe(
    'Only counts in an answer. Pass it as "expectedVersion" to detect concurrent changes. 0 if nothing is stored',
  );

/** For the query of a DELETE. */
export const versionQuery: { readonly expectedVersion: z.ZodOptional<z.ZodCoercedNumber> } = {
  expectedVersion: z.coerce
    .number()
    .int()
    .optional()
    .describe('The request fails with 409 if a different version is stored'),
};
