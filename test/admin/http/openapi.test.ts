/** What client generators need from the OpenAPI description. */
import { z } from 'zod';
import { namedObject } from '../../../src/admin/http/named-shapes.js';
import { openApi } from '../../../src/admin/http/openapi.js';
import { type JsonSchema, OpenApiSchemas } from '../../../src/admin/http/openapi-schemas.js';
import { routesByTag } from '../../../src/admin/http/routes.js';
import t from '../../support/tap.js';

const { paths, components } = openApi(routesByTag) as {
  paths: object;
  components: { schemas: Record<string, JsonSchema> };
};
const { schemas } = components;

/** The places below `parent` for which a generator would have to invent the name of a class. */
function unnamed(parent: object, place: string): string[] {
  return Object.entries(parent).flatMap(([key, value]) => {
    // A query parameter needs no class.
    if (typeof value !== 'object' || value === null || value.in === 'query') return [];
    const isObject = [value.type].flat().includes('object') && !value.additionalProperties;
    const isUnion = value.anyOf?.filter(({ type }: JsonSchema) => type !== 'null').length > 1;
    return isObject || isUnion || value.enum ? [`${place} ${key}`] : unnamed(value, `${place} ${key}`);
  });
}

t.test('each object, enum and union has a name', async (t) => {
  const places = Object.entries({ paths, ...schemas }).flatMap(([name, each]) => unnamed(each, name));
  t.strictSame(places, [], 'use namedObject or namedEnum');
});

t.test('the fields have types that generators understand', async (t) => {
  const { leaseToken, due, arguments: args } = schemas['TakenRun']!.properties!;
  t.match(leaseToken, { type: 'integer', format: 'int64' });
  t.strictSame(due, { type: ['string', 'null'], format: 'date-time', description: 'When the run became due' });
  t.strictSame((args as JsonSchema).allOf, [{ $ref: '#/components/schemas/JsonValue' }]);
});

t.test('an optional list in a request allows null', async (t) => {
  const lists = Object.entries(schemas)
    .filter(([, schema]) => schema.additionalProperties === false)
    .flatMap(([name, { properties = {}, required = [] }]) =>
      Object.entries(properties as Record<string, JsonSchema>)
        .filter(([key, field]) => field.type === 'array' && field.default === undefined && !required.includes(key))
        .map(([key]) => `${name} ${key}`),
    );
  t.strictSame(lists, [], 'otherwise a Java client sends an empty list when the field is not set');
});

t.test('answers may get more fields, but requests may not', async (t) => {
  t.equal(schemas['Run']!.additionalProperties, undefined);
  t.equal(schemas['JobDefinition']!.additionalProperties, false);
});

t.test('a name has one meaning', async (t) => {
  const collected = new OpenApiSchemas();
  collected.convert(namedObject('Page', { next: z.string() }), 'output');
  t.throws(
    () => collected.convert(namedObject('Page', { next: z.int() }), 'output'),
    /two different schemas are named Page/,
  );
});
