import { type Delay, deliverAtOf } from '../../../src/client/topics/delayed.js';
import t from '../../support/tap.js';

const nowMs = 1_800_000_000_000;
const dayMs = 86_400_000;

t.test('the three options for a delay give the same time', (t) => {
  t.equal(deliverAtOf({}, nowMs), undefined);
  t.equal(deliverAtOf({ deliverAtMs: 5 }, nowMs), 5, 'a time in the past is allowed');
  t.equal(deliverAtOf({ delayMs: 0 }, nowMs), nowMs);
  t.equal(deliverAtOf({ delayMs: 1.2 }, nowMs), nowMs + 2, 'never early');
  t.equal(deliverAtOf({ delayLevel: 1 }, nowMs), nowMs + 1_000);
  t.equal(deliverAtOf({ delayLevel: 18 }, nowMs), nowMs + 7_200_000);
  t.equal(deliverAtOf({ delayLevel: '30m' }, nowMs), nowMs + 1_800_000);
  t.equal(deliverAtOf({ deliverAtMs: nowMs + 366 * dayMs }, nowMs), nowMs + 366 * dayMs);
  t.end();
});

t.test("the levels are RocketMQ's", async (t) => {
  const seconds = [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1_200, 1_800, 3_600, 7_200];
  t.same(
    seconds.map((_, i) => deliverAtOf({ delayLevel: i + 1 }, 0)! / 1_000),
    seconds,
  );
});

t.test('an invalid delay is refused with the allowed values', (t) => {
  const bad: Delay[] = [
    { delayMs: 1, delayLevel: 1 },
    { delayMs: -1 },
    { delayMs: Number.NaN },
    { deliverAtMs: Number.POSITIVE_INFINITY },
    { deliverAtMs: 1_893_456_000 },
    { deliverAtMs: '2030-01-01' as never },
    { deliverAtMs: nowMs + 367 * dayMs },
    { delayLevel: 0 },
    { delayLevel: 19 },
    { delayLevel: '7s' },
  ];
  for (const delay of bad) {
    t.throws(
      () => deliverAtOf(delay, nowMs),
      /give one of|give (?:milliseconds|a number)|at most 366 days|no delay level/,
      JSON.stringify(delay),
    );
  }
  t.end();
});
