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
