/** Runs the tests of clients/python that python-pytest.long.test.ts leaves out. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest', (t) =>
  pytest(t, { requirements: 'requirements-test.txt', argv: ['--replays', '--ignore-glob=*/test_[a-p]*.py'] }),
);
