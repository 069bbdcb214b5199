import { client, make } from '../../scripts/package/products.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

t.test('the packed taskd-client installs within its limit, and runs the first job and typed tasks', async (t) => {
  const { seen } = await make(client, temporaryFolder(t));
  t.match(seen, /^[\d.]+ MB; ran the first job.*; compiled and ran tasks$/, seen);
});
