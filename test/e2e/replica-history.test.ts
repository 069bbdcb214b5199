/** Tests the checker of `npm run e2e -- replicas` with planted faults. */

import { type Append, checkHistory, type Read } from '../../scripts/e2e/replicas/history.js';
import t from '../support/tap.js';

function append(value: string, beganMs: number, outcome: Append['outcome'], partition = 0): Append {
  return { partition, value, beganMs, endedMs: beganMs + 10, outcome };
}

const logOf = (values: string): Read[] => [...values].map((value, offset) => ({ partition: 0, offset, value }));

function kinds(appends: Append[], log: Read[], reads: Read[] = []): string[] {
  return checkHistory({ appends, log, reads }).map(({ kind }) => kind);
}

t.test('legal histories pass', async (t) => {
  t.same(kinds([append('a', 0, 0), append('b', 20, 1)], logOf('ab'), [...logOf('a'), ...logOf('ab')]), []);
  t.same(kinds([append('a', 0, 1), append('b', 5, 0)], logOf('ba')), [], 'concurrent appends');
  t.same(kinds([append('a', 0, 'unknown'), append('b', 20, 0)], logOf('ba')), [], 'an unknown outcome, stored late');
  t.same(kinds([append('a', 0, 'unknown'), append('b', 0, 'refused')], []), [], 'failed appends');
  const other = { partition: 1, offset: 0, value: 'c' };
  t.same(kinds([append('a', 0, 1), append('b', 0, 0), append('c', 20, 0, 1)], [...logOf('ba'), other]), []);
});

t.test('each planted fault is found', async (t) => {
  const two = [append('a', 0, 0), append('b', 20, 1)];
  t.same(kinds(two, logOf('a')), ['lost']);
  t.same(kinds(two, logOf('abb')), ['doubled']);
  t.same(kinds(two, logOf('abc')), ['invented']);
  t.same(kinds([append('a', 0, 'refused')], logOf('a')), ['invented']);
  t.same(kinds([append('a', 0, 0), append('b', 20, 0)], logOf('b')), ['lost', 'shared offset']);
  t.same(kinds([append('a', 0, 2), append('b', 20, 0), append('c', 12, 1)], logOf('bca')), ['reordered']);
  t.same(kinds([append('a', 0, 'unknown'), append('b', 20, 0)], logOf('b'), logOf('a')), ['reads differ']);
});
