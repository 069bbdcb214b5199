/**
 * The runs that have recently left this worker. Nothing shows whether their code is still at work outside steps, so the
 * worker wakes them all when it stops.
 */
import type { Clock } from '../../runtime/clock.js';
import type { Attempt } from '../attempts/attempt.js';
import { type Suspended, suspendedOf } from './wakes.js';

/** At least this many runs are kept, and at most twice as many. The oldest give way. */
const keptMin = 10_000;
const keptMs = 10 * 60_000;

export class SuspendedRuns {
  readonly #clock: Clock;
  /** By run, oldest first. */
  readonly #entries = new Map<number, { readonly lease: Suspended; readonly sinceMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** The run counts as having left `ageMs` ago. */
  add(attempt: Attempt, ageMs: number): void {
    const entries = this.#entries;
    entries.set(attempt.run, { lease: suspendedOf(attempt), sinceMs: this.#clock.monotonicMs() - ageMs });
    if (entries.size < 2 * keptMin) return;
    for (const run of entries.keys()) if (entries.size > keptMin) entries.delete(run);
  }

  /** Call this when the lease's run was woken, or begins to execute again. */
  remove({ run, token }: Pick<Suspended, 'run' | 'token'>): void {
    if ((this.#entries.get(run)?.lease.token ?? token + 1) <= token) this.#entries.delete(run);
  }

  /** Removes all runs, and returns the recent ones. */
  takeRecent(): Suspended[] {
    const oldestMs = this.#clock.monotonicMs() - keptMs;
    const recent = [...this.#entries.values()].filter(({ sinceMs }) => sinceMs >= oldestMs);
    this.#entries.clear();
    return recent.map(({ lease }) => lease);
  }
}
