/**
 * The lines at accounts. There may be one for each tenant, so a line is reviewed only when its account has got room, or
 * its time has come.
 *
 * Nothing tells a line that one of its lanes has lost its worker or its runs. So each is also *checked* now and then: soon
 * if that could let another turn pass. Checks wake nobody, because each ping of a worker leads to a call of `review`.
 */

import { type Budget, type Charge, nothingKept } from '../../tables/apps/budget.js';
import type { LogClock } from '../../tables/log/log-clock.js';
import { NamedTimers } from '../timers/timer-sets.js';
import type { Timers } from '../timers/timers.js';
import { type Candidate, type Lane, type LaneKey, TurnLine } from './turn-line.js';

const sharedCheckMs = 500;
const loneCheckMs = 60_000;
/** How many lines one call reviews because of their times, and how many it checks. */
const reviewsMax = 512;

interface Entry {
  readonly id: number;
  readonly account: Budget;
  readonly line: TurnLine;
}

export class AccountLines {
  readonly #clock: LogClock;
  readonly #entries = new Map<Budget, Entry>();
  readonly #wakes: NamedTimers<number, Entry>;
  readonly #checks: NamedTimers<number, Entry>;
  #lastId = 0;

  constructor(clock: LogClock, timers: Timers) {
    this.#clock = clock;
    this.#wakes = timers.named();
    this.#checks = new NamedTimers(clock);
  }

  lineAt(account: Budget): TurnLine | undefined {
    return this.#entries.get(account)?.line;
  }

  review(): void {
    for (const timers of [this.#wakes, this.#checks]) {
      for (let i = 0, entry: Entry | undefined; i < reviewsMax && (entry = timers.takeDue()); i++) {
        entry.line.review();
        this.#wakes.cancel(entry.id);
        this.#checks.cancel(entry.id);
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

  endTurns(): void {
    for (const entry of this.#entries.values()) {
      entry.line.endAll();
      this.#plan(entry);
    }
  }

  #add(account: Budget): Entry {
    const line = new TurnLine(this.#clock, account, (other) => this.lineAt(other));
    const entry = { id: ++this.#lastId, account, line };
    this.#entries.set(account, entry);
    account.onRoom = () => this.#wakes.bringForward(entry.id, entry, 0);
    return entry;
  }

  /** Sets the line's timers, or removes it if it has no turns. */
  #plan(entry: Entry): void {
    const { id, account, line } = entry;
    if (line.size === 0) {
      this.#wakes.cancel(id);
      this.#checks.cancel(id);
      this.#entries.delete(account);
      account.onRoom = undefined;
      return;
    }
    this.#wakes.bringForward(id, entry, line.dueMs);
    this.#checks.bringForward(id, entry, this.#clock.elapsedMs + (line.size > 1 ? sharedCheckMs : loneCheckMs));
  }
}
