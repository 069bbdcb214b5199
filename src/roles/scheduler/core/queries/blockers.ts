/**
 * Finds the runs that *block* a run: it can't go on, and won't end by itself, while they all keep waiting. These are the
 * edges of steps/wait-graph.ts.
 *
 * A process that doesn't own the shard has no timers, so it doesn't see a run become due. A run therefore has its
 * blockers even before it is due: they will still be in its way then.
 */
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { PartGroup } from '../runs/part-group.js';
import { Flag, Trait } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';
import type { ReadonlyJournal } from '../steps/journal.js';

/** A run in any shard. */
export interface RunAddress {
  readonly shard: number;
  readonly run: number;
}

export interface Blockers {
  /** Computed on demand, because a search seldom needs more than the first. The run -1 stands for a timer or a new run. */
  readonly runs: Iterable<RunAddress>;
  /** Runs with the same object here have the same blockers. */
  readonly shared?: object;
}

/** True if the worker has said that a step's function of this lease awaits calls. */
export type AwaitsInStep = (lease: { shard: number; token: number; appId: number; workerId: string }) => boolean;

/** Undefined, or no `runs`, if the run has ended or no run blocks it. */
export function blockersOf(state: ShardState, address: RunAddress, awaitsInStep: AwaitsInStep): Blockers | undefined {
  const { runs, journals, relations, lines, debounces, windDowns, gates } = state;
  const { shard, run } = address;
  const row = run < 0 ? 0 : runs.find(run);
  if (row === 0 || !runs.isLive(row) || endsByItself(state, row)) return undefined;
  if (journals.isUnderway(row) || journals.isSuspended(row)) {
    const journal = journals.of(row);
    if (journal?.waits === undefined || journals.awaitsChildren(row)) return undefined;
    const isWaiting = journal.isSuspended || isHeldInStep(state, shard, row, awaitsInStep);
    return isWaiting ? { runs: awaitedChildren(state, shard, journal) } : undefined;
  }
  const debounced = debounces.predecessor(row);
  const earlier = lines.waitReason(row)?.run ?? (debounced === 0 ? turnHolder(state, row) : runs.id.get(debounced));
  if (earlier >= 0) return { runs: [{ shard, run: earlier }] };
  const windDown = windDowns.byId.size === 0 ? undefined : windDowns.ahead(row).next().value;
  if (windDown !== undefined) {
    const awaited = windDowns.awaited(windDown);
    return { runs: [{ shard: awaited.shard < 0 ? shard : awaited.shard, run: awaited.run ?? -1 }] };
  }
  if (runs.hasTrait(row, Trait.PARENT)) {
    const group = relations.groups.get(row);
    return group && { runs: unfinishedParts(shard, group) };
  }
  const holders = gates.blockingRows(row);
  if (typeof holders === 'number') return { runs: addressesOf(state, shard, [holders]) };
  return holders && { runs: addressesOf(state, shard, holders.values()), shared: holders };
}

/** True if a refusal, a deadline or the next fire of its job will end the run if it keeps waiting. */
function endsByItself({ runs, jobs, deadlines }: ShardState, row: number): boolean {
  if (runs.hasFlag(row, Flag.INVALID) || (!runs.isLeased(row) && deadlines.binds(row))) return true;
  if (runs.job.get(row) === 0 || runs.hasFlag(row, Flag.IS_REPLAY)) return false;
  if (runs.hasTrait(row, Trait.BACKFILL | Trait.COMPENSATES)) return false;
  const { policy, put, paused } = jobs.at(runs.job.get(row));
  const fires = put !== undefined && !paused && policy.endMs === 0 && (policy.everyMs > 0 || put.cron !== '');
  return fires && policy.overlap === taskd.Overlap.OVERLAP_CANCEL_PREVIOUS;
}

/** True if a leased run waits where it can't suspend, and no timeout will end its attempt. */
function isHeldInStep(state: ShardState, shard: number, row: number, awaitsInStep: AwaitsInStep): boolean {
  const { runs, specs, queues, workers } = state;
  if (!runs.isLeased(row) || specs.at(runs.spec.get(row)).timeoutMs > 0) return false;
  const { workerId } = workers.at(runs.worker.get(row));
  return awaitsInStep({ shard, token: runs.lease.get(row), appId: queues.of(row).app.id, workerId });
}

/**
 * The code may be racing its waits, so any of them can let it go on. A signal without a timeout doesn't count, because it
 * may never be sent.
 */
function* awaitedChildren(state: ShardState, shard: number, { waits }: ReadonlyJournal): Generator<RunAddress> {
  for (const { id, dueMs } of waits!.values()) {
    if (dueMs >= 0 || state.calls.open.has(id)) yield childOf(state, shard, id);
  }
}

/** The child of a call in this shard, whose number is `shard`. `run` is -1 if the call isn't open or has no child yet. */
export function childOf({ calls }: ShardState, shard: number, callId: number): RunAddress {
  const call = calls.open.get(callId);
  return { shard: call !== undefined && call.shard >= 0 ? call.shard : shard, run: call?.child ?? -1 };
}

/** The id of the other run that has the turn which this run needs, or -1. */
function turnHolder({ runs, jobs }: ShardState, row: number): number {
  if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART | Trait.CONCURRENT)) return -1;
  const { turn } = jobs.at(runs.job.get(row));
  return turn === runs.id.get(row) ? -1 : turn;
}

/** Begins with the last part, because the first ones end first. */
function* unfinishedParts(shard: number, { parts }: PartGroup): Generator<RunAddress> {
  for (let i = parts.length - 1; i >= 0; i--) if (parts[i]?.state === 0) yield { shard, run: parts[i]!.run };
}

function* addressesOf({ runs }: ShardState, shard: number, rows: Iterable<number>): Generator<RunAddress> {
  for (const row of rows) yield { shard, run: runs.id.get(row) };
}
