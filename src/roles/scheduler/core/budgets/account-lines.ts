/**
 * The lines at accounts. There may be one for each tenant, so a line is reviewed only when its account has got room, or
 * its time has come.
 *
 * Nothing tells a line that one of its lanes has lost its worker or its runs. So each is also *checked* now and then: soon
 * if that could let another turn pass. Checks wake nobody, because each ping of a worker leads to a call of `review`.
 */

import { type Due, DueHeap } from '../../../../runtime/due-heap.js';
import type { LogClock } from '../runs/rate-window.js';
import { type Budget, type Charge, nothingKept } from './budget.js';
import { type Candidate, type Lane, type LaneKey, TurnLine } from './turn-line.js';

const sharedCheckMs = 500;
const loneCheckMs = 60_000;
/** How many lines one call reviews because of their times, and how many it checks. */
const reviewsMax = 512;

interface Timer extends Due {
  dueMs: number;
  readonly account: Budget;
}

interface Entry {
  readonly line: TurnLine;
  readonly wake: Timer;
  readonly check: Timer;
}

export class AccountLines {
  readonly #clock: LogClock;
  readonly #entries = new Map<Budget, Entry>();
  readonly #wakes = new DueHeap<Timer>();
  readonly #checks = new DueHeap<Timer>();

  constructor(clock: LogClock) {
    this.#clock = clock;
  }

  /** When `review` must be called next, as `LogClock.elapsedMs`. */
  get dueMs(): number {
    return this.#wakes.peek()?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  lineAt(account: Budget): TurnLine | undefined {
    return this.#entries.get(account)?.line;
  }

  review(): void {
    for (const timers of [this.#wakes, this.#checks]) {
      for (let i = 0; i < reviewsMax && timers.size > 0 && timers.peek()!.dueMs <= this.#clock.elapsedMs; i++) {
        const entry = this.#entries.get(timers.peek()!.account)!;
        entry.line.review();
        this.#wakes.remove(entry.wake);
        this.#checks.remove(entry.check);
        this.#plan(entry);
      }
    }
  }

  /** `TurnLine.allows` for all accounts of the candidate. */
  allow(key: LaneKey, candidate: Candidate, laneOf: () => Lane | undefined): boolean {
    return candidate.charges.every((charge) => {
      const { budget: account } = charge;
      if (account.whole === undefined) return true;
      let entry = this.#entries.get(account);
      if (entry === undefined && account.obstacle(charge, nothingKept, this.#clock.nowMs) === undefined) return true;
      entry ??= this.#add(account);
      const isAllowed = entry.line.allows(key, candidate, laneOf);
      this.#plan(entry);
      return isAllowed;
    });
  }

  /** Call this when the candidate with this id has been granted. */
  granted(id: number, charges: readonly Charge[]): void {
    if (this.#entries.size === 0) return;
    for (const { budget } of charges) {
      const entry = this.#entries.get(budget);
      if (entry === undefined) continue;
      entry.line.endOf(id);
      this.#plan(entry);
    }
  }

  clear(): void {
    for (const entry of this.#entries.values()) {
      entry.line.clear();
      this.#plan(entry);
    }
  }

  #add(account: Budget): Entry {
    const timer = (): Timer => ({ account, dueMs: 0, order: 0, index: -1 });
    const entry = { line: new TurnLine(this.#clock, account), wake: timer(), check: timer() };
    this.#entries.set(account, entry);
    account.onRoom = () => bringForward(this.#wakes, entry.wake, 0);
    return entry;
  }

  /** Sets the line's timers, or removes it if it has no turns. */
  #plan({ line, wake, check }: Entry): void {
    if (line.size === 0) {
      this.#wakes.remove(wake);
      this.#checks.remove(check);
      this.#entries.delete(wake.account);
      wake.account.onRoom = undefined;
      return;
    }
    if (line.dueMs < Number.POSITIVE_INFINITY) bringForward(this.#wakes, wake, line.dueMs);
    bringForward(this.#checks, check, this.#clock.elapsedMs + (line.size > 1 ? sharedCheckMs : loneCheckMs));
  }
}

function bringForward(timers: DueHeap<Timer>, timer: Timer, dueMs: number): void {
  if (timer.index >= 0 && timer.dueMs <= dueMs) return;
  timers.remove(timer);
  timer.dueMs = dueMs;
  timers.push(timer);
}
