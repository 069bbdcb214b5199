/**
 * The runs that *block* a run: it can't go on, and won't end by itself, while they all keep waiting. These are the
 * edges of steps/wait-graph.ts.
 *
 * A process that doesn't own the shard has no timers, so it doesn't see a run become due. A run therefore has its
 * blockers even before it is due: they will still be in its way then.
 */
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RunAddress } from '../../derived/run-address.js';
import type { Budget } from '../../tables/apps/budget.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';

export interface Blockers {
  /** Computed on demand, because a search seldom needs more than the first. The run -1 stands for a timer or a new run. */
  readonly runs: Iterable<RunAddress>;
  /** Runs with the same object here have the same blockers. */
  readonly shared?: object;
}

/** What a worker has said of one call of a processor. */
export interface ToldWait {
  readonly appId: number;
  readonly workerId: string;
  readonly leases: readonly (RunAddress & { readonly token: number })[];
  /** The runs that it awaits, apart from the children in its journal. */
  readonly runs: readonly RunAddress[];
  /** The names of the payments that it keeps. Undefined: all. */
  readonly payments: ReadonlySet<string> | undefined;
}

/** How much of a limit waiters hold, and which. */
export interface Share {
  cost: number;
  readonly runs: RunAddress[];
}

/** See waiters.ts. */
export interface KnownWaiters {
  /** `limit` is a budget, an account or the id of an app. */
  shareOf(limit: Budget | number): Readonly<Share> | undefined;
  /** Undefined unless the run is a waiter, and still has the same lease. */
  find(state: Tables<'runs'>, shard: number, row: number): { readonly told: ToldWait | undefined } | undefined;
  /** True if the run was a waiter, and has lost that lease since. The shares still count it. */
  hasLeft(state: Tables<'runs'>, shard: number, row: number): boolean;
}

/** What a search for deadlocks knows beyond a shard's state. */
export interface Search {
  /** The number of that shard. */
  readonly shard: number;
  readonly waiters: KnownWaiters;
  /** The app's concurrency limit over all its shards, or 0. */
  concurrencyOf(appId: number): number;
}

/** The answer that no run blocks this one, whatever later holds would say. */
export const noBlockers: Blockers = { runs: [] };

/** True if a refusal, a deadline or the next fire of its job will end the run if it keeps waiting. */
export function endsByItself(state: Tables<'runs' | 'jobs' | 'deadlines' | 'finishDeadlines'>, row: number): boolean {
  const { runs, jobs, deadlines, finishDeadlines } = state;
  if (finishDeadlines.has(row) && !runs.isCancelled(row)) return true;
  if (runs.hasFlag(row, Flag.INVALID) || (!runs.isLeased(row) && deadlines.binds(row))) return true;
  if (runs.job.get(row) === 0 || runs.hasFlag(row, Flag.IS_REPLAY)) return false;
  if (runs.hasTrait(row, Trait.BACKFILL) || runs.compensates(row)) return false;
  const { policy, put, paused } = jobs.at(runs.job.get(row));
  const fires = put !== undefined && !paused && policy.endMs === 0 && (policy.everyMs > 0 || put.cron !== '');
  return fires && policy.overlap === taskd.Overlap.OVERLAP_CANCEL_PREVIOUS;
}

/** The descendants for whose ends a cancelled caller waits. An attempt that is being stopped ends by itself. */
export function childrenBlockers(
  { runs, windDowns }: Tables<'runs' | 'windDowns'>,
  shard: number,
  row: number,
): Blockers {
  const own = [...windDowns.byCaller.get(runs.id.get(row))];
  const awaited = own.filter((each) => each.waiter !== undefined && !windDowns.awaitsOnlyStop(each));
  return {
    runs: awaited
      .map((each) => windDowns.awaited(each))
      .map((each) => ({ shard: each.shard < 0 ? shard : each.shard, run: each.run ?? -1 })),
  };
}

export function* addressesOf({ runs }: Tables<'runs'>, shard: number, rows: Iterable<number>): Generator<RunAddress> {
  for (const row of rows) yield { shard, run: runs.id.get(row) };
}
