/** Loads the runs that match a filter. */
import { get, pathOf } from './api.js';
import type { FoundRunPage, Run, RunPage } from './generated/api.js';
import { may } from './rights.js';
import { apiQuery, type RunFilter } from './run-filter.js';
import { deadStates, isDeadLetter, type KnownRun } from './run-states.js';

const pageMax = 1_000;
/** Limits the requests that check the dead runs of one list, and the length of their answers. */
const checkedListsMax = 10;
const checkedLettersMax = 100;

export interface Found {
  readonly runs: readonly KnownRun[];
  /** Where the next page begins. */
  readonly next: string | null;
  /** The tasks whose runs the search may have missed. */
  readonly unpreparedTasks?: readonly string[];
}

export interface SearchOptions {
  readonly from?: string | undefined;
  /** How many more runs to ask for. The search ends when this is 0 or less. */
  readonly wanted: (runs: readonly Run[]) => number;
  readonly signal: AbortSignal;
  /** Called before each further request. */
  readonly onFound?: (runs: readonly Run[]) => void;
}

/** The server limits the time of each request, so a page may be short or empty although more runs follow. */
export async function searchRuns(filter: RunFilter, options: SearchOptions): Promise<Found> {
  const { wanted, signal, onFound } = options;
  const query = { ...apiQuery(filter, Date.now()), withValues: 'false' };
  let runs: Run[] = [];
  const unprepared = new Set<string>();
  for (let after = options.from; ;) {
    const limit = String(Math.min(pageMax, wanted(runs)));
    const page = await get<FoundRunPage>(pathOf(['runs'], { ...query, after, limit }), signal);
    runs = [...runs, ...page.runs];
    for (const name of page.unpreparedTasks ?? []) unprepared.add(name);
    if (page.next === null || wanted(runs) <= 0) return { runs, next: page.next, unpreparedTasks: [...unprepared] };
    onFound?.(runs);
    after = page.next;
  }
}

const shardOf = ({ id }: Run): string => id.split(':')[0]!;
const offsetOf = ({ id }: Run): number => Number(id.split(':')[1]);

/**
 * Marks the dead runs that can no longer be replayed or purged. A run doesn't say so itself, so this looks for it among
 * the dead letters of its app. A run about which that says nothing stays unmarked.
 */
export async function markUnlisted(runs: readonly Run[], signal: AbortSignal): Promise<KnownRun[]> {
  const dead = runs.filter((run) => isDeadLetter(run) && may('submit', run.app));
  const listOf = (run: Run): string => `${shardOf(run)} ${run.app}`;
  const unlisted = new Set<string>();
  const check = async (list: string): Promise<void> => {
    const own = dead.filter((run) => listOf(run) === list);
    const first = own[0]!;
    const before = `${shardOf(first)}:${Math.max(...own.map(offsetOf)) + 1}`;
    const query = { state: deadStates.join(), before, limit: String(checkedLettersMax) };
    const page = await get<RunPage>(pathOf(['apps', first.app, 'runs'], query), signal);
    const offsets = page.runs.filter((run) => shardOf(run) === shardOf(first)).map(offsetOf);
    const lowest = page.next === null ? 0 : Math.min(...offsets);
    for (const run of own) if (offsetOf(run) >= lowest && !offsets.includes(offsetOf(run))) unlisted.add(run.id);
  };
  await Promise.allSettled([...new Set(dead.map(listOf))].slice(0, checkedListsMax).map(check));
  return runs.map((run) => (unlisted.has(run.id) ? { ...run, isUnlisted: true } : run));
}
