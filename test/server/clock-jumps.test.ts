import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { logClockJumps } from '../../src/server/clock-jumps.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

t.test('each jump of the clock is logged once, and small corrections and suspensions are not', async (t) => {
  const world = new SimWorld(1);
  const logger = new MemoryLogger();
  const server = world.process('server');
  server.start(({ clock }) => {
    logClockJumps({ clock, logger });
    clock.timer(2_000, () => server.wakeAfter(60_000));
    for (const [i, ms] of [500, 3_600_000, -3_600_000].entries())
      clock.timer(5_000 * (i + 1), () => server.stepWall(ms));
  });
  await world.run({ untilMs: 30_000 });
  t.same(
    logger.lines.map(({ fields }) => fields),
    [{ seconds: 3_600 }, { seconds: -3_600 }],
  );
});
