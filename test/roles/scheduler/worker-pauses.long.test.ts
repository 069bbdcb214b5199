import { ErrorCode } from '../../../src/base/errors.js';
import { type ProcessorContext, task, Worker } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { address, onStage, range, type Stage } from './policy-world.js';
import { onSplitStage, shardOf } from './split/split-stage.js';

/** Starts workers whose processor `who` returns their id. */
const startAll = ({ worker }: Stage, ...ids: string[]): Promise<Worker[]> =>
  Promise.all(ids.map((workerId) => worker({ who: () => workerId }, { workerId })));

t.test('a job names a pause only while that keeps its runs from starting', (t) =>
  onStage(async ({ client: { apps, jobs }, worker }) => {
    await worker({ who() {} }, { workerId: 'w1', tags: ['gpu'] });
    await worker({ who() {}, other() {} }, { workerId: 'w2' });
    const settings = { any: {}, gpu: { tags: ['gpu'] }, other: { processor: 'other' }, pinned: { worker: 'w1' } };
    for (const [name, each] of Object.entries(settings)) await jobs.put('a', name, { processor: 'who', ...each });
    const after = async (change: Promise<unknown>) => {
      await change;
      return (await jobs.list('a')).map(({ pauseReason }) => pauseReason?.code ?? '-').join(' ');
    };
    t.equal(await after(apps.pauseWorker('a', 'w1')), '- workersPaused - workerPaused');
    t.equal(await after(apps.pause('a', { processor: 'other' })), '- workersPaused processorPaused workerPaused');
    t.equal(await after(apps.resumeWorker('a', 'w1')), '- - processorPaused -');
    t.equal(await after(apps.pause('a')), 'appPaused appPaused appPaused appPaused');
    t.equal((await jobs.get('a', 'any')).pausedBy, 'its paused app to be resumed');
    t.equal(await after(apps.resume('a')), '- - processorPaused -');
    t.equal(await after(apps.resume('a', { processor: 'other' })), '- - - -');
  }),
);

t.test('under load, a paused worker starts nothing across its restart and a takeover, and no attempt is lost', (t) =>
  onSplitStage(async (stage) => {
    const { apps, runs } = stage.client;
    const starts = { w1: 0, w2: 0, w3: 0 };
    const start = (workerId: keyof typeof starts) => {
      const work = () => {
        starts[workerId]++;
        return stage.elapse(80);
      };
      return stage.worker({ noop: () => {}, work }, { workerId, slots: 2 });
    };
    const [first] = await Promise.all([start('w1'), start('w2'), start('w3')]);
    await stage.split(3);
    const ids: string[] = [];
    const load = async (count: number) => void ids.push(...(await stage.submit(count, { processor: 'work' })));
    await load(300);
    const busy = (await apps.stats('a')).workers.find(({ workerId }) => workerId === 'w1')!;
    t.ok(busy.leases > busy.slots, 'the worker has prefetched');

    t.strictSame(await apps.pauseWorker('a', 'w1'), {});
    const before = starts.w1;
    await load(100);
    await first.drain();
    await start('w1');
    await apps.split('a', 4);
    await load(100);
    // Each shard gets a new owner at least once.
    for (const scheduler of stage.schedulers) {
      const loading = load(100);
      scheduler.kill();
      await stage.elapse(20_000);
      scheduler.restart();
      await loading;
      await load(100);
    }
    await apps.resume('a');
    await load(50);
    t.equal(starts.w1, before);
    t.match(
      (await apps.stats('a')).workers.filter(({ isPaused }) => isPaused),
      [{ workerId: 'w1', leases: 0 }],
    );

    t.strictSame(await apps.resumeWorker('a', 'w1'), {});
    await load(100);
    const ended = await Promise.all(ids.map((id) => runs.result(id, 600_000)));
    t.ok(starts.w1 > before);
    t.same(new Set(ended.map(({ state, attempt, lost }) => `${state} ${attempt} ${lost}`)), new Set(['SUCCEEDED 1 0']));
    t.equal(starts.w1 + starts.w2 + starts.w3, ids.length, 'each run has started once');
    t.equal(new Set(ids.map(shardOf)).size, 4);
  }),
);

t.test('a running flow goes on, and a sleeping one continues on another worker', (t) =>
  onStage(async ({ client: { apps, runs }, worker, elapse }) => {
    const flowOf =
      (workerId: string) =>
      async (ms: number, { step, sleep }: ProcessorContext) => {
        await step('first', () => elapse(500));
        if (ms > 0) await sleep('nap', ms);
        return step('last', () => workerId);
      };
    await worker({ flow: flowOf('w1') }, { workerId: 'w1' });
    const [running, sleeping] = await Promise.all(
      [0, 60_000].map((ms) => runs.submit('a', { processor: 'flow', arguments: ms })),
    );
    await elapse(100);
    await apps.pauseWorker('a', 'w1');
    await worker({ flow: flowOf('w2') }, { workerId: 'w2' });
    t.match(await runs.result(running!.id), { value: 'w1', attempt: 1, lost: 0 });
    t.match(await runs.result(sleeping!.id, 120_000), { value: 'w2', attempt: 1, lost: 0 });
  }),
);

t.test('a batch that is still collecting goes to another worker', (t) =>
  onStage(async ({ client: { apps, runs }, worker, elapse }) => {
    const start = (workerId: string) =>
      worker(
        { who: { batch: { size: 5, waitMs: 5_000 }, run: (all: unknown[]) => all.map(() => workerId) } },
        { workerId },
      );
    await start('w1');
    const { id } = await runs.submit('a', { processor: 'who' });
    await elapse(100);
    await start('w2');
    await apps.pauseWorker('a', 'w1');
    t.match(await runs.result(id), { value: 'w2', attempt: 1, lost: 0 });
  }),
);

for (const strategy of ['least-dispatched', 'round-robin', 'random', 'consistent-hash', 'failover'] as const) {
  t.test(`the strategy ${strategy} leaves a paused worker out, and returns to it`, (t) =>
    onStage(async (stage) => {
      const { apps, runs } = stage.client;
      await startAll(stage, 'w1', 'w2', 'w3');
      const chosen = async () => {
        const all = await Promise.all(
          range(40).map((i) => runs.submit('a', { processor: 'who', strategy, key: `k${i}` })),
        );
        return new Set(await Promise.all(all.map(async ({ id }) => (await runs.result(id)).value)));
      };
      t.ok((await chosen()).has('w1'));
      await apps.pauseWorker('a', 'w1');
      t.same(await chosen(), new Set(strategy === 'failover' ? ['w2'] : ['w2', 'w3']));
      await apps.resumeWorker('a', 'w1');
      t.ok((await chosen()).has('w1'));
    }),
  );
}

t.test('a new broadcast leaves it out, and its part of an earlier one moves after a while', (t) =>
  onStage(async (stage) => {
    const { apps, runs } = stage.client;
    const calls: string[] = [];
    for (const workerId of ['w1', 'w2']) {
      const each = (_: unknown, { part }: ProcessorContext) => {
        calls.push(`${workerId} ${part!.index}/${part!.total}`);
        if (workerId === 'w1') throw new Error('the disk is broken');
      };
      await stage.worker({ each }, { workerId });
    }
    const broadcast = async () =>
      (await runs.submit('a', { processor: 'each', broadcast: true, retry: { delaysMs: [5_000] } })).id;
    const earlier = await broadcast();
    while (calls.length < 2) await stage.elapse(100);
    await apps.pauseWorker('a', 'w1');
    t.match(await runs.result(await broadcast()), { state: 'SUCCEEDED', parts: { total: 1 } });
    await stage.elapse(10_000);
    t.match(await runs.list('a', { states: ['READY'] }), [{ waitsFor: 'its paused worker w1 to be resumed' }]);
    t.match(await runs.result(earlier, 60_000), { state: 'SUCCEEDED', parts: { succeeded: 2 } });
    t.same(calls.slice(2), ['w2 0/1', 'w2 0/2']);
  }),
);

t.test('runs that only paused workers could take say so, and their processor counts as unserved', (t) =>
  onStage(async (stage) => {
    const { apps, runs } = stage.client;
    await startAll(stage, 'w1', 'w2');
    for (const id of ['w1', 'w2']) await apps.pauseWorker('a', id);
    const all = await Promise.all(
      [{}, { broadcast: true }, { worker: 'w2' }].map((each) => runs.submit('a', { processor: 'who', ...each })),
    );
    await stage.elapse(5_000);
    const none = 'a worker with a processor who; all that are connected are paused: w1, w2';
    t.same(await Promise.all(all.map(async ({ id }) => (await runs.get(id)).waitsFor)), [
      none,
      none,
      'its paused worker w2 to be resumed',
    ]);
    t.match((await apps.processors('a')).processors, [{ workers: 0, isUnserved: true }]);
    await apps.resumeWorker('a', 'w2');
    for (const { id } of all) t.match(await runs.result(id), { state: 'SUCCEEDED' });
  }),
);

t.test("a trial and its retry run on a paused worker, whatever the job's choice is", (t) =>
  onStage(async (stage) => {
    const { apps, jobs, runs, audit } = stage.client;
    const calls: string[] = [];
    for (const workerId of ['w1', 'w2']) {
      const work = (_: unknown, { part, attempt }: ProcessorContext) => {
        calls.push(`${workerId} ${part?.total ?? 'whole'}`);
        if (attempt === 1) throw new Error('once');
      };
      await stage.worker({ work }, { workerId, tags: [workerId] });
    }
    await apps.pauseWorker('a', 'w1');
    for (const [settings, expected] of [
      [{}, 'w1 whole'],
      [{ tags: ['w2'], strategy: 'failover' }, 'w1 whole'],
      [{ worker: 'w2' }, 'w1 whole'],
      [{ broadcast: true }, 'w1 1'],
    ] as const) {
      await jobs.put('a', 'j', { processor: 'work', retry: { delaysMs: [10] }, ...settings });
      t.match(await runs.result((await jobs.run('a', 'j', { worker: 'w1' })).id), {
        state: 'SUCCEEDED',
        settings: { worker: 'w1' },
      });
      t.same(calls.splice(0), [expected, expected]);
    }
    await runs.result((await jobs.run('a', 'j')).id);
    t.same(calls, ['w2 1', 'w2 1'], 'the job is unchanged');
    t.match((await audit.list({ kind: 'run' })).entries[1], { action: 'run.start', after: { worker: 'w1' } });
  }),
);

t.test('a trial waits for its worker, also after a change of its job, and the job says so', (t) =>
  onStage(async (stage) => {
    const { jobs, runs } = stage.client;
    await startAll(stage, 'w1');
    await jobs.put('a', 'j', { processor: 'who' });
    await t.rejects(jobs.run('a', 'j', { worker: '' }), { code: ErrorCode.INVALID });
    const { id } = await jobs.run('a', 'j', { worker: 'w2' });
    await jobs.update('a', 'j', { strategy: 'random' });
    await stage.outage(1_000);
    await stage.elapse(20_000);
    t.equal((await runs.get(id)).waitsFor, 'a worker with a processor who and the id w2; none is connected');
    t.match((await jobs.get('a', 'j')).problem, /started for one worker .* cancel the run/);
    await startAll(stage, 'w2');
    t.match(await runs.result(id), { value: 'w2' });
  }),
);

t.test("the only worker prepares its trial although it is paused, and the task's choice of worker doesn't count", (t) =>
  onStage(async ({ client: { apps, jobs, runs }, runtime }) => {
    const who = task({
      app: 'a',
      name: 'who',
      key: (name: string) => name,
      tags: ['large'],
      run: (name: string) => name,
    });
    await apps.pauseWorker('a', 'w1');
    await jobs.put('a', 'j', { processor: 'who', arguments: 'ann' });
    const { id } = await jobs.run('a', 'j', { worker: 'w1' });
    await new Worker({ servers: [address], runtime, workerId: 'w1', tasks: [who] }).start();
    t.match(await runs.result(id), { state: 'SUCCEEDED', key: 'ann' });
  }),
);

t.test('a refused run waits for a paused worker only if that has the current declaration', (t) =>
  onStage(async ({ client: { apps, runs }, runtime, elapse }) => {
    const start = async (workerId: string, type: 'string' | 'number', timeoutMs: number) => {
      const validate = (value: unknown) =>
        typeof value === type ? { value } : { issues: [{ message: `not a ${type}` }] };
      const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const;
      const who = task({ app: 'a', name: 'who', schema, timeoutMs, run: () => workerId });
      await new Worker({ servers: [address], runtime, workerId, tasks: [who] }).on('failed', () => {}).start();
      await elapse(1_000);
    };
    await start('old', 'string', 1_000);
    await start('new', 'number', 2_000);
    await apps.pauseWorker('a', 'new');
    const { id } = await runs.submit('a', { processor: 'who', arguments: 1 });
    await elapse(600_000);
    t.match(await runs.get(id), { state: 'READY' });
    await apps.resumeWorker('a', 'new');
    t.match(await runs.result(id), { value: 'new', attempt: 1 });
    await apps.pauseWorker('a', 'old');
    t.match(await runs.result((await runs.submit('a', { processor: 'who', arguments: 'text' })).id), { state: 'DEAD' });
  }),
);

t.test('a name covers the ids that are made from it; mistakes get warnings; the removal of the app ends all', (t) =>
  onStage(async (stage) => {
    const { apps, runs, audit } = stage.client;
    const [first, second] = ['host-0123456789abcdef', 'host-fedcba9876543210'];
    await startAll(stage, first, 'host-2');
    t.match(await apps.pauseWorker('a', first), { warning: /new id when it restarts.*pause "host"/ });
    t.match(await apps.resumeWorker('a', 'host'), { warning: /not paused.*did you mean "host-0123/ });
    await apps.resumeWorker('a', first);
    t.match(await apps.pauseWorker('a', 'hots-2'), { warning: /is connected: did you mean "host-2"/ });
    for (const _ of range(2)) t.strictSame(await apps.pauseWorker('a', 'host'), {});
    await startAll(stage, second);
    await t.rejects(apps.resumeWorker('a', second), { code: ErrorCode.CONFLICT, message: /resume host$/ });
    const { workers, pausedWorkers, paused } = await apps.stats('a');
    t.same(
      workers
        .filter(({ isPaused }) => isPaused)
        .map(({ workerId }) => workerId)
        .sort(),
      [first, second],
    );
    t.same([pausedWorkers!.map(({ workerId }) => workerId), paused], [['hots-2', 'host'], undefined]);
    t.same(
      (await audit.list({ kind: 'worker' })).entries.map(({ action, name }) => `${action} ${name}`),
      ['worker.pause host', 'worker.pause hots-2', `worker.resume ${first}`, `worker.pause ${first}`],
    );
    await apps.remove('a');
    t.match(await runs.result((await runs.submit('a', { processor: 'who', worker: second })).id), { value: second });
    t.equal((await apps.stats('a')).pausedWorkers, undefined);
  }),
);
