import type { Budget } from '../../client/jobs/budgets.js';
import { isoInstant } from '../../text/shown-instants.js';

/** A budget in JSON output. */
export function budgetJson({ throttledUntilMs, ...budget }: Budget): Record<string, unknown> {
  return { ...budget, ...(throttledUntilMs === undefined ? {} : { throttledUntil: isoInstant(throttledUntilMs) }) };
}
