import { context, ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { Outbox } from '../../../src/client/outbox/outbox.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { NonRetryable } from '../../../src/worker/attempts/run-error.js';
import { runProcessor } from '../../../src/worker/testing.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { registerTracer } from '../../support/tracer.js';

const spans = registerTracer();
const named = (name: string) => spans.filter((span) => span.name === name);
const parentsOf = (name: string) => named(name).map(({ parent }) => spans[Number(parent) - 1]?.name);
const inSpan = <T>(name: string, call: () => T): T =>
  context.with(trace.setSpan(ROOT_CONTEXT, trace.getTracer('test').startSpan(name)), call);
const retry = { attemptsMax: 3, delaysMs: [0] };

t.test('a flow without a traced submitter is one trace, and repeats no span', (t) =>
  onStage(async ({ client, worker }) => {
    await worker({
      flow: async (failing, { step, sleep, waitFor, call, attempt }) => {
        await step('charge', () => {
          if (attempt === 1 && failing === 'charge') throw new RangeError('declined');
        });
        await sleep('nap', 5_000);
        await waitFor('go');
        await step('pack', () => {
          if (attempt === 1) throw new Error('no paper');
        });
        await call('shipping', { processor: 'ship' });
      },
      ship: () => {},
    });
    const sender = `00-${'b'.repeat(32)}-${'c'.repeat(16)}-01`;
    for (const failing of ['charge', 'pack']) {
      spans.length = 0;
      const { id } = await client.runs.submit('a', { processor: 'flow', arguments: failing, retry });
      await client.runs.signal(id, 'go', 1, { traceparent: sender });
      t.equal((await client.runs.result(id, 60_000)).state, 'SUCCEEDED');
      t.equal(spans.filter(({ parent }) => parent === undefined).length, 1, 'one root');
      t.same(
        spans
          .map(({ name }) => name)
          .filter((name) => name !== 'process flow')
          .sort(),
        ['call shipping', 'process ship', 'sleep nap', 'step charge', `step ${failing}`, 'step pack', 'waitFor go'],
      );
      t.ok(spans.every(({ isOver }) => isOver));
      t.same(parentsOf('process ship'), ['call shipping']);
      t.match(named(`step ${failing}`)[0]!.options.attributes, { 'error.type': /Error$/, 'taskd.run': id });
      t.match(named('waitFor go')[0]!.options.links, [{ context: { spanId: 'c'.repeat(16) } }]);
      const nap = (await client.runs.steps(id)).find(({ name }) => name === 'nap')!;
      t.equal(Number(named('sleep nap')[0]!.options.startTime), nap.startedMs);
    }
  }),
);

t.test('each wait has one span, also if it is awaited late, loses a race or times out', async (t) => {
  spans.length = 0;
  await runProcessor(async (_, { sleep, waitFor }) => {
    const early = sleep('early', 10_000);
    await Promise.race([waitFor('never'), sleep('limit', 60_000)]);
    for (let i = 0; i < 2; i++) await waitFor('late', { timeoutMs: 60_000 });
    await early;
  });
  t.same(
    spans
      .filter(({ options }) => options.kind === 0)
      .map(({ name, options }) => `${name}: ${options.attributes!['taskd.step.state']}`),
    [
      'sleep early: succeeded',
      'sleep limit: succeeded',
      'waitFor late: timed-out',
      'waitFor late: timed-out',
      'waitFor never: cancelled',
    ],
  );
});

t.test('each way to start a run continues the active trace', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { runs, jobs, dead, bulk } = client;
    await worker({
      work: async (signal, { waitFor }) => {
        if (signal === 'go') await waitFor('go');
        throw new NonRetryable('sold out');
      },
    });
    const work = { processor: 'work' };
    await jobs.put('a', 'daily', { ...work, cron: '0 0 * * *', zone: 'UTC', paused: true });
    let last = '';
    const ways: Record<string, () => Promise<unknown>> = {
      submitMany: () => runs.submitMany('a', [work]),
      replay: () => dead.replay(last),
      bulk: async () => (await bulk.runs('a', 'replay')).apply(),
      job: () => jobs.run('a', 'daily'),
      backfill: () => jobs.backfill('a', 'daily', { fromMs: Date.UTC(2020, 0, 1), toMs: Date.UTC(2020, 0, 1, 1) }),
      signal: () => runs.signal({ app: 'a', idempotencyKey: 'k' }, 'go', 1, { submit: { ...work, arguments: 'go' } }),
      parts: () => runs.submit('a', { ...work, parts: 2 }),
      map: () => runs.map('a', { ...work, items: [1, 2], summary: 'work' }),
    };
    for (const [way, start] of Object.entries(ways)) {
      spans.length = 0;
      await inSpan(way, start);
      await elapse(1_000);
      for (const { id } of await runs.list('a')) last = (await runs.result(id, 60_000)).id;
      t.same([...new Set(parentsOf('process work'))], [way], way);
    }
    await t.rejects(jobs.run('a', 'daily', { traceparent: 'x' }), /give a W3C traceparent/);
  }),
);

t.test('the outbox keeps the active span in the submission, so its table needs no further column', async (t) => {
  let stored = '';
  const query = async (_: string, values: string[]) => {
    stored = values[2]!;
    return [{ count: '1' }];
  };
  await inSpan('order', () => new Outbox().submit({ query }, 'a', { processor: 'work' }));
  t.match(taskd.RunSubmit.decode(Buffer.from(stored, 'base64')).traceparent, /^00-a{32}-/);
});
