import { z } from 'zod';
import { silentLogger } from '../../src/base/logger.js';
import { ErrorCode, TaskdClient } from '../../src/client/client.js';
import { absenceMs } from '../../src/roles/scheduler/core/tables/tasks/ranks.js';
import { type DeclaredTask, task, Worker } from '../../src/worker/worker.js';
import { address, onStage, type Stage } from '../roles/scheduler/policy-world.js';
import { openHttpServer } from '../support/http-server.js';
import t from '../support/tap.js';

const app = 'a';
const daily = (name: string, options: object = {}) =>
  task({ app, name, cron: '0 9 * * *', run: (args: unknown) => args, ...options });

async function start({ runtime }: Stage, tasks: DeclaredTask[], jobSet = 'web'): Promise<Worker> {
  const worker = new Worker({ servers: [address], runtime, tasks, jobSet });
  await worker.start();
  return worker;
}

const namesIn = async ({ client }: Stage): Promise<string[]> => (await client.jobs.list(app)).map(({ name }) => name);

t.test('an old process is known although its codec encodes the arguments anew each time', (t) =>
  onStage(async ({ runtime, client }) => {
    let salt = 0;
    const codec = {
      encode: (value: unknown) => Buffer.from(JSON.stringify([salt++, value])),
      decode: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString())[1],
    };
    for (const kind of ['old', 'new', 'old']) {
      const tasks = [daily('report', { arguments: { kind } })];
      await new Worker({ servers: [address], runtime, tasks, jobSet: 'web', codec }).start();
    }
    t.same(codec.decode((await client.jobs.get(app, 'report')).arguments), { kind: 'new' });
  }),
);

t.test('the newest release holds when it has started, and a rollback needs no command', (t) =>
  onStage(async (stage) => {
    const { jobs, audit } = stage.client;
    const first = [daily('same'), daily('poll'), daily('old'), task({ app, name: 'plain', run() {} })];
    await start(stage, first);
    t.same(await namesIn(stage), ['old', 'poll', 'same']);
    const same = await jobs.get(app, 'same');
    const second = await start(stage, [daily('same'), daily('poll', { cron: '0 4 * * *' }), daily('new')]);
    await start(stage, first);
    await stage.outage(1_000);
    await stage.elapse(2 * absenceMs);
    t.same(await namesIn(stage), ['new', 'old', 'poll', 'same']);
    t.match(await jobs.get(app, 'poll'), { cron: '0 4 * * *', set: 'web' });
    t.same(
      (await audit.list({ app, limit: 2 })).entries.map(({ action, name, via }) => [action, name, via]),
      [
        ['job.change', 'poll', second.workerId],
        ['job.create', 'new', second.workerId],
      ],
    );
    await second.drain();
    await stage.elapse(100);
    t.same(await namesIn(stage), ['old', 'poll', 'same']);
    t.match(await jobs.get(app, 'same'), { version: same.version, nextFireMs: same.nextFireMs });
  }),
);

t.test('a job that leaves its set stops firing, and its waiting run still gets its arguments', (t) =>
  onStage(async (stage) => {
    const { jobs, runs, apps } = stage.client;
    const seen: unknown[] = [];
    const run = (args: unknown) => void seen.push(args);
    const old = await start(stage, [task({ app, name: 'tick', everyMs: 5_000, arguments: { n: 1 }, run })]);
    await apps.pause(app);
    await stage.elapse(5_000);
    await old.drain();
    await start(stage, [task({ app, name: 'tick', run })]);
    await t.rejects(jobs.run(app, 'tick'), { code: ErrorCode.NOT_FOUND });
    await stage.outage(1_000);
    await apps.resume(app);
    await stage.elapse(60_000);
    t.same(seen, [{ n: 1 }]);
    t.match(await runs.list(app), [{ job: 'tick', state: 'SUCCEEDED' }]);
  }),
);

t.test('a bad set stops the start with the name of the task, and declares nothing', (t) =>
  onStage(async (stage) => {
    await start(stage, [daily('old')]);
    const refuses = (bad: DeclaredTask[], message: RegExp, code: number = ErrorCode.INVALID) =>
      t.rejects(start(stage, [daily('fine'), ...bad]), { code, message });
    const after = (name: string, other: string) => daily(name, { cron: undefined, after: [other] });
    await refuses([daily('x', { cron: '0 25 * * *' })], /^job x: .*25/);
    await refuses([daily('x', { zone: 'Europe/Berln' })], /^job x: .*Berlin/);
    await refuses([daily('x', { calendars: ['holidays'] })], /^job x: .*no calendar holidays/);
    await refuses([daily('x', { uses: { gpu: 1 } })], /^job x: .*gpu/);
    await refuses([after('x', 'y'), after('y', 'x')], /^job x: .*cycle: x after y after x/);
    await refuses([daily('x', { schema: z.object({ to: z.string() }), arguments: {} })], /"x".*its schedule/);
    await refuses([daily('x', { arguments: 'x'.repeat(70_000) })], /^job x: its arguments/, ErrorCode.TOO_LARGE);
    const large = [...'vwxyz'].map((name) => daily(name, { arguments: name.repeat(name === 'x' ? 60_000 : 55_000) }));
    await refuses(large, /its largest is x/, ErrorCode.TOO_LARGE);
    t.same(await namesIn(stage), ['old']);
    t.same(
      stage
        .shardSet()
        .drivers.flatMap(({ core }) => [...core.tasks.appIds()].flatMap((id) => [...core.tasks.ofApp(id).keys()])),
      ['old'],
    );
    t.throws(() => new Worker({ app, processors: { p() {} }, jobSet: 'web' } as never), /give the option tasks/);
    t.throws(() => new Worker({ tasks: [daily('x')], jobSet: '' }), /jobSet is not specified/);

    await start(stage, [after('x', 'y'), daily('y')]);
    await start(stage, [daily('x'), after('y', 'x')]);
    t.match(await stage.client.jobs.get(app, 'x'), { cron: '0 9 * * *' }, 'a release can reverse a dependency');
  }),
);

t.test('a program moves from jobs.sync to jobSet, and back', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const tasks = [daily('j', { retry: { attemptsMax: 3 }, description: 'Sums' }), daily('k')];
    await jobs.sync(app, tasks);
    await jobs.sync(app, [daily('stale')], { set: 'web' });
    const { version } = await jobs.get(app, 'j');
    const old = await start(stage, tasks);
    t.same([await namesIn(stage), (await jobs.get(app, 'j')).version], [['j', 'k'], version]);
    t.match(await jobs.sync(app, tasks), { unchanged: ['j', 'k'] });
    await start(stage, tasks.slice(0, 1));
    await old.drain();
    await stage.elapse(100);
    t.same(await namesIn(stage), ['j']);
  }),
);

t.test('a start of the current release undoes changes by hand, and a reconnection does not', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    const tasks = [daily('j'), daily('k')];
    await start(stage, tasks);
    await jobs.update(app, 'j', { cron: '0 1 * * *', paused: true });
    await jobs.remove(app, 'k');
    await stage.outage(1_000);
    await stage.elapse(2 * absenceMs);
    t.match(await jobs.list(app), [{ cron: '0 1 * * *' }]);
    await start(stage, tasks);
    t.match(await jobs.list(app), [{ cron: '0 9 * * *', paused: true }, { name: 'k' }]);
  }),
);

t.test('a job set needs the right to manage its app, and the audit trail names the token', async (t) => {
  const server = await openHttpServer(t, { isProtected: true });
  const startWith = async (...rights: string[]): Promise<void> => {
    const servers = await server.invite(...rights);
    const worker = new Worker({ servers, logger: silentLogger, tasks: [daily('j')], jobSet: 'web' });
    await worker.start().finally(() => worker.stop());
  };
  await t.rejects(startWith('work:a'), { code: ErrorCode.FORBIDDEN, message: /the worker's jobSet .*manage:a/ });
  await t.rejects(startWith('work:a', 'manage:b'), { code: ErrorCode.FORBIDDEN, message: /manage:a/ });
  await startWith('work:a', 'manage:a');

  const client = new TaskdClient({ servers: await server.invite('manage:a'), logger: silentLogger });
  const submitter = new TaskdClient({ servers: await server.invite('submit:a'), logger: silentLogger });
  await t.rejects(submitter.jobs.sync(app, [daily('k')]), { code: ErrorCode.FORBIDDEN });
  await client.jobs.sync(app, [daily('k')]);
  const admin = new TaskdClient({ servers: await server.invite('admin'), logger: silentLogger });
  const { entries } = await admin.audit.list({ app });
  t.same(
    entries.map(({ name, who }) => [name, who]),
    [
      ['k', 'manage:a'],
      ['j', 'work:a manage:a'],
    ],
  );
  await Promise.all([client, submitter, admin].map((each) => each.close()));
});

t.test('an HTTP worker brings its jobs', async (t) => {
  const server = await openHttpServer(t);
  const body = { processors: ['p'], jobSet: 'web', jobs: { j: { processor: 'p', cron: '0 9 * * *' } } };
  await server.ask('POST', '/apps/a/workers', { body });
  t.match((await server.ask('GET', '/apps/a/jobs/j')).text, /"set": ?"web"/);
});

t.test('a job that has left its set can be erased like a removed one', (t) =>
  onStage(async (stage) => {
    const { runs, audit } = stage.client;
    const old = await start(stage, [daily('j', { arguments: 'secret', labels: { tenant: 'acme' } })]);
    await old.drain();
    await start(stage, [daily('k')]);
    await runs.erasing((eraser) => eraser.eraseRemovedJobs(app, { labels: [{ name: 'tenant', value: 'acme' }] }));
    t.notMatch(JSON.stringify(await audit.list({ app })), /secret|acme/);
    const saved = stage.shardSet().drivers.flatMap(({ core }) => core.checkpoints.save());
    t.notMatch(Buffer.concat(saved).toString('latin1'), /secret/);
  }),
);
