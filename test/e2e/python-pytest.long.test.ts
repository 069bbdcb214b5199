/**
 * Runs the first half of the tests of clients/python, except those that need a database server. On a busy machine, the
 * halves together could exceed the time limit of a file.
 */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest', (t) =>
  pytest(t, { requirements: 'requirements-test.txt', argv: ['--replays', '--ignore-glob=*/test_[q-z]*.py'] }),
);
