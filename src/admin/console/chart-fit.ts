/** Chooses the part of the time that the charts show, if the user has chosen no period. */
import type { Chart, ChartPoint } from './generated/api.js';

const hourMs = 3_600_000;
export const chartPeriodsMs = {
  lastHour: hourMs,
  lastHours: 6 * hourMs,
  lastDay: 24 * hourMs,
  lastWeek: 7 * 24 * hourMs,
  lastMonth: 30 * 24 * hourMs,
} as const;

export const isBusy = ({ succeeded, failed, backlog }: ChartPoint): boolean => Boolean(succeeded || failed || backlog);

/**
 * Loads the shortest period that has the runs of the last day or, if there were none, those of the last 30 days. Leaves
 * out the steps before the first run, so the chart has no points if there is no run.
 */
export async function fittedChart(load: (periodMs: number) => Promise<Chart>): Promise<Chart> {
  let periodMs: number = chartPeriodsMs.lastDay;
  let chart = await load(periodMs);
  const beginsEarlier = chart.completeSince !== null && chart.completeSince < chart.points[0]!.at;
  if (!chart.points.some(isBusy) && beginsEarlier) {
    periodMs = chartPeriodsMs.lastMonth;
    chart = await load(periodMs);
  }
  const { length } = fromFirstRun(chart).points;
  const fittingMs = Object.values(chartPeriodsMs).find((ms) => ms >= length * chart.stepMs) ?? periodMs;
  return fromFirstRun(length > 0 && fittingMs < periodMs ? await load(fittingMs) : chart);
}

function fromFirstRun(chart: Chart): Chart {
  const first = chart.points.findIndex(isBusy);
  return { ...chart, points: first === -1 ? [] : chart.points.slice(first) };
}
