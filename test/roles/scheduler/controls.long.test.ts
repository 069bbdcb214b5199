import type { TaskdClient } from '../../../src/client/client.js';
import { AttemptContext } from '../../../src/worker/attempts/attempt.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, Peak, range, type Stage } from './policy-world.js';
import { onSplitStage } from './split/split-stage.js';

const rate = { count: 1, perMs: 200 };
const limiters: Record<string, (client: TaskdClient) => Promise<unknown>> = {
  "an app's concurrency": ({ apps }) => apps.setLimits('a', { concurrency: 1 }),
  "an app's rate": ({ apps }) => apps.setLimits('a', { rate }),
  "a job's concurrency": ({ jobs }) => jobs.update('a', 'j', { concurrency: 1 }),
  "a job's rate": ({ jobs }) => jobs.update('a', 'j', { rate }),
  "a job's overlap": ({ jobs }) => jobs.update('a', 'j', { overlap: 'queue-all' }),
};

for (const [name, limit] of Object.entries(limiters)) {
  t.test(`${name} holds for prefetched runs`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      let peak = new Peak();
      await worker({ work: (ms: number) => peak.during(elapse(ms)) }, { slots: 4 });
      await client.jobs.put('a', 'j', { processor: 'work', overlap: 'allow' });
      const run = (count: number, ms: number) =>
        Promise.all(range(count).map(() => client.jobs.run('a', 'j', { arguments: ms })));
      for (const { id } of await run(100, 1)) await client.runs.result(id);
      const runs = await run(20, 150);
      await elapse(20);
      t.ok((await client.apps.stats('a')).workers[0]!.leases > 8, 'the worker has prefetched');
      await limit(client);
      peak = new Peak();
      for (const { id } of runs) t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1, lost: 0 });
      t.equal(peak.most, 1);
    }),
  );
}

t.test('a limit holds for the runs that were prefetched from extra shards', (t) =>
  onSplitStage(async (stage) => {
    let peak = new Peak();
    await stage.worker({ noop: () => {}, work: () => peak.during(stage.elapse(200)) }, { slots: 4 });
    await stage.split(3);
    await stage.states(await stage.submit(200, { processor: 'noop' }));
    const ids = await stage.submit(30, { processor: 'work' });
    await stage.client.apps.setLimits('a', { concurrency: 1 });
    peak = new Peak();
    t.same(new Set(await stage.states(ids)), new Set(['SUCCEEDED']));
    t.equal(peak.most, 1);
  }),
);

/** What a flow does before its step, when the pause arrives. */
const preludes: Record<string, (context: ProcessorContext, stage: Stage) => Promise<unknown>> = {
  'lingers in a sleep': ({ sleep }) => sleep('nap', 700),
  'has used no step yet': (_, { elapse }) => elapse(700),
  'works between two steps': ({ step }, { elapse }) => step('first', () => {}).then(() => elapse(700)),
};

for (const [name, prelude] of Object.entries(preludes)) {
  t.test(`a paused flow that ${name} begins no step, and other processors go on`, (t) =>
    onStage(async (stage) => {
      const { client, worker, elapse, now } = stage;
      const written: string[] = [];
      const flow = async (name: string, context: ProcessorContext): Promise<void> => {
        await prelude(context, stage);
        await context.step('write', () => void written.push(name));
      };
      await worker({ flow, other: flow });
      const { id } = await client.runs.submit('a', { processor: 'flow', arguments: 'flow' });
      await client.runs.submit('a', { processor: 'other', arguments: 'other' });
      await elapse(200);
      const beganMs = now();
      t.notOk((await client.apps.pause('a', { processor: 'flow' })).warning);
      t.ok(now() - beganMs < 400, 'the pause does not wait for the flow');
      await elapse(5_000);
      t.same(written, ['other']);
      await client.apps.resume('a', { processor: 'flow' });
      t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
      t.same(written, ['other', 'flow']);
    }),
  );
}

t.test('a processor can pause its own app, right after a restart of the server', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const events: string[] = [];
    await worker({
      flow: async (_, { step }) => {
        await elapse(500);
        await outage(500);
        events.push((await client.apps.pause('a')).warning ?? 'paused');
        await step('write', () => void events.push('written'));
      },
    });
    await client.runs.submit('a', { processor: 'flow' });
    await elapse(30_000);
    t.same(events, ['paused']);
  }),
);

t.test('running flows take their next steps within a lowered concurrency', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let peak = new Peak();
    await worker({
      flow: async (_, { step }) => {
        for (const i of range(5)) await step(`write ${i}`, () => peak.during(elapse(300)));
      },
    });
    const runs = await Promise.all(range(3).map(() => client.runs.submit('a', { processor: 'flow' })));
    await elapse(100);
    t.equal(peak.most, 3);
    await client.apps.setLimits('a', { concurrency: 1 });
    peak = new Peak();
    for (const { id } of runs) t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
    t.equal(peak.most, 1);
  }),
);

t.test('a worker that cannot hold its steps delays a pause for a bounded time, and is named', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const flow = (_: unknown, context: ProcessorContext): Promise<void> => {
      AttemptContext.attemptOf(context).flow.hold = () => new Promise(() => {});
      return elapse(60_000);
    };
    await worker({ flow }, { workerId: 'busy' });
    await client.runs.submit('a', { processor: 'flow' });
    await elapse(100);
    const beganMs = now();
    t.match(await client.apps.pause('a'), { paused: { app: true }, warning: /may begin a step: busy/ });
    t.ok(now() - beganMs < 12_000);
  }),
);
