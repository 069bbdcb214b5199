/** The figures of processors. Workers poll them, so nothing here visits the runs of a backlog. */
import { isFailing, type Outcomes, samplesMin } from '../../../../model/processor-figures.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { errorOffsetOf } from '../derived/run-error.js';
import type { Session } from '../owner/sessions/session.js';
import type { Owner } from '../owner/shared/owner.js';
import { Tally } from '../tables/apps/processor-tallies.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import { Flag } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import type { Backlogs, Blockage } from './backlogs.js';
import { processorDemand, unsplitRuns } from './demand.js';

const { RunState } = taskd;
const noHistograms = { waits: [], durations: [], earlierDurations: [] };

export interface ProcessorSnapshot extends Outcomes {
  readonly appId: number;
  readonly name: string;
  readonly scheduled: number;
  readonly ready: number;
  readonly running: number;
  readonly retryWait: number;
  readonly dead: number;
  readonly oldestReadyMs: number | null;
  readonly oldestHeldMs: number | null;
  readonly blocker: { readonly run: number; readonly forMs: number } | null;
  /** Absent if no run of the app has ever had an incomplete undoing. */
  readonly undoIncomplete?: number[];
  readonly demand: number;
  readonly workers: number;
  readonly isPaused: boolean;
  readonly isUnserved: boolean;
  readonly windowMs: number;
  readonly waits: number[];
  readonly durations: number[];
  readonly earlierDurations: number[];
}

export interface ProcessorQuery {
  /** Each group of apps gets up to `max` processors. */
  readonly groups: readonly (readonly number[])[];
  readonly max: number;
  /** See `ListProcessorsRequest.names`. */
  readonly names?: readonly string[] | undefined;
  /** The log's time. */
  readonly nowMs: number;
  readonly createdMs: (appId: number) => number;
}

export interface ProcessorPage {
  readonly processors: ProcessorSnapshot[];
  readonly omitted: number;
}

/** What queues and sessions say about a processor. */
interface Found {
  readonly queues: Set<ReadyQueue>;
  /** Leased runs that wait for a slot at their worker. */
  prefetched: number;
  waitingSinceMs: number;
  heldSinceMs?: number;
  blockage?: Blockage;
  workers: number;
}

/** True if a run that has failed waits for its retry, or may be executing it. A flow that has gone on to sleep does neither. */
export function isRetried(state: Tables<'runs' | 'journals'>, run: number): boolean {
  const { runs } = state;
  const row = run < 0 ? 0 : runs.find(run);
  return row !== 0 && runs.isLive(row) && (runs.isLeased(row) || errorOffsetOf(state, row) >= 0);
}

export function outcomesOf(state: Tables<'runs' | 'journals'>, tally: Tally, nowMs: number): Outcomes {
  const { counts, activity } = tally;
  const { succeeded = 0, failed = 0 } = activity?.outcomes(nowMs) ?? {};
  // A run that waits for the next try of a step is SCHEDULED, and one whose retry is due is READY.
  const isRetrying = counts[RunState.RETRY_WAIT]! > 0 || isRetried(state, activity?.failedRun ?? -1);
  const failuresInRow = activity?.failuresInRow ?? 0;
  return { succeeded, failed, failuresInRow, isRetrying, isMended: !isRetrying && isMended(state, tally) };
}

/**
 * True if the runs that failed last have succeeded, or were replayed, purged or cancelled. While they are dead letters, it
 * takes several successes in a row, or one after a long series of failures: a task that fails at random has neither.
 */
function isMended(state: Tables<'runs' | 'journals'>, { counts, activity }: Tally): boolean {
  if (activity === undefined) return true;
  const { runs, journals } = state;
  const { failedRuns, successesInRow, failuresBefore } = activity;
  const rows = failedRuns.map((run) => runs.find(run)).filter((row) => row !== 0);
  const isWaiting = (row: number): boolean => runs.isLive(row) && errorOffsetOf({ runs, journals }, row) >= 0;
  if (rows.some(isWaiting)) return false;
  if (successesInRow >= samplesMin || (successesInRow > 0 && failuresBefore >= samplesMin)) return true;
  const mayReplay = successesInRow === 0 && counts[RunState.READY]! + counts[RunState.RUNNING]! > 0;
  return !rows.some((row) => runs.isDeadLetter(row) || (mayReplay && runs.hasFlag(row, Flag.REPLAYED)));
}

export function processorPage(
  state: Tables<'runs' | 'queues' | 'journals' | 'logClock' | 'budgets' | 'relations'>,
  owner: Owner,
  backlogs: Backlogs,
  query: ProcessorQuery,
): ProcessorPage {
  const { queues } = state;
  const { max, names, nowMs } = query;
  const talliesOf = (appId: number): Tally[] => {
    const all = queues.tallies.of(appId);
    if (names === undefined || !queues.apps.has(appId)) return [...all.values()];
    return names.map((name) => all.get(name) ?? new Tally(appId, name));
  };
  const groups = query.groups.map((ids) => ids.flatMap(talliesOf));
  const chosen = groups.flatMap((tallies) => (tallies.length > max ? busiest(state, tallies, max, nowMs) : tallies));
  const { found, standIns } = find(state, owner, chosen);
  const search = backlogs.search(owner);
  for (const backlog of backlogs.find(owner, ({ tally }) => found.has(tally))) {
    if (backlog.sinceMs > nowMs) continue;
    const own = found.get(backlog.queue.tally)!;
    own.heldSinceMs = Math.min(own.heldSinceMs ?? nowMs, backlog.sinceMs);
    const blockage = backlogs.blockage(owner, backlog, search);
    if (blockage && blockage.sinceMs <= (own.blockage?.sinceMs ?? nowMs)) own.blockage = blockage;
  }
  const ageOf = (sinceMs: number): number => Math.max(0, Math.round(nowMs - sinceMs));
  const unsplit = unsplitRuns(state, (queue) => queue.tally);
  const processors = chosen.map((tally): ProcessorSnapshot => {
    const { appId, name, counts, activity } = tally;
    const { queues: own, prefetched, waitingSinceMs, heldSinceMs, blockage, workers: naming } = found.get(tally)!;
    const app = queues.apps.get(appId)!;
    const mayHave = ({ lacks }: Session): boolean => !lacks?.names(owner.monoMs).includes(name);
    const workers = naming || (standIns.get(appId)?.filter(mayHave).length ?? 0);
    const broadcasts = unsplit.get(tally) ?? 0;
    const lacksWorker =
      (broadcasts > 0 && workers === 0) || [...own].some((queue) => !queue.isPaused && !hasWorker(owner, queue));
    return {
      appId,
      name,
      scheduled: counts[RunState.SCHEDULED]!,
      ready: counts[RunState.READY]! + prefetched,
      running: counts[RunState.RUNNING]! + counts[RunState.CANCELLING]! - prefetched,
      retryWait: counts[RunState.RETRY_WAIT]!,
      dead: counts[RunState.DEAD]! + counts[RunState.TIMED_OUT]!,
      oldestReadyMs: Number.isFinite(waitingSinceMs) ? ageOf(waitingSinceMs) : null,
      oldestHeldMs: heldSinceMs === undefined ? null : ageOf(heldSinceMs),
      blocker: blockage ? { run: blockage.run, forMs: ageOf(blockage.sinceMs) } : null,
      ...(app.incompleteUndos && { undoIncomplete: app.incompleteUndos.of(name, nowMs) }),
      demand: processorDemand(state, owner, app, tally, own, broadcasts),
      workers,
      isPaused: app.pauses?.covers(name) === true,
      isUnserved: lacksWorker && !owner.router.mayReconnect(owner.monoMs),
      windowMs: queues.tallies.windowMs(nowMs, query.createdMs(appId)),
      ...outcomesOf(state, tally, nowMs),
      ...(activity?.histograms(nowMs) ?? noHistograms),
    };
  });
  return { processors, omitted: groups.reduce((sum, { length }) => sum + length, 0) - chosen.length };
}

/** Failing processors come first, then those with the most due runs and recent attempts. */
function busiest(state: Tables<'runs' | 'journals'>, tallies: readonly Tally[], max: number, nowMs: number): Tally[] {
  const weightOf = (tally: Tally): number => {
    const { counts, activity } = tally;
    const due = counts[RunState.READY]! + counts[RunState.RUNNING]! + counts[RunState.RETRY_WAIT]!;
    if (activity === undefined) return due;
    const outcomes = outcomesOf(state, tally, nowMs);
    return isFailing(outcomes) ? Number.POSITIVE_INFINITY : due + outcomes.succeeded + outcomes.failed;
  };
  // Sorting numbers is many times faster than sorting objects.
  const weights = new Float64Array(tallies.map(weightOf));
  const least = weights.toSorted().at(-max)!;
  const above = tallies.filter((_, i) => weights[i]! > least);
  return above.concat(tallies.filter((_, i) => weights[i] === least).slice(0, max - above.length));
}

/** Visits the queues and sessions of the processors' apps once. `standIns` are the workers that take any processor. */
function find(
  { runs, queues }: Tables<'runs' | 'queues'>,
  owner: Owner,
  tallies: readonly Tally[],
): { found: Map<Tally, Found>; standIns: Map<number, Session[]> } {
  const found = new Map<Tally, Found>();
  const standIns = new Map<number, Session[]>();
  for (const tally of tallies) {
    found.set(tally, { queues: new Set(), prefetched: 0, waitingSinceMs: Number.POSITIVE_INFINITY, workers: 0 });
    standIns.set(tally.appId, []);
  }
  const waits = (own: Found, queue: ReadyQueue, dueMs: number): void => {
    own.waitingSinceMs = Math.min(own.waitingSinceMs, queue.waitingSinceMs(dueMs));
  };
  for (const appId of standIns.keys()) {
    const { busy, suspectQueues, asideQueues } = queues.apps.get(appId)!;
    for (const queue of [...busy, ...suspectQueues, ...asideQueues]) {
      const own = found.get(queue.tally);
      if (own === undefined) continue;
      own.queues.add(queue);
      waits(own, queue, queue.earliestDueMs(runs));
    }
  }
  for (const session of owner.sessions.attached()) {
    const { info, leases } = session;
    if (session.isFenced || !standIns.has(info.appId)) continue;
    if (info.anyProcessor && !session.isPaused) standIns.get(info.appId)!.push(session);
    for (const name of session.isPaused ? [] : info.processors) {
      const own = found.get(queues.tallies.of(info.appId).get(name)!);
      if (own !== undefined) own.workers++;
    }
    for (let row = leases.head; row !== 0; row = runs.next.get(row)) {
      const own = found.get(queues.of(row).tally);
      if (own === undefined || runs.state.get(row) !== RunState.RUNNING || !owner.starts.isWaiting(row)) continue;
      own.prefetched++;
      waits(own, queues.of(row), runs.due.get(row));
    }
  }
  return { found, standIns };
}

/** True if a worker that can take the queue's runs is connected or awaited. One whose event loop is long blocked doesn't count. */
export function hasWorker({ router, sessions, monoMs }: Owner, queue: ReadyQueue): boolean {
  const isWorking = ({ stall, lastPongMs }: Session): boolean => stall?.isLong(lastPongMs) !== true;
  return router.isServed(queue, isWorking) || sessions.blocked.isAwaitedFor(queue, monoMs);
}
