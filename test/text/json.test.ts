import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { jsonText, parseArguments, payloadValue } from '../../src/text/json.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const seed = 20_261_218;
const read = (text: string): string => Buffer.from(parseArguments(text)).toString();

t.test('arguments are sent exactly as typed', async (t) => {
  const text = '{"id":1234567890123456789, "price":0.10, "__proto__":1, "far":1e400}';
  t.equal(read(text), text);
  t.equal(jsonText(payloadValue(parseArguments(text))), text.replaceAll(', ', ','));
  t.equal(read(' null '), 'null');
  const folder = mkdtempSync(join(tmpdir(), 'taskd-json-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'a.json');
  writeFileSync(path, '\ufeff{"a":\r\n1}\r\n');
  t.equal(read(`@${path}`), '{"a":\n1}');
  writeFileSync(path, '{"a":\n1,}');
  t.throws(() => read(`@${path}`), /a\.json: it is not JSON: .*\(line 2, column 3\); correct the file/);
});

t.test('the error for invalid JSON gives the position and the reason', async (t) => {
  const cases: [string, RegExp][] = [
    ['{to:me}', /line 1, column 2\); write it as '\{"to":"me"\}': without the single quotes/],
    ['\n\n  {to:me}', /line 3, column 4/],
    ['{“to”:1}', /plain double quotes/],
    ['{"a":1', /line 1, column 7/],
    ['{"a":1,"a":2}', /Duplicate key 'a'/],
    ['["M\ufffdller"]', /not UTF-8/],
    ['NaN', /not JSON/],
    ['['.repeat(50_000) + ']'.repeat(50_000), /it is nested too deeply/],
    ['[01]', /not JSON/],
  ];
  for (const [text, message] of cases) t.throws(() => read(text), message, text);
});

t.test('JSON is printed with the same meaning, and with escaped control characters', async (t) => {
  await fc.assert(
    fc.property(fc.json({ stringUnit: 'binary' }), (text) => {
      const shown = jsonText(payloadValue(Buffer.from(text)), 2);
      return JSON.stringify(JSON.parse(shown)) === JSON.stringify(JSON.parse(text));
    }),
    { seed, numRuns: 500 },
  );
  t.equal(jsonText({ a: 'x\u009b31m\u202ey' }), '{"a":"x\\u009b31m\\u202ey"}');
  t.strictSame(payloadValue(Buffer.from('\ufeffx')), '\ufeffx');
  t.strictSame(payloadValue(Buffer.from([0xff])), { base64: '/w==' });
  t.equal(payloadValue(new Uint8Array(0)), null);
  t.strictSame(payloadValue(Buffer.from('{"a":1,"a":2}')), { a: 2 });
});
