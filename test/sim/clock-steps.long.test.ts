import { TaskdClient } from '../../src/client/client.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';
import { clockSteps, runClockStep } from './clock-steps.js';
import { runHostSuspension } from './host-suspension.js';

const address = { host: '127.0.0.1', port: 7400 };
const hourMs = 3_600_000;

for (const step of clockSteps) {
  t.test(`the clock of the ${step.who} is wrong by ${step.name} for 28 s`, async (t) => {
    t.comment(await runClockStep(step));
  });
}

for (let seed = 1; seed <= 6; seed++) {
  t.test(`a suspension of the host counts for waits, but not for attempts: seed ${seed}`, (t) =>
    t.resolves(runHostSuspension(seed)),
  );
}

t.test('a delay that begins right after the clock of the server was set back is accepted', async (t) => {
  const world = new SimWorld(1);
  const seen: string[] = [];
  world.process('server').start(async (runtime) => {
    await startStandalone(runtime, { dataFolder: '/data', listen: address, shards: 1 });
  });
  world.process('client').start(async (runtime) => {
    const client = new TaskdClient({ servers: [address], runtime });
    await client.topics.create('new', { partitions: 1 });
    void client.consumer({ group: 'g', topics: ['new'] }).run((record) => void seen.push(record.text()));
    const producer = client.producer();
    await producer.send('new', { value: 'first', delayMs: 100 });
    // A record that still waited would follow the broker's clock, and come an hour later.
    while (seen.length === 0) await elapse(runtime.clock, 10);
    world.process('server').stepWall(-hourMs);
    await producer.send('new', { value: 'second', delayMs: 100 });
  });
  await world.run({ untilMs: 30_000, until: () => seen.length === 2 });
  t.same(seen, ['first', 'second']);
});

t.test('delays that begin while server and client are two years ahead do not last for two years', async (t) => {
  const world = new SimWorld(1);
  const delaysMs = [1_500, 8_000, 100_000];
  const lateMs: number[] = [];
  world.process('machine').start(async (runtime) => {
    await startStandalone(runtime, { dataFolder: '/data', listen: address, shards: 1 });
    const client = new TaskdClient({ servers: [address], runtime });
    await client.topics.create('new', { partitions: 1 });
    void client.consumer({ topics: ['new'] }).run((record) => void lateMs.push(world.nowMs - Number(record.text())));
    world.process('machine').stepWall(17_520 * hourMs);
    const producer = client.producer();
    await Promise.all(
      delaysMs.map((delayMs) => producer.send('new', { value: String(world.nowMs + delayMs), delayMs })),
    );
    runtime.clock.timer(200, () => world.process('machine').stepWall(-17_520 * hourMs));
  });
  await world.run({ untilMs: 120_000, until: () => lateMs.length === 3 });
  t.same(
    lateMs.map((ms) => Math.abs(ms) < 1_000),
    [true, true, true],
    String(lateMs),
  );
});
