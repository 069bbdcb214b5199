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
    await taskctl(stage, ...xxl, '--active', '--replace');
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
  t.match(await load('xxl-job', '1', samplePath('xxl-job.sql')), { code: 2, err: /xxl-job\.sql is not JSON/ });
  t.match(await load('powerjob', 'a', 'a'), { code: 2, err: /given twice/ });

  const processors = async (...names: string[]): Promise<string[]> =>
    JSON.parse((await load('powerjob', ...names)).out || '[]').map((each: { processor: string }) => each.processor);
  const separate = [...(await processors('a')), ...(await processors('b')), 'script-1'];
  t.equal(new Set(separate).size, 3, 'each script has its own processor');
  t.same(await processors('a', 'b', 'c'), separate);
});
