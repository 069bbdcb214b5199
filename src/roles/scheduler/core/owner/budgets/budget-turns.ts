/**
 * Decides which runs and payments may take their budgets next. Only the owner has this state.
 *
 * A candidate passes two kinds of lines (see turn-line.ts): first those of its accounts, then that of its app's other budgets.
 * Runs that use the same budgets have their own ready queues (`Route.budgets`). Such a queue is a lane in the app's line,
 * and each of its value lines is a lane at accounts. While a value line waits there, the queue goes on with other values.
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { LabelList } from '../../../../../model/labels.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { type Budget, type Charge, type Kept, nothingKept } from '../../tables/apps/budget.js';
import { type App, isSuspect, type ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { ValueLine } from '../../tables/apps/value-lines.js';
import { rateReason } from '../../tables/log/rate-window.js';
import type { RunList } from '../../tables/runs/run-list.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { Router } from '../routing/router.js';
import type { Timers } from '../timers/timers.js';
import { AccountLines } from './account-lines.js';
import type { Grants } from './grants.js';
import type { KeyPlaces } from './key-places.js';
import { type Candidate, fits, type Lane, type LaneKey, TurnLine } from './turn-line.js';

/** A review visits each turn, so an app's line with more turns than this pauses between two reviews: 1 ms for so many. */
const turnsPerPauseMs = 10;

/** A queue's suspects need an idle worker, so they have a turn of their own. */
type Part = ReadyQueue | RunList;

interface OwnerParts {
  readonly router: Router;
  readonly decisions: Decisions;
  readonly timers: Timers;
  readonly grants: Grants;
  readonly keyPlaces: KeyPlaces;
  isClosed(queue: ReadyQueue): boolean;
}

type State = Tables<'runs' | 'queues' | 'logClock' | 'budgets' | 'throttles'>;

export class BudgetTurns {
  readonly #state: State;
  readonly #owner: OwnerParts;
  readonly #router: Router;
  readonly #lines = new Map<App, { readonly line: TurnLine; pausedUntilMs: number }>();
  readonly #accounts: AccountLines;

  constructor(state: State, owner: OwnerParts) {
    this.#state = state;
    this.#owner = owner;
    this.#router = owner.router;
    this.#accounts = new AccountLines(state.logClock, owner.timers);
  }

  /** Call this after granting leases and payments. */
  planReview(): void {
    for (const { line } of this.#lines.values())
      this.#owner.timers.lookAgainIn(line.dueMs - this.#state.logClock.elapsedMs);
  }

  /** Call this before granting leases and payments. */
  review(): void {
    const { elapsedMs } = this.#state.logClock;
    this.#accounts.review();
    for (const [app, entry] of this.#lines) {
      const { line, pausedUntilMs } = entry;
      if (elapsedMs < pausedUntilMs) line.dueMs = pausedUntilMs;
      else {
        line.review();
        entry.pausedUntilMs = elapsedMs + Math.floor(line.size / turnsPerPauseMs);
      }
      if (line.size === 0) this.#lines.delete(app);
    }
  }

  /** Unblocks the queues and value lines that wait for their turns. */
  giveBack(): void {
    for (const { line } of this.#lines.values()) line.endAll();
    this.#accounts.endTurns();
  }

  // Runs.

  /** Returns the row of the queue's candidate if its budgets allow a lease now, otherwise 0. `part` is the queue or its suspects. */
  next(queue: ReadyQueue, part: Part = queue): number {
    const candidate = this.#candidate(queue, part);
    if (candidate === undefined) return 0;
    const isAllowed = this.#allows(queue.app, part, candidate, () => {
      // A run that couldn't start anyway must keep nothing.
      if (part === queue && !this.#router.hasRoom(queue, this.#state.logClock.monoMs)) return undefined;
      if (!this.#isServed(queue)) return undefined;
      return {
        candidate: () => (this.#isServed(queue) ? this.#candidate(queue, part) : undefined),
        block: (isBlocked) => part === queue && (queue.isBlocked = isBlocked),
      };
    });
    return isAllowed ? candidate.row : 0;
  }

  /** True if the accounts of a suspect allow its lease. Suspects are in no value line, so each is a lane of its own. */
  accountsAllow(queue: ReadyQueue, suspect: number): boolean {
    const { runs, budgets } = this.#state;
    if (budgets.misfit(suspect) !== undefined) return true;
    const candidate = this.#candidateIn(suspect);
    const isWaiting = (): boolean =>
      runs.find(candidate.id) === suspect &&
      runs.state.get(suspect) === taskd.RunState.READY &&
      this.#mayStart(queue, suspect);
    const isAllowed = this.#accounts.allow(candidate.id, candidate, () =>
      isWaiting()
        ? {
            candidate: () => (isWaiting() ? this.#candidateIn(suspect) : undefined),
            labels: () => (isWaiting() ? suspect : undefined),
          }
        : undefined,
    );
    if (!isAllowed) this.#owner.keyPlaces.blocked(suspect);
    return isAllowed;
  }

  /** True if the budgets have room for a run that is to be leased in place of its queue's candidate. */
  hasRoomFor(row: number): boolean {
    const { budgets, logClock } = this.#state;
    return budgets.misfit(row) === undefined && fits(budgets.chargesOf(row), logClock.nowMs);
  }

  /** Call this when the owner has decided to lease a run of a queue with budgets. Ends its turns. */
  leased(queue: ReadyQueue, row: number): void {
    const { runs } = this.#state;
    this.#accounts.granted(runs.id.get(row), this.#owner.grants.add(row));
    this.#lines.get(queue.app)?.line.end(this.#partOf(queue, row));
  }

  // Payments.

  /** True if the budgets allow the candidate of a lane of payments now. */
  mayPay(app: App, lane: Lane, candidate: Candidate): boolean {
    const accountsAllow = (next: Candidate): boolean => this.#accounts.allow(lane, next, () => lane);
    if (!accountsAllow(candidate)) return false;
    return this.#allows(app, lane, candidate, () => ({
      candidate: () => {
        const next = lane.candidate();
        return next !== undefined && accountsAllow(next) ? next : undefined;
      },
      block: (isBlocked) => lane.block?.(isBlocked),
    }));
  }

  paid(app: App, lane: Lane, { id, charges }: Candidate): void {
    this.#accounts.granted(id, charges);
    this.#lines.get(app)?.line.end(lane);
  }

  // Queries.

  /** For a run in a ready queue: the budget that holds it back, or the candidate before it. */
  waitReason(row: number): OwnReason | undefined {
    const { queues, budgets } = this.#state;
    const queue = queues.of(row);
    const keys = [this.#partOf(queue, row), queues.values.of(row) ?? this.#state.runs.id.get(row)] as const;
    return this.reasonFor(queue.app, keys, budgets.chargesOf(row), row);
  }

  /** `keys` are those of the lane in the app's line and at accounts. `labels` may be the row of a run. */
  reasonFor(
    app: App,
    keys: readonly [LaneKey, LaneKey],
    charges: readonly Charge[],
    labels: number | LabelList,
  ): OwnReason | undefined {
    const { budgets, logClock } = this.#state;
    const { nowMs } = logClock;
    const obstacleOf = (charge: Charge): 'rate' | 'concurrency' | undefined =>
      charge.budget.obstacle(charge, nothingKept, nowMs);
    const waitsAtAccount = (charge: Charge): boolean =>
      charge.budget.whole !== undefined &&
      (obstacleOf(charge) ?? this.#accounts.lineAt(charge.budget)?.blockerOf(keys[1])) !== undefined;
    const blocker = this.#lines.get(app)?.line.blockerOf(keys[0]);
    const charge = charges.find(waitsAtAccount) ?? charges.find(({ budget }) => budget === blocker);
    if (charge === undefined) return undefined;
    const { budget, cost } = charge;
    const obstacle = obstacleOf(charge);
    const about = { budget: budget.name, value: budget.whole && budgets.valueIn(labels, budget.whole.per), cost };
    if (obstacle === undefined) return { code: 'budgetTurn', ...about };
    if (obstacle === 'rate')
      return { code: 'budgetRate', ...about, limit: rateReason(budget.rate!), spent: budget.spent(nowMs) };
    return { code: 'budgetConcurrency', ...about, limit: budget.concurrency, inUse: budget.inUse };
  }

  /** True if a run that a worker could take, or a payment, waits for a concurrency that the run in `row` holds. */
  isAwaited(row: number): boolean {
    const { queues, budgets } = this.#state;
    return budgets.stakeOf(row).some(({ budget }) => {
      const wanted = this.#keptOf(queues.of(row).app, budget).concurrency;
      return wanted > 0 && budget.concurrency > 0 && budget.inUse + wanted > budget.concurrency;
    });
  }

  /** True if a run that a worker could take, or a payment, waits for the rate or the concurrency of this budget. */
  waitsFor(app: App, budget: Budget): boolean {
    const { concurrency, rate } = this.#keptOf(app, budget);
    const wanted = { budget, cost: concurrency, rateCost: rate };
    return concurrency + rate > 0 && budget.obstacle(wanted, nothingKept, this.#state.logClock.nowMs) !== undefined;
  }

  #keptOf(app: App, budget: Budget): Readonly<Kept> {
    const line = budget.whole === undefined ? this.#lines.get(app)?.line : this.#accounts.lineAt(budget);
    return line?.keptOf(budget) ?? nothingKept;
  }

  /** `TurnLine.allows` for the app's line. */
  #allows(app: App, key: LaneKey, candidate: Candidate, laneOf: () => Lane | undefined): boolean {
    const { logClock } = this.#state;
    let entry = this.#lines.get(app);
    if (entry === undefined && fits(candidate.charges, logClock.nowMs)) return true;
    if (entry === undefined) this.#lines.set(app, (entry = { line: new TurnLine(logClock), pausedUntilMs: 0 }));
    return entry.line.allows(key, candidate, laneOf);
  }

  /**
   * Returns the part's next run that its accounts allow. Sets aside the runs before it that can never fit, and holds the
   * keys and values that must wait.
   */
  #candidate(queue: ReadyQueue, part: Part): (Candidate & { readonly row: number }) | undefined {
    const { runs, budgets, throttles, queues } = this.#state;
    do {
      const row = part !== queue ? queue.suspects.head : queue.next(runs, false);
      if (row !== 0 && part === queue && !throttles.mayLease(row)) continue;
      if (row === 0 || throttles.holds(row)) return undefined;
      if (budgets.misfit(row) !== undefined) {
        queue.setAside(runs, row);
        this.#owner.keyPlaces.blocked(row);
        continue;
      }
      const candidate = this.#candidateIn(row);
      const line = queues.values.of(row);
      const isAllowed =
        line === undefined
          ? part === queue || this.accountsAllow(queue, row)
          : this.#accounts.allow(line, candidate, () => this.#laneOf(queue, line));
      const { id, priority, charges } = candidate;
      if (isAllowed) return { id, priority: Math.max(priority, queue.topPriority), charges, row };
      if (!line?.holds) return undefined;
    } while (this.#owner.decisions.countSkip());
    return undefined;
  }

  #laneOf(queue: ReadyQueue, line: ValueLine): Lane | undefined {
    const { runs } = this.#state;
    if (!this.#isServed(queue)) return undefined;
    return {
      candidate: () => {
        const row = line.listed || line.behind.head;
        return row !== 0 && this.#mayStart(queue, row) ? this.#candidateIn(row) : undefined;
      },
      labels: () => line.listed || line.behind.head || undefined,
      block: (isBlocked) => (isBlocked ? queue.holdValue(runs, line) : queue.releaseValue(runs, line)),
    };
  }

  #candidateIn(row: number): Candidate {
    const { runs, budgets } = this.#state;
    return { id: runs.id.get(row), priority: runs.priority.get(row), charges: budgets.chargesOf(row) };
  }

  #mayStart(queue: ReadyQueue, row: number): boolean {
    const { budgets, throttles } = this.#state;
    return this.#isServed(queue) && !throttles.holds(row) && budgets.misfit(row) === undefined;
  }

  #partOf(queue: ReadyQueue, row: number): Part {
    return isSuspect(this.#state.runs, row) ? queue.suspects : queue;
  }

  #isServed(queue: ReadyQueue): boolean {
    const router = this.#router;
    if (this.#owner.isClosed(queue) || router.problem(queue) !== '') return false;
    return router.hasResponsive(queue, this.#state.logClock.monoMs);
  }
}
