/** Runs the tests of clients/python on the newest Python that conda-forge has. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest on the newest Python', (t) => pytest(t, { requirements: 'requirements-test.txt', argv: [] }));
