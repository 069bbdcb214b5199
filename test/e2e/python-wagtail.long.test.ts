/** Tests Wagtail's starter project on PostgreSQL. */
import { startPostgres } from '../support/postgres.js';
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest with Wagtail', async (t) => {
  const postgres = await startPostgres();
  t.teardown(() => postgres.stop());
  const environment = { PROBE_POSTGRES_PORT: String(postgres.port) };
  await pytest(t, { requirements: 'requirements-wagtail.txt', argv: ['tests/with_wagtail'], environment });
});
