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
