import { describeThrown } from '../../../src/base/thrown.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import t from '../../support/tap.js';

t.test('a report has no frames while a world runs, but the error keeps its place', async (t) => {
  const world = new SimWorld(1);
  world.after(1, () => {
    const error = new TypeError('broken');
    t.equal(describeThrown(error, 10_000), 'TypeError: broken');
    t.notMatch(describeThrown({ error }, 10_000), '/build/');
    t.match(error.stack, /unreported-frames\.test\.js:\d+/);
  });
  await world.run();
  t.match(describeThrown(new Error('later'), 10_000), /at .*unreported-frames\.test/);
});
