import { atOnce } from '../../src/base/sliced.js';
import { scanJson } from '../../src/text/json-scanner.js';
import { isClear, jsonChunks, RawJson, rawJson } from '../../src/text/raw-json.js';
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

t.test('JSON is tidied wherever its only flaw is', async (t) => {
  const flaws: [string, string][] = [
    ['[1, 2]', '[1,2]'],
    ['{"a b"\n:"c \\" d"}', '{"a b":"c \\" d"}'],
    ['"\\u00e4\\/"', '"ä/"'],
    ['{"\\u0061":"\\\\u0061"}', '{"a":"\\\\u0061"}'],
    ['"\u007f"', '"\\u007f"'],
    ['"ä\u2028"', '"ä\\u2028"'],
  ];
  const filler = JSON.stringify('some words '.repeat(200));
  for (const [given, tidy] of flaws) {
    for (const form of ['X', `[X,${filler}]`, `[${filler},X]`]) {
      const bytes = Buffer.from(form.replace('X', given));
      for (const json of [rawJson(bytes) as RawJson, new RawJson(bytes)])
        t.equal(`${json.bytes}`, form.replace('X', tidy));
    }
  }
});

t.test('arguments are clear unless they are null, or have a key with two values', async (t) => {
  const keys = (count: number): string => Array.from({ length: count }, (_, i) => `"k${i}":{"k${i}":${i}}`).join();
  const clear = (json: string): boolean => isClear(Buffer.from(json));
  for (const count of [1, 16, 17, 2_000]) {
    t.ok(clear(`[{${keys(count)}},{${keys(count)}}]`));
    t.notOk(clear(`[{${keys(count)},"k0":1}]`));
    t.notOk(clear(`[{${keys(count)},"\\u006b0":1}]`));
  }
  t.same(['null', ' null ', 'nul', '[null]', '{"a":1,"a":1}'].map(clear), [false, false, false, true, true]);
});

t.test('tidy JSON is neither copied, nor scanned twice, nor left to a parser', async (t) => {
  const bytes = Buffer.from(JSON.stringify(Array.from({ length: 500 }, (_, id) => ({ id, note: 'zwei Wörter\n' }))));
  const json = rawJson(bytes) as RawJson;
  t.equal(json.bytes, bytes);
  t.equal(rawJson(bytes), json);
  t.notOk(json.isDoubtful);
});
