import { matchesPattern } from '../../src/base/name-pattern.js';
import { type AlarmRule, AlarmRules } from '../../src/model/alarm-rules.js';
import t from '../support/tap.js';

const rule = (fields: Partial<AlarmRule>): AlarmRule => ({
  ...{ apps: ['*'], jobs: ['*'], limits: { dead: 0 }, receivers: ['a'] },
  ...fields,
});

t.test('a star in a pattern stands for any characters', (t) => {
  for (const [name, pattern, expected] of [
    ['mail', 'mail', true],
    ['mails', 'mail', false],
    ['', '*', true],
    ['mail-a', 'mail-*', true],
    ['a-mail-b', '*mail*', true],
    ['aba', 'ab*ba', false],
    ['abba', 'ab*ba', true],
    ['a1b2c', 'a*b*c', true],
    ['acb', 'a*b*c', false],
    ['a.c', 'a?c', false],
  ] as const) {
    t.equal(matchesPattern(name, pattern), expected, `${name} ${pattern}`);
  }
  t.end();
});

t.test('for each kind, the first rule that names it and matches counts', (t) => {
  const rules = new AlarmRules([
    rule({ apps: ['test-*'], receivers: [] }),
    rule({ jobs: ['night*'], receivers: ['b'] }),
    rule({ limits: { dead: 0, slow: 5 } }),
    rule({ apps: ['x'], limits: { slow: 0 }, slowShare: 0.5 }),
  ]);
  t.equal(rules.find('dead', 'test-1', 'nightly'), undefined, 'no receivers: no alarm');
  t.equal(rules.find('slow', 'test-1')?.limits.slow, 5);
  t.strictSame(rules.find('dead', 'mail', 'nightly')?.receivers, ['b']);
  t.strictSame(rules.find('dead', 'mail')?.receivers, ['a']);
  t.equal(rules.find('noWorker', 'mail'), undefined);
  t.equal(rules.slowMsMin, 0, 'any run can exceed a share of its timeout');
  t.end();
});
