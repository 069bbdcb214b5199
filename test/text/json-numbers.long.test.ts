import { spawnSync } from 'node:child_process';
import { parse, stringify } from 'lossless-json';
import { encodeBody } from '../../src/processors/http/http-body.js';
import { foreignValue, jsonText, losslessValue } from '../../src/text/json.js';
import { fieldText } from '../../src/text/json-numbers.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const settings = { seed: 20_261_228, numRuns: 3_000 };
const form = 'application/x-www-form-urlencoded';

t.test('JSON is read and written as lossless-json does it, also with repeated keys', async (t) => {
  const string = fc.constantFrom('"a"', '"\\u0061"', '"7"', '"length"', '"__proto__"', '"\\\\"', '"\\"1.0]"');
  const word = fc.constantFrom(...'0 -0 1 1.0 1.5 1E+3 1e400 12345678901234567890 null true false'.split(' '));
  const some = { minLength: 1, maxLength: 4 };
  const { json } = fc.letrec<{ json: string }>((tie) => ({
    json: fc.oneof(
      { maxDepth: 4 },
      word,
      string,
      fc.array(tie('json'), some).map((items) => `[${items.join(',\n')}]`),
      fc.array(fc.tuple(string, tie('json')), some).map((pairs) => ` { ${pairs.map((pair) => pair.join(' :'))}}\t`),
    ),
  }));
  const outcome = (read: (text: string) => unknown, text: string): unknown => {
    try {
      return stringify(read(text));
    } catch (error) {
      return String(error);
    }
  };
  const isSame = (text: string): boolean =>
    outcome(losslessValue, text) === outcome(parse, text) &&
    jsonText(foreignValue(text), 2) ===
      stringify(parse(text, null, { onDuplicateKey: (key) => key.newValue }), null, 2);
  await fc.assert(fc.property(json, isSame), settings);
  t.ok(isSame('[{},[],{"a":[1.0],"a":[ 1.0 ]}]'));
  t.equal(jsonText([1n, undefined, { toJSON: () => 2n }]), '[1,null,2]');
  const nested = (depth: number): string => `${'['.repeat(depth)}1.0${']'.repeat(depth)}`;
  t.equal(jsonText(losslessValue(nested(2_000))), nested(2_000));
  t.throws(() => foreignValue(nested(50_000)), RangeError);
});

t.test('a form is encoded as URLSearchParams does it', async (t) => {
  const text = `${String.fromCharCode(...Array(300).keys())}%20 \ud800 😀 \udc00`;
  t.same(encodeBody(JSON.stringify({ [text]: text }), form), {
    type: form,
    text: String(new URLSearchParams([[text, text]])),
  });
});

t.test('20 MB of text fit into a small heap', async (t) => {
  const folder = new URL('../../src/text/', import.meta.url);
  for (const call of [
    'jsonText(foreignValue(json))',
    'payloadValue(Buffer.from(json))',
    'payloadValue(Buffer.from(json.slice(0, -1)))',
    'parseRunArguments(json, ["args"])',
    `encodeBody(json, "${form}")`,
  ]) {
    const program = `
      import { foreignValue, jsonText, payloadValue } from "${folder}json.js";
      import { encodeBody } from "${folder}../processors/http/http-body.js";
      import { parseRunArguments } from "${folder}../processors/run-arguments.js";
      const json = '{"args":[2.0],"input":"' + 'id,name 1;'.repeat(2e6) + '"}';
      ${call};`;
    const { status } = spawnSync(process.execPath, ['--max-old-space-size=200', '--input-type=module', '-e', program]);
    t.equal(status, 0, call);
  }
});

t.test('a field is returned as it is written', async (t) => {
  for (const text of [
    '{"2":1.0, "1":["}\\"",{}]}',
    '"a\\\\"',
    '1e400',
    'null',
    '['.repeat(20_000) + ']'.repeat(20_000),
  ]) {
    t.ok(fieldText(`\ufeff {"body":0,"x":{"body":1}, "b\\u006fdy" : ${text},"y":"body"}`, 'body') === text);
  }
  t.equal(fieldText('{}', 'body'), undefined);
});
