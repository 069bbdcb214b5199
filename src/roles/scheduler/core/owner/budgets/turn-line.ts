/**
 * Decides who may take some budgets next: all of an app's budgets without `per`, or one account. Only the owner has this state.
 *
 * Those who wait are in *lanes*. Only the *candidate* of a lane, its next run or payment, is checked against the budgets. So
 * what is behind it costs nothing, and doesn't overtake it.
 *
 * If the candidate doesn't fit, its lane gets a *turn* in the line, until the candidate is granted. A turn waits at one
 * budget at a time, its *blocker*. There, its cost is *kept* from all later turns, so cheaper runs can't starve it. Its
 * other budgets stay free. A lane that is paused, throttled or has no worker loses its turn.
 *
 * A run with two busy budgets might never find room in both at once. So when its blocker has room, but another budget or
 * its worker has none, the cost stays kept for a while: briefly at first, and for as long as the turn has waited there
 * if it is sent back to where it has waited before. That time grows with each round, so the run starts eventually. And
 * no budget is idle for longer than the run has waited for it.
 *
 * A lane that waits at several accounts has the same ticket in all their lines, so the lines agree on who comes first.
 * Otherwise two lanes could each keep the account that the other waits for, and both accounts would be idle.
 */

import { type Budget, type Charge, type Kept, nothingKept, type Waiter } from '../../tables/apps/budget.js';
import type { LogClock } from '../../tables/log/log-clock.js';

const keepMsMin = 100;
/** Each level of priority lets a turn pass this many earlier ones. */
const passesMax = 16;

export interface Candidate {
  /** The id of a run, or a negative number for a payment. */
  readonly id: number;
  readonly priority: number;
  readonly charges: readonly Charge[];
}

export interface Lane extends Waiter {
  /** Undefined if nothing in the lane could start, even if the line's budgets had room. */
  candidate(): Candidate | undefined;
  /** Called when the lane's turn gets a blocker, and when it has none any more. */
  block?(isBlocked: boolean): void;
}

/** Identifies a lane within a line. */
export type LaneKey = object | number;

type LineAt = (account: Budget) => TurnLine | undefined;

class Turn {
  readonly key: LaneKey;
  readonly lane: Lane;
  readonly ticket: number;
  /** The candidate's id and its charges in this line, as of the last review. */
  id = 0;
  charges: readonly Charge[] = [];
  /** Lower ranks come first. */
  rank = 0;
  /** Undefined while the candidate fits, and waits for something else. */
  blocker: Budget | undefined;
  /** When the wait at `blocker` began. This and the next times are `LogClock.elapsedMs`. */
  sinceMs = 0;
  /** How long the turn has waited at each former blocker. Undefined while it has had none, like the next field. */
  waitedMs: Map<Budget | undefined, number> | undefined;
  keepsUntilMs: Map<Budget, number> | undefined;
  /** What the turn has added to `TurnLine.#kept`. */
  keeps: readonly Charge[] = [];

  constructor(key: LaneKey, lane: Lane, ticket: number) {
    this.key = key;
    this.lane = lane;
    this.ticket = ticket;
  }

  leaveFront(): void {
    if (this.blocker?.firstTurn === this) this.blocker.firstTurn = undefined;
  }
}

/** Two accounts can give out the same ticket, so the ids decide last. */
const inOrder = (a: Turn, b: Turn): number => a.rank - b.rank || a.ticket - b.ticket || a.id - b.id;

export class TurnLine {
  /** When a rate may have room again, or a keep ends. */
  dueMs: number = Number.POSITIVE_INFINITY;
  readonly #clock: LogClock;
  readonly #account: Budget | undefined;
  readonly #lineAt: LineAt | undefined;
  readonly #turns = new Map<LaneKey, Turn>();
  readonly #kept = new Map<Budget, Kept>();
  #tickets = 0;
  #lastRank = Number.NEGATIVE_INFINITY;

  /** `lineAt` finds the lines of other accounts. An app's line needs only `clock`. */
  constructor(clock: LogClock, account?: Budget, lineAt?: LineAt) {
    this.#clock = clock;
    this.#account = account;
    this.#lineAt = lineAt;
  }

  /** The number of turns. */
  get size(): number {
    return this.#turns.size;
  }

  /** What the turns keep of a budget. */
  keptOf(budget: Budget): Readonly<Kept> {
    return this.#kept.get(budget) ?? nothingKept;
  }

  blockerOf(key: LaneKey): Budget | undefined {
    return this.#turns.get(key)?.blocker;
  }

  /**
   * True if the line's budgets allow the candidate now. Otherwise its lane gets a turn, unless `laneOf` returns undefined
   * because the candidate couldn't start anyway.
   */
  allows(key: LaneKey, candidate: Candidate, laneOf: () => Lane | undefined): boolean {
    if (this.#turns.has(key) && this.#turns.get(key)!.id !== candidate.id) this.review();
    let turn = this.#turns.get(key);
    if (turn?.blocker !== undefined) return false;
    const charges = this.#ownOf(candidate);
    // The review has checked a turn against the earlier ones. Since then, it has kept all its costs from other runs.
    if (fits(charges, this.#clock.nowMs, turn?.keeps.length ? undefined : this)) return true;
    const lane = laneOf();
    if (lane === undefined) return false;
    if (turn === undefined) this.#turns.set(key, (turn = new Turn(key, lane, this.#ticketFor(key, candidate))));
    this.#rank(turn, candidate);
    if (turn.rank > this.#lastRank) this.#weigh(turn);
    else this.review();
    return turn.blocker === undefined && fits(charges, this.#clock.nowMs);
  }

  /** Ends a lane's turn, if it has one. */
  end(key: LaneKey): void {
    const turn = this.#turns.get(key);
    if (turn === undefined) return;
    this.#turns.delete(key);
    this.#keep(turn.keeps, -1);
    turn.blocker?.countBlocked(turn.lane, -1);
    turn.leaveFront();
    if (turn.blocker !== undefined) turn.lane.block?.(false);
  }

  /** Ends the turn whose candidate has this id. */
  endOf(id: number): void {
    for (const turn of this.#turns.values()) if (turn.id === id) this.end(turn.key);
  }

  endAll(): void {
    for (const key of this.#turns.keys()) this.end(key);
  }

  /** Weighs all turns again. */
  review(): void {
    for (const turn of this.#turns.values()) {
      turn.leaveFront();
      const candidate = turn.lane.candidate();
      if (candidate === undefined) this.end(turn.key);
      else this.#rank(turn, candidate);
    }
    this.#kept.clear();
    this.dueMs = Number.POSITIVE_INFINITY;
    this.#lastRank = Number.NEGATIVE_INFINITY;
    for (const turn of [...this.#turns.values()].sort(inOrder)) this.#weigh(turn);
  }

  /** If the lane already waits at another account, returns its ticket there. Otherwise it goes last at all its accounts. */
  #ticketFor(key: LaneKey, { charges }: Candidate): number {
    const lines = charges.flatMap(({ budget }) => this.#lineAt?.(budget) ?? []);
    const turn = lines.map((line) => line.#turns.get(key)).find(Boolean);
    const ticket = turn?.ticket ?? Math.max(this.#tickets, ...lines.map((line) => line.#tickets));
    this.#tickets = Math.max(this.#tickets, ticket + 1);
    return ticket;
  }

  /** Finds the turn's blocker, and keeps its costs. All earlier turns must have been weighed, and no later one. */
  #weigh(turn: Turn): void {
    const { nowMs, elapsedMs } = this.#clock;
    const { charges } = turn;
    let blocking: Charge | undefined;
    let waitMs = -1;
    for (const charge of charges) {
      const { budget } = charge;
      const obstacle = budget.obstacle(charge, this.keptOf(budget), nowMs);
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
    if (waitMs > 0) this.dueMs = Math.min(this.dueMs, elapsedMs + Math.ceil(waitMs));
    const { keepsUntilMs } = turn;
    for (const [budget, untilMs] of keepsUntilMs ?? []) {
      if (untilMs <= elapsedMs || budget === turn.blocker) keepsUntilMs!.delete(budget);
      else this.dueMs = Math.min(this.dueMs, untilMs);
    }
    if (blocking === undefined) turn.keeps = keepsUntilMs?.size ? charges : [];
    else turn.keeps = [blocking, ...charges.filter(({ budget }) => keepsUntilMs?.has(budget))];
    this.#keep(turn.keeps, 1);
    if (blocking !== undefined) blocking.budget.firstTurn ??= turn;
    this.#lastRank = turn.rank;
  }

  /** `waitMs` is the least time that the turn must wait at its new blocker. */
  #move(turn: Turn, blocker: Budget | undefined, waitMs: number): void {
    const { elapsedMs } = this.#clock;
    const former = turn.blocker;
    if (former !== undefined) {
      const waited = (turn.waitedMs ??= new Map<Budget | undefined, number>());
      const waitedMs = (waited.get(former) ?? 0) + elapsedMs - turn.sinceMs;
      const keepMs = Math.max(keepMsMin, waited.has(blocker) ? waitedMs : 0);
      if (keepMs >= waitMs) (turn.keepsUntilMs ??= new Map()).set(former, elapsedMs + keepMs);
      waited.set(former, waitedMs);
    } else turn.waitedMs?.set(former, 0);
    turn.leaveFront();
    former?.countBlocked(turn.lane, -1);
    blocker?.countBlocked(turn.lane, 1);
    turn.blocker = blocker;
    turn.sinceMs = elapsedMs;
    if (former === undefined || blocker === undefined) turn.lane.block?.(blocker !== undefined);
  }

  #rank(turn: Turn, candidate: Candidate): void {
    turn.id = candidate.id;
    turn.charges = this.#ownOf(candidate);
    turn.rank = turn.ticket - passesMax * candidate.priority;
  }

  #ownOf({ charges }: Candidate): readonly Charge[] {
    const account = this.#account;
    return charges.filter(({ budget }) => (account === undefined ? budget.whole === undefined : budget === account));
  }

  #keep(charges: readonly Charge[], sign: 1 | -1): void {
    for (const { budget, cost, rateCost } of charges) {
      const { concurrency, rate } = this.keptOf(budget);
      this.#kept.set(budget, { concurrency: concurrency + sign * cost, rate: rate + sign * rateCost });
    }
  }
}

/** True if all budgets have room for their charges, beside what the turns in `line` keep. */
export function fits(charges: readonly Charge[], nowMs: number, line?: TurnLine): boolean {
  return charges.every((charge) => {
    const kept = line?.keptOf(charge.budget) ?? nothingKept;
    return charge.budget.obstacle(charge, kept, nowMs) === undefined;
  });
}
