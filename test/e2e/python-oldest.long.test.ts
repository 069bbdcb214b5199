/** Runs the tests of clients/python on the oldest Python that it supports, except the heavy ones. No flow lingers. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest on the oldest Python', (t) =>
  pytest(t, { range: '=3.10', requirements: 'requirements-test.txt', argv: ['--replays', '-m', 'not heavy'] }),
);
