import { jobPut, runSubmit } from '../../src/model/job-definition.js';
import { checkedLabels, labelsIn } from '../../src/model/labels.js';
import { checkedPolicy } from '../../src/model/policy-rules.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import t from '../support/tap.js';

const bytesOf = (policy: taskd.RunPolicy.$Properties): Uint8Array => taskd.RunPolicy.encode(policy).finish();
const numbered = (count: number): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`n${i}`, 'v']));

t.test('equal labels have one encoding, and no labels need no policy', async (t) => {
  const { policy } = runSubmit(0, { processor: 'p', labels: { b: '2', a: '1' } });
  t.same(bytesOf(policy!), bytesOf(jobPut(0, 'j', { processor: 'p', labels: { a: '1', b: '2' } }).policy!));
  t.equal(runSubmit(0, { processor: 'p', labels: {} }).policy, null);
});

t.test('names that mean something to JavaScript stay text', async (t) => {
  const text = '{"__proto__":"a","constructor":"b","getTime":"c","toJSON":"d"}';
  t.equal(JSON.stringify(labelsIn(checkedLabels(JSON.parse(text)))), text);
});

t.test('the library refuses bad labels, and names the limit', async (t) => {
  t.equal(checkedLabels({ ...numbered(7), ['é'.repeat(32)]: 'a=b, '.padEnd(128, 'x') }).length, 8);
  const cases: [unknown, RegExp][] = [
    [numbered(9), /there are 9 labels; at most 8/],
    [{ ['é'.repeat(33)]: 'v' }, /name has 66 bytes; at most 64/],
    [{ a: '字'.repeat(43) }, /"a" has 129 bytes; at most 128/],
    [{ '': 'v' }, /has no name/],
    [{ a: '' }, /"a" is empty/],
    [{ 'a=b': 'v' }, /= or ,/],
    [{ 'a,b': 'v' }, /= or ,/],
    [{ 'a\n': 'v' }, /control character/],
    [{ a: 'v\0' }, /control character/],
    [{ a: '\ud800' }, /lone surrogate/],
    [{ tenant: undefined }, /"tenant" is undefined: give a string/],
    [{ tenant: 7 }, /"tenant" is 7: give a string/],
    [['tenant'], /give a plain object/],
    [new Map([['a', 'b']]), /give a plain object/],
    [null, /give a plain object/],
  ];
  for (const [labels, message] of cases) {
    t.throws(() => runSubmit(0, { processor: 'p', labels: labels as never }), { message });
  }
});

t.test('replay applies the same limits, and accepts only the sorted list', async (t) => {
  const problemOf = (...names: string[]): string =>
    checkedPolicy(bytesOf({ labels: names.map((name) => ({ name, value: 'v' })) }), 0).problem;
  t.equal(problemOf('a', 'b'), '');
  t.match(problemOf('b', 'a'), /sort them by name/);
  t.match(problemOf('a', 'a'), /each name once/);
  t.match(problemOf(...Object.keys(numbered(9))), /at most 8/);
});
