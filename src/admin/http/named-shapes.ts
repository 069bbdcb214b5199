/**
 * Schemas with a name in the OpenAPI description. The names become the classes of generated clients, so they are public
 * and must stay as they are. To name another kind of schema, such as a union, call its `meta({ id })`.
 */
import { z } from 'zod';

export function namedObject<S extends z.ZodRawShape>(name: string, fields: S): z.ZodObject<S, z.core.$strict> {
  return z.strictObject(fields).meta({ id: name });
}

export function namedEnum<const V extends string>(name: string, values: readonly V[]): z.ZodType<V> {
  return z.enum(values).meta({ id: name });
}
