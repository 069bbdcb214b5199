import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import t from '../../support/tap.js';

/**
 * Appends numbers to a file and makes each durable, by a sync or in mode `through`. Then passes the number to `told`.
 */
async function appender(runtime: Runtime, told: (n: number) => void, isThrough = false): Promise<void> {
  const { files } = runtime;
  await files.makeFolder('/data');
  await files.syncFolder('/');
  const file = await files.open('/data/log', (await files.exists('/data/log')) ? 'write' : 'create');
  // Needed even if the file exists, because the process may have been killed before this sync.
  await files.syncFolder('/data');
  const size = await file.size();
  const before = new Uint8Array(size);
  await file.read(before, 0);
  let next = 0;
  while (before[next] === (next % 250) + 1) next++;
  await file.truncate(next);
  await file.dataSync();
  const writer = isThrough ? await files.open('/data/log', 'through') : file;
  for (;;) {
    await writer.write([Uint8Array.of((next % 250) + 1)], next);
    if (!isThrough) await file.dataSync();
    told(next++);
  }
}

await t.test('kills and power losses at any moment lose no synced bytes', async (t) => {
  let tornStarts = 0;
  for (let seed = 0; seed < 40; seed++) {
    const world = new SimWorld(seed);
    const process = world.process('a');
    let durable = -1;
    process.start((runtime) =>
      appender(
        runtime,
        (n) => {
          if (n <= durable) world.fail(new Error(`lost ${durable}: starts again at ${n}`));
          durable = n;
        },
        seed % 2 === 1,
      ),
    );
    for (let i = 0; i < 12; i++) {
      await world.run({ untilMs: world.nowMs + world.random.unit() * 15 });
      const before = durable;
      if (i % 3 === 2) {
        process.killAfterOperations(world.random.below(6), { powerLoss: true });
        await world.run({ untilMs: world.nowMs + 5, until: () => !process.isAlive });
        if (process.isAlive) process.kill({ powerLoss: true });
      } else process.kill({ powerLoss: world.random.below(2) === 0 });
      const killedAt = durable;
      await world.run({ untilMs: world.nowMs + 1 });
      if (durable !== killedAt) t.fail(`seed ${seed}: a dead process continued`);
      if (durable > before) tornStarts++;
      process.restart();
    }
    t.ok(durable > 10, `seed ${seed} got to ${durable}`);
  }
  t.ok(tornStarts > 0, 'some processes made more numbers durable before the delayed kill');
});

await t.test('the same seed gives the same run', async (t) => {
  const digest = async (seed: number): Promise<string> => {
    const world = new SimWorld(seed);
    const process = world.process('a');
    process.start((runtime) => appender(runtime, () => {}));
    world.after(20, () => process.restart({ powerLoss: true }));
    world.after(30, () => process.pause(10));
    await world.run({ untilMs: 60 });
    return `${world.digest} ${world.events}`;
  };
  t.equal(await digest(7), await digest(7));
  t.not(await digest(7), await digest(8));
});

await t.test('after a kill, no timers, promises or deferred callbacks of the process run', async (t) => {
  const world = new SimWorld(1);
  const seen: string[] = [];
  const process = world.process('a');
  process.start(async (runtime) => {
    const life = process.lives;
    runtime.clock.timer(5, () => {
      seen.push(`timer ${life}`);
      runtime.clock.defer(() => seen.push(`deferred ${life}`));
      if (life === 1) process.kill();
    });
    await runtime.files.makeFolder('/x');
    await elapse(runtime.clock, 6);
    seen.push(`promise ${life}`);
  });
  await world.run();
  t.same(seen, ['timer 1']);
  t.throws(() => process.runtime, 'is not running');
  process.restart();
  await world.run();
  t.same(seen, ['timer 1', 'timer 2', 'deferred 2', 'promise 2']);
});

await t.test('a paused process runs its timers late, but in their order', async (t) => {
  const world = new SimWorld(2);
  const seen: string[] = [];
  const process = world.process('a');
  process.start(({ clock }) => {
    const startMs = clock.monotonicMs();
    for (const ms of [30, 10, 20, 500]) {
      clock.timer(ms, () => seen.push(`${ms} at ${Math.round((clock.monotonicMs() - startMs) / 100)}`));
    }
  });
  await world.run({ untilMs: 1 });
  process.pause(300);
  await world.run();
  t.same(seen, ['10 at 3', '20 at 3', '30 at 3', '500 at 5']);
});

await t.test('a pause that is ended, shortened or extended keeps the timers in their order', async (t) => {
  for (const [forMs, expected] of [
    [0, ['10 at 1', '20 at 1', '200 at 2', '600 at 6']],
    [200, ['10 at 3', '20 at 3', '200 at 3', '600 at 6']],
    [400, ['10 at 5', '20 at 5', '200 at 5', '600 at 6']],
  ] as const) {
    const world = new SimWorld(2);
    const seen: string[] = [];
    const process = world.process('a');
    process.start(({ clock }) => {
      for (const ms of [200, 20, 10, 600])
        clock.timer(ms, () => seen.push(`${ms} at ${Math.round(world.nowMs / 100)}`));
    });
    world.after(1, () => process.pause(400));
    world.after(100, () => process.pause(forMs));
    await world.run();
    t.same(seen, expected, `changed to ${forMs} ms`);
  }
});

await t.test('a process gets a stop signal, and can exit with a code', async (t) => {
  const world = new SimWorld(3);
  const process = world.process('a');
  const signals: string[] = [];
  process.start(({ process: self }) => {
    self.onStop((signal) => {
      signals.push(signal);
      self.exit(3);
    });
  });
  await world.run();
  process.stop('SIGINT');
  await world.run();
  t.same(signals, ['SIGINT']);
  t.equal(process.exitCode, 3);
  t.equal(process.isAlive, false);
});

await t.test('an error ends the run, and its message names the seed', async (t) => {
  const failures: [string, (runtime: Runtime) => Promise<void> | void][] = [
    ['main', () => Promise.reject(new Error('main'))],
    [
      'callback',
      ({ clock }) =>
        void clock.timer(1, () => {
          throw new Error('callback');
        }),
    ],
    [
      'deferred',
      ({ clock }) =>
        clock.defer(() => {
          throw new Error('deferred');
        }),
    ],
    ['unhandled', ({ files }) => void files.list('/none').then(() => {})],
  ];
  for (const [name, main] of failures) {
    const world = new SimWorld(41);
    world.process('a').start(main);
    await t.rejects(world.run(), { message: /^seed 41, at [\d.]+ ms: (main|callback|deferred|ENOENT: \/none)$/ }, name);
  }
});

await t.test('the wall clock can jump and drift, the monotonic clock can not', async (t) => {
  const world = new SimWorld(5);
  const process = world.process('a');
  process.wallClock.driftPpm = 1000;
  let wall: number[] = [];
  let monotonic: number[] = [];
  process.start(async (runtime) => {
    const read = (): void => {
      wall.push(runtime.clock.wallMs());
      monotonic.push(runtime.clock.monotonicMs());
    };
    read();
    await elapse(runtime.clock, 10_000);
    read();
    process.stepWall(-60_000);
    read();
  });
  await world.run();
  wall = wall.map((ms) => ms - wall[0]!);
  monotonic = monotonic.map((ms) => Math.round(ms - monotonic[0]!));
  t.same(wall, [0, 10_010, -49_990]);
  t.same(monotonic, [0, 10_000, 10_000]);
});

await t.test('a finished world is garbage-collected, even if a killed process was waiting for an answer', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const overWorld = async (): Promise<WeakRef<SimWorld>> => {
    const world = new SimWorld(1);
    const process = world.process('a');
    process.start(async ({ files }) => {
      await files.makeFolder('/data');
      process.kill();
      // The process is dead, so this `await` never ends. The pending promise must not keep the world in memory.
      await files.exists('/data');
      world.fail(new Error('a dead process was answered'));
    });
    await world.run({ untilMs: 1_000 });
    return new WeakRef(world);
  };
  const over = await overWorld();
  // Run another world, because the last turn may still hold a reference to its own world.
  await overWorld();
  await new Promise<void>((resolve) => setImmediate(resolve));
  collect();
  t.equal(over.deref(), undefined);
});
