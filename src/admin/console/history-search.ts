import { get, pathOf } from './api.js';
import type { Run, RunPage } from './generated/api.js';

/** The parameters of `GET /history`. */
export type HistoryQuery = Readonly<Record<string, string | undefined>>;

const pageMax = 1_000;

/**
 * Finds up to `count` ended runs. The server limits the search time per request, so a page may be short or empty even
 * when more runs follow. Before each follow-up request, `onFound` is called with the runs found so far.
 */
export async function searchHistory(
  query: HistoryQuery,
  count: number,
  signal: AbortSignal,
  onFound?: (runs: readonly Run[]) => void,
): Promise<RunPage> {
  let runs: Run[] = [];
  for (let { before } = query; ; ) {
    const limit = String(Math.min(pageMax, count - runs.length));
    const page = await get<RunPage>(pathOf(['history'], { ...query, before, limit }), signal);
    runs = [...runs, ...page.runs];
    if (page.next === null || runs.length >= count) return { runs, next: page.next };
    onFound?.(runs);
    before = page.next;
  }
}
