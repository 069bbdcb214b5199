import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { silentLogger } from '../../../../src/base/logger.js';
import { jobPut } from '../../../../src/model/job-definition.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { planImport } from '../../../../src/programs/taskctl/import/plan.js';
import { parseJobFile } from '../../../../src/programs/taskctl/job-file.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { onStage, type Stage } from '../../../roles/scheduler/policy-world.js';
import { fakeClient, lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';
import { sample, samplePath, samples } from './samples.js';

const { files } = nodeRuntime(silentLogger);

/** Without a stage, there is no server. */
async function taskctl(
  stage: Stage | undefined,
  ...argv: string[]
): Promise<{ code: number; out: string; err: string }> {
  const ended = { code: -1, out: '', err: '' };
  ended.code = await control(['--server', 'simulated:1', 'import', ...argv], {
    ...{ files, lines, environment: {}, nowMs: stage?.now() ?? 0, onStop: () => {}, nameServers: noNameServers },
    sink: { out: (text) => void (ended.out += text), err: (text) => void (ended.err += text) },
    async connect() {
      const { jobs, apps } = stage!.client;
      return { ...fakeClient([]), jobs, apps, close: async () => {} };
    },
  });
  return ended;
}

const xxl = ['xxl-job', samplePath('xxl-job.sql'), '--zone', 'Asia/Shanghai'];

t.test('--dry-run needs no server, prints a job file, and lists what is not imported', async (t) => {
  const { code, out, err } = await taskctl(undefined, ...xxl, '--dry-run');
  t.equal(code, 1);
  t.has(JSON.parse(out)[0], { app: 'orders', name: '日结', attemptsMax: 3, paused: true });
  t.match(err, /NOT IMPORTED: orders\/broken \(job 7\): .* Remedy: /);
  t.match(err, /6 of 7 jobs can be imported: 6 paused/);
  t.match(await taskctl(undefined, ...xxl.slice(0, 2)), { code: 2, err: /--zone/ });
  t.match(await taskctl(undefined, ...xxl.slice(0, 3), 'CST'), { code: 2, err: /abbreviation/ });
});

t.test('the job file of --dry-run has the same jobs as the import', async (t) => {
  for (const [system, name] of samples) {
    const { out } = await taskctl(undefined, system, samplePath(name), '--zone', 'UTC', '--app', 'a', '--dry-run');
    const { drafts } = planImport(system, [{ name, bytes: sample(name) }], {
      file: name,
      zone: 'UTC',
      app: 'a',
      nowMs: 0,
    });
    const planned = drafts.filter(({ refusal }) => refusal === undefined);
    const [read, expected] = [parseJobFile(out, name), planned].map((all) =>
      all.map((each) => jobPut(0, each.name, each.job)),
    );
    t.same(read, expected, name);
  }
});

t.test('jobs are created paused, and are changed only with --replace', (t) =>
  onStage(async (stage) => {
    const running = async (): Promise<string[]> =>
      (await stage.client.jobs.list('orders')).filter(({ paused }) => !paused).map(({ name }) => name);
    t.match(await taskctl(stage, ...xxl), { code: 1, out: /mail +receipts/, err: /6 of 7 jobs imported/ });
    t.same(await running(), []);
    t.match((await taskctl(stage, ...xxl, '--active')).err, /exists already.*0 of 7/s);
    t.same(await running(), []);
    await stage.client.jobs.pause('orders', '日结');
    await stage.client.jobs.update('orders', 'poll', { labels: { tenant: 'acme' } });
    await taskctl(stage, ...xxl, '--active', '--replace');
    t.has(await stage.client.jobs.get('orders', 'poll'), { labels: { tenant: 'acme' } });
    t.same(await running(), ['poll', 'report', '日结']);
    t.has(await stage.client.jobs.get('orders', '日结'), { externalId: '1' });
    t.has(await stage.client.jobs.get('orders', 'report'), { afterAny: true });
    const calls: unknown[] = [];
    await stage.worker({ settle: async (text) => void calls.push(text) }, { app: 'orders' });
    await stage.worker({ send: async () => void calls.push('child') }, { app: 'mail' });
    await stage.client.jobs.run('orders', '日结');
    await stage.elapse(5_000);
    t.same(calls, ['{"path":"C:\\\\out"}\nit\'s; ok', 'child']);
  }),
);

t.test('the scheduler accepts each job that --dry-run accepts', (t) =>
  onStage(async (stage) => {
    for (const [system, name] of samples) {
      const flags = [system, samplePath(name), '--zone', '+08:00', '--app', name, '--active', '--json'];
      const planned = await taskctl(stage, ...flags, '--dry-run');
      const { out, code } = await taskctl(stage, ...flags);
      const { jobs, notImported } = JSON.parse(out);
      t.same([jobs.length, code], [JSON.parse(planned.out).length, notImported.length === 0 ? 0 : 1], name);
    }
  }),
);

t.test('a trigger of Quartz with a repeat count fires as often as it would there', async (t) => {
  const file = join(t.testdir(), 'jobs.xml');
  await onStage(async (stage) => {
    const start = `<start-time>${new Date(stage.now() + 10_000).toISOString()}</start-time>`;
    const job = (count: number): string =>
      `<job><name>j${count}</name><job-class>p</job-class></job><trigger><simple><job-name>j${count}</job-name>${start}
      <repeat-count>${count}</repeat-count><repeat-interval>1000</repeat-interval></simple></trigger>`;
    writeFileSync(file, `<job-scheduling-data><schedule>${job(0)}${job(2)}</schedule></job-scheduling-data>`);
    await stage.worker({ p: async () => {} });
    t.equal((await taskctl(stage, 'quartz', file, '--app', 'a', '--active')).code, 0);
    await stage.elapse(20_000);
    t.match(await stage.client.jobs.list('a'), [
      { fires: 1, nextFireMs: undefined },
      { fires: 3, nextFireMs: undefined },
    ]);
  });
});

t.test('several JSON files are imported as one list', async (t) => {
  const job = { jobDesc: 'a', glueType: 'BEAN', executorHandler: 'p', scheduleType: 'NONE', triggerStatus: 1 };
  const page = (id: number): string => JSON.stringify({ recordsFiltered: 2, data: [{ ...job, id, childJobId: '2' }] });
  const script = (jobName: string, id: number | null = null): string =>
    JSON.stringify({ id, jobName, processorType: 'SHELL', processorInfo: jobName, timeExpressionType: 'API' });
  const folder = t.testdir({
    1: page(1),
    2: page(2),
    copy: page(2),
    a: script('a'),
    b: script('b'),
    c: script('c', 1),
  });
  const load = (system: string, ...names: string[]) =>
    taskctl(undefined, system, ...names.map((name) => resolve(folder, name)), '--app', 'x', '--dry-run');
  t.match((await load('xxl-job', '1')).err, /only 1 of 2 jobs.*in one call/);
  const { out, err } = await load('xxl-job', '1', '2');
  t.match(JSON.parse(out || '[]'), [{ name: 'a' }, { name: 'a-2', after: ['a'] }]);
  t.notMatch(err, 'WARNING');
  t.match(await load('xxl-job', '2', 'copy'), { code: 2, err: /two rows with the id 2/ });
  t.match(await load('xxl-job', '1', samplePath('xxl-job.sql')), { code: 2, err: /xxl-job\.sql is SQL/ });
  t.match(await load('powerjob', 'a', 'a'), { code: 2, err: /given twice/ });

  const processors = async (...names: string[]): Promise<string[]> =>
    JSON.parse((await load('powerjob', ...names)).out || '[]').map((each: { processor: string }) => each.processor);
  const separate = [...(await processors('a')), ...(await processors('b')), 'script-1'];
  t.equal(new Set(separate).size, 3, 'each script has its own processor');
  t.same(await processors('a', 'b', 'c'), separate);
});

/** A list of XXL-JOB's jobs, with the default settings where `jobs` has none. */
function xxlList(...jobs: object[]): string {
  const work = { glueType: 'BEAN', executorHandler: 'p', executorRouteStrategy: 'FIRST' };
  const schedule = { scheduleType: 'CRON', scheduleConf: '0 0 2 * * ?', triggerStatus: 1 };
  return JSON.stringify(jobs.map((job, id) => ({ id, name: `j${id}`, ...work, ...schedule, ...job })));
}
const inApp = ['--app', 'a', '--zone', 'UTC', '--active'];
const sharded = { executorRouteStrategy: 'SHARDING_BROADCAST' };
const eachSecond = { scheduleConf: '* * * * * ?' };

t.test('the report names what each setting of XXL-JOB does differently', async (t) => {
  const file = join(t.testdir(), 'jobs.json');
  const report = async (jobs: object[], ...flags: string[]): Promise<string> => {
    writeFileSync(file, xxlList(...jobs));
    return (await taskctl(undefined, 'xxl-job', file, ...inApp, '--dry-run', ...flags)).err;
  };
  const discard = { executorBlockStrategy: 'DISCARD_LATER' };
  const plain = await report([{}]);
  t.match(plain, /DIFFERS: a\/j0 .*no executor.*up to 1,000 runs.*--start-within/);
  t.match(plain, 'more than 5 s late');
  t.notMatch(await report([eachSecond]), 'more than 5 s late');
  const cases: [RegExp, ...object[]][] = [
    [/one run waits/, discard],
    [/retried a fire that/, { ...discard, executorFailRetryCount: 1 }],
    [/all executors were busy/, { executorRouteStrategy: 'BUSYOVER' }],
    [/another one than before/, { executorRouteStrategy: 'CONSISTENT_HASH' }],
    [/stuck shard stops/, sharded],
    [/skipped on all executors/, { ...sharded, ...discard }],
    [/its own child/, { childJobId: '0' }],
    [/parent succeeds while/, { childJobId: '1' }, { ...discard, scheduleType: 'NONE' }],
    [/one run or shard at a time/, { childJobId: '1' }, sharded],
  ];
  for (const [line, ...jobs] of cases)
    t.same([line.test(await report(jobs)), line.test(plain)], [true, false], `${line}`);
  t.notMatch(plain, 'clocks change');
  t.match(
    (await taskctl(undefined, 'xxl-job', file, '--app', 'a', '--zone', 'America/New_York', '--dry-run')).err,
    'clocks change',
  );

  const many = Array.from({ length: 500 }, (_, at) => ({ alarmEmail: at % 20 === 0 ? 'ops@example.com' : '' }));
  const long = await report(many);
  t.match(long, /DIFFERS: 25 jobs: failures are not mailed.*\n.*a\/j0 /);
  t.match(long, 'a/j480 ');
  t.ok(long.length < 4_000, 'equal findings are printed once');
  t.match(await report(many, '--json'), /a\/j499 .*no executor/);
});

t.test('the reports for PowerJob and Quartz say what happens without a worker', async (t) => {
  for (const system of ['powerjob', 'quartz']) {
    const { err } = await taskctl(undefined, system, samplePath(`${system}.sql`), ...inApp, '--dry-run');
    t.match(err, /DIFFERS.*runs wait for a worker/, system);
  }
});

t.test("a stuck shard doesn't hold up the next fires on other executors", async (t) => {
  const file = join(t.testdir({ jobs: xxlList({ ...sharded, ...eachSecond }) }), 'jobs');
  await onStage(async (stage) => {
    const calls = { stuck: 0, healthy: 0 };
    let release = (): void => {};
    const released = new Promise<void>((resolve) => (release = resolve));
    const hang = (): Promise<void> => {
      calls.stuck++;
      return released;
    };
    await stage.worker({ p: hang }, { slots: 64 });
    await stage.worker({ p: async () => void calls.healthy++ });
    await taskctl(stage, 'xxl-job', file, ...inApp);
    await stage.elapse(60_000);
    t.ok(calls.healthy >= 55, `${calls.healthy} shards`);
    release();
    await stage.elapse(2_000);
    t.ok(calls.healthy >= 60, 'no fire is lost');
  });
});
