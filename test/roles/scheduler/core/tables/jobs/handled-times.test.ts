import { replayRulesConsole, replayRulesNewest as rules } from '../../../../../../src/model/replay-rules.js';
import { HandledTimes } from '../../../../../../src/roles/scheduler/core/tables/jobs/handled-times.js';
import t from '../../../../../support/tap.js';

t.test("a plan by a scheduler whose clock is ahead doesn't cover the time in between", (t) => {
  const handled = new HandledTimes();
  const eachSecond = { next: (afterMs: number) => (Math.floor(afterMs / 1_000) + 1) * 1_000 };
  handled.planned(22_471, rules);
  for (const fireMs of [9_000_000, 9_001_000]) handled.fired(fireMs, false, rules);
  t.equal(handled.next(eachSecond, 30_000), 31_000);
  t.equal(handled.next(eachSecond, 8_999_999), 9_002_000);
  t.end();
});

const eachMinute = { next: (afterMs: number) => (Math.floor(afterMs / 60_000) + 1) * 60_000 };
const dayMs = 86_400_000;

t.test('after many far jumps and a correction, the next fire is on time, and none is repeated', (t) => {
  const handled = new HandledTimes();
  handled.planned(0, rules);
  handled.fired(60_000, true, rules);
  const jumpsMs = Array.from({ length: 20 }, (_, i) => (i + 1) ** 2 * 30 * dayMs);
  for (const atMs of jumpsMs) handled.fired(atMs, true, rules);
  t.equal(handled.next(eachMinute, 600_000), 660_000);
  for (const atMs of jumpsMs) t.equal(handled.next(eachMinute, atMs - 1), atMs + 60_000);
  t.end();
});

t.test('the number of periods is limited, to four under earlier rules and for short gaps', (t) => {
  const periodsAfter = (gapMs: number, replayRules: number): number => {
    const handled = new HandledTimes();
    for (let i = 0; i < 100; i++) handled.fired(i * gapMs, true, replayRules);
    return handled.saved().length >> 1;
  };
  t.same([periodsAfter(dayMs, rules), periodsAfter(dayMs, replayRulesConsole), periodsAfter(100, rules)], [32, 4, 4]);
  t.end();
});
