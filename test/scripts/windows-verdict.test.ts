import { judge, type Outcome } from '../../scripts/e2e/windows/verdict.js';
import t from '../support/tap.js';

const good: Outcome = { file: 'a.ts', hasEnded: true, passed: 1, failed: [], skipped: [] };

t.test('a fault of Wine excuses only its own tests, and no file that ends early', async (t) => {
  const faults = [{ what: 'no locks', proof: '', tests: ['a.ts: locks'] }];
  const locks = { ...good, failed: ['locks > should be equal'] };
  t.match(judge([locks], faults), { isOk: true, text: /no locks\n +a.ts: locks\nOther failures: 0/ });
  t.notOk(judge([locks], []).isOk);
  for (const change of [{ file: 'b.ts' }, { failed: ['locks twice > x'] }, { hasEnded: false }])
    t.match(judge([{ ...locks, ...change }], faults), { isOk: false, text: /Other failures: 1/ });
});

t.test('at most 50 files may be skipped, wholly or partly', async (t) => {
  const partly: Outcome[] = Array(50).fill({ ...good, skipped: ['x'] });
  t.ok(judge([good, ...partly], []).isOk);
  const wholly = { ...good, passed: 0, skipped: ['x'] };
  t.match(judge([wholly, ...partly], []), { isOk: false, text: /1 wholly and 50 partly/ });
});
