/** Dumps in several files, scripts of SQL Server, and the XML of Quartz 1. */
import t from '../../../support/tap.js';
import { convert, sample, tablesOf } from './samples.js';

const options = { app: 'a' };

/** The parts in several orders. Their names sort as they are given. */
function orders(parts: readonly string[]): string[][] {
  const turned = parts.map((_, at) => [...parts.slice(at), ...parts.slice(0, at)]);
  return [...turned, ...turned.map((each) => [...each].reverse())];
}

t.test('a dump with a file for each table, or for its structure, is read in any order', async (t) => {
  for (const [system, name, boundary] of [
    ['xxl-job', 'xxl-job.sql', /^(?=CREATE TABLE|INSERT INTO)/m],
    ['powerjob', 'powerjob.sql', /^(?=INSERT INTO)/m],
    ['quartz', 'quartz.sql', /^(?=COPY|INSERT INTO)/m],
    ['quartz', 'quartz-ssms.sql', /(?<=\)\nGO\n)/],
  ] as const) {
    const parts = [...sample(name).toString().split(boundary), ''];
    t.ok(parts.length > 4, name);
    for (const files of orders(parts)) t.strictSame(convert(system, files), convert(system, sample(name)), name);
  }
});

t.test('one file can show the dialect for the others', async (t) => {
  const rows = String.raw`INSERT INTO t (c) VALUES ('C:\new');`;
  for (const [other, expected] of [
    ['INSERT INTO `log` VALUES (1);', 'C:\new'],
    ['-- PostgreSQL database dump\n', 'C:\\new'],
    ['USE x\nGO\n', 'C:\\new'],
  ] as const) {
    for (const files of orders([rows, other])) t.equal(tablesOf(files).get('t')![0]!.text('c'), expected, other);
  }
});

t.test("SQL Server's script is read as SSMS saves it", async (t) => {
  const text = sample('quartz-ssms.sql').toString();
  const saved = Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le');
  const { jobs, labels } = convert('quartz', saved);
  t.strictSame(Object.keys(jobs), ['billing/invoice', 'billing/ping']);
  t.match(jobs['billing/invoice'], { cron: '0 0 1 * * ?', zone: 'Asia/Tokyo', arguments: { to: 'all' } });
  t.match(jobs['billing/ping'], { everyMs: 10_000, start: /^2096-10-02T07:06:40/, overlap: 'allow', paused: true });
  t.equal(labels['billing/invoice']![0], "发票 in D:\\new; it's\nGO\non");
  const ticks = text.replace('4000000000000', '661355968000000000');
  t.strictSame(convert('quartz', ticks).jobs, jobs, 'Quartz.NET');
});

t.test('other tools write scripts for SQL Server in their own ways', async (t) => {
  for (const [script, expected] of [
    ["INSERT INTO [t] ([c]) VALUES (N'a' + CHAR(13) + NCHAR(0x5F20) + 'b')", 'a\r张b'],
    ["insert into db.dbo.t (c, d) values (N'\\n', {ts '2030-01-01 00:00:00'});", '\\n'],
    ["INSERT db..t WITH (TABLOCK) (d, c) VALUES (GETDATE(), CONVERT(nvarchar(max), N'a' COLLATE x, 0))", 'a'],
    ['CREATE TABLE [t] ([d]]] int, [c] float,)\n  go 2\nINSERT t VALUES (1.5E+20, CAST(0.5 AS Decimal(9, 2)))', '0.5'],
    ["/* /* */ INSERT t (c) VALUES ('x') */ GRANT ALTER ON SCHEMA::dbo TO a\nGO\nINSERT t (c) VALUES ('$$')", '$$'],
  ] as const) {
    const rows = tablesOf([script]).get('t')!;
    t.strictSame(
      rows.map((row) => row.text('c')),
      [expected],
      script,
    );
  }
});

t.test("a MySQL dump stays one if its values look like SQL Server's", async (t) => {
  const dump = "INSERT INTO `t` (c) VALUES ('it\\'s\nGO\nINSERT [t]');";
  t.equal(tablesOf([dump]).get('t')![0]!.text('c'), "it's\nGO\nINSERT [t]");
});

t.test('the XML of Quartz 1 has each trigger inside its job', async (t) => {
  const { jobs, labels, report } = convert('quartz', sample('quartz-1.xml'), options);
  t.strictSame(Object.keys(jobs), ['a/mail.digest', 'a/launch']);
  const digest = { processor: 'com.acme.Digest', arguments: { to: 'R&D' }, attemptsMax: 2, missed: 'skip' };
  t.match(jobs['a/mail.digest'], { ...digest, cron: '0 0 8 ? * MON', zone: 'Europe/Berlin' });
  t.match(jobs['a/launch'], { everyMs: 3_600_000, start: /^2090-01-01T12:00/, end: /^2091-01-01T12:29:59/ });
  t.match(report, /digest: its listener "audit" is not called/);
  t.match(report, /launch: its end .* Quartz 1 took the hour 12 for 0 and ignored its offset/);
  const gbk = sample('quartz-1.xml')
    .toString()
    .replace('UTF-8', 'GBK')
    .replace('每周摘要', '\xc3\xbf\xd6\xdc\xd5\xaa\xd2\xaa');
  t.strictSame(convert('quartz', Buffer.from(gbk, 'latin1'), options).labels, labels);
  const other = sample('quartz.xml').toString().replaceAll('launch', 'start');
  t.equal(Object.keys(convert('quartz', [sample('quartz-1.xml'), other], options).jobs).length, 4);
});

t.test('a description that is not UTF-8 is reported', async (t) => {
  const gbk = Buffer.from(sample('quartz-ssms.sql').toString().replace('发票', '\xb7\xa2\xc6\xb1'), 'latin1');
  t.match(convert('quartz', gbk, options).report, /its description has bytes that are not UTF-8/);
});

t.test('what is still refused names its cause', async (t) => {
  const script = sample('quartz-ssms.sql').toString();
  const insert = 'INSERT [qrtz_triggers] ([trigger_name])';
  for (const [files, message] of [
    [[script, sample('quartz.xml')], /f0 is SQL, but f1 is XML: import each format by itself/],
    [[script, 'a;b\n1;2\n'], /f1 has no SQL statement/],
    [[script, /^INSERT \[dbo\].\[QRTZ_TRIGGERS.*/m.exec(script)![0]], /has the trigger "night" twice/],
    [['-- MySQL dump\n', '-- PostgreSQL database dump\n'], /from MySQL and PostgreSQL/],
    [['', ' '], /f0 is empty/],
    [[script.replace(/^INSERT \[dbo\].\[QRTZ_TRIGGERS.*/gm, '')], /no table qrtz_triggers: add its rows/],
    [[script, '\nINSERT [qrtz_triggers] VALUES (1)\n'], /f1, line 2: the order of the columns/],
    [[script.slice(0, script.indexOf("N'PAUSED'"))], /line 36: .*cut off/],
    [[`${insert} SELECT name FROM old`], /filled with INSERT … SELECT: the import reads only INSERT … VALUES/],
    [['MERGE INTO [qrtz_triggers] USING x ON 1 = 1;'], /filled with MERGE/],
    [[`${insert} VALUES (@name)`], /computed with "@name"/],
    [[`${insert} VALUES (UPPER(N'a'))`], /computed with "UPPER"/],
    [[`${insert} VALUES (N'a' + 1)`], /computed with "\+"/],
    [[`${insert} VALUES (1) (2)`], /a comma is missing/],
    [[`${insert} VALUES (${'CAST('.repeat(100_000)}`], /the limit is 20 levels/],
    [['INSERT qrtz_triggers (a) VALUES (1)\n'.repeat(2)], /--sql-dialect sqlserver/],
    [[`-- MySQL dump\n${insert} VALUES (1)`], /brackets are SQL Server's/],
    [['INSERT INTO qrtz_triggers (a) VALUES (1),;'], /should begin here, not ";"/],
    [['\x1b[1mINSERT INTO qrtz_triggers (a) VALUES (1);'], /color codes/],
    [[script, Buffer.from(script, 'utf16le')], /f1 is not text in UTF-8/],
    [['<!DOCTYPE beans SYSTEM "beans.dtd"><beans/>'], /its root is <beans>/],
    [['<quartz><job><name>a</name></job></quartz>'], /a <job> with 0 <job-detail>/],
  ] as const) {
    t.throws(() => convert('quartz', files, options), message);
  }
  t.throws(() => convert('powerjob', 'INSERT [job_info] ([id]) VALUES (1)'), /no column processor_info in job_info/);
  t.match(convert('xxl-job', 'CREATE TABLE [xxl_job_info] ([id] int)\nGO').report, /no jobs: .* only their structure/);
});
