import type { Session } from './session.js';

/**
 * A FIFO queue of decisions about runs. A decision stays in the queue until its record is read back from the log.
 * Records come back in queue order, because we append them in that order and no other process writes with our epoch.
 */
export class DecisionsInFlight {
  #runs: number[] = [];
  #sessions: (Session | undefined)[] = [];
  #first = 0;

  get size(): number {
    return this.#runs.length - this.#first;
  }

  /** If the decision is a RunLeased, `session` is the worker session that gets the lease. */
  add(run: number, session: Session | undefined): void {
    this.#runs.push(run);
    this.#sessions.push(session);
  }

  /** True if the oldest decision is about `run`. */
  isNext(run: number): boolean {
    return this.#first < this.#runs.length && this.#runs[this.#first] === run;
  }

  /** Removes the oldest decision and returns its session. */
  take(): Session | undefined {
    const session = this.#sessions[this.#first];
    this.#sessions[this.#first] = undefined;
    this.#first++;
    if (this.#first === this.#runs.length) {
      this.#runs.length = this.#sessions.length = this.#first = 0;
    } else if (this.#first > 65_536 && this.#first * 2 > this.#runs.length) {
      this.#runs = this.#runs.slice(this.#first);
      this.#sessions = this.#sessions.slice(this.#first);
      this.#first = 0;
    }
    return session;
  }

  each(visit: (run: number) => void): void {
    for (let i = this.#first; i < this.#runs.length; i++) visit(this.#runs[i]!);
  }

  clear(each: (run: number) => void): void {
    this.each(each);
    this.#runs = [];
    this.#sessions = [];
    this.#first = 0;
  }
}
