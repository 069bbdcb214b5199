import { AsyncResource } from 'node:async_hooks';
import { EventEmitter, once } from 'node:events';
import type { Worker } from '../../src/worker/worker.js';
import { onStage, type Stage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

/** Like a timer of Node.js, this keeps the async context. */
function later({ runtime }: Stage, callback: () => unknown): void {
  runtime.clock.timer(100, AsyncResource.bind(callback));
}

const ways: Record<string, (stage: Stage, worker: () => Worker) => () => Promise<unknown>> = {
  'a timer with a callback, after an await': (stage, worker) => async () => {
    await stage.elapse(10);
    await new Promise((done) => later(stage, async () => done(await worker().drain())));
  },
  'a callback on a function with another name': (stage, worker) => {
    const quit = () => worker().drain();
    return () => new Promise<void>((done) => later(stage, () => quit().then(() => done())));
  },
  'a promise with two listeners': (stage, worker) => {
    const quit = async () => {
      await stage.elapse(10);
      await worker().drain();
    };
    return async () => {
      const over = quit();
      over.catch(() => {});
      await over;
    };
  },
  'an event that follows the drain': (stage, worker) => () => {
    const bus = new EventEmitter();
    later(stage, async () => bus.emit('over', await worker().drain()));
    return once(bus, 'over');
  },
  'a listener elsewhere': (stage, worker) => {
    const bus = new EventEmitter().on('quit', (done) => worker().drain().then(done));
    return () => new Promise((done) => later(stage, () => bus.emit('quit', done)));
  },
  'a promise that is resolved with the drain': (stage, worker) => {
    const over = stage.elapse(2_000).then(() => worker().drain());
    return async () => await over;
  },
};

for (const [way, make] of Object.entries(ways)) {
  t.test(`a processor may await a drain through ${way}`, (t) =>
    onStage(async (stage) => {
      const { client, elapse } = stage;
      const worker: Worker = await stage.worker({ quit: make(stage, () => worker), slow: () => elapse(30_000) });
      await client.runs.submit('a', { processor: 'slow' });
      const { id } = await client.runs.submit('a', { processor: 'quit' });
      await elapse(29_000);
      t.equal(worker.running, 2, 'the drain waits for the other run');
      await elapse(3_000);
      t.match(await client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
    }),
  );
}

for (const [where, runMs, options] of [
  ['processor', 20_000, {}],
  ['processor', 7_000, { timeoutMs: 10_000 }],
  ['processor', 117_000, { timeoutMs: 120_000 }],
  ['timer', 20_000, {}],
  ['timer', 9_000, { timeoutMs: 10_000 }],
  ['timer', 100_000, { timeoutMs: 120_000 }],
] as const) {
  t.test(`a callback on a drain in a ${where} waits for its run of ${runMs} ms`, (t) =>
    onStage(async (stage) => {
      const bus = new EventEmitter();
      const work = (): Promise<void> => {
        const quit = (): void => void worker.drain(options).then(() => bus.emit('exit'));
        if (where === 'timer') later(stage, quit);
        else quit();
        return stage.elapse(runMs);
      };
      const worker: Worker = await stage.worker({ work });
      const { id } = await stage.client.runs.submit('a', { processor: 'work' });
      await once(bus, 'exit');
      t.match(await stage.client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
    }),
  );
}

for (const [settings, runMs, options] of [
  [{ retry: { attemptsMax: 1 } }, 100_000, {}],
  [{ retry: { attemptsMax: 1 } }, 29_000, { timeoutMs: 30_000 }],
  [{ startWithinMs: 5_000 }, 100_000, {}],
  [{}, 100_000, { waitForCaller: true }],
  [{}, 29_000, { timeoutMs: 30_000, waitForCaller: true }],
] as const) {
  t.test(`a callback on a drain with ${JSON.stringify(options)} outlasts a run with ${JSON.stringify(settings)}`, (t) =>
    onStage(async (stage) => {
      const bus = new EventEmitter();
      const work = (): Promise<void> => {
        later(stage, () => worker.drain(options).then(() => bus.emit('exit')));
        return stage.elapse(runMs);
      };
      const worker: Worker = await stage.worker({ work });
      const { id } = await stage.client.runs.submit('a', { processor: 'work', ...settings });
      await once(bus, 'exit');
      t.match(await stage.client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
    }),
  );
}

t.test('a drain that does not wait for its caller waits only for the other runs', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const quit = () =>
      new Promise<void>((done) => later(stage, () => worker.drain({ waitForCaller: false }).then(() => done())));
    const worker: Worker = await stage.worker({ quit, slow: () => elapse(5_000) });
    await t.rejects(worker.drain({ waitForCaller: 'no' as never }), /waitForCaller is "no": give true or false/);
    await client.runs.submit('a', { processor: 'slow' });
    const { id } = await client.runs.submit('a', { processor: 'quit', retry: { attemptsMax: 1 } });
    await elapse(4_000);
    t.equal(worker.running, 2);
    t.match(await client.runs.result(id, 3_000), { state: 'SUCCEEDED' });
  }),
);

t.test('a processor that waits through a callback ends before a short limit', (t) =>
  onStage(async (stage) => {
    const quit = () => new Promise<void>((done) => worker.drain({ timeoutMs: 3_000 }).then(() => done()));
    const worker: Worker = await stage.worker({ quit });
    const { id } = await stage.client.runs.submit('a', { processor: 'quit' });
    t.match(await stage.client.runs.result(id, 5_000), { state: 'SUCCEEDED', attempt: 1 });
    t.match(stage.logged().join('\n'), /may be waiting for it through a callback/);
  }),
);

for (const limit of ['the timeout of its run', 'the limit of a later drain']) {
  t.test(`a processor that waits through a callback ends before ${limit}`, (t) =>
    onStage(async (stage) => {
      const quit = () => new Promise<void>((done) => worker.drain().then(() => done()));
      const worker: Worker = await stage.worker({ quit });
      const hasTimeout = limit === 'the timeout of its run';
      const { id } = await stage.client.runs.submit('a', {
        processor: 'quit',
        timeoutMs: hasTimeout ? 10_000 : 60_000,
      });
      await stage.elapse(1_000);
      await worker.drain(hasTimeout ? {} : { timeoutMs: 7_000 });
      t.match(await stage.client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
    }),
  );
}

for (const options of [{}, { handlerTimeoutMs: 10_000 }]) {
  t.test(`a handler that waits for close through a callback is not aborted, with ${JSON.stringify(options)}`, (t) =>
    onStage(async (stage) => {
      await stage.client.topics.create('t', { partitions: 1 });
      await stage.client.producer().send('t', { value: 'stop' });
      const consumer = stage.client.consumer({ topics: ['t'], group: 'g', ...options });
      let wasAborted: boolean | undefined;
      await consumer.run(async (_, { signal }) => {
        await new Promise<void>((done) => consumer.close().then(() => done()));
        await stage.elapse(1_000);
        wasAborted = signal.aborted;
      });
      t.equal(wasAborted, false);
      t.match((await stage.client.groups.describe('g')).partitions, [{ lag: 0 }]);
    }),
  );
}

t.test('a batch may await a drain through a callback', (t) =>
  onStage(async (stage) => {
    const quit = () => worker.drain();
    const run = (items: unknown[]) =>
      new Promise<unknown[]>((done) => later(stage, () => quit().then(() => done(items))));
    const worker: Worker = await stage.worker({ work: { batch: { size: 2, waitMs: 1_000 }, run } });
    const runs = await Promise.all([1, 2].map(() => stage.client.runs.submit('a', { processor: 'work' })));
    for (const { id } of runs) t.match(await stage.client.runs.result(id, 30_000), { state: 'SUCCEEDED' });
  }),
);

for (const closed of ['consumer', 'client'] as const) {
  for (const [way, expected] of Object.entries({ waits: ['closed', 'handled'], 'works on': ['handled', 'closed'] })) {
    t.test(`a handler gives a callback to the close of its ${closed}, and ${way}`, (t) =>
      onStage(async (stage) => {
        await stage.client.topics.create('t', { partitions: 1 });
        await stage.client.producer().send('t', { value: 'a' });
        const client = stage.newClient();
        const consumer = client.consumer({ topics: ['t'], group: 'g' });
        const events: string[] = [];
        const close = () => ({ consumer, client })[closed].close().then(() => events.push('closed'));
        await consumer.run(async () => {
          if (way === 'waits') await new Promise<void>((done) => later(stage, () => close().then(() => done())));
          else {
            void close();
            await stage.elapse(20_000);
          }
          events.push('handled');
        });
        await stage.elapse(1_000);
        t.same(events, expected);
        t.match((await stage.client.groups.describe('g')).partitions, [{ lag: 0 }]);
      }),
    );
  }
}

t.test('a signal handler waits for the processors that share its drain', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    let shared: Promise<void> | undefined;
    let ended = 0;
    const work = async (): Promise<void> => {
      await elapse(2_000);
      await shared;
      await elapse(40_000);
      ended++;
    };
    const worker = await stage.worker({ work });
    await client.runs.submitMany('a', [{ processor: 'work' }, { processor: 'work' }]);
    await elapse(1_000);
    shared = worker.drain({ timeoutMs: 60_000 });
    await shared;
    t.equal(ended, 2);
  }),
);

t.test('a drain from a timer outside waits for a processor that could have begun one', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const worker: Worker = await stage.worker({ work: (isLast) => (isLast ? worker.drain() : elapse(60_000)) });
    const { id } = await client.runs.submit('a', { processor: 'work' });
    await new Promise((done) => later(stage, async () => done(await worker.drain())));
    t.match(await client.runs.get(id), { state: 'SUCCEEDED' });
  }),
);

t.test('a stop that a processor awaits through a timer ends', (t) =>
  onStage(async (stage) => {
    let hasStopped = false;
    const quit = async (): Promise<void> => {
      await new Promise((done) => later(stage, async () => done(await worker.stop())));
      hasStopped = true;
    };
    const worker: Worker = await stage.worker({ quit });
    await stage.client.runs.submit('a', { processor: 'quit' });
    await stage.elapse(4_000);
    t.ok(hasStopped);
  }),
);
