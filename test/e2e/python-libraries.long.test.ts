/** Tests the Python library with real values and errors of pandas, SQLAlchemy, requests and httpx. */
import { pytest } from '../support/python.js';
import t from '../support/tap.js';

t.test('pytest with common libraries', async (t) => {
  await pytest(t, { requirements: 'requirements-libraries.txt', argv: ['tests/with_libraries'] });
});
