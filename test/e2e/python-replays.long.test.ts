/** Runs the tests of clients/python, except the heavy ones, while no flow lingers: each wait ends in a replay. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

/** No flow waits in these files, so `--replays` changes nothing in them, and python-pytest*.long.test.ts runs the same. */
const withoutWaits = [
  'answers',
  'arrival',
  'background',
  'batches',
  'client',
  'connections',
  'deploys',
  'entry_pages',
  'error_fields',
  'events',
  'exchanges',
  'log_secrets',
  'outbox_checks',
  'paging',
  'plain_runs',
  'requests',
  'server_programs',
  'time_limits',
  'upgrade',
];
const ignored = withoutWaits.map((name) => `--ignore=tests/test_${name}.py`);

t.test('pytest with --replays', (t) =>
  pytest(t, { requirements: 'requirements-test.txt', argv: ['--replays', '-m', 'not heavy', ...ignored] }),
);
