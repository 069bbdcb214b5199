import { parseCalendarFile } from '../../../../src/programs/taskctl/calendars/calendar-file.js';
import t from '../../../support/tap.js';

const read = (text: string | Buffer) => parseCalendarFile(Buffer.from(text), 'f', Date.UTC(2030, 5));
/** Each event is its lines, separated by spaces. The first event begins at line 2. */
const ics = (...events: string[]): string =>
  [
    'BEGIN:VCALENDAR',
    ...events.flatMap((each) => ['BEGIN:VEVENT', ...each.split(' '), 'END:VEVENT']),
    'END:VCALENDAR',
  ].join('\r\n');

t.test('a list of dates', async (t) => {
  t.same(read('\ufeff# days\r\n2030-1-5 # a, b\r\n\r\n12-25, 02-29\n"20300105"').days, [
    '2030-01-05',
    '12-25',
    '02-29',
  ]);
  const exported = '2031-05-01 00:00:00\n"2031/5/2 0:00",2031-05-03T00:00:00.000\n2031年5月4日\n2031 年 5 月 5 日';
  t.same(read(exported).days, ['2031-05-01', '2031-05-02', '2031-05-03', '2031-05-04', '2031-05-05']);
  for (const time of ['09:00', '00:00:01', '00:00:00Z', '00:00 +08:00']) {
    t.throws(() => read(`2031-05-01 ${time}`), /is not a date/, time);
  }
  t.throws(() => read('12-25\n2030-02-29'), /f:2: "2030-02-29" is not a date/);
  t.throws(() => read('01/02/2030'), /which number is the day/);
  t.throws(() => read('2030-01-01 - 2030-01-05'), /"-" is not a date/);
  t.throws(() => read(' \n'), /f is empty/);
});

t.test('events become days', async (t) => {
  const cases: [string, string][] = [
    ['DTSTART;VALUE=DATE:20301231 DTEND;VALUE=DATE:20310102', '2030-12-31 2031-01-01'],
    ['DTSTART:20300101 DURATION:P2D BEGIN:VALARM DURATION:PT5M END:VALARM', '2030-01-01 2030-01-02'],
    ['DTSTART;TZID="a:b":20300101T000000 DTEND:20300101T235959', '2030-01-01'],
    [`DTSTART:20300101 SUMMARY;QUOTED-PRINTABLE:a=3Db X-A;B=c:${'d'.repeat(70_000)}`, '2030-01-01'],
    ['DTSTART;=DATE:20300101 SUMMARY;CHARSET=UTF-8;QUOTED-PRINTABLE:Caf=C3=A9 URL;X=en;:https://a/?b=c', '2030-01-01'],
    [
      'DTSTART;VALUE=DATE-TIME;;TZID=Asia/Tokyo:20300101T000000 DURATION:P1D RRULE;X=1;:FREQ=DAILY;UNTIL=20300101T150000Z',
      '2030-01-01 2030-01-02',
    ],
    ['DTSTART:20201224 DTEND:20201226 RRULE:FREQ=YEARLY', '12-24 12-25'],
    ['DTSTART:20280229 RRULE:FREQ=YEARLY;COUNT=2', '2028-02-29 2032-02-29'],
    ['DTSTART:20301128 RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH;COUNT=3 EXDATE:20311127', '2030-11-28 2032-11-25'],
    ['DTSTART:20301128 RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=TH;BYSETPOS=4;UNTIL=20311127', '2030-11-28 2031-11-27'],
    [
      'DTSTART:20300527 RRULE:FREQ=YEARLY;BYMONTH=5;BYDAY=-1MO;COUNT=2 RDATE:20300601',
      '2030-05-27 2030-06-01 2031-05-26',
    ],
    ['DTSTART:20300131 RRULE:FREQ=MONTHLY;BYMONTHDAY=-1;COUNT=2', '2030-01-31 2030-02-28'],
    ['DTSTART:20300105 RRULE:FREQ=WEEKLY;INTERVAL=2;BYDAY=SA,SU;COUNT=3', '2030-01-05 2030-01-06 2030-01-19'],
    [
      'DTSTART;TZID=Asia/Tokyo:20300101T000000 DURATION:P1D RRULE:FREQ=DAILY;UNTIL=20300101T150000Z',
      '2030-01-01 2030-01-02',
    ],
  ];
  for (const [event, days] of cases)
    t.same(read(ics(event)), { days: days.split(' '), workdays: [], notes: [], unsupported: [] }, event);
});

t.test('moved and cancelled instances replace those of the rule', async (t) => {
  const { days, notes } = read(
    ics(
      'UID:1 DTSTART:20300101 RRULE:FREQ=YEARLY;COUNT=3',
      'UID:1 RECURRENCE-ID:20310101 DTSTART:20310102',
      'UID:1 RECURRENCE-ID:20320101 DTSTART:20320101 STATUS:CANCELLED',
    ),
  );
  t.same(days, ['2030-01-01', '2031-01-02']);
  t.same(notes, ['f:12: left out, because it is cancelled']);
});

t.test('a line may be folded inside a character, and an endless rule says where it stops', async (t) => {
  const text = ics('SUMMARY:\xc3|\xa9 DTSTART:2030|1128 RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH');
  const { days, notes } = read(Buffer.from(text.replaceAll('|', '\r\n '), 'latin1'));
  t.same([days.length, days.at(-1)], [21, '2050-11-24']);
  t.match(notes, [/^f:2, "é": it recurs, and was expanded only through 2050-12-31/]);
});

t.test('what a calendar cannot hold is reported with its line', async (t) => {
  const cases: [string, RegExp][] = [
    ['DTSTART:20300101T090000Z', /^f:3: DTSTART has a time of day/],
    ['DTSTART:20300101T000000 DTEND:20300101T120000', /^f:4: DTEND has a time of day/],
    ['DTSTART:20300101 DURATION:PT5H', /^f:4: DURATION/],
    ['DTSTART:20300102 DTEND:20300101', /^f:4: DTEND is before/],
    ['DTSTART:20300230', /^f:3: .*not a date/],
    ['DTSTART:20300101 RRULE:FREQ=YEARLY;BYWEEKNO=1', /^f:4: .*BYWEEKNO=1/],
    ['DTSTART:20300101 RRULE:FREQ=DAILY;INTERVAL=0', /^f:4: .*INTERVAL=0/],
    ['UID:1', /^f:2: it has no DTSTART/],
  ];
  for (const [event, line] of cases) t.match(read(ics(event)), { days: { length: 0 }, unsupported: [line] }, event);
  t.throws(() => read(ics('DTSTART:20300101').replace('END:VCALENDAR', '')), /f:1: BEGIN:VCALENDAR has no END/);
  for (const line of ['text', 'some,text:more', 'X-A;B="c:d', 'X-A;"B=c:d']) {
    t.throws(() => read(ics(`DTSTART:20300101 ${line}`)), /f:4 is not valid iCalendar: expected NAME:VALUE/, line);
  }
  t.throws(() => read(ics('DTSTART:20300101 DTEND:99990101')), /more than 10000 days/);
});

t.test('make-up working days are listed and left out', async (t) => {
  const feed = (title: string, more = ''): string => ics(`SUMMARY:_ DTSTART:20310928${more}`).replace('_', title);
  const leftOut = { days: [], notes: [/^f:2, ".*": left out, because it is a working day/], unsupported: [] };
  for (const title of [
    ...['国庆节 补班 第1天/共2天', '春节（班）', '劳动节调休上班', '補行上班', '调休工作日', 'Рабочая суббота'],
    ...['Special Working Day', 'Make-up workday', 'Working day for National Day', 'Labour Day (workday)'],
  ]) {
    t.match(read(feed(title)), leftOut, title);
  }
  t.match(read(feed('国庆节', ' X-APPLE-SPECIAL-DAY:ALTERNATE-WORKDAY')), leftOut);
  t.match(read(feed('补班', 'T090000')), leftOut, 'with a time of day');
  for (const title of [
    '国庆节（休）',
    '调休',
    '不上班',
    '非工作日',
    '班禅诞辰',
    'Non-working day',
    'Last working day',
  ]) {
    t.same(read(feed(title)), { days: ['2031-09-28'], workdays: [], notes: [], unsupported: [] }, title);
  }
  t.throws(() => read(feed('国庆节放假，11日上班')), /doesn't say which of these are days off: "国庆节放假/);
  t.same(parseCalendarFile(Buffer.from(feed('补班')), 'f', 0, 'off').days, ['2031-09-28']);
});

const makeUp = (text: string) => parseCalendarFile(Buffer.from(text), 'f', Date.UTC(2030, 5), 'working');
const both = { days: ['2030-10-01', '2030-10-02'], workdays: ['2030-10-12'], notes: [], unsupported: [] };

t.test('a list marks its working days, and needs no flag for them', async (t) => {
  for (const text of [
    '2030-10-01\n2030-10-12 workday # a Saturday\n2030-10-02',
    '2030-10-01, 2030/10/12 补班, 2030-10-02',
    '{"days": ["2030-10-01", "2030-10-02"], "workdays": ["2030-10-12"]}',
  ]) {
    t.same(read(text), both, text);
  }
  t.same(read('{"days": ["12-25"], "workdays": ["01-05"]}').workdays, ['01-05']);
  t.throws(() => read('2030-10-01\nworkday 2030-10-12'), /f:2: "workday" must follow its date/);
  t.match(makeUp('2030-10-12 # 补班').notes, [/^f marks no working days/]);
});

t.test('with --make-up-days, the working days of an iCalendar feed are stored', async (t) => {
  const holiday = 'SUMMARY:国庆节假期 DTSTART:20301001 DTEND:20301003';
  for (const event of [
    'SUMMARY:上班(补国庆节假期) DTSTART;VALUE=DATE:20301012 DTEND;VALUE=DATE:20301013',
    'SUMMARY:国庆节补班 DTSTART:20301012T090000 DTEND:20301012T180000',
    'SUMMARY:国庆节补班 DTSTART;TZID=Asia/Shanghai:20301012T090000 DURATION:PT9H',
    'SUMMARY:国庆节补班 DTSTART:20301012T000000 DTEND:20301012T180000',
    'SUMMARY:国庆节 X-APPLE-SPECIAL-DAY:ALTERNATE-WORKDAY DTSTART:20301012',
  ]) {
    t.same(makeUp(ics(holiday, event)), both, event);
  }
  for (const times of ['T160000Z DTEND:20301013T160000Z', 'T090000 DTEND:20301013T180000', 'T090000 DURATION:P2D']) {
    t.match(makeUp(ics(`SUMMARY:补班 DTSTART:20301012${times}`)).unsupported, [/has a time of day/], times);
  }

  const working = 'SUMMARY:国庆节（班） DTSTART:20301012';
  const apple = ics(`${holiday} X-APPLE-SPECIAL-DAY:WORK-HOLIDAY`, working, 'SUMMARY:寒露 DTSTART:20301008');
  t.same({ ...makeUp(apple), notes: [] }, both);
  t.match(makeUp(apple).notes, [/^f: left out, because they are not days off: "寒露"/]);
  t.same(read(apple).days, both.days, 'without the flag too');
  const clash = makeUp(ics(holiday, 'SUMMARY:重阳节 DTSTART:20301012', working));
  t.same({ ...clash, notes: [] }, both);
  t.match(clash.notes, [/2030-10-12 is a working day, although another event covers it/]);
});

t.test('the forms of holiday feeds in JSON', async (t) => {
  const dates = ['2030-10-01', '2030-10-02', '2030-10-12'];
  const entries = (fields: (isOff: boolean) => object) => dates.map((date, i) => ({ date, ...fields(i < 2) }));
  const keyed = (list: { date: string }[], from: number) =>
    Object.fromEntries(list.map((each) => [each.date.slice(from), each]));
  for (const feed of [
    { year: 2030, papers: ['https://example.com/'], days: entries((isOffDay) => ({ name: '国庆节', isOffDay })) },
    { data: { days: entries((isOff) => ({ is_off_day: Number(isOff) })) } },
    {
      code: 0,
      holiday: keyed(
        entries((holiday) => ({ holiday, wage: 1 })),
        5,
      ),
    },
    { dates: entries((isOff) => ({ type: isOff ? 'public_holiday' : 'transfer_workday' })) },
    [...entries((isHoliday) => ({ isHoliday })), { date: '20301014', isHoliday: false }],
    { [dates[0]!]: { isWorkday: false }, [dates[1]!]: { isWorkday: false }, [dates[2]!]: { isWorkday: true } },
    {
      holidays: { [dates[0]!]: 'a', [dates[1]!]: 'a' },
      workdays: { [dates[2]!]: 'a' },
      inLieuDays: { [dates[1]!]: 'a' },
    },
    { holidays: dates.slice(0, 2), workdays: dates.slice(2) },
    { Years: { 2030: [{ StartDate: dates[0], EndDate: dates[1], CompDays: [dates[2]] }] } },
    [
      { range: dates.slice(0, 2), type: 'holiday' },
      { range: [dates[2]], type: 'workingday' },
    ],
  ]) {
    const text = JSON.stringify(feed);
    t.same(makeUp(text), both, text);
    t.same({ ...read(text), notes: [] }, { ...both, workdays: [] });
    t.match(read(text).notes, [/^f: 1 working day is left out; --make-up-days stores it/]);
  }
});

t.test('a feed in JSON that could be misread is refused', async (t) => {
  const day = { date: '2030-10-01', isOffDay: true };
  for (const [feed, problem] of [
    [{ year: 2031, days: [] }, /f has no days/],
    [{ days: [day, { date: '2030-10-02', name: 'a' }] }, /f doesn't say which of these are days off: "a"/],
    [[{ ...day, isOffDay: 2 }], /isOffDay is 2/],
    [[{ ...day, isWorkday: true }], /contradict/],
    [[day, { isOffDay: false, day: '2030-10-12' }], /f, \[1\]: it has no date/],
    [[{ ...day, date: '10-01' }], /"10-01" is not a date that begins with its year/],
    [[{ ...day, date: '2030-09-30T16:00:00Z' }], /is not a date/],
    [{ holidays: ['2030-10-01'], makeUp: ['2030-10-12'] }, /days off: "2030-10-12" \(makeUp\)/],
    [[{ start: '2030-10-01', end: '2030-10-03' }], /whether its end is off too/],
    [{ '01/10/2030': 'a holiday' }, /not a date that begins with its year/],
    [{ holidays: { '2030-10-01': true, '2030-10-12': false } }, /holidays.2030-10-12: it doesn't say whether/],
    [[{ StartDate: '2030-10-02', EndDate: '2030-10-01', CompDays: [] }], /ends before it begins/],
    [[{ StartDate: '2030-10-02', EndDate: '9030-10-01', CompDays: [] }], /more than 10000 days/],
    [JSON.parse(`${'{"a":'.repeat(99)}1${'}'.repeat(99)}`), /nested/],
  ] as const) {
    t.throws(() => makeUp(JSON.stringify(feed)), problem);
  }
  t.throws(() => makeUp('{"days": [{"date": '), /f is not valid JSON/);
});

t.test('a feed is read inside a code fence, and after comments', async (t) => {
  const json = '[{ "date": "2030-01-01" }]';
  const fenced = [json, ics('DTSTART:20300101'), '2030-01-01'].map((text) => `~~~text\n${text}\n~~~\n`);
  for (const text of [...fenced, `// Holidays\n${json}`]) t.same(read(text).days, ['2030-01-01'], text);
});

t.test('a file in another format is refused with its first wrong word', async (t) => {
  t.throws(() => read('date,name\n2031-01-01,New Year'), /f:1: "date" is not a date/);
  t.throws(() => read('01-01,02-30\n03-01,03-02'), /f:1: "02-30" is not a date/);
});
