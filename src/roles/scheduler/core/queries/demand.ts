/** An app's *demand* is the number of worker slots that its runs could use now. Autoscalers read it as a metric. */
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Budget, Charge } from '../tables/apps/budget.js';
import type { Tally } from '../tables/apps/processor-tallies.js';
import type { App, ReadyQueue } from '../tables/apps/ready-queue.js';
import { Place } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState } = taskd;
/** Under a rate limit, count the runs that may start within this time. A new worker needs about as long to arrive. */
const horizonMs = 60_000;
const sampledLinesMax = 256;

/** Yields the demand of each app in this shard. Doesn't visit the runs of a backlog. */
export function* demands(
  state: Tables<'runs' | 'queues' | 'detached' | 'logClock' | 'budgets' | 'relations'>,
  owner: Owner,
): Iterable<readonly [appId: number, slots: number]> {
  const { runs, queues, detached } = state;
  const unsplit = unsplitRuns(state, (queue) => queue.app);
  const outside = new Map<App, number>();
  for (let row = detached.all.head; row !== 0; row = runs.next.get(row)) increment(outside, queues.of(row).app);
  for (const app of queues.apps.values()) {
    const leases = owner.appLimits.leasesOf(app);
    const room = Math.max(0, (app.limits?.concurrency || Number.POSITIVE_INFINITY) - leases);
    const waiting = startable(state, owner, app, new Set([...app.busy, ...app.suspectQueues]), unsplit.get(app) ?? 0);
    const slots = leases - (outside.get(app) ?? 0) + Math.min(room, waiting);
    // Detached leases use no slot, but one worker must stay to receive their callbacks.
    yield [app.id, Math.max(slots, Number(outside.has(app)))];
  }
}

/**
 * The demand of one processor, whose `queues` have due runs. It gets all the room of the limits that it shares with other
 * processors. If those have used it up, it still needs one worker, or it would never get its turn.
 */
export function processorDemand(
  state: Tables<'runs' | 'queues' | 'logClock' | 'budgets'>,
  owner: Owner,
  app: App,
  { counts, detached }: Tally,
  queues: ReadonlySet<ReadyQueue>,
  unsplit: number,
): number {
  const leases = counts[RunState.RUNNING]! + counts[RunState.CANCELLING]!;
  const room = Math.max(0, (app.limits?.concurrency || Number.POSITIVE_INFINITY) - leases);
  const slots = leases - detached + Math.min(room, startable(state, owner, app, queues, unsplit));
  const isQueued = [...queues].some(({ isPaused, size, suspects }) => !isPaused && size + suspects.size > 0);
  return Math.max(slots, Number(detached > 0 || isQueued));
}

/** Counts the due broadcasts. They are in no queue, and get their parts only when a worker has connected. */
export function unsplitRuns<K>(
  { runs, queues, relations }: Tables<'runs' | 'queues' | 'relations'>,
  keyOf: (queue: ReadyQueue) => K,
): Map<K, number> {
  const counts = new Map<K, number>();
  for (const row of relations.undecided) {
    if (!runs.hasPlace(row, Place.HELD) || relations.groups.has(row)) continue;
    if (!queues.of(row).isPaused) increment(counts, keyOf(queues.of(row)));
  }
  return counts;
}

function increment<K>(counts: Map<K, number>, key: K): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

/** The due runs that no pause, throttle, budget or rate of the app holds back. Runs that wait at a gate are in no queue. */
function startable(
  state: Tables<'runs' | 'queues' | 'logClock' | 'budgets'>,
  owner: Owner,
  { limits }: App,
  queues: ReadonlySet<ReadyQueue>,
  unsplit: number,
): number {
  let [fresh, resumed] = [unsplit, 0];
  const taken = new Map<Budget, number>();
  for (const queue of queues) {
    if (owner.isClosed(queue)) continue;
    const { route, size, suspects } = queue;
    const count = route?.budgets === undefined ? size + suspects.size : withinBudgets(state, queue, taken);
    if (route?.steps === 'resumed') resumed += count;
    else fresh += count;
  }
  const rate = limits?.rate as taskd.Rate | null | undefined;
  return resumed + (rate ? Math.min(fresh, rate.count * Math.ceil(horizonMs / rate.perMs)) : fresh);
}

/** How many runs of the queue its budgets allow, if all cost as much as the first. Adds their costs to `taken`. */
function withinBudgets(
  state: Tables<'runs' | 'queues' | 'logClock' | 'budgets'>,
  queue: ReadyQueue,
  taken: Map<Budget, number>,
): number {
  const first = queue.first() || queue.suspects.head;
  if (first === 0) return 0;
  const charges = state.budgets.chargesOf(first);
  const shared = charges.filter(({ budget }) => budget.whole === undefined);
  const hasValues = shared.length < charges.length && queue.size > 0;
  const count = (hasValues ? withinAccounts(state, queue, taken) : queue.size) + queue.suspects.size;
  return within(state, shared, count, taken);
}

/** How many runs the accounts of the queue's value lines allow. Estimates that from the first lines if there are many. */
function withinAccounts(
  state: Tables<'runs' | 'queues' | 'logClock' | 'budgets'>,
  queue: ReadyQueue,
  taken: Map<Budget, number>,
): number {
  const { runs, queues, budgets } = state;
  let [lines, count] = [0, 0];
  for (const row of queue.first() === 0 ? [] : queue.startingWith(runs, queue.first())) {
    const charges = budgets.chargesOf(row).filter(({ budget }) => budget.whole !== undefined);
    count += within(state, charges, queues.values.of(row)!.size, taken);
    if (++lines === sampledLinesMax) return Math.min(queue.size, Math.round((count * queue.listed) / lines));
  }
  // A value line also counts runs that wait at their gates.
  return Math.min(queue.size, count);
}

/** How many of `most` runs with these charges there is room for. Adds their costs to `taken`. */
function within(
  { logClock }: Tables<'logClock'>,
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
