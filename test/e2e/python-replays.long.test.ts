/** Runs the tests of clients/python, except the heavy ones, while no flow lingers: each wait ends in a replay. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest with --replays', (t) =>
  pytest(t, { requirements: 'requirements-test.txt', argv: ['--replays', '-m', 'not heavy'] }),
);
