import { chartSpan } from '../../../src/model/chart.js';
import t from '../../support/tap.js';
import { bundled } from './bundled.js';

type Chart = { stepMs: number; points: object[] };
const { fittedChart } = await bundled<{ fittedChart(load: (periodMs: number) => Promise<Chart>): Promise<Chart> }>(
  'chart-fit.ts',
);

const minuteMs = 60_000;
const nowMs = Date.parse('2030-01-31T12:00:30Z');
const iso = (ms: number): string => new Date(ms).toISOString();

/** The minutes of a step, and the number of steps, if the only run ended `agoMs` ago. */
async function fitted(agoMs: number | undefined): Promise<number[]> {
  const endedMs = nowMs - (agoMs ?? Number.NaN);
  const { stepMs, points } = await fittedChart(async (periodMs) => {
    const { sinceMs, stepMs, steps } = chartSpan(periodMs, nowMs);
    const points = Array.from({ length: steps }, (_, i) => ({
      at: iso(sinceMs + i * stepMs),
      succeeded: Number(Math.floor((endedMs - sinceMs) / stepMs) === i),
    }));
    return { stepMs, points, completeSince: agoMs === undefined ? null : iso(endedMs) };
  });
  return [stepMs / minuteMs, points.length];
}

t.test('the charts begin at the first run, in the finest steps that reach it', async (t) => {
  t.equal((await fitted(undefined))[1], 0, 'a new installation');
  t.strictSame(await fitted(3 * minuteMs), [1, 4]);
  t.strictSame(await fitted(180 * minuteMs), [5, 37]);
  t.strictSame(await fitted(3 * 1_440 * minuteMs), [120, 37], 'no run in the last day');
});
