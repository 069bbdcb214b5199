import { DecayingHistogram } from '../../src/base/decaying-histogram.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

t.test('a percentile is at most a tenth too high', async () => {
  const values = fc.array(fc.double({ min: 0.002, max: 1e6, noNaN: true }), { minLength: 1, maxLength: 200 });
  await fc.assert(
    fc.property(values, fc.integer({ min: 1, max: 100 }), (given, percent) => {
      const histogram = new DecayingHistogram(1_000);
      for (const value of given) histogram.record(value);
      const exact = [...given].sort((a, b) => a - b)[Math.ceil((given.length * percent) / 100 - 1e-9) - 1]!;
      const found = histogram.percentile(percent);
      return found >= exact * 0.999_999 && found <= exact * 1.100_001;
    }),
  );
});

t.test('old values lose their weight, and values of any size are accepted', (t) => {
  const histogram = new DecayingHistogram(64);
  t.equal(histogram.percentile(99), 0);
  for (let i = 0; i < 1_000; i++) histogram.record(100);
  t.ok(histogram.count < 64);
  for (let i = 0; i < 1_000; i++) histogram.record(1);
  t.ok(histogram.percentile(99) < 1.2, 'the first 1,000 values no longer count');
  for (const value of [-1, 0, 1e300, Number.POSITIVE_INFINITY]) histogram.record(value);
  t.ok(histogram.percentile(100) > 1e6);
  t.end();
});
