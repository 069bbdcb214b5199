/** Tests how lines, times and names are read, without files and without a server. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Arbitrary } from 'fast-check';
import { root } from '../../../../scripts/support/programs.js';
import {
  type Crontab,
  type CrontabConversion,
  convertCrontabs,
} from '../../../../src/programs/taskctl/crontab/conversion.js';
import { linesOf, readEntry } from '../../../../src/programs/taskctl/crontab/entries.js';
import { crontabTimes } from '../../../../src/programs/taskctl/crontab/export-schedule.js';
import type { Machine } from '../../../../src/programs/taskctl/crontab/machine.js';
import { translateSchedule } from '../../../../src/programs/taskctl/crontab/schedule.js';
import { programOf, startsBackground } from '../../../../src/programs/taskctl/crontab/shell-text.js';
import { planConversion } from '../../../../src/programs/taskctl/import/plan.js';
import { CronFields } from '../../../../src/timer/cron-fields.js';
import { readCron } from '../../../../src/timer/cron-reader.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

const groups: Record<string, string> = { root: 'root', shop: 'shop', guest: 'users' };
const machine: Machine = {
  ...{ host: 'web1', user: 'root', home: '/root', isRoot: true, isSudo: false },
  groupOf: (user) => (Object.hasOwn(groups, user) ? { id: 50, name: groups[user]! } : undefined),
};

function convert(text: string, crontab: Partial<Crontab> = {}): CrontabConversion {
  const options = { app: 'cron', zone: 'Europe/Berlin', worker: 'web1', host: 'web1', folder: '/s', machine };
  const converted = convertCrontabs([{ path: 'shop', text, owner: 'shop', isPublic: false, ...crontab }], {
    ...options,
    nowMs: Date.UTC(2030, 0),
  });
  return { ...converted, ...planConversion(converted, true) };
}

function reportOf({ drafts, warnings }: CrontabConversion): string {
  const findings = drafts.flatMap(({ refusal, differences }) => (refusal ? [refusal] : differences));
  return [...findings.map(({ reason, remedy }) => `${reason}; ${remedy}`), ...warnings].join('\n');
}

t.test('the comment above a line is its description, unless it is a heading or a disabled line', async (t) => {
  const text = `# m h dom mon dow command
0 1 * * * a
MAILTO=ops@example.com
# 0 2 * * * old --password secret
# Backs up
# the database
0 2 * * * b
# unrelated

0 3 * * * c
`;
  t.same(
    convert(text).drafts.map(({ job }) => [job.description, job.owner]),
    [
      [undefined, 'shop'],
      ['Backs up the database', 'ops@example.com'],
      [undefined, 'ops@example.com'],
    ],
  );
});

t.test('a system crontab gives pinned jobs, and scripts that only their users can read', async (t) => {
  const text = readFileSync(join(root, 'test', 'programs', 'taskctl', 'crontab', 'samples', 'system.crontab'), 'utf8');
  const converted = convert(text, { owner: undefined });
  const [hourly, sync, tidy, reboot] = converted.drafts;
  t.same(hourly!.job, {
    ...{
      processor: 'exec',
      arguments: { command: join('/s', 'shop.hourly'), user: 'root' },
      worker: 'web1',
      owner: 'root',
    },
    ...{ cron: '17 * * * *', zone: 'Europe/Berlin', retry: { attemptsMax: 1 } },
    ...{ overlap: 'allow', queueMax: 3, missed: 'skip', missedWithinMs: 300_000 },
  });
  t.has(sync, { name: 'web1/shop/sync', job: { cron: '0 1,2,3 * * 7' } });
  t.same([hourly!.differences, sync!.differences], [[], []]);
  t.match(tidy, { job: { paused: true }, differences: [{ reason: /background/ }, { remedy: /setfacl/ }] });
  t.match(reboot!.refusal, { reason: /@reboot/ });
  t.has([...converted.scripts.values()], [{ mode: 0o700 }, { mode: 0o750, groupId: 50 }, { mode: 0o700 }]);
  const open = convert(text, { owner: undefined, isPublic: true });
  t.has([...open.scripts.values()], [{ mode: 0o700 }, { mode: 0o755 }, { mode: 0o755 }]);
  t.match(reportOf(convert(text)), /give --system/);
  t.match(
    reportOf(convert('* * * * * /bin/x y\n* * * * * bob x\n', { owner: undefined })),
    /no user name after.*\n.*no user bob/,
  );
  t.ok(convert(text, { owner: undefined, path: '/etc/cron.d/shop.dpkg-old' }).drafts[0]!.job.paused);
});

t.test('the times keep the meaning that they have in cron', async (t) => {
  for (const [times, cron] of [
    ['09,39 7-23 * JAN-mar sun', '09,39 7-23 * JAN-mar sun'],
    ['*/90 */25 */40 * *', '*/60 */24 */31 * *'],
    ['5-59/90 22-2,6 * * *', '5 6 * * *'],
    ['0 0 9-2,*/2 * 1', '0 0 1-31/2 * 1'],
    ['0 0 13 * fri-mon', '0 0 13 * *'],
    ['0-30/15 2 * * *', '0,15,30 2 * * *'],
    ['*/15 1-3 * * *', '*/15 1-3 * * *'],
    ['-7~7 4 * * *', '7 4 * * *'],
    ['@hourly', '@hourly'],
  ]) {
    t.equal(convert(`${times} x\n`).drafts[0]!.job.cron, cron, times!);
  }
  t.has(convert('CRON_TZ=Asia/Tokyo\nRANDOM_DELAY=5\n@daily x\n').drafts[0]!.job, {
    zone: 'Asia/Tokyo',
    jitterMs: 300_000,
  });
});

t.test("what can't be kept is listed with a remedy, and without the command", async (t) => {
  for (const [text, finding] of [
    ['0 22-2 * * * x\n', /never fires; .* write 22-23,0-2/],
    ['0 0 * * 5-1 x\n', /matches nothing/],
    ['0 0 30 2 * x\n', /never fire/],
    ['0-59 2 * * * x\n', /when the clocks change/],
    ['~ 2 * * * x\n', /random minute/],
    ['5/15 * * * * x\n', /minute "5\/15" is not valid.*\n.*ignores all lines/],
    ['0 0 * * 5#2 x\n', /day-of-week "5#2"/],
    ['0 0 * * PASSWORD=hunter2 x\n', /its day-of-week is not valid/],
    ['0 0 0 * * * x\n', /more than five/],
    ['@often x\n', /no @often/],
    ['0 0 * * *\n', /no command/],
    ['export PASSWORD=hunter2\n', /not a variable/],
    ['CRON_TZ=Mars\n@daily x\n', /zone "Mars"/],
    ['MAILTO=a\n@daily x\n', /sets MAILTO/],
    ['@daily x', /no line break/],
    [`A=${'a'.repeat(20_000)}\n@daily x\n`, /move them into a file/],
    ['@daily x a\\\\b\n', /one backslash/],
    ['@daily x &>/dev/null\n', /background/],
    ['MAILTO=""\n@daily x 2>&1 && y "&" \\& # &\n', /^$/],
  ] as const) {
    const report = reportOf(convert(text));
    t.match(report, finding, text.slice(0, 40));
    t.notMatch(report, 'hunter2');
  }
});

t.test('variables and % follow the rules of cron', async (t) => {
  const [first, second] = linesOf('A = b # c \n"B C"=\' $A\'\nD=""\n@daily x\nA=d=e\n@daily y\n');
  t.same(Object.fromEntries(first!.variables), { A: 'b # c', 'B C': ' $A', D: '' });
  t.equal(second!.variables.get('A'), 'd=e');
  t.has(readEntry('@daily -n a\\%b\\c\\\\%d\\%%%e\\f', false), { command: 'a%b\\c\\', input: 'd%\n\ne\\f\n' });
  t.has(readEntry('@daily cat%', false), { command: 'cat', input: '' });
});

t.test("a job is named after its program, and the order of the lines doesn't matter", async (t) => {
  for (const [command, program] of [
    ['if [ $(date +%d) -le 7 ]; then KEY=secret "$HOME/bin/check" --all; fi', 'check'],
    ['>/dev/null 2>&1 timeout 5m /usr/bin/php8.2 -f /srv/poll.php', 'poll.php'],
    ["sh -c 'login secret'", 'sh'],
    ['timeout -s KILL 1h sudo -Hu shop php /srv/cron.php', 'cron.php'],
    ['cd /', ''],
  ]) {
    t.equal(programOf(command!), program);
  }
  const lines = ['@daily a 1\n', '@hourly a 2\n', '@daily b\n'];
  const names = (all: string[]): string[] => convert(all.join('')).drafts.map(({ name }) => name);
  t.same(names(lines), names(lines.toReversed()).toReversed());
  t.equal(new Set(names([...lines, ...lines])).size, 6);
  t.notOk(startsBackground('a &>b', '/bin/bash'));
});

t.test('any text gives jobs or findings, and no other error', async () => {
  const piece = fc.constantFrom(
    ...'* 1 70 - / , ~ @ @daily % \\ " \' = # & $( ) x é'.split(' '),
    ' ',
    '\t',
    '\n',
    '\n* * * * ',
  );
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 40, size: 'max' }), fc.boolean(), (pieces, hasUserColumn) => {
      const { drafts, scripts } = convert(pieces.join(''), hasUserColumn ? { owner: undefined } : {});
      return drafts.every((draft) => draft.refusal !== undefined || scripts.has(draft));
    }),
    { numRuns: 500 },
  );
});

t.test('an export gives the times back, in words that cron knows', async (t) => {
  for (const [cron, fields, dialect = 'cron'] of [
    ['0/15 22-2 * * FRI-MON', '*/15 0-2,22,23 * * 0,1,5,6'],
    ['0 30 4 ? * 2-6', '30 4 * * 1-5', 'quartz'],
    ['0 0 */10 * FRI-SUN', '0 0 */10 * 0,5,6'],
    ['0 0 */10 * 1', '0 0 1,11,21,31 * 1', 'format-1'],
    ['@weekends', '0 0 * * SUN,SAT'],
  ] as const) {
    t.equal(crontabTimes({ cron, dialect }).fields, fields, cron);
  }
  for (const cron of ['*/10 * * * * *', '0 0 L * *', '0 0 15W * *', '0 0 * * FRI#2', '0 0 0 1 1 * 2090']) {
    t.throws(() => crontabTimes({ cron, dialect: 'cron' }), /^cron (has no|can't express)/, cron);
  }
  const field = (min: number, max: number): Arbitrary<string> => {
    const value = fc.integer({ min, max });
    const range = fc.oneof(
      fc.constant('*'),
      fc.tuple(value, value).map((ends) => ends.sort((a, b) => a - b).join('-')),
    );
    const stepped = fc.tuple(range, fc.integer({ min: 1, max: 70 })).map((parts) => parts.join('/'));
    return fc.array(fc.oneof(value.map(String), range, stepped), { minLength: 1, maxLength: 3 }).map(String);
  };
  const meaning = (times: string): CronFields => new CronFields(readCron(translateSchedule(times, '').cron, 'cron'));
  await fc.assert(
    fc.property(fc.tuple(field(0, 59), field(0, 23), field(1, 31), field(1, 12), field(0, 7)), (fields) => {
      const { cron } = translateSchedule(fields.join(' '), '');
      return meaning(crontabTimes({ cron, dialect: 'cron' }).fields).equals(meaning(fields.join(' ')));
    }),
  );
});

t.test('a range that ends on Sunday is reported with the difference in cronie', async (t) => {
  t.throws(() => translateSchedule('0 0 * * mon-sun', ''), /cronie differs/);
  t.match(translateSchedule('0 0 * * 1-5,sat-sun', ''), {
    cron: '0 0 * * 1-5',
    differences: [{ reason: /cronie differs/, remedy: /write 6-7$/ }],
  });
  t.match(translateSchedule('0 0 * * 2,1-0/2', '').differences, [{ remedy: /write 1-7\/2$/ }]);
  t.notMatch(translateSchedule('0 1,22-0 * * *', '').differences[0]!.reason, 'cronie');
});

t.test('an invisible character outside the command is named', async (t) => {
  for (const line of ['0\u00a03 * * * a', '0 3 * * *\u00a0a', '@daily\u00a0a b', '0 3 * * * \u00a0a']) {
    t.match(reportOf(convert(`${line}\n`)), /no-break space \(U\+00A0\); replace it with a plain space/, line);
  }
  t.match(reportOf(convert('A=1\n\ufeffB=2\n0 3 * * * echo $B\n')), /byte-order mark \(U\+FEFF\) before "="/);
  t.equal(readEntry('0 3 * * * echo a\u00a0b', false).command, 'echo a\u00a0b');
});
