/** `admin/http/options.long.test.ts` passes the client's options as `Temporal` values. This file has the rules and the rest. */
import { instantMs } from '../../src/base/option-values.js';
import { durationInMs, inMs } from '../../src/base/time-options.js';
import { consumerSettings } from '../../src/client/consumer/consumer-options.js';
import { dayNumber } from '../../src/client/jobs/calendars.js';
import { deliverAtOf } from '../../src/client/topics/delayed.js';
import { flagsOf } from '../../src/embedded/server-options.js';
import { producerSettings } from '../../src/link/producer/producer-options.js';
import { partsOf } from '../../src/model/declared-task.js';
import { runProcessor } from '../../src/worker/testing.js';
import { RetryAfter, Throttled, task } from '../../src/worker/worker.js';
import type { Values } from '../support/options/row.js';
import t from '../support/tap.js';

const { Duration, Instant, PlainDate, PlainDateTime, ZonedDateTime } = (globalThis as Values).Temporal;
const hour = Duration.from('PT1H');
const noon = Instant.from('2031-01-31T12:00:00Z');

t.test('a duration has days of 24 hours, and rounds up', async (t) => {
  const texts = ['PT0S', 'P1W2DT3H4M5.006S', 'PT0.000000001S', 'PT1.0015S'];
  t.same(
    texts.map((text) => durationInMs(Duration.from(text), 'it')),
    [0, 9 * 86_400_000 + 11_045_006, 1, 1_002],
  );
  const refused = (value: unknown, message: RegExp): unknown => t.throws(() => inMs({ delayMs: value }), message);
  refused(Duration.from('P1M'), /delayMs is the Temporal.Duration P1M, which has no fixed length: give weeks or days/);
  refused(Duration.from('P1Y'), /no fixed length/);
  refused(hour.negated(), /-PT1H, which is negative: give a duration of zero or more/);
  refused(noon, /which is no duration: give milliseconds or a Temporal.Duration/);
});

t.test('a time needs a zone', async (t) => {
  t.equal(instantMs(ZonedDateTime.from('2031-01-31T13:00[Europe/Berlin]'), 'it'), noon.epochMilliseconds);
  const before = instantMs(noon.subtract({ nanoseconds: 1 }), 'it');
  t.same([Math.ceil(before), Math.floor(before) + 1], [noon.epochMilliseconds, noon.epochMilliseconds]);
  t.throws(() => instantMs(PlainDateTime.from('2031-01-31T12:00'), 'runAtMs'), /runAtMs .* has no time zone: give/);
  t.throws(() => instantMs(inMs({ sinceMs: hour }).sinceMs, 'sinceMs'), /sinceMs .* is no point in time: give/);
  t.throws(() => instantMs(Instant.fromEpochMilliseconds(-1), 'it'), /before 1970/);
  t.equal(dayNumber(PlainDate.from('2031-01-31').withCalendar('gregory')), 2031_01_31);
});

t.test("a polyfill's values work without the global Temporal", async (t) => {
  const global = Object.getOwnPropertyDescriptor(globalThis, 'Temporal')!;
  t.teardown(() => void Object.defineProperty(globalThis, 'Temporal', global));
  Reflect.deleteProperty(globalThis, 'Temporal');
  const units = 'years months weeks days hours minutes seconds milliseconds microseconds nanoseconds'.split(' ');
  const zeros = Object.fromEntries(units.map((unit) => [unit, 0]));
  t.equal(durationInMs({ ...zeros, sign: 1, minutes: 2, [Symbol.toStringTag]: 'Temporal.Duration' }, 'it'), 120_000);
  const instant = { epochMilliseconds: 5, epochNanoseconds: 5_000_000n, [Symbol.toStringTag]: 'Temporal.Instant' };
  t.equal(instantMs(instant, 'it'), 5);
});

t.test("neither the caller's options nor its data change", async (t) => {
  const plain = { delayMs: 5, retry: { delaysMs: [1] }, arguments: { delayMs: hour } };
  t.equal(inMs(plain), plain);
  const given = { ...plain, retry: { delaysMs: [1, hour] } };
  t.same(inMs(given).retry.delaysMs, [1, 3_600_000]);
  t.equal(given.retry.delaysMs[1], hour);
});

t.test('tasks, errors, producers, consumers and servers take Temporal values', async (t) => {
  const declared = (ms: Values): unknown => {
    const settings = { everyMs: ms, timeoutMs: ms, retry: { delaysMs: [ms] }, rate: { count: 1, perMs: ms } };
    return partsOf(task({ app: 'a', name: 'b', ...settings, stepRetry: { delaysMs: [ms] } }));
  };
  t.strictSame(declared(hour), declared(3_600_000));
  t.same([new RetryAfter(hour).delayMs, new Throttled(hour).delayMs], [3_600_000, 3_600_000]);
  t.equal(producerSettings({ deliveryTimeoutMs: hour }).deliveryTimeoutMs, 3_600_000);
  t.equal(deliverAtOf({ delayMs: hour }, 1), 3_600_001);
  const reading = { group: 'g', topics: ['t'], from: { timeMs: noon }, retry: { delaysMs: [hour] } };
  t.match(consumerSettings({ ...reading, handlerTimeoutMs: hour }), {
    from: { timeMs: noon.epochMilliseconds },
    retryDelaysMs: [3_600_000],
    handlerTimeoutMs: 3_600_000,
  });
  t.same(flagsOf({ data: 'd', historyTime: hour }), { historyTime: '3600000ms' });
});

t.test('a flow and the test kit take Temporal values', async (t) => {
  const passed: string[] = [];
  const flow = task({
    app: 'a',
    name: 'b',
    async run(_: undefined, { step, sleep, waitFor, dueMs }) {
      await step('work', () => 1, { timeoutMs: hour, retry: { delaysMs: [hour] } });
      await sleep('rest', hour);
      await step('rested', () => void passed.push('rested'));
      await sleep('past', Instant.from('2020-01-01T00:00:00Z'));
      const early = await waitFor('paid', { timeoutMs: hour });
      return [dueMs, early === undefined, (await waitFor('paid', { timeoutMs: hour }))?.value];
    },
  });
  const outcome = await runProcessor(flow, undefined, {
    dueMs: noon,
    signals: [{ name: 'paid', value: 7, afterMs: Duration.from('PT2H30M') }],
    async drive(run) {
      await run.advance(Duration.from('PT59M'));
      t.same(passed, []);
      await run.advance(Duration.from('PT1M'));
      t.same(passed, ['rested']);
    },
  });
  t.match(outcome, { outcome: 'succeeded', value: [noon.epochMilliseconds, true, 7] });
});
