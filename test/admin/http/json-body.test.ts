import { parseJsonBody } from '../../../src/admin/http/json-body.js';
import { atOnce } from '../../../src/base/sliced.js';
import { jsonChunks } from '../../../src/text/raw-json.js';
import t from '../../support/tap.js';

const parse = (json: string): unknown => atOnce(parseJsonBody(json, 'the body'));

t.test('a payload stays exact wherever a request has it', async (t) => {
  for (const body of [
    '{"run":{"arguments":X}}',
    '{"items":[X,null,X]}',
    '{"reports":[{"result":X},{"result":X}]}',
    '{"values":[{"step":"ä","value":X}]}',
    '{"output":[{"values":[{"value":X},{"value":X}]},{"values":[{"value":X}]}]}',
  ]) {
    const json = body.replaceAll('X', '{"b":1.0,"2":1E3}');
    t.equal(jsonChunks(parse(json)).join(''), json);
  }
});

t.test('a label or a budget may be named like a payload', async (t) => {
  const run = { labels: { value: 'a' }, uses: { result: 1 } };
  for (const body of [run, { run }, { runs: [run] }]) t.strictSame(parse(JSON.stringify(body)), body);
});

function outcomeOf(json: string): unknown {
  try {
    return atOnce(parseJsonBody(json, 'the body'));
  } catch (error) {
    return (error as Error).message;
  }
}

t.test('a compact body is read like one with white space', async (t) => {
  for (const json of [
    '{"processor":"p","arguments":{"b":1,"a":[true,null,"ä"]},"delayMs":5,"labels":{"a":"b"}}',
    ...['9007199254740992', '1e+21', '1e-7', '0.1', '-0', '1.0'].map((number) => `{"delayMs":${number}}`),
    '{"items":[1,null,{"a":2}],"itemsTypes":{"0":"Date"},"run":{"arguments":null,"argumentsTypes":null}}',
    '{"jobs":{"value":{"arguments":[1],"labels":{"result":"a"}}},"output":[{"values":[{"value":"\u2028"}]}]}',
    ...['null', '[{"result":1}]', '{"arguments":}'],
    '{"retry":{"__proto__":1}}',
    '{"key":"a","key":"b"}',
    '{"arguments":{"a":1,"a":2}}',
  ]) {
    t.strictSame(outcomeOf(json), outcomeOf(`${json} `), encodeURI(json));
  }
  t.match(outcomeOf('{"arguments":{"a":1,"a":2}}'), /Duplicate key/);
});

t.test('a body above 4 KiB is checked and tidied like a small one', async (t) => {
  const filler = JSON.stringify('x'.repeat(5_000));
  const body = (first: string, second: string): string => `{"runs":[{"arguments":${first}},{"arguments":${second}}]}`;
  t.equal(jsonChunks(parse(body('[ "\\u0061" ]', filler))).join(''), body('["a"]', filler));
  t.equal(jsonChunks(parse(body(filler, '[ "\\u0061" ]'))).join(''), body(filler, '["a"]'));
  t.throws(() => parse(body(filler, '[{"a":1,"b":{"a":1},"a":2}]')), /Duplicate key 'a'/);
  t.throws(() => parse(`{"arguments":1,"arguments":${filler}}`), /Duplicate key 'arguments'/);
  t.throws(() => parse(body(filler, '['.repeat(9_000) + ']'.repeat(9_000))), /nested too deeply/);
});
