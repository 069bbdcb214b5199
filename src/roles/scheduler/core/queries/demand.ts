/** An app's *demand* is the number of worker slots that its runs could use now. Autoscalers read it as a metric. */
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Budget, Charge } from '../budgets/budget.js';
import type { App, ReadyQueue } from '../dispatch/ready-queue.js';
import { Place } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';

const { RunState } = taskd;
/** Under a rate limit, count the runs that may start within this time. A new worker needs about as long to arrive. */
const horizonMs = 60_000;
const sampledLinesMax = 256;

/** Yields the demand of each app in this shard. Doesn't visit the runs of a backlog. */
export function* demands(state: ShardState): Iterable<readonly [appId: number, slots: number]> {
  const { runs, queues, relations, detached } = state;
  const count = (counts: Map<App, number>, row: number): void => {
    const { app } = queues.of(row);
    counts.set(app, (counts.get(app) ?? 0) + 1);
  };
  // A broadcast is in no queue, and gets its parts only when a worker has connected.
  const unsplit = new Map<App, number>();
  for (const row of relations.undecided) {
    if (runs.hasPlace(row, Place.HELD) && !relations.groups.has(row) && !queues.of(row).isPaused) count(unsplit, row);
  }
  const outside = new Map<App, number>();
  for (let row = detached.all.head; row !== 0; row = runs.next.get(row)) count(outside, row);
  for (const app of queues.apps.values()) {
    const leases = app.counts[RunState.RUNNING]! + app.counts[RunState.CANCELLING]! + app.leasing;
    const room = Math.max(0, (app.limits?.concurrency || Number.POSITIVE_INFINITY) - leases);
    const slots = leases - (outside.get(app) ?? 0) + Math.min(room, startable(state, app, unsplit.get(app) ?? 0));
    // Detached leases use no slot, but one worker must stay to receive their callbacks.
    yield [app.id, Math.max(slots, Number(outside.has(app)))];
  }
}

/** The due runs that no pause, budget or rate of the app holds back. Runs that wait at a gate are in no queue. */
function startable(state: ShardState, { busy, suspectQueues, limits }: App, unsplit: number): number {
  let [fresh, resumed] = [unsplit, 0];
  const taken = new Map<Budget, number>();
  for (const queue of new Set([...busy, ...suspectQueues])) {
    const { isPaused, route, size, suspects } = queue;
    if (isPaused) continue;
    const count = route?.budgets === undefined ? size + suspects.size : withinBudgets(state, queue, taken);
    if (route?.steps === 'resumed') resumed += count;
    else fresh += count;
  }
  const rate = limits?.rate as taskd.Rate | null | undefined;
  return resumed + (rate ? Math.min(fresh, rate.count * Math.ceil(horizonMs / rate.perMs)) : fresh);
}

/** How many runs of the queue its budgets allow, if all cost as much as the first. Adds their costs to `taken`. */
function withinBudgets(state: ShardState, queue: ReadyQueue, taken: Map<Budget, number>): number {
  const first = queue.first() || queue.suspects.head;
  if (first === 0) return 0;
  const charges = state.budgets.chargesOf(first);
  const shared = charges.filter(({ budget }) => budget.whole === undefined);
  const hasValues = shared.length < charges.length && queue.size > 0;
  const count = (hasValues ? withinAccounts(state, queue, taken) : queue.size) + queue.suspects.size;
  return within(state, shared, count, taken);
}

/** How many runs the accounts of the queue's value lines allow. Estimates that from the first lines if there are many. */
function withinAccounts(state: ShardState, queue: ReadyQueue, taken: Map<Budget, number>): number {
  const { runs, queues, budgets } = state;
  let [lines, count] = [0, 0];
  for (const row of queue.first() === 0 ? [] : queue.startingWith(runs, queue.first())) {
    const charges = budgets.chargesOf(row).filter(({ budget }) => budget.whole !== undefined);
    count += within(state, charges, queues.values.of(row)!.size, taken);
    if (++lines === sampledLinesMax) return Math.min(queue.size, Math.round((count * queue.listed) / lines));
  }
  return count;
}

/** How many of `most` runs with these charges there is room for. Adds their costs to `taken`. */
function within(
  { logClock }: ShardState,
  charges: readonly Charge[],
  most: number,
  taken: Map<Budget, number>,
): number {
  let count = most;
  for (const { budget, cost, rateCost } of charges) {
    const { concurrency, rate, inUse, window } = budget;
    let room = concurrency === 0 ? Number.POSITIVE_INFINITY : concurrency - inUse;
    if (rateCost > 0) {
      const isRenewed = window.waitMs(logClock.nowMs) <= horizonMs;
      const ofRate = isRenewed
        ? rate!.count * Math.ceil(horizonMs / rate!.perMs)
        : rate!.count - budget.spent(logClock.nowMs);
      room = Math.min(room, ofRate);
    }
    count = Math.min(count, Math.max(0, Math.floor((room - (taken.get(budget) ?? 0)) / cost)));
  }
  for (const { budget, cost } of charges) taken.set(budget, (taken.get(budget) ?? 0) + count * cost);
  return count;
}
