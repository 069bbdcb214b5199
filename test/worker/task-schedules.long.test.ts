import { silentLogger } from '../../src/base/logger.js';
import { atOnce } from '../../src/base/sliced.js';
import { ErrorCode, TaskdClient } from '../../src/client/client.js';
import { taskSnapshots } from '../../src/roles/scheduler/core/queries/task-views.js';
import { absenceMs } from '../../src/roles/scheduler/core/tables/tasks/ranks.js';
import { type DeclaredTask, task, Worker } from '../../src/worker/worker.js';
import { address, onStage, type Stage } from '../roles/scheduler/policy-world.js';
import { openHttpServer } from '../support/http-server.js';
import t from '../support/tap.js';

const app = 'a';
const nine = '0 9 * * *';
const four = '0 4 * * *';
const named = (name: string, options: object = {}) => task({ app, name, run() {}, ...options });
const daily = (name: string, options: object = {}) => named(name, { cron: nine, ...options });

async function start({ runtime }: Stage, tasks: DeclaredTask[], options: object = {}): Promise<Worker> {
  const worker = new Worker({ servers: [address], runtime, tasks, ...options });
  await worker.start();
  return worker;
}

async function drain({ elapse }: Stage, worker: Worker): Promise<void> {
  await worker.drain();
  await elapse(100);
}

const cronsIn = async ({ client }: Stage): Promise<string[]> =>
  (await client.jobs.list(app)).map(({ name, cron }) => `${name} ${cron}`);
const problemsIn = async ({ client }: Stage) => (await client.problems.list()).problems;

/** A task that fires each second, and notes the time of each fire. */
function ticker(fires: number[], options: object = {}): DeclaredTask {
  const run = (_: unknown, { fireMs }: { fireMs?: number | undefined }) => void fires.push(fireMs!);
  return named('tick', { everyMs: 1_000, overlap: 'queue-all', run, ...options });
}

const gapsOf = (fires: number[]): number[] => [...new Set(fires.slice(1).map((ms, i) => ms - fires[i]!))];

t.test('the schedule follows the current declaration, through a deploy, an old restart and a rollback', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const first = [daily('changed'), daily('dropped'), daily('same'), named('added')];
    await start(stage, first);
    const before = [`changed ${nine}`, `dropped ${nine}`, `same ${nine}`];
    t.same(await cronsIn(stage), before);
    const same = await jobs.get(app, 'same');
    await jobs.pause(app, 'dropped');
    await jobs.update(app, 'changed', { paused: true });

    const second = [daily('changed', { cron: four }), named('dropped'), daily('same'), daily('added')];
    const newer = await start(stage, second);
    const after = [`added ${nine}`, `changed ${four}`, `same ${nine}`];
    t.same(await cronsIn(stage), after);
    await start(stage, first);
    await stage.outage(1_000);
    await stage.elapse(2 * absenceMs);
    t.same(await cronsIn(stage), after);

    await drain(stage, newer);
    t.same(await cronsIn(stage), before);
    t.match(await jobs.list(app), [{ paused: true }, { paused: true }, { version: same.version }]);
    t.same(await problemsIn(stage), []);
  }),
);

t.test('each time fires once, with several workers, without any, and after a crash of the server', (t) =>
  onStage(async (stage) => {
    const fires: number[] = [];
    const workers = await Promise.all([1, 2].map(() => start(stage, [ticker(fires)])));
    await stage.elapse(3_000);
    for (const worker of workers) await worker.drain();
    await stage.outage(2_000);
    await stage.elapse(absenceMs + 5_000);
    await start(stage, [ticker(fires, { priority: 1 })]);
    await stage.elapse(3_000);
    t.same([gapsOf(fires), fires.length > 40], [[1_000], true]);
  }),
);

t.test('the problem of a task without workers names its job, which stays removed', (t) =>
  onStage(async (stage) => {
    await drain(stage, await start(stage, [ticker([])]));
    await start(stage, [named('other')]);
    await stage.elapse(120_000);
    const problems = await problemsIn(stage);
    t.match(problems, [{ kind: 'noWorker', job: 'tick', processor: 'tick', text: /"taskctl jobs rm a tick"/ }]);
    t.equal(problems.length, 1);
    await stage.client.jobs.remove(app, 'tick');
    await stage.outage(1_000);
    await stage.elapse(2 * absenceMs);
    t.same([await cronsIn(stage), await problemsIn(stage)], [[], []]);
  }),
);

t.test('a job that a person has stored or changed stays, and is a problem while its schedule differs', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    await jobs.put(app, 'equal', { processor: 'equal', cron: nine, zone: 'UTC', priority: 3 });
    await jobs.put(app, 'foreign', { processor: 'equal', cron: nine });
    await jobs.put(app, 'given', { processor: 'given', cron: nine, arguments: 1 });
    const tasks = [daily('edited'), daily('equal'), daily('foreign'), daily('given', { arguments: 2 })];
    await start(stage, tasks);
    await jobs.update(app, 'edited', { cron: four });
    await start(stage, tasks);
    t.match(await jobs.list(app), [{ cron: four }, { priority: 3 }, { processor: 'equal' }, { name: 'given' }]);
    t.same(
      (await problemsIn(stage)).map(({ kind, job, reason }) => [kind, job, reason.code]),
      ['edited', 'foreign', 'given'].map((job) => ['scheduleDiffers', job, 'storedByHand']),
    );

    for (const name of ['edited', 'foreign', 'given']) await jobs.remove(app, name);
    await stage.elapse(100);
    t.match(await jobs.list(app), [{ cron: nine }, { priority: 3 }, { processor: 'foreign' }, { name: 'given' }]);
    t.same(await problemsIn(stage), []);
    await start(stage, [named('edited'), named('equal')]);
    t.same(await cronsIn(stage), [`equal ${nine}`, `foreign ${nine}`, `given ${nine}`]);
  }),
);

t.test('an edit overrides only its settings, through deploys and an outage, and the job goes with its schedule', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const first = { arguments: 1, timeoutMs: 5_000, priority: 1, concurrency: 2, description: 'first' };
    let worker = await start(stage, [daily('j', first)]);
    const deploy = async (next: DeclaredTask): Promise<void> => {
      const old = worker;
      worker = await start(stage, [next]);
      await drain(stage, old);
    };
    const edited = await jobs.update(app, 'j', { timeoutMs: 60_000, priority: 0, zone: 'Asia/Tokyo' });
    await stage.elapse(100);
    t.has(await jobs.get(app, 'j'), { isDeclared: true, version: edited.version });
    await stage.outage(1_000);
    await stage.elapse(2 * absenceMs);
    const second = { arguments: 2, timeoutMs: 7_000, priority: 2, concurrency: 3, description: 'second' };
    await deploy(daily('j', { ...second, cron: four, retry: { attemptsMax: 3, delaysMs: [5] }, overlap: 'allow' }));
    const job = await jobs.get(app, 'j');
    t.has(job, {
      timeoutMs: 60_000,
      priority: 0,
      zone: 'Asia/Tokyo',
      cron: four,
      concurrency: 3,
      description: 'second',
    });
    t.has(job, { attemptsMax: 3, delaysMs: [5], overlap: 'allow' });
    t.equal(Buffer.from(job.arguments).toString(), '2');

    await jobs.update(app, 'j', { timeoutMs: null, zone: null, cron: nine });
    await deploy(named('j', { everyMs: 60_000, zone: 'Europe/Berlin', timeoutMs: 8_000 }));
    const reset = await jobs.get(app, 'j');
    t.has(reset, { timeoutMs: 8_000, zone: 'Europe/Berlin', cron: nine });
    t.equal(reset.everyMs, undefined, 'an edited schedule replaces one of another kind');
    await deploy(named('j'));
    t.same([await cronsIn(stage), await problemsIn(stage)], [[], []]);
  }),
);

t.test('a restore and a removal leave a version that the caller has not seen', (t) =>
  onStage(async (stage) => {
    const { jobs, bulk } = stage.client;
    await start(stage, [daily('j')]);
    const first = await jobs.get(app, 'j');
    const seen = { expectedVersion: (await jobs.update(app, 'j', { cron: four })).version };
    const selection = await bulk.jobs(app, 'remove');
    const { version } = await jobs.update(app, 'j', { priority: 3 });
    await t.rejects(jobs.restore(app, 'j', first.version, seen), { code: ErrorCode.CONFLICT });
    await t.rejects(jobs.remove(app, 'j', seen), { code: ErrorCode.CONFLICT });
    t.has(await selection.apply(), { done: 0, skipped: 1 });
    t.has(await jobs.get(app, 'j'), { version });
    await jobs.restore(app, 'j', first.version, { expectedVersion: version });
    await start(stage, [daily('j', { cron: '0 5 * * *', priority: 1 })]);
    t.has(await jobs.get(app, 'j'), { cron: '0 5 * * *', priority: 1 });
  }),
);

t.test('a program adds a jobSet, drops it, and gives the job back to its task, and each time fires once', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const fires: number[] = [];
    let worker = await start(stage, [ticker(fires)]);
    const deploy = async (tick: DeclaredTask, options?: object): Promise<void> => {
      const old = worker;
      worker = await start(stage, [tick], options);
      await stage.elapse(2_000);
      await drain(stage, old);
      await stage.elapse(2_000);
    };
    await deploy(ticker(fires), { jobSet: 'web' });
    await deploy(ticker(fires));
    t.same([(await jobs.get(app, 'tick')).set, await problemsIn(stage)], ['web', []]);
    await deploy(named('tick', { run: (_: unknown, { fireMs }: { fireMs: number }) => void fires.push(fireMs) }));
    t.match(await problemsIn(stage), [{ kind: 'scheduleDiffers', reason: { code: 'leftInSet', set: 'web' } }]);
    await deploy(ticker(fires, { zone: 'Asia/Tokyo' }));
    t.match(await problemsIn(stage), [{ kind: 'scheduleDiffers', reason: { code: 'storedBySet', set: 'web' } }]);

    await jobs.update(app, 'tick', { set: null });
    await jobs.update(app, 'tick', { set: null });
    await stage.elapse(2_000);
    t.same([(await jobs.get(app, 'tick')).zone, await problemsIn(stage)], ['Asia/Tokyo', []]);
    t.same([gapsOf(fires), fires.length >= 18], [[1_000], true]);
    await deploy(named('tick'));
    t.same(await cronsIn(stage), []);
  }),
);

t.test('a sync takes a job over, and what it prunes stays away', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const tasks = [daily('j'), daily('k')];
    await start(stage, tasks);
    await jobs.sync(app, tasks, { set: 'web', prune: true });
    await jobs.sync(app, tasks.slice(0, 1), { set: 'web', prune: true });
    await start(stage, tasks.slice(0, 1));
    t.match(await jobs.list(app), [{ name: 'j', set: 'web' }]);
    t.same([await cronsIn(stage), await problemsIn(stage)], [[`j ${nine}`], []]);
  }),
);

t.test('a bad schedule stops the start, and one that has become bad holds no other up', (t) =>
  onStage(async (stage) => {
    const { calendars } = stage.client;
    const refuses = (bad: DeclaredTask, message: RegExp, code: number = ErrorCode.INVALID) =>
      t.rejects(start(stage, [daily('fine'), bad]), { code, message });
    await refuses(daily('x', { cron: '0 25 * * *' }), /^job x: .*25/);
    await refuses(daily('x', { cron: '0 0 9 1 * MON' }), /^job x: .*dialect/);
    await refuses(daily('x', { calendars: ['off'] }), /^job x: .*no calendar off/);
    await refuses(daily('x', { arguments: 'x'.repeat(70_000) }), /^job x: .*jobs\.put/, ErrorCode.TOO_LARGE);
    t.same(await cronsIn(stage), []);

    await calendars.put(app, 'off', ['12-25']);
    await start(stage, [daily('x', { calendars: ['off'] }), daily('y')]);
    const newer = await start(stage, [named('x'), named('y')]);
    await calendars.remove(app, 'off');
    await drain(stage, newer);
    t.same(await cronsIn(stage), [`y ${nine}`]);
    t.match(await problemsIn(stage), [{ kind: 'cannotFire', job: 'x', text: /no calendar off/ }]);
    await calendars.put(app, 'off', ['12-25']);
    await stage.elapse(absenceMs + 100);
    t.same([await cronsIn(stage), await problemsIn(stage)], [[`x ${nine}`, `y ${nine}`], []]);
  }),
);

t.test('a release can reverse a dependency', (t) =>
  onStage(async (stage) => {
    await start(stage, [named('x', { after: ['y'] }), daily('y')]);
    await start(stage, [daily('x'), named('y', { after: ['x'] })]);
    t.same(await cronsIn(stage), [`x ${nine}`, 'y ']);
  }),
);

t.test('an old process is known although its codec encodes the arguments anew each time', (t) =>
  onStage(async (stage) => {
    let salt = 0;
    const codec = {
      encode: (value: unknown) => Buffer.from(JSON.stringify([salt++, value])),
      decode: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString())[1],
    };
    for (const kind of ['old', 'new', 'old']) await start(stage, [daily('report', { arguments: kind })], { codec });
    t.equal(codec.decode((await stage.client.jobs.get(app, 'report')).arguments), 'new');
  }),
);

t.test('the workers of a split app have one declaration in all its shards', (t) =>
  onStage(async (stage) => {
    await start(stage, [daily('j')]);
    await stage.client.apps.split(app, 2);
    await stage.elapse(5_000);
    const workers = stage
      .shardSet()
      .drivers.flatMap(({ core: { tasks, views } }) =>
        [...tasks.appIds()].flatMap((appId) =>
          atOnce(views.workersOfTasks(appId, taskSnapshots(tasks, { appId, name: 'j', after: '' }), 0)),
        ),
      );
    t.same(workers, Array(2).fill({ workerCount: 1, outdatedCount: 0, workers: [] }));
  }),
);

t.test('a connected worker does not bring the jobs of a removed app back', (t) =>
  onStage(async (stage) => {
    await start(stage, [daily('j')]);
    await stage.client.apps.remove(app, { force: true });
    await stage.elapse(1_000);
    t.same(await stage.client.jobs.list(app).catch(() => []), []);
  }),
);

t.test('the right to work suffices, and the audit trail names the token', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const worker = new Worker({ servers: await server.invite('work:a'), logger: silentLogger, tasks: [daily('j')] });
  await worker.start().finally(() => worker.stop());
  const admin = new TaskdClient({ servers: await server.invite('admin'), logger: silentLogger });
  t.match((await admin.audit.list({ app })).entries, [{ action: 'job.create', name: 'j', who: 'work:a' }]);
  await admin.close();
});

t.test('an HTTP worker brings the schedules of its own tasks, and no other jobs', async (t) => {
  const server = await openHttpServer(t);
  const login = (fields: object) => server.ask('POST', '/apps/a/workers', { body: { processors: ['p'], ...fields } });
  await login({ jobs: { p: { processor: 'p', cron: nine, arguments: { n: 1 } } } });
  t.match(JSON.parse((await server.ask('GET', '/apps/a/jobs/p')).text), { cron: nine, arguments: { n: 1 } });
  for (const jobs of [{ j: { processor: 'p' } }, { q: { processor: 'q' } }])
    t.match(await login({ jobs }), { status: 400, text: /name of its processor/ });
  await login({ tasks: { p: {} } });
  t.match(await server.ask('GET', '/apps/a/jobs/p'), { status: 404 });
});

t.test('a paused job stays paused if its worker brings it back after a removal', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    await start(stage, [daily('j')]);
    await jobs.pause(app, 'j');
    await jobs.remove(app, 'j');
    await stage.elapse(1_000);
    t.match(await jobs.get(app, 'j'), { paused: true });
  }),
);
