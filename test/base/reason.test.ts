import { sentenceOf } from '../../src/base/reason.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { reasonIn, reasonMessage } from '../../src/net/wire/reason-codec.js';
import t from '../support/tap.js';

const sentences = { name: '{"name"}', list: 'all of {items|, }[ and {more} more]', maybe: 'x[ with {part}]' };

t.test('a sentence has fields, quoted texts, lists and optional clauses', async (t) => {
  const items = ['a"b', '[{more}] $&'].map((name) => ({ code: 'name', name }));
  t.equal(sentenceOf({ code: 'list', items }, sentences), 'all of "a\\"b", "[{more}] $&"', 'a value has no marks');
  t.equal(sentenceOf({ code: 'list', items: [], more: 0 }, sentences), 'all of  and 0 more');
});

t.test('a reason of a newer release has no sentence if a code is unknown or a field is missing', async (t) => {
  for (const reason of [
    { code: 'budget' },
    { code: 'constructor' },
    { code: 'name' },
    { code: 'list', items: [{ code: 'name', name: 'a' }, { code: 'budget' }] },
    { code: 'maybe', part: { code: 'budget' } },
  ]) {
    t.equal(sentenceOf(reason, sentences), undefined, JSON.stringify(reason));
  }
  t.equal(sentenceOf({ code: 'maybe', added: 1 }, sentences), 'x', 'an added field does no harm');
});

t.test('a reason is the same after the wire', async (t) => {
  const reason = {
    code: 'a',
    empty: '',
    zero: 0,
    run: 2 ** 53 - 1,
    none: [],
    one: { code: 'b', all: [{ code: 'c' }] },
  };
  const bytes = taskd.Reason.encode(reasonMessage({ ...reason, absent: undefined })).finish();
  t.strictSame(reasonIn(taskd.Reason.decode(bytes)), reason);
});
