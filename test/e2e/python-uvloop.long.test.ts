/** Runs the tests of Python's async flows on uvloop, which has none of the private parts of asyncio's own loop. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

const files = ['branches', 'deadlocks', 'linger', 'mailbox', 'shared_requests', 'undo'];

t.test('pytest on uvloop', (t) =>
  pytest(t, {
    requirements: 'requirements-uvloop.txt',
    argv: ['--uvloop', '-m', 'not heavy', ...files.map((name) => `tests/test_${name}.py`)],
  }),
);
