import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';

/** Exceeds the limits of lines and bytes, and leaves the worker more lines than it may send at once. */
function flood({ log, progress }: ProcessorContext): void {
  for (const row of range(9_001)) {
    log('x'.repeat(2_000));
    progress(row / 10_000, `row ${row}`);
  }
}

t.test('the latest progress passes the limits of the log, and outlasts the server and the run', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, outage }) => {
    let finish = (): void => {};
    await worker({
      async work(_: unknown, context: ProcessorContext) {
        flood(context);
        await new Promise<void>((resolve) => (finish = resolve));
        context.progress(1);
      },
    });
    const { id } = await runs.submit(app, { processor: 'work' });
    await elapse(1_000);
    t.equal((await runs.get(id)).progress, 0.9, 'it overtakes the lines that wait');
    for await (const event of runs.watch(id)) if (event.type === 'progress' && event.text === 'row 9000') break;
    await outage(100);
    t.match(await runs.list(app), [{ progress: 0.9 }]);
    await elapse(3_000);
    finish();
    t.equal((await runs.result(id)).progress, 1);
    await elapse(3_000);
    t.match((await runs.historyPage({ app })).runs, [{ progress: 1 }]);
    await runs.erase(id);
    t.equal((await runs.get(id)).progress, undefined);
  }),
);

t.test('a run that ends in a flood has its last progress, and a watcher never sees it go back', (t) =>
  onStage(async ({ client: { runs }, worker }) => {
    await worker({
      work: (_: unknown, context: ProcessorContext) => flood(context),
      idle: (_: unknown, { progress }: ProcessorContext) => progress(0),
      plain() {},
    });
    const ended = async (processor: string) => runs.result((await runs.submit(app, { processor })).id);
    const { id, progress } = await ended('work');
    t.equal(progress, 0.9);
    const seen: number[] = [];
    for await (const event of runs.watch(id)) if (event.type === 'progress') seen.push(event.progress);
    t.strictSame(seen, [...new Set([...seen, 0.9])].sort());
    t.equal((await ended('idle')).progress, 0);
    t.notOk('progress' in (await ended('plain')));
  }),
);

t.test('a run that ends while its worker has no session keeps its last progress', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, outage }) => {
    await worker({
      async work(_: unknown, { progress }: ProcessorContext) {
        progress(0.1);
        await elapse(1_500);
        progress(1);
      },
    });
    const { id } = await runs.submit(app, { processor: 'work' });
    await elapse(1_000);
    await outage(1_000);
    t.match(await runs.result(id), { state: 'SUCCEEDED', progress: 1 });
  }),
);
