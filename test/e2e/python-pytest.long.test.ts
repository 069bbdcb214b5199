/** Runs the tests of clients/python, except those that need a database server. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest', (t) => pytest(t, { requirements: 'requirements-test.txt', argv: [] }));
