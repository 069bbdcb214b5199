import type { ControlClient } from '../../../src/admin/operations/control-client.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import type { Job } from '../../../src/model/job.js';
import { type JobDefinition, jobPut } from '../../../src/model/job-definition.js';
import { applyJobs } from '../../../src/programs/taskctl/apply-jobs.js';
import { parseJobFile } from '../../../src/programs/taskctl/job-file.js';
import { jobJson } from '../../../src/text/job-views.js';
import { jsonText } from '../../../src/text/json.js';
import { yamlLinksMax, yamlValuesMax } from '../../../src/text/yaml-document.js';
import { job as exampleJob, fakeClient } from '../../support/fake-control-client.js';
import t from '../../support/tap.js';

const bytes = (text: string): Uint8Array => Buffer.from(text);
const jobIn = (text: string): JobDefinition => parseJobFile(text, 'f')[0]!.job;

t.test('an anchor may be used 1,000 times', async (t) => {
  const file = (length: number): string =>
    ['- &d { app: a, name: b, processor: c }', ...Array.from({ length }, (_, n) => `- { <<: *d, name: j${n} }`)].join(
      '\n',
    );
  t.equal(parseJobFile(file(1_000), 'f').length, 1_001);
  t.throws(() => parseJobFile(file(1_001), 'f'), /f uses an anchor more than 1000 times/);
});

t.test('names and arguments keep their spelling in the file', async (t) => {
  const text = `
- app: reports
  name: 007
  processor: build
  cron: "0 3 * * *"
  zone: Europe/Berlin
  arguments: { id: 1234567890123456789, price: 1.10, hex: 0x1F, on: yes, 1.0: true }
  attempts: "5"
  delays: 10s, 1 min
  timeout: PT10M
  paused: no
- { app: a, name: b, processor: c, delays: [], timeout: null }
`;
  t.match(parseJobFile(text, 'jobs.yaml'), [
    {
      app: 'reports',
      name: '007',
      place: 'jobs.yaml:2, job reports/007',
      job: {
        processor: 'build',
        cron: '0 3 * * *',
        zone: 'Europe/Berlin',
        arguments: bytes('{"id":1234567890123456789,"price":1.10,"hex":31,"on":"yes","1.0":true}'),
        retry: { attemptsMax: 5, delaysMs: [10_000, 60_000] },
        timeoutMs: 600_000,
        paused: false,
      },
    },
    { app: 'a', name: 'b' },
  ]);
  t.strictSame(jobIn('[{"app":"a","name":"b",\n\t"processor":"c","priority":3}]'), { processor: 'c', priority: 3 });
  const shared = '- &all { app: a, name: x, processor: p, priority: 2 }\n- { <<: *all, name: y }';
  t.match(parseJobFile(shared, 'f'), [{ name: 'x' }, { name: 'y', job: { priority: 2 } }]);
  t.strictSame(parseJobFile('[]', 'f'), []);
});

t.test('errors name the file, the line, the job and the remedy', async (t) => {
  const entry = '- app: a\n  name: b\n  processor: c\n  ';
  const cases: [string, RegExp][] = [
    [`${entry}cron: */5 * * * *`, /^f:4 is not valid YAML: .* needs quotes: cron: "\*\/5 \* \* \* \*"$/],
    [`${entry}cron: * * * * *`, /^f:4 .* needs quotes: cron: "\* \* \* \* \*"$/],
    [`${entry}cron: @daily`, /^f:4 .* needs quotes: cron: "@daily"$/],
    [`${entry}cron: *`, /^f:4 .* needs quotes/],
    [`${entry}cron: ""`, /^f:4, job a\/b: cron is "": it is empty/],
    ['- app: a\n\tname: b', /^f:2 .*indented with a tab/],
    [`${entry}name: d`, /^f:4 .*given twice/],
    [`${entry}\n---\n${entry}`, /^f:5 .*several documents/],
    [`${entry}\n${entry}`, /^f:5, job a\/b: the job is listed twice, also at f:1/],
    [`${entry}crom: x`, /^f:4, job a\/b: there is no setting "crom"; valid settings: app, name/],
    [`${entry}timeout: 30`, /^f:4, job a\/b: timeout is 30: 30 has no unit: write 30s/],
    [`${entry}attempts: 0`, /^f:4, job a\/b: attempts is 0: it must be a whole number from 1 to 100/],
    [`${entry}attempts: 3\n  attemptsMax: 4`, /attempts and attemptsMax mean the same/],
    [`${entry}paused: maybe`, /^f:4, job a\/b: paused is "maybe": it must be on or off/],
    [`${entry}arguments: { a: .inf }`, /^f:4, job a\/b: .*\.inf can't be represented in JSON/],
    [
      `${entry}arguments: { zip: 01234 }`,
      /^f:4, job a\/b: .*01234 is the number 1234 in YAML: write "01234" in quotes/,
    ],
    [`${entry}arguments: { phone: +49301234 }`, /\+49301234 is the number 49301234/],
    ['- { app: a, name: café, processor: p }\n- { app: a, name: cafe\u0301, processor: p }', /the job is listed twice/],
    [`${entry}arguments: &x [*x]`, /nested more than/],
    [`${entry}cron: [1]`, /^f:4, job a\/b: cron: it must be a single value/],
    ['- app: a\n  name: b', /^f:1, job a\/b: processor is missing/],
    [`${entry}zone: “UTC”`, /^f:4 .*typographic quotes/],
    [`${entry}zone:\u00a0UTC`, /no-break or wide space/],
    [`\`\`\`yaml\n${entry}\n\`\`\``, /leave out the lines with/],
    [`${entry}arguments: {a:1}`, /^f:4 .*write a space after the colon/],
    [`${entry}arguments: { price: 1,50 }`, /^f:4 .*put quotes around the whole value if the comma/],
    ['- app: a\n  name: {{ name }}', /^f:2 .*fill in the template, or put quotes around its braces/],
    [`${entry}tag: [a]`, /there is no setting "tag"/],
    [`${entry}<<: 1`, /^f is not valid YAML/],
    ['jobs:\n- { app: a, name: b, processor: c }', /^f: leave out "jobs:"/],
    ['[{"app":"a","name":"b","processor":"c" /* why */ }]', /^f:1 .*a comment begins with #/],
    ['// jobs\n[{"app": "a"}]', /^f:1 .*a comment begins with #/],
    ['[{"app":"a","name":"b","processor":"c","arguments":{"x":NaN}}]', /NaN can't be represented in JSON/],
    [`${entry}arguments: ${'['.repeat(50_000)}`, /^f:4 is nested more than 100 levels deep/],
    [`${entry}arguments:\n    ${'- '.repeat(50_000)}1`, /^f:5 is nested more than 100 levels deep/],
    ['['.repeat(50_000) + ']'.repeat(50_000), /^f:1 is nested more than 100 levels deep/],
    [`- &a x\n${'- *a\n'.repeat(yamlLinksMax)}`, /^f has more than 50000 anchors and aliases/],
    ['app,name,processor\nmail,digest,send', /^f is not a list of jobs/],
    [' ', /^f is empty/],
    ['- a', /^f:1, job 1: it must have settings/],
    ['text', /^f is not a list of jobs/],
    ['{', /^f:1 is not valid YAML/],
  ];
  for (const [text, message] of cases) t.throws(() => parseJobFile(text, 'f'), { message }, text);
});

t.test('an ambiguous value is accepted with a note', async (t) => {
  const notes = (value: string): readonly string[] =>
    parseJobFile(`- { app: a, name: b, processor: c, arguments: { x: ${value} } }`, 'f')[0]!.notes;
  t.strictSame(notes('yes'), [
    'f:1, job a/b: arguments: yes is read as the string "yes": write true or false for a boolean, or add quotes',
  ]);
  t.match(notes('None'), [/write null for no value/]);
  t.match(notes('1_000'), [/leave out the underscores/]);
  t.match(notes('‘a’'), [/typographic quotes/]);
  for (const clear of ['"yes"', 'true', 'null', 'text', '1.5', 'http://a/b']) t.strictSame(notes(clear), [], clear);
});

t.test('the output of "jobs get --json" can be put again without changing the job', async (t) => {
  const stored: Job = { ...exampleJob, zone: 'Europe/Berlin', paused: true, dialect: 'quartz', timeoutMs: 5_000 };
  for (const args of ['{"id":1234567890123456789,"price":1.10}', '', 'null', 'text', '"text"', '{"base64":"AA=="}']) {
    const { job, app, name } = parseJobFile(jsonText(jobJson({ ...stored, arguments: bytes(args) }), 2), 'f')[0]!;
    t.strictSame([app, name], ['mail', 'digest']);
    t.strictSame(job, {
      processor: 'send',
      cron: '* * * * *',
      zone: 'Europe/Berlin',
      dialect: 'quartz',
      ...(args === '' ? {} : { arguments: bytes(args) }),
      timeoutMs: 5_000,
      priority: 5,
      paused: true,
      retry: { attemptsMax: 3, delaysMs: [1_000] },
    });
  }
});

/** Keeps jobs in a map. Refuses the job named `refused`, and loses the answer for the job named `lost`. A record has 3 jobs. */
function keeping(jobs: Map<string, Job>, refused = '', lost = ''): ControlClient {
  const get = async (app: string, name: string): Promise<Job> => {
    const job = jobs.get(`${app}/${name}`);
    if (job === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, 'there is no such job');
    return job;
  };
  const put = async (app: string, name: string, definition: JobDefinition): Promise<Job> => {
    const { attemptsMax = 0, delaysMs = [] } = definition.retry ?? {};
    const defaults = { arguments: new Uint8Array(0), cron: '', zone: '', timeoutMs: 0, priority: 0, paused: false };
    const job = { ...exampleJob, ...defaults, ...definition, attemptsMax, delaysMs, app, name } as Job;
    jobs.set(`${app}/${name}`, job);
    return job;
  };
  const putAll = async (app: string, definitions: ReadonlyMap<string, JobDefinition>): Promise<Job[] | undefined> => {
    if (definitions.size > 3) return undefined;
    if (definitions.has(refused)) throw new TaskdError(ErrorCode.INVALID, `job ${refused}: refused`);
    const stored = await Promise.all([...definitions].map(([name, definition]) => put(app, name, definition)));
    if (definitions.has(lost)) throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, 'no answer');
    return stored;
  };
  const client = fakeClient([]);
  const remove = async (app: string, name: string): Promise<void> => void jobs.delete(`${app}/${name}`);
  return { ...client, jobs: { ...client.jobs, get, put, putAll, remove } as ControlClient['jobs'] };
}

t.test('either all jobs of a file are put, or none', async (t) => {
  const file = (last: string): string =>
    `- { app: mail, name: old, processor: p, cron: "0 3 * * *" }\n- { app: mail, name: new, processor: p }\n${last}`;
  const before = { ...exampleJob, name: 'old', processor: 'before' };
  const jobs = new Map<string, Job>([['mail/old', before]]);
  const put = (last: string, ...trouble: string[]) =>
    applyJobs(keeping(jobs, ...trouble), parseJobFile(file(last), 'f'));
  const unchanged = (what: string): void => {
    t.strictSame([...jobs.keys()], ['mail/old'], what);
    const { processor, cron, priority, arguments: args } = jobs.get('mail/old')!;
    t.match(
      { processor, cron, priority, args: Buffer.from(args).toString() },
      { processor: 'before', cron: '* * * * *', priority: 5, args: '[1]' },
      what,
    );
  };
  const checked: [string, RegExp][] = [
    [
      '- { app: mail, name: bad, processor: p, cron: "61 * * * *" }',
      /^f:3, job mail\/bad: cron .*\(nothing was changed\)$/,
    ],
    ['- { app: mail, name: "bad ", processor: p }', /^f:3, job mail\/bad : the job is "bad "/],
    ['- { app: mail, name: bad, processor: p, cron: "0 3 * * *", dialect: format-1 }', /first release/],
  ];
  for (const [last, message] of checked) {
    await t.rejects(put(last), { code: ErrorCode.INVALID, message }, last);
    unchanged(last);
  }
  const last = '- { app: mail, name: last, processor: p }';
  await t.rejects(put(last, 'last'), { message: /^the jobs of mail: job last: refused \(nothing was changed\)$/ });
  unchanged('refused by the server');
  await t.rejects(put(last.replace('mail', 'shop'), 'last'), {
    message: /^f:3, job shop\/last: job last: refused \(these jobs were changed .*: mail\/old, mail\/new\)$/,
  });
  unchanged('refused in another app');
  await t.rejects(put(`${last}\n${last.replace('last', 'more')}`, 'more'), { message: /: mail\/old, mail\/new\)$/ });
  unchanged('refused in a second record');
  await t.rejects(put(last, '', 'last'), { message: /^the jobs of mail: no answer/ });
  unchanged('no answer from the server');
  t.equal((await put(last)).length, 3);
  t.strictSame([...jobs.keys()], ['mail/old', 'mail/new', 'mail/last']);
});

t.test('a rollback neither puts nor names a job that the file leaves as it is', async (t) => {
  const client = keeping(new Map(), 'bad');
  const same = '- { app: mail, name: same, processor: p }';
  await applyJobs(client, parseJobFile(same, 'f'));
  const puts = t.capture(client.jobs, 'put', client.jobs.put);
  const entries = parseJobFile(`${same}\n- { app: shop, name: bad, processor: p }`, 'f');
  await t.rejects(applyJobs(client, entries), { message: /refused \(nothing was changed\)$/ });
  t.equal(puts().length, 0);
});

t.test('the jobs of an app are put together, but none before its upstream jobs', async (t) => {
  const client = keeping(new Map());
  const puts = t.capture(client.jobs, 'putAll', client.jobs.putAll);
  const entries = [
    'a, name: late, after: [{ app: b, job: x }]',
    'a, name: y',
    'b, name: z',
    'b, name: x, sharedWith: [a]',
  ];
  const file = ['a, name: first', ...entries].map((each) => `- { processor: p, app: ${each} }`).join('\n');
  const jobs = await applyJobs(client, parseJobFile(file, 'f'));
  t.same(
    jobs.map(({ name }) => name),
    ['first', 'late', 'y', 'z', 'x'],
  );
  t.same(
    puts().map(({ args }) => [...args[1].keys()]),
    [['first'], ['x', 'z'], ['late', 'y']],
  );
});

t.test('arguments that contradict argumentsBase64 are refused', async (t) => {
  const exported = jobJson({ ...exampleJob, arguments: Buffer.from([255]) });
  t.same(jobIn(jsonText(exported)).arguments, Buffer.from([255]));
  t.throws(() => jobIn(jsonText({ ...exported, arguments: 'edited' })), /arguments and argumentsBase64 differ/);
});

t.test('a rollback restores the dialect format-1', async (t) => {
  const client = keeping(new Map([['mail/old', { ...exampleJob, name: 'old', dialect: 'format-1' }]]), 'bad');
  const puts = t.capture(client.jobs, 'put', client.jobs.put);
  const file = '- { app: mail, name: old, processor: p }\n- { app: shop, name: bad, processor: p }';
  await t.rejects(applyJobs(client, parseJobFile(file, 'f')));
  t.equal(jobPut(0, 'old', puts().at(-1)!.args[2] as JobDefinition).dialect, 0);
});

t.test('a full-width comma separates unquoted names in brackets, but not arguments', async (t) => {
  const start = '{ app: a, name: b, processor: c';
  for (const key of ['tags', 'after', 'calendars', 'sharedWith'] as const) {
    t.strictSame(jobIn(`${start}, ${key}: [a，b， 007, "c，d"] }`)[key], ['a', 'b', '007', 'c，d'], key);
  }
  t.same(jobIn(`${start}, arguments: [a，b] }`).arguments, bytes('["a，b"]'));
});

t.test('JSON gives the same jobs and errors as when it is read as YAML', async (t) => {
  const outcome = (text: string): unknown => {
    try {
      return parseJobFile(text, 'f');
    } catch (error) {
      return (error as Error).message;
    }
  };
  for (const setting of [
    '"arguments": {"id": 12345678901234567890, "n": [1.10, -0, 1e400, 2, true, null, "no"], "__proto__": {}}',
    ...[100, 101].map((depth) => `"arguments": ${'['.repeat(depth)}1${']'.repeat(depth)}`),
    ...['"paused": false', '"tags": [1.0, 2, "a，b"]', '"tags": [null]', '"priority": 3', '"priority": 3.50'],
    ...['"timeout":\n30', '"cron": {}', '"zone": null', '"name": "c"', '"cr\\u006fm": true'],
  ]) {
    const job = `{"app": 1.0, "name": "b",\n"processor": "[\\"",\n${setting}\n}`;
    for (const json of [job, `\n[{"app": "a", "name": "a", "processor": "p"},\n\n${job}]`, `[${job},\n7]`]) {
      t.strictSame(outcome(json), outcome(`${json} # a comment makes it YAML`), json.slice(0, 120));
    }
  }
});

t.test('commas without values count towards the limit', async (t) => {
  t.throws(() => parseJobFile(`[${','.repeat(yamlValuesMax + 1)}]`, 'f'), /more than 500000 values/);
});
