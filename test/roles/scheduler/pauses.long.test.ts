import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';
import { onSplitStage, shardOf } from './split/split-stage.js';

const noop = (): void => {};

t.test('prefetched runs come back without using an attempt, and running attempts go on', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const starts: number[] = [];
    const work = async (ms: number, { attempt }: TaskContext): Promise<void> => {
      starts.push(attempt);
      await elapse(ms);
    };
    const submit = async (ms: number): Promise<string> =>
      (await client.runs.submit('a', { processor: 'work', arguments: ms, retry: { attemptsMax: 1 + (ms % 2) } })).id;
    await worker({ work }, { slots: 1, prefetch: 8 });
    for (const id of await Promise.all(range(30).map(() => submit(1)))) await client.runs.result(id);
    starts.length = 0;
    const [running, ...waiting] = await Promise.all([600, 1, 2, 3].map(submit));
    await elapse(100);
    t.ok((await client.apps.stats('a')).workers[0]!.leases > 1, 'the worker has prefetched');
    const paused = { app: true, processors: [] };
    t.strictSame(await client.apps.pause('a'), { paused });
    t.match(await client.apps.stats('a'), { running: 1, ready: 3, paused, workers: [{ leases: 1 }] });
    t.match(await client.runs.result(running!), { state: 'SUCCEEDED', attempt: 1 });
    waiting.push(await submit(4));
    await outage(1_000);
    await elapse(20_000);
    t.equal(starts.length, 1);
    t.match(await client.apps.list(), [{ paused }]);
    t.match(await client.runs.get(waiting[0]!), { state: 'READY', waitReason: { code: 'appPaused' } });
    t.strictSame(await client.apps.resume('a'), {});
    for (const id of waiting) t.match(await client.runs.result(id), { state: 'SUCCEEDED', lost: 0, attempt: 1 });
    t.strictSame(starts, [1, 1, 1, 1, 1]);
  }),
);

t.test('one processor, mistyped names, and wrong calls', (t) =>
  onStage(async ({ client: { apps, runs }, worker, elapse }) => {
    await t.rejects(apps.resume('a'), { code: ErrorCode.NOT_FOUND });
    for (const options of [{ processor: '' }, { procesor: 'send' }, 'send'])
      await t.rejects(apps.pause('a', options as never), { code: ErrorCode.INVALID });
    t.match(await apps.pause('a', { processor: 'send' }), { warning: /"a" has no worker, job or run/ });
    await worker({ send: noop, other: noop });
    const { id } = await runs.submit('a', { processor: 'send', delayMs: 500 });
    t.match(await runs.get(id), {
      waitReason: {
        code: 'alsoPaused',
        first: { code: 'time' },
        pause: { code: 'processorPaused', processor: 'send' },
      },
    });
    t.match(await runs.result((await runs.submit('a', { processor: 'other' })).id), { state: 'SUCCEEDED' });
    t.match(await apps.resume('a', { processor: 'sennd' }), { warning: /did you mean "send"/ });
    await apps.pause('a');
    await t.rejects(apps.resume('a', { processor: 'send' }), { code: ErrorCode.CONFLICT, message: /resume the app/ });
    await elapse(2_000);
    t.match(await runs.get(id), { state: 'READY' });
    t.strictSame(await apps.resume('a'), { paused: { app: false, processors: ['send'] } });
    await elapse(2_000);
    t.match(await runs.get(id), { state: 'READY' });
    t.strictSame(await apps.resume('a', { processor: 'send' }), {});
    t.match(await runs.result(id), { state: 'SUCCEEDED' });
    await apps.pause('a');
    await apps.remove('a');
    t.match(await runs.result((await runs.submit('a', { processor: 'send' })).id), { state: 'SUCCEEDED' });
  }),
);

t.test('a pause holds in every shard, also in those of a later split', (t) =>
  onSplitStage(async (stage) => {
    const { apps } = stage.client;
    let starts = 0;
    const work = (): Promise<void> => {
      starts++;
      return stage.elapse(200);
    };
    await stage.worker({ noop, work }, { slots: 2 });
    await stage.split(2);
    const ids = await stage.submit(20, { processor: 'work' });
    await apps.pause('a', { processor: 'work' });
    const before = starts;
    await stage.split(4);
    await stage.refresh();
    ids.push(...(await stage.submit(20, { processor: 'work' })));
    await stage.elapse(3_000);
    t.equal(new Set(ids.map(shardOf)).size, 4);
    t.equal(starts, before);
    const rows = (name: string) =>
      stage.metrics.flatMap((set) => [
        ...set
          .families()
          .find((family) => family.name === name)!
          .read(),
      ]);
    t.same(rows('app_paused'), [
      { labels: { app: 'a', processor: '' }, value: 0 },
      { labels: { app: 'a', processor: 'work' }, value: 1 },
    ]);
    t.same(new Set(rows('oldest_due_run_seconds').map(({ value }) => value)), new Set([0]));
    await apps.resume('a', { processor: 'work' });
    t.same(new Set(await stage.states(ids)), new Set(['SUCCEEDED']));
    t.equal(starts, 40);
  }),
);
