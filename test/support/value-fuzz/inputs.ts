/** The inputs of the fuzzer: valid values that are damaged, and shapes that could make a reader work too much. */
import { ways } from '../../../src/model/payload.js';
import { noClasses } from '../../../src/model/values/classes.js';
import { toJson } from '../../../src/model/values/to-json.js';
import fc from '../seeded-check.js';

/** All texts are JSON. */
export interface Input {
  readonly json: string;
  readonly types: string;
  /** An edit of `json`. */
  readonly edited?: string;
  /** Where the stored payload is damaged, from 0 to 1. */
  readonly damage?: number;
  /** How often a request repeats the key of the types. */
  readonly repeats?: number;
}

export const names: readonly string[] = [
  'undefined number -0 bigint bytes Date URL RegExp Set Map Uint8Array ArrayBuffer Float16Array BigInt64Array Error symbols',
  'instance fromJSON toJSON lost lostMembers hiddenMembers lostSymbols boxed nullPrototype rawJSON Temporal.Instant',
  'Temporal.Duration Decimal datetime tuple set frozenset deque keys pairs frozendict model unset unknown',
].flatMap((line) => line.split(' '));

const text = (value: unknown): string => JSON.stringify(value);
const key = fc.constantFrom(
  'a',
  'name',
  'message',
  'base64',
  '$error',
  'toJSON',
  '__proto__',
  'length',
  '*',
  '0',
  '0,1',
  '9',
);
const leaf = fc.constantFrom<unknown>(
  null,
  0,
  1.5,
  1e21,
  true,
  '',
  'NaN',
  '/a/g',
  'PT1H',
  '2020-01-01T00:00:00.000Z',
  'Symbol(a)',
);
const tree = (leaves: typeof leaf): typeof leaf =>
  fc.letrec<{ any: unknown }>((tie) => ({
    any: fc.oneof(
      { maxDepth: 3 },
      leaves,
      fc.array(tie('any'), { maxLength: 3 }),
      fc.dictionary(key, tie('any'), { maxKeys: 3 }),
    ),
  })).any;
const name = fc.constantFrom(...names);
const anyJson = tree(fc.oneof(leaf, key));
const anyTypes = fc.letrec<{ any: unknown }>((tie) => ({
  any: fc.oneof(
    { maxDepth: 4 },
    name,
    fc.tuple(name, fc.option(tie('any'), { freq: 2 }), fc.array(anyJson, { maxLength: 3 })).map((all) => all.flat()),
    fc.dictionary(key, tie('any'), { maxKeys: 2 }),
    anyJson,
  ),
})).any;

const allKinds = { withBigInt: true, withDate: true, withMap: true, withSet: true, withTypedArray: true, maxDepth: 3 };
const valid = fc
  .tuple(fc.anything({ ...allKinds, withNullPrototype: true, withBoxedValues: true }), fc.boolean())
  .map(([value, isError]) => (isError ? Object.assign(new TypeError('no'), { stack: '', value }) : [value]))
  .map((value) => toJson(value, 'it', noClasses, ways.result));

/** Replaces one part of the JSON text `json`. */
function withPart(json: string, choice: number, part: unknown): string {
  let count = 0;
  JSON.parse(json, (_, value) => [count++, value][1]);
  let left = choice % count;
  return text(JSON.parse(json, (_, value) => (left-- === 0 ? part : value)));
}

const damaged = fc.tuple(valid, fc.nat(), anyJson, anyTypes).map(([{ json, types }, choice, part, own]): Input[] => [
  { json, types: types || 'null', edited: withPart(json, choice, part) },
  { json, types: types || 'null', damage: (choice % 1_000) / 1_000 },
  { json: withPart(json, choice, part), types: types || 'null', edited: json },
  { json, types: withPart(types || 'null', choice, own), edited: withPart(json, choice >> 8, part) },
  { json: text(part), types: text(own), edited: withPart(text(part), choice, '') },
]);

export const damagedInputs = async (count: number): Promise<Input[]> =>
  (await fc.sample(damaged, { numRuns: count })).flat();

const range = (n: number): number[] => Array.from({ length: n }, (_, i) => i);
const list = (n: number, item: string): string => `[${Array(n).fill(item)}]`;
const fields = (n: number, value: string): string => `{${range(n).map((i) => `"k${i}":${value}`)}}`;
const members = (n: number): string => text(range(n).map((i) => `m${i}`));
const nested = (n: number, open: string, inner: string, close: string): string =>
  open.repeat(n) + inner + close.repeat(n);

/** Makes an input whose size grows with `n`, from the name of a type and the JSON of a part. */
type Shape = (n: number, name: string, part: string) => Input;

export const parts: readonly string[] = ['{}', '[]', 'null', '1', '"1"', '{"name":"E","message":""}', '[1,2]'];

/** The work on these must grow like their size. */
export const shapes: Readonly<Record<string, Shape>> = {
  'nested names around objects': (n, name, part) => ({
    json: nested(n, '{"name":"E","message":"","a":', list(n, part), '}'),
    types: nested(n, `["${name}",{"a":`, 'null', '},"C",["m"]]'),
  }),
  'nested names around arrays': (n, name, part) => ({
    json: nested(n, '[', list(n, part), ']'),
    types: nested(n, `["${name}",{"*":`, 'null', '}]'),
    edited: nested(n, '[', list(n + 1, part), ']'),
  }),
  'many parts at a great depth': (n, name, part) => ({
    json: nested(n, '[', list(8 * n, part), ']'),
    types: nested(n, '{"0":', `{"*":["${name}",null,"C",["m"]]}`, '}'),
  }),
  'a chain of names': (n, name, part) => ({
    json: part,
    types: nested(n, `["${name}",`, 'null', ',"C",["Symbol(m)"]]'),
  }),
  'a repeated selector': (n, name, part) => ({ json: `[${part}]`, types: `{"${Array(n).fill(0)}":"${name}"}` }),
  'a selector for each item': (n, name, part) => ({
    json: list(n, part),
    types: `{${range(n).map((i) => `"${i}":["${name}",null,"C${i}"]`)}}`,
    edited: list(2 * n, part),
  }),
  'many members': (n, name, part) => ({
    json: `{"name":"E","message":"",${fields(n, part).slice(1)}`,
    types: `["${name}",null,"C",${members(n)},${members(n)}]`,
  }),
  'many fields with types': (n, name, part) => ({ json: fields(n, part), types: fields(n, `["${name}",null,"C"]`) }),
  'a repeated key of a request': (n, name, part) => ({ json: list(n, part), types: `{"*":"${name}"}`, repeats: n }),
  'a long integer': (n, name) => ({ json: `[${'7'.repeat(100 * n)}]`, types: `{"0":"${name}"}`, edited: '[1]' }),
};

/** Here the types select the square of their size. A reader must stop at its limit on work. */
export const products: Readonly<Record<string, Shape>> = {
  'many fields of many items': (n, name) => ({ json: list(n, '{}'), types: `{"*":${fields(n, `"${name}"`)}}` }),
  'many details of many items': (n, name, part) => ({
    json: list(n, part),
    types: `{"*":["${name}",null,"C",${members(n)},${members(n)}]}`,
  }),
  'a repeated selector of a large item': (n, name, part) => ({
    json: `[${list(n, part)}]`,
    types: `{"${Array(n).fill(0)}":["${name}",null,"C"]}`,
  }),
  'a chain of names around a large part': (n, name, part) => ({
    json: fields(n, part),
    types: nested(n >> 5, `["${name}",`, 'null', ',"C"]'),
  }),
  'new items after a large one': (n, name, part) => ({
    json: `[${list(n, part)}]`,
    types: `{"*":{"*":"${name}"}}`,
    edited: list(n, '[]'),
  }),
};
