import t from '../../../support/tap.js';
import { convert, sample } from './samples.js';

const quartzCron = (cron: string, zone = 'Asia/Shanghai'): object => ({ cron, zone, dialect: 'quartz' });
const iso = (ms: number): string => new Date(ms).toISOString();
const once = { attemptsMax: 1 };
const tries = (attemptsMax: number): object => ({ attemptsMax, delaysMs: [10_000] });
const missing = (report: string, lines: readonly RegExp[]): RegExp[] => lines.filter((line) => !line.test(report));

t.test('descriptions and owners are imported, and cut to their limits', async (t) => {
  const xxl = [
    { id: 1, jobDesc: '日结', author: '许\n雪里', glueType: 'BEAN', executorHandler: 'p', scheduleType: 'NONE' },
  ];
  t.same(convert('xxl-job', JSON.stringify(xxl), { app: 'a' }).labels, { 'a/日结': ['日结', '许 雪里'] });
  const power = {
    jobName: 'j',
    jobDescription: '长'.repeat(400),
    processorInfo: 'p',
    processorType: 1,
    timeExpressionType: 1,
    executeType: 1,
  };
  const { labels, report } = convert('powerjob', JSON.stringify([power]), { app: 'a' });
  t.same(labels, { 'a/j': ['长'.repeat(341), undefined] }, report);
  t.match(report, 'its description is cut to 1024 bytes');
  const job = '<job><name>j</name><description>Sums up</description><job-class>p</job-class></job>';
  const xml = `<job-scheduling-data><schedule>${job}</schedule></job-scheduling-data>`;
  t.same(convert('quartz', xml, { app: 'a' }).labels, { 'a/j': ['Sums up', undefined] });
});

t.test('a dump of XXL-JOB', async (t) => {
  const { jobs, report } = convert('xxl-job', sample('xxl-job.sql'));
  const serial = { overlap: 'queue-all', strategy: 'failover', missed: 'skip' };
  t.strictSame(jobs, {
    'orders/日结': {
      ...{ processor: 'settle', arguments: '{"path":"C:\\\\out"}\nit\'s; ok', timeoutMs: 30_000, sharedWith: ['mail'] },
      ...{ ...serial, ...tries(3), ...quartzCron('0 0 2 ? * 2-6') },
    },
    'orders/poll': {
      ...{ processor: 'poll', ...once, overlap: 'skip', strategy: 'round-robin' },
      ...{ everyMs: 30_000, start: iso(1_700_000_007_000) },
    },
    'orders/poll-2': { processor: 'poll', ...once, ...serial, ...quartzCron('0 0 * * * ?'), paused: true },
    'orders/clean': { processor: 'glue-6', ...once, ...serial, ...quartzCron('0 0 3 * * ?'), paused: true },
    'mail/receipts': {
      ...{ processor: 'send', ...once, overlap: 'cancel-previous', broadcast: true },
      after: [{ app: 'orders', job: '日结' }],
    },
    'orders/report': {
      processor: 'report',
      ...once,
      overlap: 'queue-all',
      strategy: 'consistent-hash',
      after: ['日结', 'poll'],
      afterAny: true,
    },
  });
  const lines = [/^日结: .*ops@example/m, /^poll: .*another executor is free/m, /^clean: .*GLUE_SHELL/m];
  t.same(missing(report, [...lines, /^broken REFUSED: .*25/m]), []);
  t.notMatch(report, /^(?:report|receipts): (?!its own schedule)/m);
});

t.test('serial runs of XXL-JOB may overlap on different executors', async (t) => {
  const routes = {
    LAST: { strategy: 'failover-last', overlap: 'queue-all' },
    RANDOM: { strategy: 'random', overlap: 'allow', concurrency: 16 },
    LEAST_FREQUENTLY_USED: { strategy: 'round-robin', overlap: 'allow' },
    BUSYOVER: { strategy: 'round-robin', overlap: 'allow' },
  };
  const list = Object.keys(routes).map((name, id) => ({
    ...{ id, name, glueType: 'BEAN', executorHandler: 'p', scheduleType: 'NONE', triggerStatus: 1 },
    ...{ executorRouteStrategy: name, executorBlockStrategy: name === 'BUSYOVER' ? 'COVER_EARLY' : 'SERIAL_EXECUTION' },
  }));
  const { jobs, report } = convert('xxl-job', JSON.stringify(list), { app: 'x' });
  for (const [name, settings] of Object.entries(routes)) t.has(jobs[`x/${name}`], settings);
  t.match(report, /^BUSYOVER: .*$/);
});

t.test('the JSON list of XXL-JOB 2.2 needs an app and a zone, and may be one page of several', async (t) => {
  const list = sample('xxl-job-2.2.json');
  t.throws(() => convert('xxl-job', list), /--app/);
  t.throws(() => convert('xxl-job', list, { app: 'a', zone: undefined }), /--zone/);
  const { jobs, report } = convert('xxl-job', list, { app: 'a', active: false });
  t.strictSame(jobs['a/同步'], {
    ...{ processor: 'sync', arguments: '42', overlap: 'skip', missed: 'skip', strategy: 'failover', paused: true },
    ...{ ...once, ...quartzCron('0 0/5 * * * ?') },
  });
  t.match(report, /only 1 of 12/);
});

t.test('children of XXL-JOB: circles, refused parents, own schedules; and values beyond the limits', async (t) => {
  const base = { glueType: 'BEAN', executorHandler: 'p', scheduleType: 'NONE', triggerStatus: 1 };
  const list = [
    { name: 'a', childJobId: '2' },
    { name: 'b', childJobId: '1' },
    { name: 'c', childJobId: '3, 4,5,99', executorHandler: '' },
    { name: 'd', executorFailRetryCount: 500, executorTimeout: 999_999 },
    { name: 'e', scheduleType: 'FIX_RATE', scheduleConf: '5' },
    { name: ` f\u200b\n${'长'.repeat(60)}`, scheduleType: 'CRON', scheduleConf: '0 0 0 1 1 ? 2020' },
    { name: 'g', scheduleType: 'FIX_RATE', scheduleConf: 'often' },
  ].map((job, at) => ({ id: at + 1, ...base, ...job }));
  const { jobs, report } = convert('xxl-job', JSON.stringify({ data: { data: list, total: 7 } }), { app: 'x' });
  t.same(Object.keys(jobs).sort(), ['x/d', 'x/e', 'x/e (as child)', `x/f ${'长'.repeat(32)}`]);
  t.has(jobs['x/e'], { everyMs: 5_000, missedWithinMs: 5_000, key: 'e', concurrency: 1 });
  t.has(jobs['x/e (as child)'], { after: ['c'], key: 'e', concurrency: 1 });
  const lines = [
    /^a REFUSED.*dependency cycle/m,
    /^c REFUSED.*processor/m,
    /^d: it waits for c/m,
    /^d: .*100 attempts/m,
  ];
  t.same(missing(report, [...lines, /^d: .*7 days/m, /^f .*has ended/m, /^g REFUSED.*"often"/m]), []);
});

t.test('a dump of PowerJob with workflows', async (t) => {
  const { jobs, report } = convert('powerjob', sample('powerjob.sql'));
  const step = { processor: 'com.shop.Step', ...once, overlap: 'skip' };
  t.strictSame(jobs, {
    'shop/nightly': {
      ...{ processor: 'com.shop.Nightly', arguments: "it's", overlap: 'skip', timeoutMs: 60_000, strategy: 'random' },
      ...{ ...tries(3), ...quartzCron('0 0 1 * * ?'), start: iso(4e12), end: iso(4_000_600_000_000) },
    },
    'shop/rate': {
      ...{ processor: 'com.shop.Rate', ...tries(2), overlap: 'allow', queueMax: 3, everyMs: 5_000, broadcast: true },
      ...{ tags: ['10.0.0.1:27777|gpu'], paused: true },
    },
    'shop/delay': { processor: 'com.shop.Delay', ...once, overlap: 'allow', afterEndMs: 2_000 },
    'shop/office': {
      processor: 'com.shop.Office',
      ...once,
      overlap: 'skip',
      ...quartzCron('0 0-45/15 9-16 ? * SUN,MON'),
    },
    'shop/etl.read': { ...step, arguments: 'all', ...quartzCron('0 0 4 * * ?') },
    'shop/etl.write': { ...step, arguments: 'some', after: ['etl.read'] },
  });
  const lines = [
    /^rate: .*min_cpu_cores/m,
    /^delay: .*MAP_REDUCE/m,
    /^office: .*17:00:00/m,
    /^etl.write: if it fails/m,
  ];
  t.same(missing(report, [...lines, /^choose REFUSED.*decision/m]), []);
});

t.test("a job from PowerJob's console", async (t) => {
  t.strictSame(convert('powerjob', sample('powerjob.json'), { app: 'a' }), {
    labels: { 'a/tidy': [undefined, undefined] },
    jobs: {
      'a/tidy': {
        ...{ processor: 'com.shop.Tidy', arguments: '{"days":7}', overlap: 'allow', end: iso(4e12) },
        ...{ ...once, ...quartzCron('0 30 6 ? * 2') },
      },
    },
    report: '',
  });
});

t.test('a dump of Quartz from PostgreSQL', async (t) => {
  const { jobs, report } = convert('quartz', sample('quartz.sql'));
  const invoice = { processor: 'com.acme.Invoice', ...once, key: 'invoice.day', concurrency: 1 };
  const plain = { ...once, priority: 5, overlap: 'allow' };
  t.strictSame(jobs, {
    'billing/invoice.day': {
      ...{ ...invoice, arguments: { to: '张', mode: 'full' }, priority: 5, missed: 'skip' },
      ...quartzCron('0 15 10 ? * 6L', '+08:00'),
    },
    'billing/invoice.night': {
      ...{ ...invoice, arguments: { to: '张', mode: 'a=b' }, priority: 9, missed: 'all', overlap: 'queue-all' },
      ...{ ...quartzCron('0 0 1 * * ?', 'Europe/Berlin'), paused: true },
    },
    'billing/net.ping': {
      ...{ processor: 'com.acme.Ping', ...plain, ...tries(2), paused: true },
      ...{ everyMs: 10_000, start: iso(4_000_000_020_000), end: iso(4_000_000_050_000) },
    },
    'billing/manual': { processor: 'com.acme.Manual', ...plain, paused: true },
    'billing/quarter': { processor: 'com.acme.Quarter', ...plain, ...quartzCron('20 13 7 15 2-11/3 ?', 'Asia/Tokyo') },
    'billing/desk': { processor: 'com.acme.Desk', ...plain, ...quartzCron('0 30 8-16/2 ? * MON,TUE') },
  });
  t.same(
    missing(report, [/^invoice.night: .*"holidays"/m, /^invoice.night: .*20 became 9/m, /^manual: .*job data/m]),
    [],
  );
});

t.test('an ambiguous zone of Quartz needs --zone', async (t) => {
  const dump = sample('quartz.sql').toString().replace('GMT+08:00', 'CST').replace('\tDAILY_I\t', '\tBLOB\t');
  const { report } = convert('quartz', dump, { zone: undefined });
  t.same(missing(report, [/^invoice.day REFUSED.*"CST"/m, /^desk REFUSED.*"BLOB"/m]), []);
  t.has(convert('quartz', dump).jobs['billing/invoice.day'], { zone: 'Asia/Shanghai' });
});

t.test('the XML of Quartz', async (t) => {
  const launch = '2090-01-01T00:00:00.000Z';
  t.strictSame(convert('quartz', sample('quartz.xml'), { app: 'a' }).jobs, {
    'a/digest': {
      ...{ processor: 'com.acme.Digest', arguments: { to: 'R&D 张 <all>' }, priority: 5, missed: 'skip' },
      ...{ ...once, ...quartzCron('0 0 8 ? * MON') },
    },
    'a/launch': { processor: 'com.acme.Launch', ...once, priority: 5, everyMs: 86_400_000, start: launch, end: launch },
  });
});

t.test('a child in XXL-JOB 2.0 keeps its schedule in a paused job, and a chain of children still runs', async (t) => {
  const base = { glueType: 'BEAN', executorHandler: 'p', jobCron: '0 0 2 * * ?' };
  const list = ['a', 'b', 'c'].map((jobDesc, at) => ({ ...base, id: at, jobDesc, childJobId: at < 2 ? at + 1 : '' }));
  const { jobs, report } = convert('xxl-job', JSON.stringify(list), { app: 'x' });
  t.has(jobs['x/b'], { cron: base.jobCron, paused: true });
  t.match(jobs['x/b (as child)'], { after: ['a'], paused: undefined });
  t.match(jobs['x/c (as child)'], { after: ['b', 'b (as child)'], afterAny: true, paused: undefined });
  t.match(report, /^b: .*whether it was stopped/m);
  t.notMatch(report, 'its own schedule was stopped');
});

t.test('a last fire that Quartz still owes is reported', async (t) => {
  const dueMs = Date.UTC(2030, 0) - 5_000;
  const reportOf = (state: string, misfire: number, type = 'SIMPLE'): string => {
    const dump = `INSERT INTO qrtz_job_details (job_name, job_class_name, is_nonconcurrent) VALUES ('j', 'p', '0');
      INSERT INTO qrtz_triggers (trigger_name, job_name, trigger_type, trigger_state, misfire_instr, start_time,
        next_fire_time) VALUES ('t', 'j', '${type}', '${state}', ${misfire}, ${dueMs}, ${dueMs});
      INSERT INTO qrtz_${type}_triggers (trigger_name, repeat_count, cron_expression, time_zone_id)
        VALUES ('t', 0, '55 59 23 31 12 ? 2029', 'UTC');`;
    return convert('quartz', dump, { app: 'a' }).report;
  };
  for (const report of [reportOf('WAITING', 0), reportOf('WAITING', 1), reportOf('WAITING', 1, 'CRON')]) {
    t.match(report, /^j: its fire at 2029-12-31T23:59:55\S* was still due/);
    t.notMatch(report, 'has ended');
  }
  for (const report of [reportOf('COMPLETE', 0), reportOf('WAITING', 4)]) t.match(report, /^j: its schedule has ended/);
});

t.test('a group of XXL-JOB whose addresses were entered by hand is reported', async (t) => {
  const dump = sample('xxl-job.sql')
    .toString()
    .replace('`title` varchar(12) NOT NULL,', '$&\n  `address_type` tinyint NOT NULL,')
    .replace("(1,'orders','订单'),(2,'mail','邮件')", "(1,'orders','订单',0),(2,'mail','邮件',1)");
  const { report } = convert('xxl-job', dump);
  t.match(report, /addresses of .mail. were entered by hand.*xxl\.job\.executor\.address/);
  t.notMatch(report, /addresses of .orders/);
});

t.test('the late runs of a Quartz trigger that skips misfires expire', async (t) => {
  const limitOf = (misfire: number, recovers: number): unknown => {
    const dump = `INSERT INTO qrtz_job_details (job_name, job_class_name, is_nonconcurrent, requests_recovery)
        VALUES ('j', 'p', '0', '${recovers}');
      INSERT INTO qrtz_triggers (trigger_name, job_name, trigger_type, misfire_instr) VALUES ('t', 'j', 'CRON', ${misfire});
      INSERT INTO qrtz_cron_triggers (trigger_name, cron_expression, time_zone_id) VALUES ('t', '0 * * * * ?', 'UTC');`;
    return convert('quartz', dump, { app: 'a' }).jobs['a/j']!['startWithinMs'];
  };
  t.strictSame([limitOf(2, 0), limitOf(2, 1), limitOf(1, 0)], [60_000, undefined, undefined]);
});
