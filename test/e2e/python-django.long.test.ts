/** Tests taskd.django and examples/django with the real Django, gunicorn, PostgreSQL and MySQL. */
import { startMysql } from '../support/mysql.js';
import { startPostgres } from '../support/postgres.js';
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest with Django', async (t) => {
  const postgres = await startPostgres();
  t.teardown(() => postgres.stop());
  const mysql = await startMysql();
  t.teardown(() => mysql.stop());
  await pytest(t, {
    requirements: 'requirements-django.txt',
    argv: ['tests/with_django'],
    environment: { PROBE_POSTGRES_PORT: String(postgres.port), PROBE_MYSQL_PORT: String(mysql.port) },
  });
});
