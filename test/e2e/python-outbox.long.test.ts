/** A small version of `npm run e2e -- outbox`. */
import { frameworks, Shops } from '../../scripts/e2e/outbox/outbox-load.js';
import t from '../support/tap.js';

const shops = await Shops.open();
t.teardown(() => shops.close());

for (const framework of frameworks) {
  t.test(`${framework}: under kills, each committed order has one run, and no other has any`, async (t) => {
    t.strictSame(await shops.load(framework, 250, 4), { committed: 200, runs: 200, wrong: [] });
  });
}
