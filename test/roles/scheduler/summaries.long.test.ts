import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable, type ProcessorContext, task } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

const p = (_: unknown, { part }: ProcessorContext): void => {
  if (part!.index === 0) throw new NonRetryable('the file is missing');
};
const sum = (_: unknown, { parts }: ProcessorContext): number => parts!.failed;
const skipped = /1 of its \d parts did not succeed, so its summary did not run: replay it/;

t.test('the summary of a map, of parts, of a broadcast, of a job and of a child needs all parts', (t) =>
  onStage(async ({ client: { runs, jobs, dead }, worker }) => {
    const caller = (allowFailures: boolean, { call }: ProcessorContext) =>
      call('c', { processor: 'p', parts: 2, summary: 'sum', allowFailures });
    await worker({ p, sum, caller });
    for (const allowFailures of [false, true]) {
      const work = { processor: 'p', summary: 'sum', ...(allowFailures && { allowFailures }) };
      await jobs.put('a', 'j', { ...work, parts: 2 });
      for (const { id } of [
        await runs.map('a', { ...work, items: [1, 2] }),
        await runs.submit('a', { ...work, parts: 2 }),
        await runs.submit('a', { ...work, broadcast: true }),
        await jobs.run('a', 'j'),
        await runs.submit('a', { processor: 'caller', arguments: allowFailures, retry: { attemptsMax: 1 } }),
      ]) {
        const run = await runs.result(id);
        t.match(run, allowFailures ? { state: 'SUCCEEDED', value: 1 } : { state: 'DEAD', error: skipped });
        if (allowFailures || run.parts === undefined || run.caller !== undefined) continue;
        t.match(await runs.result((await dead.replay(id, { allowFailures: true })).id), { value: 1 });
      }
    }
    await t.rejects(runs.submit('a', { processor: 'p', parts: 2, allowFailures: true }), {
      code: ErrorCode.INVALID,
      message: /give it beside summary/,
    });
  }),
);

t.test("a run by name takes allowFailures from its task, and a caller's false wins", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const split = task({ app: 'a', name: 'split', parts: 2, summary: 'sum', allowFailures: true, run: p });
    await worker({ sum }, { tasks: [split] } as object);
    await elapse(3_000);
    const { runs } = client;
    t.match(await runs.result((await runs.submit('a', { processor: 'split' })).id), { value: 1 });
    t.match(await runs.result((await client.submit(split, undefined, { allowFailures: false })).id), {
      error: skipped,
    });
  }),
);
