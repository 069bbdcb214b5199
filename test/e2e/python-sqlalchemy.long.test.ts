/** Tests taskd.outbox with the real SQLAlchemy, PostgreSQL, PgBouncer and SQLite. */
import { startPgBouncer, startPostgres } from '../support/postgres.js';
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest with SQLAlchemy', async (t) => {
  const postgres = await startPostgres();
  t.teardown(() => postgres.stop());
  const bouncer = await startPgBouncer(postgres);
  t.teardown(() => bouncer.stop());
  await pytest(t, {
    requirements: 'requirements-sqlalchemy.txt',
    argv: ['tests/with_sqlalchemy'],
    environment: { PROBE_POSTGRES_PORT: String(postgres.port), PROBE_PGBOUNCER_PORT: String(bouncer.port) },
  });
});
