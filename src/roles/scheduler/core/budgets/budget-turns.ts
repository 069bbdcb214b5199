/**
 * Decides which runs may take their budgets next. Only the owner has this state.
 *
 * Runs that use the same budgets have their own ready queues (`Route.budgets`), in which keys take turns as usual. Only
 * the *candidate* of a queue, its next run, is checked against the budgets. So the runs behind it cost nothing, and none
 * of them overtakes it.
 *
 * If the candidate doesn't fit, its queue gets a *turn* in the app's line, until it has got a lease. A turn waits at one
 * budget at a time, its *blocker*. There, its cost is *kept* from all later turns, so cheaper runs can't starve it. Its
 * other budgets stay free. A queue that is paused, throttled or has no worker loses its turn.
 *
 * A run with two busy budgets might never find room in both at once. So when its blocker has room, but another budget or
 * its worker has none, the cost stays kept for a while: briefly at first, and for as long as the turn has waited there
 * if it is sent back to where it has waited before. That time grows with each round, so the run starts eventually. And
 * no budget is idle for longer than the run has waited for it.
 */

import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { Decisions } from '../decisions.js';
import { type App, isSuspect, type ReadyQueue } from '../dispatch/ready-queue.js';
import type { Router } from '../dispatch/router.js';
import { rateReason } from '../runs/rate-window.js';
import type { RunList } from '../runs/run-list.js';
import type { ShardState } from '../shard-state.js';
import { type Budget, type Charge, type Kept, nothingKept } from './budget.js';

const keepMsMin = 100;
/** Each level of priority lets a turn pass this many earlier ones. In a queue, one lease in so many goes to the oldest run. */
const passesMax = 16;
/** A review visits each turn, so a line with more turns than this pauses between two reviews: 1 ms for so many. */
const turnsPerPauseMs = 10;

/** A queue's suspects need an idle worker, so they have a turn of their own. */
type Lane = ReadyQueue | RunList;

class Turn {
  readonly queue: ReadyQueue;
  readonly lane: Lane;
  readonly ticket: number;
  /** The candidate, as of the last review. */
  row = 0;
  /** Lower ranks come first. */
  rank = 0;
  /** Undefined while the candidate fits, and waits for its worker. */
  blocker: Budget | undefined;
  /** When the wait at `blocker` began. This and the next times are `LogClock.elapsedMs`. */
  sinceMs = 0;
  /** How long the turn has waited at each former blocker. */
  readonly waitedMs: Map<Budget | undefined, number> = new Map<Budget | undefined, number>();
  readonly keepsUntilMs: Map<Budget, number> = new Map<Budget, number>();
  /** What the turn has added to `Line.kept`. */
  keeps: Charge[] = [];

  constructor(queue: ReadyQueue, lane: Lane, ticket: number) {
    this.queue = queue;
    this.lane = lane;
    this.ticket = ticket;
  }
}

/** The turns of one app. */
class Line {
  readonly turns: Map<Lane, Turn> = new Map<Lane, Turn>();
  readonly kept: Map<Budget, Kept> = new Map<Budget, Kept>();
  tickets = 0;
  /** When a rate may have room again, or a keep ends. */
  dueMs: number = Number.POSITIVE_INFINITY;
  pausedUntilMs = 0;
  lastRank: number = Number.NEGATIVE_INFINITY;

  keep(charges: readonly Charge[], sign: 1 | -1): void {
    for (const { budget, cost, rateCost } of charges) {
      const { concurrency, rate } = this.kept.get(budget) ?? nothingKept;
      this.kept.set(budget, { concurrency: concurrency + sign * cost, rate: rate + sign * rateCost });
    }
  }
}

export class BudgetTurns {
  readonly #state: ShardState;
  readonly #router: Router;
  readonly #decisions: Decisions;
  readonly #lines = new Map<App, Line>();

  constructor(state: ShardState, router: Router, decisions: Decisions) {
    this.#decisions = decisions;
    this.#state = state;
    this.#router = router;
  }

  /** When `review` must be called next, as `LogClock.elapsedMs`. */
  get dueMs(): number {
    let dueMs = Number.POSITIVE_INFINITY;
    for (const line of this.#lines.values()) dueMs = Math.min(dueMs, line.dueMs);
    return dueMs;
  }

  /** Call this before granting leases. */
  review(): void {
    for (const [app, line] of this.#lines) {
      if (this.#state.logClock.elapsedMs < line.pausedUntilMs) line.dueMs = line.pausedUntilMs;
      else this.#review(line);
      if (line.turns.size === 0) this.#lines.delete(app);
    }
  }

  /** Returns the queue's candidate if its budgets allow a lease now, otherwise 0. `lane` is the queue or its suspects. */
  next(queue: ReadyQueue, lane: Lane = queue): number {
    const row = this.#candidate(queue, lane);
    if (row === 0) return 0;
    let line = this.#lines.get(queue.app);
    let turn = line?.turns.get(lane);
    if (turn !== undefined && turn.row !== row) this.#review(line!);
    if (turn?.blocker !== undefined) return 0;
    // The review has checked a turn against the earlier ones. Since then, it has kept all its costs from other runs.
    if (this.#fits(row, turn?.keeps.length ? undefined : line)) return row;
    // A run that couldn't start anyway must keep nothing.
    if (lane === queue && !this.#router.hasRoom(queue, this.#state.logClock.monoMs)) return 0;
    if (!this.#isServed(queue)) return 0;
    if (line === undefined) this.#lines.set(queue.app, (line = new Line()));
    if (turn === undefined) line.turns.set(lane, (turn = new Turn(queue, lane, line.tickets++)));
    this.#rank(turn, row);
    if (turn.rank > line.lastRank) this.#weigh(line, turn);
    else this.#review(line);
    return turn.blocker === undefined && this.#fits(row, undefined) ? row : 0;
  }

  /** True if the budgets have room for a run that is to be leased in place of its queue's candidate. */
  hasRoomFor(row: number): boolean {
    return this.#state.budgets.misfit(row) === undefined && this.#fits(row, undefined);
  }

  /** Call this when the owner has decided to lease a run of a queue with budgets. Ends the turn of its lane. */
  leased(queue: ReadyQueue, row: number): void {
    this.#state.budgets.granted(row);
    queue.leases++;
    const line = this.#lines.get(queue.app);
    const turn = line?.turns.get(this.#laneOf(queue, row));
    if (turn !== undefined) this.#end(line!, turn);
  }

  clear(): void {
    for (const line of this.#lines.values()) for (const turn of line.turns.values()) this.#end(line, turn);
    this.#lines.clear();
  }

  /** For a run in a ready queue: the budget that holds it back, or the candidate before it. */
  waitReason(row: number): OwnReason | undefined {
    const { queues, budgets, logClock } = this.#state;
    const queue = queues.of(row);
    const line = this.#lines.get(queue.app);
    const turn = line?.turns.get(this.#laneOf(queue, row));
    const charges = budgets.chargesOf(row);
    const charge = charges.find(({ budget }) => budget === turn?.blocker);
    if (charge === undefined) return undefined;
    const { budget, cost } = charge;
    const { nowMs } = logClock;
    const obstacle = budget.obstacle(charge, nothingKept, nowMs);
    const about = { budget: budget.name, cost };
    if (obstacle === undefined) return { code: 'budgetTurn', ...about };
    if (obstacle === 'rate')
      return { code: 'budgetRate', ...about, limit: rateReason(budget.rate!), spent: budget.spent(nowMs) };
    return { code: 'budgetConcurrency', ...about, limit: budget.concurrency, inUse: budget.inUse };
  }

  /** True if a run that a worker could take waits for the concurrency of a budget that the run in `row` uses. */
  isAwaited(row: number): boolean {
    const { queues, budgets } = this.#state;
    const kept = this.#lines.get(queues.of(row).app)?.kept;
    if (kept === undefined) return false;
    return budgets.chargesOf(row).some(({ budget }) => {
      const wanted = kept.get(budget)?.concurrency ?? 0;
      return wanted > 0 && budget.concurrency > 0 && budget.inUse + wanted > budget.concurrency;
    });
  }

  /** True if a run that a worker could take waits for the rate or the concurrency of this budget. */
  waitsFor(app: App, budget: Budget): boolean {
    const { concurrency, rate } = this.#lines.get(app)?.kept.get(budget) ?? nothingKept;
    const wanted = { budget, cost: concurrency, rateCost: rate };
    return concurrency + rate > 0 && budget.obstacle(wanted, nothingKept, this.#state.logClock.nowMs) !== undefined;
  }

  #review(line: Line): void {
    for (const turn of line.turns.values()) {
      const row = this.#isServed(turn.queue) ? this.#candidate(turn.queue, turn.lane) : 0;
      if (row === 0) this.#end(line, turn);
      else this.#rank(turn, row);
    }
    line.kept.clear();
    line.dueMs = Number.POSITIVE_INFINITY;
    line.pausedUntilMs = this.#state.logClock.elapsedMs + Math.floor(line.turns.size / turnsPerPauseMs);
    line.lastRank = Number.NEGATIVE_INFINITY;
    for (const turn of [...line.turns.values()].sort((a, b) => a.rank - b.rank)) this.#weigh(line, turn);
  }

  /** Finds the turn's blocker, and keeps its costs. All earlier turns must have been weighed, and no later one. */
  #weigh(line: Line, turn: Turn): void {
    const { nowMs, elapsedMs } = this.#state.logClock;
    const charges = this.#state.budgets.chargesOf(turn.row);
    let blocking: Charge | undefined;
    let waitMs = -1;
    for (const charge of charges) {
      const { budget } = charge;
      const obstacle = budget.obstacle(charge, line.kept.get(budget) ?? nothingKept, nowMs);
      if (obstacle === undefined) continue;
      // Nothing says when a lease will end.
      const ms = obstacle === 'rate' ? budget.window.waitMs(nowMs) : 0;
      if (ms <= waitMs && budget !== turn.blocker) continue;
      // A run that waits for the rate doesn't hold up the runs that have paid it, and go on after a suspension.
      blocking = obstacle === 'concurrency' ? charge : { ...charge, cost: 0 };
      waitMs = ms;
      if (budget === turn.blocker) break;
    }
    if (blocking?.budget !== turn.blocker) this.#move(turn, blocking?.budget, waitMs);
    if (waitMs > 0) line.dueMs = Math.min(line.dueMs, elapsedMs + Math.ceil(waitMs));
    for (const [budget, untilMs] of turn.keepsUntilMs) {
      if (untilMs <= elapsedMs || budget === turn.blocker) turn.keepsUntilMs.delete(budget);
      else line.dueMs = Math.min(line.dueMs, untilMs);
    }
    if (blocking === undefined) turn.keeps = turn.keepsUntilMs.size > 0 ? charges : [];
    else turn.keeps = [blocking, ...charges.filter(({ budget }) => turn.keepsUntilMs.has(budget))];
    line.keep(turn.keeps, 1);
    line.lastRank = turn.rank;
  }

  /** `waitMs` is the least time that the turn must wait at its new blocker. */
  #move(turn: Turn, blocker: Budget | undefined, waitMs: number): void {
    const { elapsedMs } = this.#state.logClock;
    const former = turn.blocker;
    if (former !== undefined) {
      const waitedMs = (turn.waitedMs.get(former) ?? 0) + elapsedMs - turn.sinceMs;
      const keepMs = Math.max(keepMsMin, turn.waitedMs.has(blocker) ? waitedMs : 0);
      if (keepMs >= waitMs) turn.keepsUntilMs.set(former, elapsedMs + keepMs);
      turn.waitedMs.set(former, waitedMs);
    } else if (turn.waitedMs.size > 0) turn.waitedMs.set(former, 0);
    turn.blocker = blocker;
    turn.sinceMs = elapsedMs;
    if (turn.lane === turn.queue) turn.queue.lacksBudget = blocker !== undefined;
  }

  #end(line: Line, turn: Turn): void {
    line.turns.delete(turn.lane);
    line.keep(turn.keeps, -1);
    if (turn.lane === turn.queue) turn.queue.lacksBudget = false;
  }

  #rank(turn: Turn, row: number): void {
    turn.row = row;
    turn.rank = turn.ticket - passesMax * Math.max(this.#state.runs.priority.get(row), turn.queue.topPriority);
  }

  /** True if all budgets of the run have room for it, beside what the turns in `line` keep. */
  #fits(row: number, line: Line | undefined): boolean {
    const { budgets, logClock } = this.#state;
    return budgets.chargesOf(row).every((charge) => {
      const kept = line?.kept.get(charge.budget) ?? nothingKept;
      return charge.budget.obstacle(charge, kept, logClock.nowMs) === undefined;
    });
  }

  /** Returns the lane's next run, or 0. Sets aside the runs before it that can never fit, and holds throttled keys. */
  #candidate(queue: ReadyQueue, lane: Lane): number {
    const { runs, budgets, throttles } = this.#state;
    const wantsOldest = queue.leases % passesMax === passesMax - 1;
    do {
      const row = lane !== queue ? queue.suspects.head : wantsOldest ? queue.oldest(runs) : queue.first();
      if (row !== 0 && lane === queue && !throttles.mayLease(row)) continue;
      if (row !== 0 && throttles.holds(row)) return 0;
      if (row === 0 || budgets.misfit(row) === undefined) return row;
      queue.setAside(runs, row);
    } while (this.#decisions.countSkip());
    return 0;
  }

  #laneOf(queue: ReadyQueue, row: number): Lane {
    return isSuspect(this.#state.runs, row) ? queue.suspects : queue;
  }

  #isServed(queue: ReadyQueue): boolean {
    const router = this.#router;
    if (queue.isClosed || router.problem(queue) !== '') return false;
    return router.responsive(queue, this.#state.logClock.monoMs).length > 0;
  }
}
