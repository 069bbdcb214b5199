import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readCalendarFiles } from '../../../../src/programs/taskctl/calendars/calendar-file.js';
import type { ChoiceFlags } from '../../../../src/programs/taskctl/calendars/day-choice.js';
import t from '../../../support/tap.js';

const path = join(t.testdir(), 'f');
function read(feed: string | object, flags: ChoiceFlags = {}) {
  writeFileSync(path, typeof feed === 'string' ? feed : JSON.stringify(feed));
  return readCalendarFiles([path], Date.UTC(2030, 5), 'working', flags);
}
const days = (feed: string | object, flags?: ChoiceFlags): string =>
  read(feed, flags)
    .days.map((day) => day.slice(5))
    .join(' ');
/** Each event is its day in 2030, its title, and further lines, separated by `|`. */
const ics = (...events: string[]): string =>
  [
    'BEGIN:VCALENDAR',
    ...events.flatMap((event) => {
      const [day, title, ...lines] = event.split('|');
      return ['BEGIN:VEVENT', `DTSTART:2030${day}`, `SUMMARY:${title}`, ...lines, 'END:VEVENT'];
    }),
    'END:VCALENDAR',
  ].join('\r\n');

t.test('a feed that says which days are off gives only those', async (t) => {
  for (const [off, other] of [
    ['DESCRIPTION:Public holiday', 'Eve|DESCRIPTION:Observance\\nTo hide observances\\, go to Settings'],
    ['DESCRIPTION:Yleinen vapaapäivä', 'Aatto|DESCRIPTION:Merkkipäivä\\nPiilota: Google Kalenterin asetukset > Suomi'],
    ['DESCRIPTION:National holiday - The year begins.', 'Eve|DESCRIPTION:Local observance - People meet.'],
    ['CATEGORIES:法定节假日', '某日|CATEGORIES:国际节日'],
    ['CATEGORIES:Holidays,Public Holiday', 'Eve|CATEGORIES:Holidays|CATEGORIES:Observances'],
    ['CATEGORIES:Public Holiday', "Valentine's Day"],
    ['X-APPLE-SPECIAL-DAY:WORK-HOLIDAY', '某日'],
    ['DESCRIPTION:Public holiday', 'Eve|DESCRIPTION:Observance in North\\, South'],
    ['UID:1', 'Eve (Not a Public Holiday)'],
    ['DESCRIPTION:Public holiday', 'Eve (half-day)|DESCRIPTION:Public holiday'],
    ['UID:1', 'Early close at 1 pm'],
    ['UID:1', 'Сокращённый рабочий день'],
    ['UID:1', 'Канун|CATEGORIES:Предпраздничный день'],
  ]) {
    t.match(
      read(ics(`0101|New Year|${off}`, `0214|${other}`)),
      { days: { 0: '2030-01-01', length: 1 }, workdays: { length: 0 }, notes: [/left out, because/] },
      other!,
    );
  }
  t.same(read(ics('0101|New Year', '0331T020000Z|Clocks|CATEGORIES:Observance')).unsupported, []);
});

t.test('a feed that mixes days without saying which are off is refused with the titles', async (t) => {
  for (const label of ['UID:1', 'CATEGORIES:Holiday', 'CATEGORIES:Public Holidays']) {
    const feed = ics(...['0101|New Year', '0214|Valentine’s Day', '0317|Parade'].map((each) => `${each}|${label}`));
    t.throws(() => read(feed), /doesn't say which .*"New Year", "Valentine’s Day", "Parade".*--off/, label);
    t.equal(days(feed, { off: ['new year'] }), '01-01');
    t.equal(days(feed, { notOff: ["Valentine's Day"] }), '01-01 03-17');
    t.equal(days(feed, { allOff: true }), '01-01 02-14 03-17');
    t.throws(() => read(feed, { notOff: ['Parade'] }), /"Valentine’s Day"/);
    t.throws(() => read(feed, { off: ['New Year', 'Xmas'] }), /--off "Xmas" matches no/);
  }
  const teams = ics('0101|New Year|CATEGORIES:Closed', '0301|Release|CATEGORIES:Team');
  t.throws(() => read(teams), /"New Year" \(Closed\), "Release" \(Team\)/);
  t.equal(days(teams, { off: ['Closed'] }), '01-01');
  t.throws(() => read(ics('0101|New Year|CATEGORIES:Public holiday', '0301|Fair')), /days off: "Fair"/);
  t.throws(() => read(ics('0101|New Year', '0301|Fair (regional holiday)')), /days off: "Fair/);
  t.throws(() => read(ics('0214|Eve|CATEGORIES:Observance')), /has no days off.*"Eve".*--off/);
  t.equal(days(ics('0101|New Year', "0318|St Patrick's Day", '0506|Early May bank holiday')), '01-01 03-18 05-06');
});

const from = (product: string, feed: string): string => feed.replace('\r\n', `\r\nPRODID:${product}\r\n`);

t.test("Thunderbird's feeds are read by the type of each day", async (t) => {
  const day = (start: string, type: string, places = 'all'): string =>
    `${start}|DESCRIPTION:${type} - More.|CATEGORIES:Holidays|TRANSP:TRANSPARENT|UID:${'a'.repeat(32)}-2030-${places}`;
  const feed = (...events: string[]): string =>
    from('-//Mozilla.org/NONSGML Mozilla Calendar V1.1//EN', ics(...events));
  const national = [day('0419|Karfreitag ', 'Christian'), day('0501|Munkanap ', 'National holiday')];
  t.match(read(feed(...national, day('0125|Supper (North)', 'Local Observance', 'n'))), {
    days: { 0: '2030-04-19', 1: '2030-05-01', length: 2 },
    workdays: { length: 0 },
  });
  const mixed = feed(
    ...national,
    day('0815|Fair  (North)', 'Public Holiday', 'n'),
    day('0816|Feast (15 states)', 'Christian', '15-states'),
  );
  t.throws(() => read(mixed), /days off: "Fair +\(North\)" \(Regional holiday, Public Holiday\), "Feast/);
  t.equal(days(mixed, { notOff: ['Regional holiday'] }), '04-19 05-01');
  t.equal(days(mixed, { off: ['Fair (North)'] }), '04-19 05-01 08-15');
});

t.test("Outlook's category says nothing, and its location is the country", async (t) => {
  const feed = (...events: string[]): string =>
    from(
      '-//Microsoft Corporation//Outlook 16.0 MIMEDIR//EN',
      ics(...events.map((each) => `${each}|CATEGORIES:Feiertag`)),
    );
  const newYear = '0101|Neujahr|LOCATION:Deutschland';
  t.equal(days(feed(newYear, '1003|Tag der Einheit|LOCATION:Deutschland')), '01-01 10-03');
  t.throws(() => read(feed(newYear, '0512|Muttertag|LOCATION:Deutschland')), /doesn't say which .*"Muttertag"/);
  const both = feed(newYear, '1026|Nationalfeiertag|LOCATION:Österreich');
  t.throws(() => read(both), /The regions are Deutschland, Österreich/);
  t.equal(days(both, { region: 'Österreich' }), '10-26');
});

t.test('marks that taskd cannot interpret are offered as categories', async (t) => {
  for (const [off, other, category] of [
    ['DESCRIPTION:Vapaapäivä', 'DESCRIPTION:Merkkipäivä', 'Vapaapäivä'],
    ['TRANSP:OPAQUE', 'TRANSP:TRANSPARENT', 'OPAQUE'],
    ['X-MICROSOFT-CDO-BUSYSTATUS:OOF', 'X-MICROSOFT-CDO-BUSYSTATUS:FREE', 'OOF'],
  ] as const) {
    const feed = ics(`0101|One|${off}`, `0102|Two|${off}`, `0103|Three|${other}`, `0104|Four|${other}`);
    t.throws(() => read(feed), new RegExp(`"One" \\(${category}\\)`));
    t.equal(days(feed, { off: [category] }), '01-01 01-02');
  }
  t.equal(days(ics('0101|One|DESCRIPTION:We rest', '0102|Two|DESCRIPTION:We sleep')), '01-01 01-02');
});

t.test('a company adds and removes days of a marked feed', async (t) => {
  const feed = ics('0101|A|DESCRIPTION:Public holiday', '1014|B|DESCRIPTION:Public holiday', '1224|C (half day)');
  t.equal(days(feed, { off: ['C (half day)'], notOff: ['B'] }), '01-01 12-24');
});

t.test('regional holidays need a region', async (t) => {
  const day = (date: string, more = {}) => ({ date: `2030-${date}`, name: `Day ${date}`, ...more });
  const division = (name: string, ...dates: string[]) => ({ division: name, events: dates.map((each) => day(each)) });
  for (const feed of [
    ics('0101|A|DESCRIPTION:Public holiday', '0102|B (regional holiday)|DESCRIPTION:Public holiday in East\\, North'),
    [day('01-01', { counties: null, types: ['Public'] }), day('01-02', { counties: ['North'], types: ['Public'] })],
    [day('01-01'), day('01-02', { nationwide: false, subdivisions: [{ code: 'North' }] })],
  ]) {
    t.throws(() => read(feed), /only in some regions.*North.*--region/);
    t.equal(days(feed, { region: 'north' }), '01-01 01-02');
    t.equal(days(feed, { region: 'none' }), '01-01');
    t.throws(() => read(feed, { region: 'Nort' }), /--region "Nort" matches no.*North/);
  }
  const kingdom = { south: division('south', '01-01'), north: division('north', '01-01', '01-02') };
  t.throws(() => read(kingdom), /south, north.*--region/);
  t.equal(days(kingdom, { region: 'south' }), '01-01');
  t.equal(days(kingdom.north), '01-01 01-02');
});

t.test('a list of holidays in JSON is read', async (t) => {
  const dates = ['2030-01-01', '2030-04-19'];
  const each = (entry: (date: string, at: number) => object) => dates.map(entry);
  for (const feed of [
    { division: 'wales', events: each((date, at) => ({ title: 'A', date, notes: '', bunting: at === 0 })) },
    [...each((date) => ({ date, name: 'A', types: ['Public'] })), { date: '2030-02-14', types: ['Observance'] }],
    [...each((date) => ({ date, public: true })), { date: '2030-02-14', public: false }],
    [...each((date) => ({ date, isHoliday: true })), { date: '2030-05-12', name: '母亲节', isHoliday: false }],
    [...each((date) => ({ date, isPublicHoliday: true })), { date: '2030-05-12', isPublicHoliday: false }],
    { date: '2029-12-01', holidays: each((date) => ({ date, name: 'A' })) },
    { response: { holidays: each((iso) => ({ name: 'A', date: { iso }, type: ['National holiday'] })) } },
    { items: [{ start: { date: dates[0] }, end: { date: '2030-01-02' } }, { start: { date: dates[1] } }] },
    each((date) => ({ startDate: date, endDate: date, name: [{ language: 'EN', text: 'A' }] })),
    [{ date: dates[0], observedDate: dates[1] }],
    { [dates[0]!]: 'A', [dates[1]!]: 'B' },
    { A: dates[0], B: dates[1] },
    { A: { datum: dates[0] }, B: { datum: dates[1] } },
    { 2030: dates },
    { holidays: dates, observances: ['2030-02-14'] },
  ]) {
    t.same(
      { ...read(feed), notes: [] },
      { days: dates, workdays: [], notes: [], unsupported: [] },
      JSON.stringify(feed),
    );
  }
  for (const feed of [
    each((date, at) => ({ date, name: 'A', type: at })),
    each((date, at) => ({ date, name: 'A', closed: at === 0 })),
    { [dates[0]!]: 'A', '2030-10-31': 'Halloween' },
    { [dates[0]!]: 1, [dates[1]!]: 2 },
    { east: [dates[0]], west: [dates[1]] },
  ]) {
    t.throws(() => read(feed), /doesn't say which.*--off/, JSON.stringify(feed));
  }
  t.throws(() => read([{ date: dates[0] }, { name: 'B', when: dates[1] }]), /\[1\]: it has no date/);
});

t.test('in a production calendar, a shortened Saturday is a working day', async (t) => {
  const expected = { days: ['2030-11-04'], workdays: ['2030-11-02'] };
  for (const feed of [
    { holidays: ['2030-11-04'], preholidays: ['2030-11-01', '2030-11-02'] },
    ics('1104|Праздник', '1101|Сокращенный день', '1102|Сокращенный день'),
  ]) {
    const { days, workdays } = read(feed);
    t.same({ days, workdays }, expected);
  }
  const month = read({ year: 2030, months: [{ month: 11, days: '1*,2*,3,4+,9,10,17,23,24,30' }] });
  t.same(month.days.slice(0, 2), ['2030-11-03', '2030-11-04']);
  t.same(month.workdays, ['2030-11-02', '2030-11-16']);
});
