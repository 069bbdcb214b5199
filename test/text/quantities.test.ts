import {
  parseBytes,
  parseCount,
  parseDuration,
  parseDurations,
  parsePercentage,
  parsePeriod,
  parseRate,
  parseRunId,
  parseShareOrBytes,
} from '../../src/text/quantities.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const seed = 20_261_218;

t.test('durations are parsed, and ambiguous ones are refused with the reason', async (t) => {
  const right: [string, number][] = [
    ...[
      ['500ms', 500],
      ['10s', 10_000],
      ['1.5m', 90_000],
      ['2h', 7_200_000],
      ['7d', 604_800_000],
      ['2w', 1_209_600_000],
    ],
    ...[
      ['5 min', 300_000],
      ['2 hours', 7_200_000],
      ['1h30m', 5_400_000],
      ['1 h 30 min', 5_400_000],
      ['1.5h', 5_400_000],
    ],
    ...[
      ['PT5M', 300_000],
      ['P1DT2H', 93_600_000],
      ['P2W', 1_209_600_000],
      ['10S', 10_000],
      ['0', 0],
      ['0.1h', 360_000],
      ['1.500s', 1_500],
      ['PT1.500S', 1_500],
    ],
    ...[
      ['１０ｓ', 10_000],
      [' 10\u00a0s ', 10_000],
      ['“10s”', 10_000],
      ['\u200b10s', 10_000],
    ],
  ] as [string, number][];
  for (const [text, ms] of right) t.equal(parseDuration(text), ms, text);
  const wrong: [string, RegExp][] = [
    ['30', /30 has no unit: write 30s for seconds/],
    ['1,5h', /write decimals with a point, as in 1\.5/],
    ['5M', /M may mean months: write 5m/],
    ['1,000ms', /1,000 may be 1000 or 1: write/],
    ['1.125h', /may be 1125 or 1\.1250:/],
    ['1.500h', /1\.500 may be 1500 or 1\.5/],
    ['30m1h', /from the largest to the smallest/],
    ['1m1m', /each only once/],
    ['1h30', /a duration must be/],
    ['0.4ms', /a whole number of milliseconds/],
    ['P1M', /a duration must be/],
    ['PT', /a duration must be/],
    ['1month', /"month" is not a unit/],
    ['-5m', /a duration must be/],
    ['50d', /too long/],
    ['', /a duration must be/],
  ];
  for (const [text, message] of wrong) t.throws(() => parseDuration(text), message, text);
  t.strictSame(parseDurations('1s, 10s，1m'), [1_000, 10_000, 60_000]);
  t.throws(() => parseDurations('1s,,2s'), /a duration must be/);
});

t.test('sizes, rates and percentages are parsed, and ambiguous ones are refused with the reason', async (t) => {
  const right: [string, number][] = [
    ...[
      ['512B', 512],
      ['10MB', 10_000_000],
      ['10MiB', 10_485_760],
      ['10M', 10_485_760],
      ['10K', 10_240],
      ['10Gi', 10 * 2 ** 30],
    ],
    ...[
      ['1.5 GiB', 1.5 * 2 ** 30],
      ['10 kb', 10_000],
      ['2 TB', 2e12],
      ['100 bytes', 100],
      ['0', 0],
      ['１ＧＢ', 1e9],
    ],
  ] as [string, number][];
  for (const [text, bytes] of right) t.equal(parseBytes(text), bytes, text);
  const wrong: [string, RegExp][] = [
    ['10', /10 has no unit: write 10B for bytes, or 10MiB/],
    ['1,5GB', /as in 1\.5/],
    ['1.500GiB', /1\.500 may be 1500 or 1\.5/],
    ['1,000MB', /may be 1000 or 1:/],
    ['10Mb', /Mb may mean bits: write 10MB, or 10MiB/],
    ['10iB', /a size must be/],
    ['10PB', /a size must be/],
    ['10%', /a size must be/],
    ['9999999TiB', /too large/],
  ];
  for (const [text, message] of wrong) t.throws(() => parseBytes(text), message, text);
  t.equal(parseRate('10MiB/s'), 10_485_760);
  t.equal(parsePercentage('5 %'), 0.05);
  t.throws(() => parsePercentage('5,5%'), /as in 5\.5/);
  t.strictSame(parseShareOrBytes('5\uff05'), { share: 0.05 });
  t.equal(parseShareOrBytes('0'), 0);
  t.throws(() => parseShareOrBytes('0.05'), /write 5% of the disk, or a size/);
  t.throws(() => parseShareOrBytes('5'), /write 5% of the disk/);
  for (const text of ['5', '101%', '%', '-1%']) t.throws(() => parsePercentage(text), /0% to 100%/, text);
});

t.test('counts and run ids are parsed', async (t) => {
  t.equal(parseCount(1, 1_024)('１６'), 16);
  t.equal(parseCount(1, 1_024)('5.0'), 5);
  t.equal(parseCount(0, Number.MAX_SAFE_INTEGER)('12345678901'), 12_345_678_901);
  for (const text of ['1e3', '1.000', '1,000', '1 000', '0x10', '0', '1025', '-1']) {
    t.throws(() => parseCount(1, 1_024)(text), /a whole number from 1 to 1024/, text);
  }
  t.equal(parseRunId(' 3：1742 '), '3:1742');
});

t.test('random text is parsed or refused with a known error, and written durations are parsed back', async () => {
  const pieces = fc.constantFrom(
    '1',
    '0',
    '.',
    ',',
    ' ',
    'h',
    'm',
    's',
    'ms',
    'd',
    'P',
    'T',
    'M',
    'K',
    'i',
    'B',
    '%',
    '-',
    '１',
    '\u00a0',
  );
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.array(pieces, { maxLength: 8 }).map((each) => each.join('')),
  );
  const parsers = [parseDuration, parsePeriod, parseDurations, parseBytes, parseRate, parsePercentage, parseRunId];
  await fc.assert(
    fc.property(fc.constantFrom(...parsers), text, (parse, value) => {
      try {
        const read = parse(value);
        return [read].flat().every((each) => typeof each === 'string' || each >= 0);
      } catch (error) {
        return (error as Error).name === 'InputError';
      }
    }),
    { seed, numRuns: 3_000 },
  );
  const units = [
    ['d', 86_400_000],
    ['h', 3_600_000],
    ['m', 60_000],
    ['s', 1_000],
    ['ms', 1],
  ] as const;
  await fc.assert(
    fc.property(fc.array(fc.nat(50), { minLength: 5, maxLength: 5 }), fc.constantFrom('', ' '), (amounts, space) => {
      const written = units.map(([unit], at) => `${amounts[at]}${space}${unit}`).join(space);
      return parsePeriod(written) === units.reduce((sum, [, ms], at) => sum + amounts[at]! * ms, 0);
    }),
    { seed, numRuns: 300 },
  );
});

t.test('a long period with a fraction is not mistaken for one finer than a millisecond', async (t) => {
  t.equal(parsePeriod('365.1d'), 31_544_640_000);
});
