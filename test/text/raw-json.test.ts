import { atOnce } from '../../src/base/sliced.js';
import { scanJson } from '../../src/text/json-scanner.js';
import { jsonChunks, RawJson, rawJson } from '../../src/text/raw-json.js';
import t from '../support/tap.js';

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

t.test('exactly the texts that JSON.parse reads are passed on as JSON', async (t) => {
  const sample = ' {"a\\n":[0,-1.5e+3,true,false,null,{},[ ]], "b" : {"c":"\\u00e4\\\\ é"}}';
  const texts: string[] = [];
  for (let at = 0; at <= sample.length; at++) {
    texts.push(sample.slice(0, at));
    for (const other of ['', ...'{}[]",:\\01-+.eEun \n\0é']) {
      texts.push(...[0, 1].map((cut) => sample.slice(0, at) + other + sample.slice(at + cut)));
    }
  }
  t.same(
    texts.filter((text) => rawJson(Buffer.from(text)) instanceof RawJson !== isJson(text)),
    [],
  );
});

t.test('only whitespace and the escapes in strings change', async (t) => {
  const payload = rawJson(Buffer.from('{ "2": 1.0,\n "1": "\\u00e4 \\/ \\" \u2028" }'));
  t.same(jsonChunks([payload]), ['[{"2":1.0,"1":"ä / \\" \\u2028"}]']);
  const escapes = JSON.stringify('\n'.repeat(500_000));
  t.ok(jsonChunks(rawJson(Buffer.from(escapes))).join('') === escapes);
});

t.test('the scan of a large payload pauses, wherever a slice ends', async (t) => {
  const item = '{"k":"a\\"\\u00e4"},';
  const texts = [...item].map((_, i) => `[${' '.repeat(i)}${item.repeat(60_000)}0]`);
  for (const text of [...texts, `"${'x'.repeat(2 ** 21)}"`]) {
    const scan = scanJson(Buffer.from(text));
    t.ok(!scan.next().done && !scan.next().done && atOnce(scan) === 'valid');
  }
});
