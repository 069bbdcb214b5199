/** Batch processors with a real scheduler, client and workers, in simulated time. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { z } from 'zod';
import { type EndedRun, TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import {
  type BatchProcessor,
  NonRetryable,
  type TaskContext,
  Worker,
  type WorkerOptions,
} from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';
import t, { type Test } from '../support/tap.js';

const servers = '127.0.0.1:7400';
const app = 'shop';
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const quickRetry = { delaysMs: [100] };

interface Call {
  readonly worker: string;
  readonly items: number[];
  readonly atMs: number;
}

class Scene {
  readonly calls: Call[] = [];
  readonly world: SimWorld;
  readonly client: TaskdClient;
  readonly #runtime: Runtime;

  constructor(world: SimWorld, runtime: Runtime) {
    this.world = world;
    this.#runtime = runtime;
    this.client = new TaskdClient({ servers, runtime });
  }

  get sizes(): number[] {
    return this.calls.map(({ items }) => items.length);
  }

  pass(ms: number): Promise<void> {
    return elapse(this.#runtime.clock, ms);
  }

  /** Like `pass`, in a processor of the worker `w`. */
  work(ms: number): Promise<void> {
    return elapse(this.world.process('w').runtime.clock, ms);
  }

  /** Starts a worker in its own process. Its processor `double` notes each call. */
  worker(
    batch: BatchProcessor['batch'],
    run: BatchProcessor<number>['run'] = (items) => items.map((item) => item * 2),
    { processors, schema, ...options }: Partial<WorkerOptions> & Pick<BatchProcessor, 'schema'> = {},
  ): Promise<Worker> {
    const { workerId = 'w' } = options;
    const noted: typeof run = (items, contexts) => {
      this.calls.push({ worker: workerId, items, atMs: this.world.nowMs });
      return run(items, contexts);
    };
    const double: BatchProcessor = { batch, run: noted, ...(schema && { schema }) };
    return new Promise((resolve) =>
      this.world.process(workerId).start(async (runtime) => {
        const all = { double, ...processors };
        const worker = new Worker({ servers, app, runtime, workerId, slots: 1, ...options, processors: all });
        worker.on('failed', () => {});
        await worker.start();
        resolve(worker);
      }),
    );
  }

  async submit(items: readonly unknown[], settings: object = {}): Promise<string[]> {
    const submitted = items.map((item) =>
      this.client.runs.submit(app, { processor: 'double', arguments: item, ...settings }),
    );
    return (await Promise.all(submitted)).map(({ id }) => id);
  }

  results(ids: readonly string[]): Promise<EndedRun[]> {
    return Promise.all(ids.map((id) => this.client.runs.result(id)));
  }

  async run(items: readonly unknown[], settings?: object): Promise<EndedRun[]> {
    return this.results(await this.submit(items, settings));
  }
}

function scene(name: string, play: (t: Test, scene: Scene) => Promise<void>): void {
  t.test(name, async (t) => {
    const world = new SimWorld(1);
    let isDone = false;
    world.process('server').start(async (runtime) => {
      await startStandalone(runtime, { dataFolder: '/data', listen: { host: '127.0.0.1', port: 7400 }, shards: 1 });
    });
    world.process('client').start(async (runtime) => {
      await play(t, new Scene(world, runtime));
      isDone = true;
    });
    t.ok(await world.run({ until: () => isDone, untilMs: 400_000 }), 'ends in time');
  });
}

const states = (runs: readonly EndedRun[]): string[] => runs.map(({ state, attempt }) => `${state} ${attempt}`);
const all = (count: number, state: string): string[] => range(count).map(() => state);

scene('one slot takes full batches at once and one at a time, and the rest after waitMs', async (t, s) => {
  const ids = await s.submit(range(45));
  await s.worker({ size: 20, waitMs: 8_000 }, async (items) => {
    await s.work(500);
    return items.map((item) => item * 2);
  });
  await s.pass(7_000);
  t.match(await s.client.runs.get(ids[44]!), {
    state: 'READY',
    waitsFor: 'its batch at worker w, which needs a slot, and waits up to 8000 ms for 20 runs',
  });
  const runs = await s.results(ids);
  t.same(
    runs.map(({ value }) => value),
    range(45).map((item) => item * 2),
  );
  t.same(s.sizes, [20, 20, 5]);
  const [first, second, rest] = s.calls.map(({ atMs }) => atMs) as [number, number, number];
  t.ok(second - first >= 500 && second - first < 700, 'the second waits only for the slot');
  t.ok(rest - first > 8_000 && rest - first < 9_500, 'the rest stays at the worker');
});

scene('the wait for a batch is no part of the timeout, and ends before startWithinMs', async (t, s) => {
  await s.worker({ size: 10, waitMs: 17_000 });
  t.same(states(await s.run([1], { timeoutMs: 1_000 })), ['SUCCEEDED 1']);
  const ids = [...(await s.submit([2])), ...(await s.submit([3], { startWithinMs: 2_000 }))];
  t.same(states(await s.results(ids)), all(2, 'SUCCEEDED 1'));
  t.same(s.sizes, [1, 2]);
});

scene('an Error in the list, a rejected promise and a wrong item fail only their own runs', async (t, s) => {
  const entry = (item: number, { attempt }: TaskContext): unknown => {
    if (item === 1 && attempt === 1) return new Error('later');
    return item === 2 ? Promise.reject(new NonRetryable('never')) : item;
  };
  const run = (items: number[], contexts: TaskContext[]): unknown[] =>
    items.map((item, i) => entry(item, contexts[i]!));
  await s.worker({ size: 4, waitMs: 1_000 }, run, { schema: z.number() });
  const runs = await s.run([0, 1, 2, 'three'], { retry: quickRetry });
  t.same(states(runs), ['SUCCEEDED 1', 'SUCCEEDED 2', 'DEAD 1', 'DEAD 1']);
  t.match(runs[3]!.error, /don't match the schema/);
  t.same(s.sizes, [3, 1]);
});

scene('an item that makes the call throw is the only dead letter', async (t, s) => {
  await s.worker({ size: 5, waitMs: 2_000 }, (items) => {
    if (items.includes(2)) throw new Error('poison');
    return items;
  });
  const runs = await s.run(range(5), { retry: { ...quickRetry, attemptsMax: 3 } });
  t.same(states(runs), ['SUCCEEDED 3', 'SUCCEEDED 3', 'DEAD 3', 'SUCCEEDED 3', 'SUCCEEDED 3']);
  t.same(s.sizes, [5, 5, 1, 1, 1, 1, 1]);
});

scene('an item that kills the process is the only dead letter', async (t, s) => {
  await s.worker({ size: 3, waitMs: 3_000 }, (items) => {
    if (!items.includes(1)) return items;
    s.world.after(5, () => s.world.process('w').restart());
    return new Promise(() => {});
  });
  t.same(
    (await s.run(range(3))).map(({ state }) => state),
    ['SUCCEEDED', 'DEAD', 'SUCCEEDED'],
  );
});

scene('runs with one attempt share a call, and a crash while they collect costs them nothing', async (t, s) => {
  await s.worker({ size: 10, waitMs: 5_000 });
  const ids = [...(await s.submit(range(4), { retry: { attemptsMax: 1 } })), ...(await s.submit([4]))];
  await s.pass(1_000);
  s.world.process('w').restart();
  t.same(states(await s.results(ids)), all(5, 'SUCCEEDED 1'));
  t.same(s.sizes, [5]);
});

scene('a cancel, a pause and a drain take runs out of a batch that collects', async (t, s) => {
  const worker = await s.worker({ size: 10, waitMs: 5_000 });
  const ids = await s.submit(range(3));
  await s.pass(1_000);
  await s.client.runs.cancel(ids[0]!);
  await s.client.apps.pause(app);
  await s.pass(6_000);
  await s.client.apps.resume(app);
  await s.pass(1_000);
  await worker.drain();
  t.same(s.calls, []);
  await s.worker({ size: 10, waitMs: 100 }, undefined, { workerId: 'next' });
  t.same(states((await s.results(ids)).slice(1)), all(2, 'SUCCEEDED 1'));
  t.match(s.calls, [{ worker: 'next', items: { length: 2 } }]);
});

scene('a cancel or a timeout during the call aborts only the signal of its run', async (t, s) => {
  await s.worker({ size: 3, waitMs: 1_000 }, async (items, contexts) => {
    await s.work(3_000);
    return items.map((item, i) => contexts[i]!.signal.reason ?? item);
  });
  const ids = [...(await s.submit([0, 1])), ...(await s.submit([2], { timeoutMs: 500, retry: { attemptsMax: 1 } }))];
  await s.pass(1_000);
  await s.client.runs.cancel(ids[0]!);
  t.match(await s.results(ids), [{ state: 'CANCELLED' }, { value: 1 }, { state: 'TIMED_OUT' }]);
  t.same(s.sizes, [3]);
});

scene('a trickle fills one batch, and is not spread over the workers', async (t, s) => {
  for (const workerId of ['a', 'b', 'c'])
    await s.worker({ size: 6, waitMs: 5_000 }, undefined, { workerId, tags: ['x'] });
  for (const settings of [{}, { tags: ['x'] }]) {
    const ids: string[] = [];
    for (const item of range(12)) {
      ids.push(...(await s.submit([item], settings)));
      await s.pass(100);
    }
    await s.results(ids);
  }
  t.same(s.sizes, [6, 6, 6, 6]);
  t.not(s.calls[0]!.worker, s.calls[1]!.worker);
});

scene('ordinary runs pass a batch that collects, take turns with full ones, and are not prefetched', async (t, s) => {
  const order: string[] = [];
  const work = async (kind: string): Promise<void> => {
    order.push(kind);
    await s.work(400);
  };
  const processors = { single: () => work('s') };
  await s.worker({ size: 10, waitMs: 60_000 }, (items) => work('b').then(() => items), { processors });
  await s.submit(range(5));
  const singles = await s.submit(range(6), { processor: 'single' });
  await s.pass(300);
  t.match((await s.client.apps.stats(app)).workers, [{ leases: 5 + 1, busy: 1 }]);
  await s.results([...(await s.submit(range(55))), ...singles]);
  t.notMatch(order.slice(0, 8).join(''), /sss|bbb/);
});

scene('runs leave a worker whose slot is held by a long batch, and are not sent there again', async (t, s) => {
  await s.worker({ size: 10, waitMs: 100 }, (items) => s.work(60_000).then(() => items));
  await s.submit([0]);
  await s.pass(500);
  const ids = await s.submit([1, 2]);
  await s.pass(3_000);
  for (const _ of range(5)) {
    t.match((await s.client.apps.stats(app)).workers, [{ leases: 1 }]);
    await s.pass(700);
  }
  await s.worker({ size: 10, waitMs: 100 }, undefined, { workerId: 'idle' });
  await s.results(ids);
  t.match(s.calls[1], { worker: 'idle', items: { length: 2 } });
});

scene("middleware surrounds each run, can't hold up the call for ever, and lends it no context", async (t, s) => {
  const tenants = new AsyncLocalStorage<unknown>();
  let turn: Promise<unknown> = Promise.resolve();
  const oneOddAtATime = (args: unknown, _: TaskContext, next: () => Promise<unknown>): unknown =>
    (args as number) % 2 === 0 ? next() : (turn = turn.then(next));
  await s.worker({ size: 4, waitMs: 1_000 }, (items) => items.map(() => tenants.getStore() ?? 'none'), {
    middleware: [(args, _, next) => tenants.run(args, next).then((value) => `${args} ${value}`), oneOddAtATime],
  });
  t.same(
    (await s.run(range(4))).map(({ value }) => value),
    ['0 none', '1 none', '2 none', '3 none'],
  );
  t.equal((await s.run([0, 2, 4, 6]))[0]!.value, '0 none');
  t.same(s.sizes, [3, 1, 4]);
  tenants.disable();
});

scene('a flow calls a batch processor with large and small items, and each call gets one result', async (t, s) => {
  const flow = (_: unknown, { call }: TaskContext): Promise<unknown[]> =>
    Promise.all(
      [70_000, 1, 2].map((length) => call(`c${length}`, { processor: 'double', arguments: 'x'.repeat(length) })),
    );
  await s.worker({ size: 3, waitMs: 10_000 }, (items) => items.map((item) => String(item).length), {
    processors: { flow },
  });
  t.match(await s.run([0], { processor: 'flow' }), [{ value: [70_000, 1, 2] }]);
  t.same(s.sizes, [3]);
});

scene('a batch that awaits the drain of its worker ends', async (t, s) => {
  const worker: Worker = await s.worker({ size: 2, waitMs: 1_000 }, async (items) => {
    await worker.drain();
    return items;
  });
  t.same(states(await s.run(range(2))), all(2, 'SUCCEEDED 1'));
});

scene('a run that is cancelled before its batch starts pays no rate', async (t, s) => {
  const rate = { count: 2, perMs: 3_600_000 };
  await s.client.budgets.put(app, 'api', { rate });
  await s.worker({ size: 10, waitMs: 5_000 });
  const ids: string[] = [];
  for (const item of range(3)) {
    ids.push(...(await s.submit([item], { key: 'k', rate, uses: { api: 1 }, overlap: 'cancel-previous' })));
    await s.pass(1_000);
  }
  t.match(await s.results(ids), [{ state: 'CANCELLED' }, { state: 'CANCELLED' }, { state: 'SUCCEEDED' }]);
  t.match(await s.client.budgets.get(app, 'api'), { spent: 1 });
});

for (const limit of ['rate', 'concurrency', "app's concurrency"]) {
  scene(`a batch starts at once while other runs wait for the ${limit} that it holds`, async (t, s) => {
    const isBudget = limit !== "app's concurrency";
    await s.worker({ size: 100, waitMs: 60_000 }, undefined, { processors: { other: () => 0 } });
    if (!isBudget) await s.client.apps.setLimits(app, { concurrency: 3 });
    else
      await s.client.budgets.put(
        app,
        'api',
        limit === 'rate' ? { rate: { count: 3, perMs: 1_000 } } : { concurrency: 3 },
      );
    const settings = isBudget ? { uses: { api: 1 } } : {};
    await s.submit(range(9), settings);
    await s.pass(5_000);
    t.same(s.sizes, [3, 3], 'nothing waits for the last batch');
    if (limit === 'rate') t.ok(s.calls[1]!.atMs - s.calls[0]!.atMs >= 1_000);
    await s.submit([0], { ...settings, processor: 'other' });
    await s.pass(500);
    t.same(s.sizes, [3, 3, 3]);
  });
}
