import { payloadValue } from '../../src/text/json.js';
import { Output } from '../../src/text/output.js';
import { payloadFields } from '../../src/text/payload-fields.js';
import { jsonChunks, rawJson } from '../../src/text/raw-json.js';
import t from '../support/tap.js';

function printed(isJson: boolean, print: (output: Output) => void): string[] {
  const pieces: string[] = [];
  print(new Output({ out: (text) => pieces.push(text as string), err: () => {} }, isJson));
  return pieces;
}

const odd = '{"__proto__":{"toJSON":1e999},"isLosslessNumber":true,"a":["\\ud800",-0,12345678901234567890]}';
const nested = (depth: number, json: string): string => '['.repeat(depth) + json + ']'.repeat(depth);

t.test('JSON of any depth and width is printed as that JSON', async (t) => {
  const deep = [0, 99, 1_500, 3_500, 9_000, 30_000].map((depth) => nested(depth, odd));
  for (const json of [...deep, nested(900, `${'1,'.repeat(400_000)}1`)]) {
    for (const read of [rawJson, payloadValue]) {
      const shown = (isJson: boolean): string =>
        printed(isJson, (output) => output.one({ v: read(Buffer.from(json)) })).join('');
      t.ok(shown(true).replace(/\s+/g, '') === `{"v":${json}}`, `${json.length} characters`);
      t.ok(shown(false) === `v  ${json}\n`);
    }
  }
  t.strictSame(jsonChunks(rawJson(Buffer.from(deep.at(-1)!))), [JSON.stringify(deep.at(-1))], 'text in the API');
});

t.test('large values are printed in pieces, and are safe for terminals', async (t) => {
  const text = `\u009b \\" ${'x😀'.repeat(2 ** 20)}\\`;
  for (const [stored, v] of [
    [text, text],
    [JSON.stringify([text, 1], null, '\t'), [text, 1]],
  ] as const) {
    const pieces = printed(true, (output) => output.jsonLine(payloadFields('v', Buffer.from(stored), 'opaque')));
    t.ok(pieces.join('') === `${JSON.stringify({ v }).replace('\u009b', '\\u009b')}\n`);
    t.ok(pieces.every((piece) => piece.length < 3 * 2 ** 20));
  }
});

t.test('a list has the layout of JSON.stringify', async (t) => {
  for (const items of [[], [1], [{ a: [1, 'x\ny'] }, {}, null]]) {
    const pieces = printed(true, (output) => output.list<unknown>(items, [], (item) => item, ''));
    t.equal(pieces.join(''), `${JSON.stringify(items, null, 2)}\n`);
  }
});
