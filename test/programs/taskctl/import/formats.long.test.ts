import { gzipSync } from 'node:zlib';
import { documentBytesMax, readExport } from '../../../../src/programs/taskctl/import/export-file.js';
import type { System } from '../../../../src/programs/taskctl/import/plan.js';
import { readJobData } from '../../../../src/programs/taskctl/import/quartz-data.js';
import { rowsMax } from '../../../../src/programs/taskctl/import/sql-dump.js';
import { InputError } from '../../../../src/text/input-error.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';
import { convert, sample, samples, tablesOf } from './samples.js';

const cellOf = (dump: string): Buffer => tablesOf([dump]).get('t')![0]!.bytes('c');

t.test('each tool writes values in its own way', async (t) => {
  for (const [table, value, expected] of [
    ['`t`', "'a\\'b''c\\\\d\\0\\Z\\%'", "a'b'c\\d\0\x1a\\%"],
    ['db.T', "_binary '\xac\xed'", '\xac\xed'],
    ['t', "X'ACED'", '\xac\xed'],
    ['t', '-1', '-1'],
    ['t', "\xc2\xa0'a\xc2\xa0'", 'a\xc2\xa0'],
    ['public.t', "'a\\'", 'a\\'],
    ['"public"."t"', "E'a\\'b''\\101\\n'::text", "a'b'A\n"],
    ['public.t', "decode('ACED','hex')", '\xac\xed'],
  ] as const) {
    const other = `INSERT INTO ${table.replace(/t(\W?)$/i, 'log$1')} VALUES (${value});`;
    const dump = `${other}\ninsert into ${table} (c, d) values (${value}, f(1, 2));`;
    t.equal(cellOf(dump).toString('latin1'), expected, value);
  }
});

t.test('the dialect follows from the syntax anywhere in the dump', async (t) => {
  const row = (table = 't', other = '1'): string =>
    String.raw`INSERT INTO ${table} (c, d) VALUES ('C:\new', ${other});`;
  const postgres = [
    ...['"s"."t"', '"t"', 'public.t'].map((table) => row(table)),
    ...["'{}'::json", "E'a'", "N'a'", "'\\x2363'", "$a$it's$a$", "'D:\\'"].map((value) => row('s.t', value)),
    `${row()} INSERT INTO log VALUES ('1'::int);`,
    `CREATE FUNCTION f() AS $$ SELECT 1; it's $$; ${row()}`,
    `SELECT a #> b FROM "x"; ${row('"t"')}`,
  ];
  for (const dump of postgres) t.equal(cellOf(dump).toString(), 'C:\\new', dump);
  const mysql = [
    ...["N'a'", `'"a"::b'`].map((value) => row('`public`.`t`', value)),
    ...["_binary 'a'", "'it\\'s'"].map((value) => row('t', value)),
    `# a comment\n${row()}`,
    `-- MySQL dump 10.13\n${row('"t"')}`,
    'INSERT INTO t (c) VALUES ("C:\\new");',
  ];
  for (const dump of mysql) t.equal(cellOf(dump).toString(), 'C:\new', dump);
  for (const dump of [row('s.t'), row('t', `'\`a\` "b" ::c'`), `-- \`a\`\n${row()}`]) {
    t.throws(() => cellOf(dump), /read row 1 of t differently: give --sql-dialect mysql/, dump);
  }
  t.equal(cellOf("INSERT INTO log VALUES ('\\n'); INSERT INTO t (c) VALUES ('a');").toString(), 'a');
});

t.test('a dump without evidence is read in the stated dialect', async (t) => {
  const dump = sample('powerjob.sql')
    .toString()
    .replace(/`|_binary /g, '')
    .replace("'it''s'", "'C:\\new'");
  t.throws(() => convert('powerjob', dump), /--sql-dialect/);
  t.match(convert('powerjob', dump, { sqlDialect: 'postgres' }).jobs['shop/nightly'], { arguments: 'C:\\new' });
  t.match(convert('powerjob', dump, { sqlDialect: 'mysql' }).jobs['shop/nightly'], { arguments: 'C:\new' });
});

t.test('any bytes survive the escapes of mysqldump', async (t) => {
  const escapes: Record<string, string> = { '\0': '0', '\n': 'n', '\r': 'r' };
  const property = fc.property(fc.uint8Array(), (bytes) => {
    const text = Buffer.from(bytes).toString('latin1');
    const literal = `'${text.replace(/[\0\n\r'"\\]/g, (each) => `\\${escapes[each] ?? each}`)}'`;
    return cellOf(`INSERT INTO \`log\` VALUES (${literal});INSERT INTO t (c) VALUES (${literal});`).equals(bytes);
  });
  await t.resolves(fc.assert(property, { seed: 1, numRuns: 300 }));
});

t.test('job data is read from properties and from serialized strings', async (t) => {
  const hex = (text: string): string => Buffer.from(text).toString('hex');
  const hashMap = `73720011${hex('java.util.HashMap')}0507dac1c31660d103000246000a${hex('loadFactor')}490009`;
  const map = (size: string, entries: string): Buffer =>
    Buffer.from(`aced0005${hashMap}${hex('thresholdxp')}3f4000000000000c770800000010${size}${entries}7800`, 'hex');
  t.same(readJobData(map('00000000', '')), new Map());
  t.same(readJobData(map('00000001', '740002746f740003e5bca0')), new Map([['to', '张']]));
  t.equal(readJobData(map('00000001', '7400016e737200116a617661')), undefined);
  t.same(readJobData(Buffer.from('#\r\n#date\r\na\\ b\\==x\\=\\u5F20\\n\r\n')), new Map([['a b=', 'x=张\n']]));
  t.same(readJobData(Buffer.from('#\\012a=b\\\\:\\012')), new Map([['a', 'b:']]));
});

t.test('a byte-order mark, UTF-16 and CRLF change nothing', async (t) => {
  for (const [system, name] of samples) {
    const text = `\ufeff${sample(name).toString().replaceAll('\n', '\r\n')}`;
    const expected = convert(system, sample(name), { app: 'a' });
    for (const bytes of [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()]) {
      t.strictSame(convert(system, bytes, { app: 'a' }), expected, name);
    }
  }
});

t.test('a file that cannot be read is refused with the cause', async (t) => {
  const xxl = sample('xxl-job.sql').toString();
  const cases: [System, string | Buffer, RegExp][] = [
    ['xxl-job', ' \n', /is empty/],
    ['xxl-job', gzipSync(xxl), /f is not text/],
    ['xxl-job', xxl.slice(0, xxl.indexOf(',\n(3,2')), /line 25: .*cut off/],
    ['quartz', sample('quartz.sql').toString().replaceAll('\n', ' \n'), /spaces were added to the ends/],
    ['xxl-job', xxl + xxl, /two rows with the id 1/],
    ['xxl-job', 'INSERT INTO xxl_job_info VALUES (1);', /order of the columns/],
    ['xxl-job', 'INSERT INTO xxl_job_info (id) VALUES (1, 2);', /2 values for 1 columns/],
    ['xxl-job', `INSERT INTO xxl_job_info (id) VALUES ${'(1),'.repeat(rowsMax)}(1);`, /the limit is 100000/],
    ['xxl-job', '['.padEnd(documentBytesMax + 1), /the limit for JSON and XML/],
    ['xxl-job', '{"data": [', /not valid JSON/],
    ['xxl-job', '['.repeat(50_000) + ']'.repeat(50_000), /f is nested too deeply: flatten it to at most 1000 levels/],
    ['xxl-job', 'id,job_desc\r\n1,"a, b"\r\n', /f, line 2: .* not an SQL dump/],
    ['xxl-job', sample('powerjob.json'), /not an export of XXL-JOB/],
    ['powerjob', xxl, /no table of jobs/],
    ['quartz', sample('quartz.sql').subarray(0, -4), /cut off/],
    ['quartz', '<!DOCTYPE a [<!ENTITY b "c">]><a/>', /DOCTYPE/],
    ['quartz', '<a>\n<b></a>', /f, line 2: this is not valid XML .Missing end tag for element b/],
    ['quartz', '<a>&</a>', /line 1: .*Unterminated reference/],
    ['quartz', '<!DOCTYPE a [<!ENTITY b SYSTEM "b.txt">]><a>&b;</a>', /line 1: .*entity isn't defined: &b;/],
    ['quartz', '\n<?xml version="1.0"?>\n<a>🙂🙂🙂\n<b></c></a>', /line 4: .*element b/],
    ['quartz', '<a>\n<b>', /line 2: .*Missing end tag/],
    ['quartz', '<a/>\n<a/>', /line 2: .*Extra content/],
    ['quartz', '<a>'.repeat(101) + '</a>'.repeat(101), /more than 100 levels/],
    ['quartz', '<a/>'.repeat(1_000_001), /more than 1000000 tags/],
    ['quartz', '<a>'.repeat(100_000), /more than 100 levels/],
  ];
  for (const [system, data, message] of cases) t.throws(() => convert(system, data), message);
});

t.test('text that is not UTF-8 stops only its job', async (t) => {
  const dump = Buffer.from(sample('xxl-job.sql').toString('latin1').replace("'receipts'", "'\xca\xd5'"), 'latin1');
  const { jobs, report } = convert('xxl-job', dump);
  t.match(report, /REFUSED: job_desc is not UTF-8/);
  t.equal(Object.keys(jobs).length, 5);
});

t.test('a damaged file is converted or refused, and causes no other error', async (t) => {
  const pieces = ['', ...'\'"`\\(),;<>&{}[]\t\n-0$'.split(''), '/*', 'NULL', '999999999999999', '__proto__', '\xff'];
  const edit = fc.tuple(fc.nat(9_999), fc.nat(3), fc.constantFrom(...pieces));
  for (const [system, name] of samples) {
    const original = sample(name).toString('latin1');
    const property = fc.property(fc.array(edit, { minLength: 1, maxLength: 3 }), (edits) => {
      let text = original;
      for (const [place, length, piece] of edits) {
        const at = place % text.length;
        text = text.slice(0, at) + piece + text.slice(at + length);
      }
      try {
        convert(system, Buffer.from(text, 'latin1'), { app: 'a' });
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
      }
    });
    await t.resolves(fc.assert(property, { seed: 1, numRuns: 200 }), name);
  }
});

t.test('a CR inside a value of a dump is kept', async (t) => {
  const columns = 'id,job_desc,schedule_type,executor_handler,executor_param,glue_type';
  const dump = `-- jobs\nINSERT INTO public.xxl_job_info (${columns}) VALUES (1,'x','NONE','h','a\r\nb\rc','BEAN');\n`;
  for (const text of [dump, dump.replaceAll('\n', '\r\n'), dump.replace(';\n', '\r\n;\r\n')]) {
    t.equal(Object.values(convert('xxl-job', text, { app: 'a' }).jobs)[0]!['arguments'], 'a\r\nb\rc');
  }
});

t.test('numbers in a JSON export are not rounded', async (t) => {
  const params = '{"id":1234567890123456789,"price":10.0}';
  const json = `{"id":1234567890123456789,"n":3.0,"n":4.0,"params":${params},"text":${JSON.stringify(params)}}`;
  const read = readExport([{ name: 'f', bytes: Buffer.from(json) }], { file: 'f' }, /t/);
  const row = (read.format === 'JSON' ? read.rows : [])[0]!;
  t.same([row.word('id'), row.integer('n'), row.text('params')], ['1234567890123456789', 4, params]);
  t.equal(row.object('text').word('id'), '1234567890123456789');
  t.throws(() => row.object('n'), /not a JSON object/);
});

t.test('serialized job data can repeat a string, and can have any character', async (t) => {
  // Written by Quartz 2.3.2 on Java 17.
  const bytes = Buffer.from(
    'rO0ABXNyABVvcmcucXVhcnR6LkpvYkRhdGFNYXCfsIPov6mwywIAAHhyACZvcmcucXVhcnR6LnV0aWxzLlN0cmluZ0tleURpcnR5' +
      'RmxhZ01hcIII6MP7xV0oAgABWgATYWxsb3dzVHJhbnNpZW50RGF0YXhyAB1vcmcucXVhcnR6LnV0aWxzLkRpcnR5RmxhZ01hcBPm' +
      'Lq0odgrOAgACWgAFZGlydHlMAANtYXB0AA9MamF2YS91dGlsL01hcDt4cAFzcgARamF2YS51dGlsLkhhc2hNYXAFB9rBwxZg0QMA' +
      'AkYACmxvYWRGYWN0b3JJAAl0aHJlc2hvbGR4cD9AAAAAAAAMdwgAAAAQAAAABXQAAmV1dAAEZnJvbXQAAWV0AAvtoL3tuIDAgOW8' +
      'oHEAfgAIcQB+AAd0AAJ0b3EAfgAHdAADbWFwcQB+AAx4AA==',
    'base64',
  );
  t.same(Object.fromEntries(readJobData(bytes)!), { eu: 'from', e: '😀\0张', from: 'eu', to: 'eu', map: 'map' });
  const edited = (from: string, to: string): Buffer => Buffer.from(bytes.toString('hex').replace(from, to), 'hex');
  t.equal(readJobData(edited('740002746f', '7c0000000000000002746f'))!.get('to'), 'eu', 'a long string');
  t.equal(readJobData(edited('71007e000c', '71007e0006'))!.get('map'), undefined, 'a reference to the map itself');
  const cuts = Array.from({ length: bytes.length - 3 }, (_, at) => readJobData(bytes.subarray(0, at + 1)));
  t.same([...new Set(cuts)], [undefined]);
});

t.test('an export is read inside a code fence, and after comments', async (t) => {
  const fence = '```';
  for (const [system, name] of samples) {
    const text = sample(name).toString();
    const read = (data: string): unknown => convert(system, data, { app: 'a' });
    const forms = [`${fence}json\n${text}\n${fence}\n`, `\ufeff# 任务\r\n\r\n~~~\r\n${text}\n~~~`];
    if (name.endsWith('.json')) {
      const comments = ["// Ann's [jobs]\n", '# a\r-- b\r\n', '/* {\n} */ '];
      forms.push(...comments.map((comment) => comment + text), `${fence}\n// a\n${text}\n${fence}`);
    }
    for (const form of forms) t.same(read(form), read(text), `${name}: ${JSON.stringify(form.slice(0, 8))}`);
    for (const form of [`${forms[0]}${forms[0]}`, `${fence}\n${text}`]) {
      t.throws(() => read(form), /code fence/, name);
    }
  }
});
