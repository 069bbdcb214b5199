import type { Chart } from '../../client/jobs/run-chart.js';

/** A chart as the HTTP API and `taskctl --json` show it. */
export function chartJson({ points, completeSinceMs, isHistoryOff, ...others }: Chart): Record<string, unknown> {
  return {
    ...others,
    completeSince: completeSinceMs === null ? null : new Date(completeSinceMs).toISOString(),
    historyOff: isHistoryOff,
    points: points.map(({ atMs, ...numbers }) => ({ at: new Date(atMs).toISOString(), ...numbers })),
  };
}
