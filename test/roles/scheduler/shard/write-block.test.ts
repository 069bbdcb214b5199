import { WriteBlock } from '../../../../src/roles/scheduler/shard/write-block.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import t from '../../../support/tap.js';

t.test('a log is blocked by a late read without the Acquire, not by one that was replayed late', async (t) => {
  const world = new SimWorld(1);
  const process = world.process('scheduler');
  process.start(() => {});
  const { clock } = process.runtime;
  const block = new WriteBlock(process.runtime, 0);
  const beganMs = clock.monotonicMs();
  block.stillWaiting(undefined, beganMs);
  await world.run({ untilMs: 10_000 });
  block.stillWaiting(undefined, beganMs + 100);
  t.notOk(block.isBlocked);
  block.stillWaiting(undefined, clock.monotonicMs());
  t.ok(block.isBlocked);
});
