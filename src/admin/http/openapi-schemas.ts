/** Converts zod schemas to the JSON Schemas of the OpenAPI description, in a form that client generators handle well. */
import { z } from 'zod';

export type JsonSchema = z.core.JSONSchema.JSONSchema;

const prefix = '#/components/schemas/';
const int32Max = 2 ** 31 - 1;

/** Collects the named schemas, for `components`. */
export class OpenApiSchemas {
  readonly #named = new Map<string, JsonSchema>([['JsonValue', { description: 'Any JSON value' }]]);
  readonly #inAnswers = new Set<string>();

  /** Returns the JSON Schema of a request (`input`) or an answer (`output`), with references to its named parts. */
  convert(schema: z.ZodType, io: 'input' | 'output'): JsonSchema {
    const text = JSON.stringify(z.toJSONSchema(schema, { io, unrepresentable: 'any' }));
    const { $schema: _, $defs = {}, ...root }: JsonSchema = JSON.parse(text, (_key, value) => simplified(value));
    for (const [name, named] of Object.entries($defs)) {
      const known = this.#named.get(name) ?? named;
      if (JSON.stringify(known) !== JSON.stringify(named)) throw new Error(`two different schemas are named ${name}`);
      this.#named.set(name, named);
      if (io === 'output') this.#inAnswers.add(name);
    }
    return root;
  }

  /** Objects in answers allow unknown fields, so that a generated client keeps working when a server adds one. */
  all(): Record<string, JsonSchema> {
    const names = [...this.#named.keys()].sort();
    return Object.fromEntries(
      names.map((name) => {
        const schema = this.#named.get(name)!;
        const { additionalProperties: _, ...open } = schema;
        return [name, this.#inAnswers.has(name) && schema.properties !== undefined ? open : schema];
      }),
    );
  }
}

/** Rewrites one node of a JSON Schema, whose children are already rewritten. */
function simplified(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  const schema = value as JsonSchema;
  if (schema.$ref !== undefined) schema.$ref = schema.$ref.replace('#/$defs/', prefix);
  if (schema.type === 'integer') {
    // Without a format, generators choose 32 bits, which is too little for durations, offsets and lease tokens.
    schema.format = (schema.maximum ?? Number.POSITIVE_INFINITY) <= int32Max ? 'int32' : 'int64';
    if (schema.minimum === Number.MIN_SAFE_INTEGER) delete schema.minimum;
    if (schema.maximum === Number.MAX_SAFE_INTEGER) delete schema.maximum;
  }
  if (schema.type === 'number') schema.format = 'double';
  for (const field of Object.values(schema.type === 'object' ? (schema.properties ?? {}) : {}) as JsonSchema[]) {
    // Without `allOf`, a Java client sends null for a field that is not set, which would reset a job's arguments.
    if (Object.keys(field).every((key) => key === 'description')) field.allOf = [{ $ref: `${prefix}JsonValue` }];
  }
  // Generators would apply the pattern to the parsed value, such as a date.
  if (schema.type === 'string' && schema.format !== undefined) delete schema.pattern;
  // Generators make a wrapper class for a union, but not for a type that allows null.
  const { anyOf: [first, second, ...more] = [], ...rest } = schema;
  if (typeof first?.type === 'string' && second?.type === 'null' && more.length === 0) {
    return { ...first, type: [first.type, 'null'], ...rest };
  }
  return schema;
}
