import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

t.test('code that goes on during an outage wakes its suspended run afterwards', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    let executions = 0;
    await worker({
      async p(_, { sleep, step }) {
        executions++;
        await Promise.race([sleep('a day', 86_400_000), elapse(8_000)]);
        return step('last', () => 1);
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await elapse(4_000);
    await outage(10_000);
    t.match(await client.runs.result(id, 60_000), { state: 'SUCCEEDED', attempt: 1 });
    t.equal(executions, 2);
  }),
);

for (const cancels of [1, 2]) {
  t.test(`a slow first step is ${cancels === 1 ? 'undone after a cancel' : 'given up at a forced cancel'}`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      const done: string[] = [];
      await worker({
        async p(_, { step, waitFor }) {
          await step('charge', () => elapse(200_000).then(() => done.push('charged')));
          try {
            await waitFor('shipped');
          } finally {
            await step('refund', () => done.push('refunded'), { cancellable: false });
          }
        },
      });
      const { id } = await client.runs.submit('a', { processor: 'p', timeoutMs: 20_000 });
      await elapse(2_000);
      await client.runs.cancel(id);
      await elapse(50_000);
      await outage(2_000);
      await elapse(50_000);
      if (cancels === 2) await client.runs.cancel(id, { force: true });
      t.equal((await client.runs.result(id, cancels === 1 ? 150_000 : 12_000)).state, 'CANCELLED');
      t.same(done, cancels === 1 ? ['charged', 'refunded'] : []);
    }),
  );
}

t.test('behind middleware, a late return wakes the run, and a leftover time limit does not fail it', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const late = (ends: string) =>
      elapse(8_000).then(() => (ends === 'work' ? ends : Promise.reject(new DOMException('too long', 'TimeoutError'))));
    await worker(
      { p: (ends: string, { sleep }) => Promise.race([sleep('nap', 60_000).then(() => 'nap'), late(ends)]) },
      { middleware: [(_args, _context, next) => next()] },
    );
    for (const value of ['work', 'nap']) {
      const { id } = await client.runs.submit('a', { processor: 'p', arguments: value });
      t.match(await client.runs.result(id, 90_000), { value, attempt: 1 });
    }
  }),
);

t.test('each attempt has its own log lines, once', (t) =>
  onStage(async ({ client, worker }) => {
    await worker({
      async p(_, { log, attempt, sleep }) {
        log(`try ${attempt}`);
        await sleep(`nap ${attempt}`, 5_000, { catchUp: true });
        if (attempt === 1) throw new Error('down');
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    const lines: string[] = [];
    for await (const { text } of client.runs.logs(id, { follow: true })) if (text.startsWith('try')) lines.push(text);
    t.same(lines, ['try 1', 'try 2']);
  }),
);

t.test('a late failure wakes the run after growing delays, whatever its name, and the log has it', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const executions = new Map<string, number>();
    await worker({
      p(name: string, { sleep }) {
        executions.set(name, (executions.get(name) ?? 0) + 1);
        const limit = elapse(8_000).then(() => Promise.reject(new DOMException('too long', name)));
        return Promise.race([sleep('one', 90_000).then(() => sleep('two', 90_000)), limit]);
      },
    });
    for (const name of ['TimeoutError', 'Reset']) {
      const { id } = await client.runs.submit('a', { processor: 'p', arguments: name });
      await elapse(12_000);
      await outage(100);
      await elapse(10_000);
      t.match(await client.runs.get(id), { error: /failed after its run was suspended .*too long/ });
      t.match(await client.runs.result(id, 300_000), { state: 'SUCCEEDED', attempt: 1, error: /^$/ });
      t.equal(executions.get(name), 15);
      const lines: string[] = [];
      for await (const { text } of client.runs.logs(id)) lines.push(text);
      t.match(lines[0], /failed after its run was suspended .*too long.*put slow work into a step/);
    }
  }),
);

for (const app of ['a', 'other']) {
  for (const force of [false, true]) {
    t.test(`a child in "${app}" that is not cancellable ${force ? 'gets a forced' : 'outlasts a second'} cancel`, (t) =>
      onStage(async ({ client, worker, elapse, outage }) => {
        const done: string[] = [];
        const refund = (_: unknown, { sleep }: ProcessorContext) =>
          sleep('bank', 60_000).then(() => done.push('refund'));
        await worker({ refund }, { app: 'other' });
        await worker({
          refund,
          async p(_, { call, step }) {
            await call('refund', { app, processor: 'refund', cancellable: false });
            for (const name of ['gets the cancel', 'first', 'second'])
              await step(name, () => done.push(name)).catch(String);
            await call('again', { app, processor: 'refund', cancellable: false });
          },
        });
        const { id } = await client.runs.submit('a', { processor: 'p' });
        await elapse(5_000);
        await outage(100);
        for (const options of [{}, { force }]) await elapse(10_000).then(() => client.runs.cancel(id, options));
        await elapse(200_000);
        t.equal((await client.runs.get(id)).state, 'CANCELLED');
        for await (const { text } of client.runs.logs(id)) done.push(text.split(',')[0]!);
        t.same(done, force ? [] : ['refund', 'refund', 'step "first" was refused']);
      }),
    );
  }
}
