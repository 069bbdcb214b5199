import type { ProcessorContext, WorkerOptions } from '../../../src/worker/worker.js';
import { onStage, range, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

/** Each `parent` awaits, in a step, the child that its arguments describe. */
function family(stage: Stage) {
  const { client, elapse } = stage;
  const failures: unknown[] = [];
  const ids: string[] = [];
  const processors = {
    async parent(child: unknown, { call, step }: ProcessorContext) {
      const result = call('child', child as never);
      await step('use', async () => await result);
    },
    middle: (_: unknown, { call }: ProcessorContext) => call('leaf', { processor: 'leaf', app: 'a' }),
    leaf: () => 1,
    slow: () => elapse(20_000),
  };
  return {
    failures,
    async worker(options: Partial<WorkerOptions>) {
      return (await stage.worker(processors, options)).on('failed', (event) => failures.push(event));
    },
    async submit(count: number, child: object = { processor: 'leaf' }) {
      const run = { processor: 'parent', arguments: child, retry: { delaysMs: [1_000] } };
      for (const { id } of await Promise.all(range(count).map(() => client.runs.submit('a', run)))) ids.push(id);
    },
    async statesAfter(ms: number) {
      await elapse(ms);
      return [...new Set(await Promise.all(ids.map(async (id) => (await client.runs.get(id)).state)))];
    },
  };
}

type Situation = (made: ReturnType<typeof family>, stage: Stage) => Promise<void>;

const deadlocks: Record<string, Situation> = {
  'the slots of a worker': async ({ submit, worker }) => {
    await submit(4);
    await worker({ slots: 4 });
  },
  'the slots of two workers in a split app': async ({ submit, worker }, { client, elapse }) => {
    await Promise.all([worker({ slots: 2 }), worker({ slots: 2 })]);
    await client.apps.split('a', 2);
    await elapse(5_000);
    for (const _ of range(8)) await submit(1, { processor: 'leaf', delayMs: 500 });
  },
  "the app's limit, over two workers": async ({ submit, worker }, { client }) => {
    await Promise.all([worker({}), worker({})]);
    await client.apps.setLimits('a', { concurrency: 2 });
    await submit(2);
  },
  'the slot that a grandchild needs, through another app': async ({ submit, worker }) => {
    await Promise.all([worker({ slots: 1 }), worker({ app: 'b' })]);
    await submit(1, { processor: 'middle', app: 'b' });
  },
  'the slots, with children that wait in the same way': async ({ submit, worker }) => {
    await worker({ slots: 2 });
    await submit(1, { processor: 'parent', arguments: { processor: 'leaf' }, retry: { delaysMs: [1_000] } });
  },
  'the slots, with a backlog': async ({ submit, worker }) => {
    await submit(300);
    await worker({ slots: 4 });
  },
  'the slots of a draining worker': async ({ submit, worker }, { elapse }) => {
    const first = await worker({});
    await submit(2, { processor: 'leaf', delayMs: 1_000 });
    await elapse(500);
    await first.drain({ timeoutMs: 10_000 });
    await worker({});
  },
};

for (const [name, arrange] of Object.entries(deadlocks)) {
  t.test(`steps that await calls give up ${name}`, (t) =>
    onStage(async (stage) => {
      const made = family(stage);
      await arrange(made, stage);
      t.same(await made.statesAfter(15_000), ['SUCCEEDED']);
      t.ok(made.failures.length > 0);
    }),
  );
}

const delays: Record<string, Situation> = {
  'is slow': async ({ submit, worker }) => {
    await submit(1, { processor: 'slow' });
    await worker({ slots: 2 });
  },
  'is slow, in a draining worker': async ({ submit, worker }, { elapse }) => {
    await submit(1, { processor: 'slow' });
    const only = await worker({ slots: 2 });
    await elapse(1_000);
    await only.drain();
  },
  'waits for a worker that is busy': async ({ submit, worker }, stage) => {
    await stage.worker({ leaf: () => 1, slow: () => stage.elapse(20_000) }, { slots: 1 });
    await stage.client.runs.submit('a', { processor: 'slow' });
    await submit(2);
    await worker({ slots: 2 });
  },
  'waits for the slot of a parent whose child runs elsewhere': async ({ submit, worker }) => {
    await worker({ app: 'b' });
    await submit(1, { processor: 'slow', app: 'b' });
    await submit(1);
    await worker({ slots: 2 });
  },
  'waits for a place that a plain run has': async ({ submit, worker }, { client }) => {
    await worker({});
    await client.apps.setLimits('a', { concurrency: 2 });
    await client.runs.submit('a', { processor: 'slow' });
    await submit(1);
  },
  'has no worker yet': async ({ submit, worker }, stage) => {
    await submit(1, { processor: 'rare' });
    await worker({ slots: 1 });
    await stage.elapse(20_000);
    await stage.worker({ rare: () => 1 });
  },
};

for (const [name, arrange] of Object.entries(delays)) {
  t.test(`a step may await a child that ${name}`, (t) =>
    onStage(async (stage) => {
      const made = family(stage);
      await arrange(made, stage);
      t.same(await made.statesAfter(30_000), ['SUCCEEDED']);
      t.same(made.failures, []);
    }),
  );
}
