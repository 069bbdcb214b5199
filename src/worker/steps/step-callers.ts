/**
 * Ends the deadlocks of a worker's *callers*: attempts in which a step's function awaits calls. Only a scheduler sees
 * their descendants, the other workers and the app's limit, so the owner of the home shard is asked which are stuck.
 *
 * At first one caller is given up, because one free slot often lets all children run. If the deadlock returns, more
 * callers are queued, and all stuck ones are given up without a delay.
 */
import { findDeadlock } from '../../net/wire/methods.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import type { Attempt } from '../attempts/attempt.js';
import { LeasePhase } from '../lease-core.js';
import type { OwnerSession } from '../owner-session.js';

const checkMs = 500;
/** How long a new deadlock must last. Another worker may be just starting, as in a deploy. */
const graceMs = 3_000;
/** A deadlock within this time after the previous one is not new. */
const backlogMs = 5_000;
const backlogCheckMs = 25;

interface Caller {
  readonly calls: number[];
  readonly giveUp: () => void;
}

export class StepCallers {
  readonly #clock: Clock;
  readonly #session: () => OwnerSession;
  readonly #callers = new Map<Attempt, Caller>();
  #timer: Timer | undefined;
  #isAsking = false;
  #stuckSinceMs: number | undefined;
  #gaveUpMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, session: () => OwnerSession) {
    this.#clock = clock;
    this.#session = session;
  }

  /** See `JournalLink.awaitsInStep`. */
  awaits(attempt: Attempt, calls: readonly number[]): Promise<void> {
    return new Promise((giveUp) => {
      if (calls.length === 0) this.forget(attempt);
      else this.#callers.set(attempt, { calls: [...calls], giveUp });
      this.#plan();
    });
  }

  forget(attempt: Attempt): void {
    if (this.#callers.size === 0 || !this.#callers.delete(attempt) || this.#callers.size > 0) return;
    this.#timer?.cancel();
    this.#timer = this.#stuckSinceMs = undefined;
  }

  get #hasBacklog(): boolean {
    return this.#clock.monotonicMs() - this.#gaveUpMs < backlogMs;
  }

  #plan(): void {
    if (this.#isAsking || this.#callers.size === 0) return;
    this.#timer ??= this.#clock.timer(this.#hasBacklog ? backlogCheckMs : checkMs, () => void this.#check());
  }

  async #check(): Promise<void> {
    this.#timer = undefined;
    this.#isAsking = true;
    // After an error, the next check asks again.
    const stuck = await this.#ask().catch(() => []);
    this.#isAsking = false;
    const nowMs = this.#clock.monotonicMs();
    if (stuck.length === 0) this.#stuckSinceMs = undefined;
    else if (this.#hasBacklog || nowMs - (this.#stuckSinceMs ??= nowMs) >= graceMs) {
      for (const attempt of this.#hasBacklog ? stuck : stuck.slice(-1)) {
        this.#callers.get(attempt)?.giveUp();
        this.forget(attempt);
      }
      this.#gaveUpMs = nowMs;
    }
    this.#plan();
  }

  /** Resolves with the stuck callers whose calls haven't changed meanwhile. */
  async #ask(): Promise<Attempt[]> {
    for (const attempt of this.#callers.keys()) if (attempt.phase !== LeasePhase.RUNNING) this.forget(attempt);
    const { connection, location } = this.#session();
    if (connection === undefined || location === undefined) return [];
    const asked = [...this.#callers];
    const callers = asked.map(([{ shard, run, token }, { calls }]) => ({ shard, run, token, calls }));
    const { message } = await connection.call(findDeadlock, { shard: location.shard, callers });
    return asked.flatMap(([attempt, caller], i) =>
      message.isStuck[i] && this.#callers.get(attempt) === caller ? [attempt] : [],
    );
  }
}
