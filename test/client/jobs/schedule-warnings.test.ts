/** Schedules that may not mean what their authors meant. */
import { ErrorCode } from '../../../src/base/errors.js';
import { scheduleWarning } from '../../../src/model/schedule-warning.js';
import { inChinese } from '../../../src/text/chinese-messages.js';
import { ambiguity } from '../../../src/timer/cron-warnings.js';
import { task, Worker } from '../../../src/worker/worker.js';
import { address, onStage } from '../../roles/scheduler/policy-world.js';
import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const cron = '0 0 9 1-7 * MON';
const either = /cron "0 0 9 1-7 \* MON": .* either day field.* Spring .* both; name the dialect/;
const refused = { code: ErrorCode.INVALID, message: either };
const weekdays = { cron: '0 9 * * 1-5', onlyWorkdays: true, calendars: ['cn'] };
const weekend = /never fires on a working weekend/;

t.test('an expression needs a dialect only if Spring reads it differently', async (t) => {
  for (const [expression, cause] of [
    [cron, either],
    ['0 0 0 13 * 5', /either/],
    ['0 0 9 1-7 * 1-7', /either/],
    ['0 0 9 L * MON-FRI', /either/],
    ['0 0 9 * * */2', /"\*\/2" is SUN,TUE,THU,SAT in crontab, but SUN,MON,WED,FRI in Spring/],
    ['0 0 9 ? * */3', /is SUN,WED,SAT in crontab, but SUN,MON,THU in Spring/],
  ] as const) {
    const found = ambiguity(expression);
    t.match(found, cause, expression);
    t.notMatch(inChinese(found) ?? found, /name the dialect/, 'the console can translate it');
  }
  for (const expression of [
    ...['', '@weekly', '30 4 1,15 * 5', '0 0 * * */2', '0 0 9 1-7 * MON 2040', '0 0 22-2 1 * MON', 'no expression'],
    ...['0 0 9 * * 1-5', '0 0 9 ? * MON-FRI', '0 0/5 * * * ?', '0 0 9 */2 * FRI', '0 0 9 1 * *', '0 0 9 * * 0,7'],
    ...['0 0 9 * * SAT-SUN', '0 0 9 * * SUN-THU', '0 0 9 * * 1-5/2', '0 0 9 ? * FRI#2', '0 0 9 1-31 * 0-6'],
  ]) {
    t.equal(ambiguity(expression), '', expression);
  }
});

t.test('a job for working days gets a warning if its expression leaves out the working weekends', async (t) => {
  const job = { onlyWorkdays: true, calendars: ['cn'] };
  const warning = scheduleWarning({ ...job, cron: '0 9 * * 1-5' });
  t.match(warning, weekend);
  t.notMatch(inChinese(warning) ?? warning, /weekend/);
  t.equal(scheduleWarning({ ...job, cron: '0 0 9 ? * 2-6', dialect: 'quartz' }).includes('weekend'), true);
  for (const cron of ['0 9 * * *', '0 9 * * MON', '0 9 LW * *']) t.equal(scheduleWarning({ ...job, cron }), '', cron);
  t.equal(scheduleWarning({ cron: '0 9 * * 1-5', calendars: ['cn'] }), '');
});

t.test('a put and an update are refused without a dialect, unless the job has the expression', (t) =>
  onStage(async ({ client: { jobs } }) => {
    await t.rejects(jobs.put('a', 'j', { processor: 'p', cron }), refused);
    await t.rejects(jobs.get('a', 'j'), { code: ErrorCode.NOT_FOUND });
    await jobs.put('a', 'j', { processor: 'p', cron: '@daily' });
    await t.rejects(jobs.update('a', 'j', { cron }), refused);
    await jobs.update('a', 'j', { cron, dialect: 'cron' });
    const { version } = await jobs.put('a', 'j', { processor: 'p', cron, zone: 'Asia/Tokyo' });
    t.has(await jobs.update('a', 'j', { priority: 1 }), { cron, dialect: 'cron', warning: '' });
    await t.rejects(jobs.update('a', 'j', { cron: '0 0 9 1-7 * TUE' }), { message: /name the dialect/ });

    await jobs.update('a', 'j', { dialect: 'spring' });
    t.has(await jobs.update('a', 'j', { cron: '0 0 9 1-7 * TUE' }), { dialect: 'spring' });
    t.has(await jobs.update('a', 'j', { cron }), { dialect: 'spring' });
    await t.rejects(jobs.put('a', 'j', { processor: 'p', cron }), refused, 'it would get other fires');
    await t.rejects(jobs.update('a', 'j', { dialect: null }), refused);

    await jobs.remove('a', 'j');
    t.has(await jobs.restore('a', 'j', version), { cron, dialect: 'cron' });
  }),
);

t.test('a sync and a job set are refused as a whole, and leave a job that has the expression as it is', (t) =>
  onStage(async ({ client: { jobs }, runtime }) => {
    const daily = task({ app: 'a', name: 'daily', cron: '@daily', run() {} });
    const tasks = [daily, task({ app: 'a', name: 'monthly', cron, run() {} })];
    const start = (given: typeof tasks) =>
      new Worker({ servers: [address], runtime, tasks: given, jobSet: 'web' }).start();
    await t.rejects(jobs.sync('a', tasks), refused);
    await t.rejects(start(tasks), refused);
    t.same(await jobs.list('a'), []);

    await start([daily, task({ app: 'a', name: 'monthly', cron, dialect: 'cron', run() {} })]);
    const { version } = await jobs.get('a', 'monthly');
    await start(tasks);
    t.same((await jobs.sync('a', tasks, { set: 'web' })).unchanged, ['daily', 'monthly']);
    t.equal((await jobs.get('a', 'monthly')).version, version);
  }),
);

t.test('the library warns at a put, at a change, at a sync, and at the start of a worker', (t) =>
  onStage(async ({ client: { jobs, calendars }, runtime, logged }) => {
    await calendars.put('a', 'cn', ['2040-01-02']);
    t.match((await jobs.put('a', 'j', { processor: 'p', ...weekdays })).warning, weekend);
    t.match((await jobs.update('a', 'j', { priority: 1 })).warning, weekend);
    const tasks = [task({ app: 'a', name: 'daily', ...weekdays, run() {} })];
    t.match((await jobs.sync('a', tasks)).warnings, [/^job daily: cron .* weekend/]);
    await new Worker({ servers: [address], runtime, tasks, jobSet: 'web' }).start();
    t.equal(logged().filter((line) => weekend.test(line)).length, 4);
  }),
);

t.test('the HTTP API refuses and warns as the library does', async (t) => {
  const { ask } = await openHttpServer(t);
  const askAll = async (body: object) => [
    await ask('PUT', '/apps/a/jobs/j', { body: { processor: 'p', ...body } }),
    await ask('PATCH', '/apps/a/jobs/j', { body }),
    await ask('PUT', '/apps/a/jobs', { body: { jobs: { k: { processor: 'p', ...body } } } }),
    await ask('POST', '/apps/a/workers', {
      body: { processors: ['p'], jobSet: 'web', jobs: { l: { processor: 'p', ...body } } },
    }),
  ];
  await ask('PUT', '/apps/a/calendars/cn', { body: { days: ['2040-01-02'] } });
  for (const { body } of await askAll(weekdays)) t.match(body.warning ?? body.warnings[0], weekend);
  const preview = `/fires?cron=${encodeURIComponent(cron)}`;
  for (const { status, body } of [...(await askAll({ cron })), await ask('GET', preview)]) {
    t.equal(status, 400);
    t.match(body.error.message, either);
  }
  t.same(
    (await askAll({ cron, dialect: 'cron' })).map(({ status }) => status),
    [200, 200, 200, 201],
  );
  t.same(Object.keys((await ask('GET', `${preview}&dialect=spring`)).body), ['fires']);
});
