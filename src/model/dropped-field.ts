/**
 * Finds a field of a value that one JSON Schema drops and another keeps.
 *
 * An object's schema with `properties` drops all other fields, unless `additionalProperties` or `patternProperties` allows
 * them. A schema that says nothing about a place keeps all of it. A union keeps what any of its fitting members keeps.
 */
import { isPlain } from '../base/objects.js';

/** The keywords that are read. Schemas come from users, so a keyword may have any other type. */
interface Schema {
  readonly $ref?: unknown;
  readonly type?: unknown;
  readonly const?: unknown;
  readonly enum?: unknown;
  readonly required?: unknown;
  readonly allOf?: unknown;
  readonly anyOf?: unknown;
  readonly oneOf?: unknown;
  readonly properties?: unknown;
  readonly patternProperties?: unknown;
  readonly additionalProperties?: unknown;
  readonly items?: unknown;
  readonly prefixItems?: unknown;
  /** In the schema of a field: the other names under which a value may have it. */
  readonly 'x-aliases'?: unknown;
  /** The schema of a value that doesn't fit this one. */
  readonly 'x-alternative'?: unknown;
}

type Fields = Readonly<Record<string, unknown>>;

/** A codec may decode values with cycles. */
const depthMax = 200;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null && isPlain(value);
const listIn = (keyword: unknown): readonly unknown[] => (Array.isArray(keyword) ? keyword : []);
const fieldsIn = (keyword: unknown): Fields => (isObject(keyword) ? keyword : {});
const aliasesIn = (schema: unknown): readonly unknown[] => listIn(fieldsIn(schema)['x-aliases']);

/** Returns the first such field, as in `items[].id`. A key that `keeping` doesn't name may be personal data, and is `*`. */
export function droppedField(value: unknown, dropping: unknown, keeping: unknown): string | undefined {
  const search = (part: unknown, own: readonly unknown[], other: readonly unknown[], depth: number): string => {
    if (own.length === 0 || depth > depthMax || !(Array.isArray(part) || isObject(part))) return '';
    const [drops, keeps] = [applying(own, dropping, part), applying(other, keeping, part)];
    if (Array.isArray(part)) {
      for (const [index, item] of part.entries()) {
        const below = search(item, ofItem(drops, index), ofItem(keeps, index), depth + 1);
        if (below !== '') return `[]${below}`;
      }
      return '';
    }
    for (const [key, field] of Object.entries(part)) {
      const kept = field === undefined ? undefined : ofField(keeps, key);
      if (kept === undefined) continue;
      const known = ofField(drops, key);
      const below = known && search(field, known, kept, depth + 1);
      if (below !== '')
        return `.${keeps.some((each) => propertyOf(each, key) !== undefined) ? key : '*'}${below ?? ''}`;
    }
    return '';
  };
  return search(value, [dropping], [keeping], 0).replace(/^\./, '') || undefined;
}

/** The schemas that describe the value. If it seems to fit no member of a union, all members count. */
function applying(schemas: readonly unknown[], root: unknown, value: unknown): Schema[] {
  const fitting = expanded(schemas, root, (each) => fits(each, value) && fieldsFit(each, root, value));
  return fitting ?? expanded(schemas, root, () => true)!;
}

/** Adds what the schemas refer to, and the members of their unions. Undefined if none of `schemas` is accepted. */
function expanded(
  schemas: readonly unknown[],
  root: unknown,
  accepts: (schema: Schema) => boolean,
): Schema[] | undefined {
  const known = new Map<Schema, Schema[] | undefined>();
  const anyOf = (members: readonly unknown[]): Schema[] | undefined => {
    const accepted = members.map(expand).filter((each) => each !== undefined);
    return members.length > 0 && accepted.length === 0 ? undefined : accepted.flat();
  };
  const expand = (given: unknown): Schema[] | undefined => {
    const schema: Schema = fieldsIn(given);
    if (known.has(schema)) return known.get(schema);
    // A reference may lead back here.
    known.set(schema, []);
    const { $ref, allOf, 'x-alternative': alternative } = schema;
    const all = [...(typeof $ref === 'string' ? [target($ref, root)] : []), ...listIn(allOf)];
    const parts = accepts(schema)
      ? [[schema], ...all.map(expand), anyOf(listIn(schema.anyOf)), anyOf(listIn(schema.oneOf))]
      : [alternative === undefined ? undefined : expand(alternative)];
    known.set(schema, parts.every((each) => each !== undefined) ? [...new Set(parts.flat())] : undefined);
    return known.get(schema);
  };
  return anyOf(schemas);
}

function target(reference: string, root: unknown): unknown {
  const [origin, ...keys] = reference.split('/');
  if (origin !== '#') return undefined;
  return keys.reduce((at, key) => fieldsIn(at)[key.replaceAll('~1', '/').replaceAll('~0', '~')], root);
}

/** Checks only what tells the members of a union apart. */
function fits(schema: Schema, value: unknown): boolean {
  const types = schema.type === undefined ? [] : [schema.type].flat();
  if (Array.isArray(value) || isObject(value))
    return types.length === 0 || types.includes(isObject(value) ? 'object' : 'array');
  // A schema may convert other types.
  const allowed = 'const' in schema ? [schema.const] : listIn(schema.enum);
  return allowed.length === 0 || allowed.includes(value);
}

/** Checks the required fields, and the constant ones. */
function fieldsFit(schema: Schema, root: unknown, value: unknown): boolean {
  if (!isObject(value)) return true;
  const properties = fieldsIn(schema.properties);
  const isGiven = (name: unknown): boolean => Object.hasOwn(value, String(name));
  return (
    listIn(schema.required).every((name) => isGiven(name) || aliasesIn(properties[String(name)]).some(isGiven)) &&
    Object.entries(properties).every(
      ([name, field]) => !isGiven(name) || expanded([field], root, (each) => fits(each, value[name])),
    )
  );
}

function propertyOf(schema: Schema, key: string): unknown {
  const properties = fieldsIn(schema.properties);
  if (Object.hasOwn(properties, key)) return properties[key];
  return Object.values(properties).find((each) => aliasesIn(each).includes(key));
}

/** The schemas of an object's field. Undefined if it is dropped. */
function ofField(schemas: readonly Schema[], key: string): unknown[] | undefined {
  const found = schemas.flatMap(
    (schema) =>
      propertyOf(schema, key) ?? [...Object.values(fieldsIn(schema.patternProperties)), schema.additionalProperties],
  );
  const keeping = found.filter(Boolean);
  const isClosed = schemas.some((each) => each.properties !== undefined || each.additionalProperties === false);
  return keeping.length === 0 && isClosed ? undefined : keeping;
}

function ofItem(schemas: readonly Schema[], index: number): unknown[] {
  return schemas.flatMap(({ prefixItems, items }) => listIn(prefixItems)[index] ?? (isObject(items) ? items : []));
}
