import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { task, Worker } from '../../../src/worker/worker.js';
import { range } from '../../roles/scheduler/policy-world.js';
import { address, onSplitStage, type SplitStage, shardOf } from '../../roles/scheduler/split/split-stage.js';
import { taskctl } from '../../support/stage-taskctl.js';
import t from '../../support/tap.js';

const noop = (): void => {};
const send = (concurrency: number) => task({ app: 'a', name: 'send', concurrency, run: noop });

async function work({ runtime }: SplitStage, options: object): Promise<Worker> {
  const worker = new Worker({ servers: [address], app: 'a', runtime, processors: {}, ...options });
  await worker.on('failed', () => {}).start();
  return worker;
}

t.test('a task is shown with its constant and computed settings, and its schema', (t) =>
  onSplitStage(async (stage) => {
    const bill = task({
      app: 'a',
      name: 'bill',
      schema: z.object({ tenant: z.string() }),
      retry: { attemptsMax: 3, delaysMs: [1_000] },
      timeoutMs: 60_000,
      rate: { count: 5, perMs: 1_000 },
      uses: { api: 2 },
      key: ({ tenant }) => tenant,
      labels: ({ tenant }) => ({ tenant }),
      debounce: { key: ({ tenant }) => tenant, delayMs: 5_000 },
      run: noop,
    });
    const worker = await work(stage, { tasks: [send(2), bill], processors: { plain: noop } });
    const { tasks } = stage.client;
    const [first, second, ...rest] = await tasks.list('a');
    t.strictSame(rest, [], 'an ordinary processor is no task');
    t.strictSame(first!.settings, {
      ...{ attemptsMax: 3, delaysMs: [1_000], timeoutMs: 60_000, rate: { count: 5, perMs: 1_000 } },
      ...{ uses: { api: 2 }, debounce: { delayMs: 5_000 } },
    });
    t.strictSame(first!.computed, ['debounce', 'key', 'labels']);
    t.match(first!.schema, { type: 'object', required: ['tenant'] });
    t.strictSame([second!.settings, second!.schema], [{ key: 'send', concurrency: 2 }, undefined]);

    t.match(
      await taskctl(stage, 'tasks ls a'),
      /^bill +1 .* ok +attempts 3; .*key \(computed\).*\nsend .*concurrency 2/m,
    );
    t.match(await taskctl(stage, 'tasks get a bill'), /^debounce:? +5s, by \(computed\)$.*"tenant"/ms);
    t.match(JSON.parse(await taskctl(stage, 'tasks get a bill --json')), { schema: { required: ['tenant'] } });

    await worker.stop();
    t.match(await tasks.get('a', 'send'), {
      workerCount: 0,
      workers: { length: 0 },
      stats: { name: 'send', ready: 0 },
    });
    await t.rejects(tasks.get('a', 'plain'), { code: ErrorCode.NOT_FOUND, message: /no task "plain" in the app "a"/ });
    await t.rejects(tasks.list('b'), { code: ErrorCode.NOT_FOUND });
    for (const options of [{ limit: 0 }, { after: 1 }, { withoutSchemas: 'yes' }, { limt: 1 }])
      await t.rejects(tasks.list('a', options as never), { code: ErrorCode.INVALID });
  }),
);

t.test('a worker with another declaration, or with none, is outdated', (t) =>
  onSplitStage(async (stage) => {
    await work(stage, { workerId: 'old', tasks: [send(10)] });
    const { hash: oldHash } = await stage.client.tasks.get('a', 'send');
    for (const i of range(10)) await work(stage, { workerId: `new-${i}`, tasks: [send(2)] });
    await stage.worker({ send: noop }, { workerId: 'plain' });
    await stage.worker({ noop }, { workerId: 'other' });

    const { hash, workers, ...counts } = await stage.client.tasks.get('a', 'send');
    t.match(counts, { workerCount: 12, outdatedCount: 2, settings: { concurrency: 2 } });
    t.strictSame(workers, [
      { workerId: 'old', hash: oldHash, isOutdated: true },
      { workerId: 'plain', isOutdated: true },
      ...range(10).map((i) => ({ workerId: `new-${i}`, hash, isOutdated: false })),
    ]);
    const [listed] = await stage.client.tasks.list('a');
    t.strictSame(listed!.workers, workers.slice(0, 10), 'a list has the outdated ones first');
    t.match(await taskctl(stage, 'tasks ls a'), /^send +12 \(2 outdated\)/m);
    t.match(
      await taskctl(stage, 'tasks get a send'),
      /old: outdated, declares \w+\n +plain: outdated, doesn't declare/,
    );
  }),
);

t.test('a task has the jobs that run it, whatever their names', (t) =>
  onSplitStage(
    async (stage) => {
      const { jobs, tasks } = stage.client;
      await work(stage, { tasks: [send(1)], processors: { noop } });
      await jobs.put('a', 'send', { processor: 'noop' });
      await jobs.put('a', 'daily', { processor: 'send', cron: '0 9 * * *', paused: true });
      t.match(await tasks.get('a', 'send'), { jobCount: 1, jobs: [{ name: 'daily', cron: '0 9 * * *' }] });
      t.match(await taskctl(stage, 'tasks ls a'), /^send +1 +0 9 \* \* \*.*, paused/m);

      for (const i of range(11)) await jobs.put('a', `tenant-${i}`, { processor: 'send', everyMs: 3_600_000 });
      t.match(await tasks.get('a', 'send'), { jobCount: 12, jobs: { length: 10 } });
      t.match(await taskctl(stage, 'tasks ls a'), /^send +1 +12 jobs/m);
      t.match(await taskctl(stage, 'tasks get a send'), /tenant-0: every 1h, next .*and 2 more/s);
    },
    { pageSizeMax: 3 },
  ),
);

t.test('a split app has each task and worker once, with the figures of all shards', (t) =>
  onSplitStage(async (stage) => {
    const fail = task({ app: 'a', name: 'fail', run: () => Promise.reject(new Error('no template')) });
    await work(stage, { tasks: [fail], processors: { noop } });
    await stage.split(3);
    const ids = await stage.submit(18, { processor: 'fail', retry: { delaysMs: [3_600_000] } });
    t.equal(new Set(ids.map(shardOf)).size, 3);
    await stage.elapse(5_000);
    t.match(await stage.client.tasks.list('a'), {
      length: 1,
      0: { workerCount: 1, outdatedCount: 0, stats: { retryWait: 18, failed: 18, isFailing: true } },
    });
  }),
);
