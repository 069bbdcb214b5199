import { inEnglish } from '../../../src/base/reason-sentences.js';
import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';

t.test('a graph passes results on, and resumes at the job that failed', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const ran: string[] = [];
    let isBroken = true;
    await worker({
      p: (_, { job, after = {} }) => {
        ran.push(job);
        if (job === 'right' && isBroken) throw new NonRetryable('broken');
        return `${job}(${Object.values(after).map(({ value }) => value)})`;
      },
    });
    for (const [name, after] of Object.entries({ end: ['left', 'right'], left: ['root'], right: ['root'], root: [] }))
      await client.jobs.put('a', name, { processor: 'p', after });
    await t.rejects(client.jobs.update('a', 'root', { after: ['end'] }), {
      message: /dependency cycle: root after end after left after root/,
    });
    await client.jobs.run('a', 'root');
    await elapse(1_000);
    const [dead] = await client.dead.list('a');
    t.match((await client.jobs.get('a', 'end')).waitReason, {
      code: 'allUpstreams',
      waits: [{ code: 'upstreamSuccess', job: 'right', failedRun: dead!.id }],
    });
    await outage(1_000);
    isBroken = false;
    await client.dead.replay(dead!.id);
    await elapse(5_000);
    t.same(ran.splice(0).sort(), ['end', 'left', 'right', 'right', 'root']);
    const [end] = await client.runs.list('a', { job: 'end' });
    t.equal((await client.runs.result(end!.id)).value, 'end(left(root()),right(root()))');
  }),
);

t.test("a graph doesn't combine a success with that of a later round", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const rounds: unknown[] = [];
    let round = 1;
    await worker({
      p: async (_, { job, after }) => {
        if (job === 'end') rounds.push([after!['left']!.value, after!['right']!.value]);
        if (job === 'right' && round === 1) throw new NonRetryable('broken');
        if (job === 'left') await elapse(500);
        return round;
      },
    });
    for (const [name, after] of Object.entries({ root: [], left: ['root'], right: ['root'], end: ['left', 'right'] }))
      await client.jobs.put('a', name, { processor: 'p', after });
    for (; round <= 3; round++) {
      await client.jobs.run('a', 'root');
      await elapse(2_000);
    }
    t.same(rounds, [
      [2, 2],
      [3, 3],
    ]);
  }),
);

t.test('a job runs after a job of another app only if that job is shared', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const seen: unknown[] = [];
    await worker({ p: () => 42 });
    await client.jobs.put('a', 'j', { processor: 'p' });
    await client.runs.result((await client.jobs.run('a', 'j')).id);
    const job = { processor: 'p', after: [{ app: 'a', job: 'j' }] };
    const apps = ['b', 'c', 'd', 'e'];
    const message = inEnglish({ code: 'notShared', job: 'a/j', app: 'b' });
    await t.rejects(client.jobs.put('b', 'k', job), { message });
    await client.jobs.update('a', 'j', { sharedWith: apps });
    for (const app of apps) {
      await client.jobs.put(app, 'k', job);
      await worker({ p: (_, { after }) => void seen.push(after) }, { app });
    }
    t.ok(new Set((await client.apps.list()).map(({ shard }) => shard)).size > 1);
    const { id } = await client.jobs.run('a', 'j');
    await elapse(1_000);
    t.same(
      seen,
      apps.map(() => ({ 'a/j': { runId: id, value: 42 } })),
    );
    await client.jobs.update('a', 'j', { sharedWith: null });
    await client.jobs.run('a', 'j');
    await elapse(1_000);
    t.equal(seen.length, apps.length);
    for (const app of apps)
      t.match((await client.jobs.get(app, 'k')).problemReason, { code: 'notShared', job: 'a/j', app });
    await client.jobs.remove('a', 'j');
    for (const app of apps)
      t.match((await client.jobs.get(app, 'k')).problemReason, { code: 'afterMissing', job: 'a/j' });
    await client.jobs.put('a', 'j', { processor: 'p', sharedWith: apps });
    for (const app of apps) t.equal((await client.jobs.get(app, 'k')).problem, '');
  }),
);

t.test('a slow job after a quick one ends with the latest result', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const seen: unknown[] = [];
    let count = 0;
    await worker({
      quick: () => ++count,
      slow: (_, { after }) => {
        seen.push(after!['quick']!.value);
        return elapse(5_000);
      },
    });
    await client.jobs.put('a', 'quick', { processor: 'quick' });
    await client.jobs.put('a', 'slow', { processor: 'slow', after: ['quick'] });
    for (const _ of range(4)) {
      await client.jobs.run('a', 'quick');
      await elapse(200);
    }
    await elapse(30_000);
    t.same(seen, [1, 2, 4]);
    t.match(await client.jobs.get('a', 'slow'), { fires: 3, skipped: 1, skippedBy: { merged: 1 } });
  }),
);

t.test('a pause keeps the successes that waited, and ignores those that happen during it', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    let joins = 0;
    await worker({ p: (_, { job }) => void (job === 'j' && joins++) });
    const job = { processor: 'p', after: ['x', 'y'] };
    const succeed = async (name: string) => {
      await client.runs.result((await client.jobs.run('a', name)).id);
      await elapse(500);
    };
    for (const name of job.after) await client.jobs.put('a', name, { processor: 'p' });
    await client.jobs.put('a', 'j', job);

    await succeed('x');
    await client.jobs.pause('a', 'j');
    await outage(100);
    await client.jobs.resume('a', 'j');
    await client.jobs.put('a', 'j', { ...job, paused: true });
    await client.jobs.put('a', 'j', job);
    await succeed('y');
    t.equal(joins, 1);

    await client.jobs.pause('a', 'j');
    await succeed('x');
    await client.jobs.put('a', 'j', { ...job, priority: 1 });
    await client.jobs.resume('a', 'j');
    await succeed('y');
    t.equal(joins, 1);
  }),
);

t.test('a job that queues all fires gets each success of its one upstream job, also if they pile up', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const got: Record<string, unknown[]> = { all: [], together: [], latest: [], recent: [], far: [] };
    const later = (_: unknown, { job, after = {} }: TaskContext) => void got[job]!.push(Object.values(after)[0]!.value);
    await worker({ first: (i: number) => i });
    await client.jobs.put('a', 'first', { processor: 'first', arguments: -1, overlap: 'allow', sharedWith: ['b'] });
    await client.runs.result((await client.jobs.run('a', 'first')).id);
    const job = { processor: 'later', after: ['first'], overlap: 'queue-all', queueMax: 1 } as const;
    await client.jobs.put('a', 'all', job);
    await client.jobs.put('a', 'together', { ...job, overlap: 'allow' });
    await client.jobs.put('a', 'latest', { processor: 'later', after: ['first'] });
    await client.jobs.put('a', 'recent', { ...job, afterWithinMs: 30_000 });
    await client.jobs.put('b', 'far', { ...job, after: [{ app: 'a', job: 'first' }] });
    for (const i of range(8)) {
      await client.runs.result((await client.jobs.run('a', 'first', { arguments: i })).id);
      await elapse(i === 4 ? 60_000 : 100);
    }
    await outage(500);
    for (const app of ['a', 'b']) await worker({ later }, { app });
    await elapse(10_000);
    t.same(got, { all: range(8), together: range(8), far: range(8), latest: [0, 7], recent: [0, 5, 6, 7] });
  }),
);

t.test('a change of a job keeps the successes that wait for it, and revives no others', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const got: Record<string, unknown[]> = { joined: [], kept: [] };
    await worker({ first: (i: number) => i });
    for (const name of ['first', 'broken']) await client.jobs.put('a', name, { processor: 'first' });
    const job = { processor: 'later', overlap: 'queue-all', queueMax: 1 } as const;
    await client.jobs.put('a', 'joined', { ...job, after: ['first', 'broken'] });
    await client.jobs.put('a', 'kept', { ...job, after: ['first'] });
    for (const i of range(5)) await client.runs.result((await client.jobs.run('a', 'first', { arguments: i })).id);
    await client.jobs.update('a', 'joined', { after: ['first'] });
    await client.jobs.update('a', 'kept', { priority: 1 });
    await worker({ later: (_, { job, after }) => void got[job]!.push(after!['first']!.value) });
    await elapse(5_000);
    t.same(got, { joined: [4], kept: range(5) });
  }),
);

t.test('with afterAny, each success of either job fires once, and passes on only its own result', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const got: Record<string, string[]> = { all: [], latest: [] };
    const later = (_: unknown, { job, after = {} }: TaskContext) =>
      void got[job]!.push(
        Object.entries(after)
          .map(([name, { value }]) => `${name}${value}`)
          .join(),
      );
    const succeed = async (name: string, i: number) => {
      await client.runs.result((await client.jobs.run('a', name, { arguments: i })).id);
      await elapse(100);
    };
    await worker({ first: (i: number) => i });
    for (const name of ['x', 'y']) await client.jobs.put('a', name, { processor: 'first' });
    await succeed('y', 0);
    const job = { processor: 'later', after: ['x', 'y'], afterAny: true } as const;
    await t.rejects(client.jobs.put('a', 'all', { ...job, after: [] }), {
      message: /afterAny applies only with after/,
    });
    await client.jobs.put('a', 'all', { ...job, overlap: 'queue-all', queueMax: 1 });
    await client.jobs.put('a', 'latest', job);
    t.match(await client.jobs.get('a', 'all'), {
      afterAny: true,
      waitReason: { code: 'anyUpstream', waits: [{ job: 'x' }, { job: 'y' }] },
    });
    for (const [i, name] of [...'xxxyy'].entries()) await succeed(name, i + 1);
    await client.jobs.update('a', 'all', { priority: 1 });
    await outage(500);
    await worker({ later });
    await elapse(10_000);
    await client.jobs.run('a', 'latest');
    await elapse(1_000);
    t.same(got, { all: ['x1', 'y4', 'x2', 'y5', 'x3'], latest: ['x1', 'y5', 'x3', 'x3'] });
  }),
);
