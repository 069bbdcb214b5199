import { ErrorCode } from '../../../src/base/errors.js';
import type { ProcessorContext } from '../../../src/worker/processors/processor.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

t.test("a child that expires fails its call, and a job's run expires from its fire plus jitter", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({
      caller: (_: unknown, { call }: ProcessorContext) =>
        call('c', { processor: 'nobody', startWithinMs: 1_000 }).catch((error: Error) => error.message),
      tick: () => {},
    });
    const { id } = await client.runs.submit('a', { processor: 'caller', startWithinMs: 500 });
    t.match((await client.runs.result(id)).value, /expired: no attempt could start within 1000 ms/);

    const job = await client.jobs.put('a', 'j', {
      processor: 'tick',
      everyMs: 20_000,
      jitterMs: 20_000,
      startWithinMs: 500,
    });
    t.equal(job.startWithinMs, 500);
    await elapse(41_000);
    const states = (await client.runs.list('a', { job: 'j' })).map(({ state }) => state);
    t.same([...new Set(states)], ['SUCCEEDED']);
    t.match(await client.apps.stats('a'), { expiredTotal: 1 });
  }),
);

t.test('retryNow starts the retry, whose context has the same createdMs, and says why it refuses', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({
      p: (_: unknown, { attempt, createdMs, processor }: ProcessorContext) => {
        if (attempt === 1) throw new Error('busy');
        return { createdMs, processor };
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p', retry: { delaysMs: [3_600_000] } });
    await elapse(1_000);
    await client.runs.retryNow(id);
    const run = await client.runs.result(id, 1_000);
    t.same(run.value, { createdMs: run.createdMs, processor: 'p' });
    await t.rejects(client.runs.retryNow(id), { code: ErrorCode.CONFLICT, message: /has ended: submit a new run/ });

    const ready = await client.runs.submit('a', { processor: 'nobody' });
    await t.rejects(client.runs.retryNow(ready.id), { message: /is READY, .* due already: it waits for \S/ });
  }),
);

t.test('a run expires in a pause, and behind its key', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ slow: () => elapse(60_000), p: () => {} });
    const keyed = { processor: 'slow', key: 'k', concurrency: 1, startWithinMs: 2_000 };
    await client.runs.submit('a', keyed);
    await client.apps.pause('a', { processor: 'p' });
    for (const submission of [keyed, { processor: 'p', startWithinMs: 2_000 }]) {
      const run = await client.runs.result((await client.runs.submit('a', submission)).id, 2_500);
      t.match(run, { state: 'TIMED_OUT', attempt: 0, error: /^expired: no attempt/ });
    }
  }),
);

t.test("retryNow ends the wait for a step's retry, which is no new start", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let tries = 0;
    const flaky = (): number => {
      if (++tries === 1) throw new Error('fails once');
      return tries;
    };
    await worker({
      p: (_: unknown, context: ProcessorContext) => context.step('s', flaky, { retry: { delaysMs: [600_000] } }),
    });
    const { id } = await client.runs.submit('a', { processor: 'p', startWithinMs: 5_000 });
    await elapse(10_000);
    await client.runs.retryNow(id);
    await elapse(1_000);
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
  }),
);
