import { SuspensionMeter } from '../../src/runtime/suspension-meter.js';
import t from '../support/tap.js';

const hourMs = 3_600_000;

/** How far each clock moves between two readings. */
type Move = readonly [monoMs: number, wallMs: number, uptimeMs: number];

function measure(moves: readonly Move[]): { totalMs: number; uptimeReads: number } {
  let [monoMs, wallMs, uptimeMs, uptimeReads] = [7, 1e12, 5 * hourMs, 0];
  const meter = new SuspensionMeter({ monotonicMs: () => monoMs, wallMs: () => wallMs }, () => {
    uptimeReads++;
    return uptimeMs;
  });
  for (const move of moves) {
    [monoMs, wallMs, uptimeMs] = [monoMs + move[0], wallMs + move[1], uptimeMs + move[2]];
    meter.totalMs();
  }
  return { totalMs: meter.totalMs(), uptimeReads };
}

t.test('only time that both the wall clock and the uptime have gained is a suspension', async (t) => {
  const suspension: Move = [100, hourMs + 100, hourMs + 100];
  const cases: [name: string, moves: Move[], totalMs: number][] = [
    ['two suspensions', [suspension, [500, 500, 500], suspension], 2 * hourMs],
    ['a monotonic clock that counts the suspension', [[hourMs, hourMs, hourMs]], 0],
    ['a clock that is set ahead', [[0, hourMs, 0]], 0],
    ['the same, with an uptime in whole seconds', [[1, hourMs, 1_000]], 0],
    ['a suspension after the clock was set back', [[0, -hourMs, 0], suspension], hourMs],
    ['a clock that is set ahead on waking', [[0, 9 * hourMs, hourMs]], hourMs],
    ['an uptime that jumps alone', [[5_000, 5_000, hourMs]], 0],
    ['an uptime that starts again', [[0, hourMs, -5 * hourMs], suspension], hourMs],
    ['an unknown uptime', [[0, hourMs, Number.NaN]], 0],
  ];
  for (const [name, moves, totalMs] of cases) t.equal(measure(moves).totalMs, totalMs, name);
});

t.test('the uptime is read only once while the clocks agree', async (t) => {
  t.equal(measure(Array.from({ length: 1_000 }, (): Move => [500, 500, 500])).uptimeReads, 1);
});
