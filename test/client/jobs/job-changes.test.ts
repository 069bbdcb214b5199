import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { type FakeNetwork, open } from './fake-network.js';

const stored: taskd.JobView.$Properties = {
  app: 'shop',
  name: 'nightly',
  version: 12,
  processor: 'build',
  arguments: Buffer.from('{ "spaced": 1 }'),
  cron: '0 3 * * *',
  zone: 'Europe/Rome',
  retry: { attemptsMax: 3, delaysMs: [1, 2] },
  timeoutMs: 50,
  priority: 4,
  paused: true,
};

/**
 * A client of an app with one job. `conflicts` is the number of updates that fail with CONFLICT before one succeeds.
 */
function openJob(
  view: taskd.JobView.$Properties = {},
  conflicts = 0,
): { client: TaskdClient; network: FakeNetwork; puts: () => taskd.JobPut[] } {
  let version = 12;
  const { client, network } = open({
    'scheduler.getJob': ({ decided }: taskd.GetJobRequest) => {
      if (decided != null && conflicts-- > 0) {
        version++;
        throw new TaskdError(ErrorCode.CONFLICT, 'another version');
      }
      return { job: { ...stored, ...view, version } };
    },
  });
  const puts = (): taskd.JobPut[] =>
    network.sent
      .filter(({ record }) => record.type === taskd.RecordType.JOB_PUT)
      .map(({ record }) => taskd.JobPut.decode(record.value!));
  return { client, network, puts };
}

t.test('update changes the given settings and keeps the others', async (t) => {
  const { client, network, puts } = openJob({ dialect: taskd.CronDialect.CRON_DIALECT_FORMAT_1 });
  const job = await client.jobs.update('shop', 'nightly', { cron: '0 4 * * *', timeoutMs: null });
  t.equal(job.dialect, 'format-1');
  const [put] = puts();
  t.match(put, {
    ...{ appId: 7, name: 'nightly', processor: 'build', cron: '0 4 * * *', zone: 'Europe/Rome', timeoutMs: 0 },
    ...{ retry: { attemptsMax: 3, delaysMs: [1, 2] }, priority: 4, paused: true, expectedVersion: 12 },
    dialect: taskd.CronDialect.CRON_DIALECT_CRON,
  });
  t.equal(Buffer.from(put!.arguments).toString(), '{ "spaced": 1 }', 'byte for byte');
  await client.jobs.update('shop', 'nightly', { retry: null, zone: null, arguments: null, processor: 'other' });
  t.match(puts()[1], { processor: 'other', zone: '', retry: null });
  t.strictSame([...puts()[1]!.arguments], []);
  t.equal(network.sent.length, 2);
  await client.jobs.update('shop', 'nightly', { retry: { delaysMs: [5] } });
  t.has(puts()[2]!.retry, { attemptsMax: 3, delaysMs: [5] }, 'the other part of retry stays');
  await client.jobs.update('shop', 'nightly', { retry: { attemptsMax: null } });
  t.same([puts()[3]!.retry!.attemptsMax, puts()[3]!.retry!.delaysMs], [0, [1, 2]]);
});

t.test('a job with the dialect quartz keeps it', async (t) => {
  const quartz = { dialect: taskd.CronDialect.CRON_DIALECT_QUARTZ };
  const { client, puts } = openJob(quartz);
  await client.jobs.update('shop', 'nightly', { priority: 1 });
  t.match(puts(), [quartz]);
});

t.test('update repeats after a conflict with another client, a limited number of times', async (t) => {
  const { client, puts } = openJob({}, 2);
  t.equal((await client.jobs.update('shop', 'nightly', { priority: 1 })).version, 14);
  t.same(
    puts().map((put) => put.expectedVersion),
    [12, 13, 14],
  );
  const busy = openJob({}, 1_000);
  await t.rejects(busy.client.jobs.update('shop', 'nightly', { priority: 1 }), { code: ErrorCode.CONFLICT });
  t.equal(busy.puts().length, 10);
  const exact = openJob({}, 1);
  const change = { priority: 1, expectedVersion: 12 };
  await t.rejects(exact.client.jobs.update('shop', 'nightly', change), { message: /version 13, not 12/ });
  t.equal(exact.puts().length, 1);
});

t.test('update pauses a job with a separate record, after the other changes', async (t) => {
  const { client, network } = openJob();
  const types = (): number[] => network.sent.splice(0).map(({ record }) => record.type!);
  await client.jobs.update('shop', 'nightly', { paused: true });
  t.same(types(), [taskd.RecordType.JOB_PAUSE]);
  await client.jobs.update('shop', 'nightly', { paused: false, priority: 2 });
  t.same(types(), [taskd.RecordType.JOB_PUT, taskd.RecordType.JOB_RESUME]);
  await client.jobs.update('shop', 'nightly', {});
  t.same(types(), []);
  await t.rejects(client.jobs.update('shop', 'nightly', { timezone: 'UTC' } as never), {
    message: /did you mean zone/,
  });
});

t.test('jobs.run runs a job immediately', async (t) => {
  const { client, network } = openJob();
  let answer: () => unknown = () => ({ run: { shard: 3, run: 40, state: taskd.RunState.READY } });
  network.handlers['scheduler.getRun'] = () => answer();
  t.same(await client.jobs.run('shop', 'nightly'), { id: '3:40' });
  await client.jobs.run('shop', 'nightly', { arguments: { full: true } });
  const [first, second] = network.sent.map(({ record }) => taskd.JobRun.decode(record.value!));
  t.match(first, { appId: 7, name: 'nightly' });
  t.equal(first!.arguments ?? undefined, undefined, 'the job keeps its arguments');
  t.equal(Buffer.from(second!.arguments!).toString(), '{"full":true}');
  t.match(network.asked.at(-1)!.request, { run: 41, atLeast: 41 });
  answer = () => ({ run: { shard: 3, run: 42, state: taskd.RunState.REFUSED, error: 'one run waits already' } });
  await t.rejects(client.jobs.run('shop', 'nightly'), { code: ErrorCode.CONFLICT, message: 'one run waits already' });
  answer = () => {
    throw new TaskdError(ErrorCode.NOT_FOUND, 'no such run');
  };
  await t.rejects(client.jobs.run('shop', 'nightly'), { code: ErrorCode.NOT_FOUND, message: /no job nightly/ });
});

t.test('runs that timed out are dead letters too', async (t) => {
  const { client, network } = open({
    'scheduler.listRuns': () => ({ runs: [{ shard: 3, run: 8, state: taskd.RunState.TIMED_OUT }] }),
    'scheduler.getRun': ({ shard, run }: taskd.GetRunRequest) => ({
      run: { shard, run, app: 'shop', state: taskd.RunState.TIMED_OUT },
    }),
  });
  t.match(await client.dead.list('shop'), [{ id: '3:8', state: 'TIMED_OUT' }]);
  t.match(network.asked.at(-1)!.request, { states: [taskd.RunState.DEAD, taskd.RunState.TIMED_OUT] });
  t.same(await client.dead.replay('3:8'), { id: '3:40' });
});

t.test('listed jobs include their arguments', async (t) => {
  const { client, network } = open({ 'scheduler.listJobs': () => ({ jobs: [{ ...stored, problem: 'bad zone' }] }) });
  const [job] = await client.jobs.list('shop');
  t.match(job, { problem: 'bad zone', warning: '', dialect: 'format-1' });
  t.equal(Buffer.from(job!.arguments).toString(), '{ "spaced": 1 }');
  t.match(network.asked.at(-1)!.request, { withArguments: true });
});

t.test('update keeps the dialect format-1 unless the schedule changes', async (t) => {
  const { CRON_DIALECT_FORMAT_1: old, CRON_DIALECT_CRON: current } = taskd.CronDialect;
  const { client, puts } = openJob({ dialect: old });
  for (const change of [{ priority: 1 }, { zone: 'Europe/Rome' }, { zone: null }, { dialect: 'cron' }] as const) {
    await client.jobs.update('shop', 'nightly', change);
  }
  t.same(
    puts().map(({ dialect }) => dialect),
    [old, old, current, current],
  );
  await t.rejects(client.jobs.update('shop', 'nightly', { processor: 'odd ' }), { code: ErrorCode.INVALID });
});
