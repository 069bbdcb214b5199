/**
 * Checker: *a run never starts while another lease on it is valid, nor after it has succeeded.*
 *
 * It knows only the calls of processors, and relies only on the rules of the protocol:
 * - a lease is started at most once, even if messages are repeated;
 * - a start under an older lease never follows one under a newer lease, because the older one had ended;
 * - a worker starts runs only within 6 s after its last answered ping, and its leases are valid for 10 s after that
 *   answer. So in the 4 s after a start, no other worker may start the run while the first one is running. This holds
 *   even with pauses and lost connections;
 * - after a client has seen that a run has ended, the run never starts again.
 */

/** A lease is valid for at least this time after a start. */
export const leaseSureMs = 4_000;

export interface Start {
  readonly run: string;
  /** Grows with each lease of a run. */
  readonly leaseToken: number;
  readonly worker: string;
  readonly atMs: number;
  /** True while the processor has not returned and its process lives. */
  readonly isRunning: () => boolean;
}

export class NoDoubleStart {
  readonly #starts = new Map<string, Start[]>();
  readonly #over = new Map<string, string>();
  readonly #fail: (error: Error) => void;
  #count = 0;

  constructor(fail: (error: Error) => void) {
    this.#fail = fail;
  }

  /** Number of starts. */
  get count(): number {
    return this.#count;
  }

  /** All known events of a run, for error messages. */
  history(run: string): string {
    const starts = (this.#starts.get(run) ?? []).map(
      (start) => `lease ${start.leaseToken} started by ${start.worker} at ${start.atMs.toFixed(1)} ms`,
    );
    const end = this.#over.get(run);
    return [...starts, ...(end === undefined ? [] : [end])].join('; ') || 'never started';
  }

  hasStarted(run: string): boolean {
    return this.#starts.has(run);
  }

  started(start: Start): void {
    const { run } = start;
    this.#count++;
    const before = this.#starts.get(run) ?? [];
    this.#starts.set(run, [...before, start]);
    if (this.#over.has(run)) this.#violation(run, 'started after it was over');
    for (const other of before) {
      if (other.leaseToken === start.leaseToken) this.#violation(run, 'one lease was started twice');
      if (other.leaseToken > start.leaseToken) this.#violation(run, 'started under a lease that was over');
      if (other.isRunning() && start.atMs - other.atMs < leaseSureMs) {
        this.#violation(run, 'started while another lease is alive');
      }
    }
  }

  /** A client has seen that the run has ended. */
  isOver(run: string, state: string, atMs: number): void {
    if (!this.#over.has(run)) this.#over.set(run, `seen ${state} at ${atMs.toFixed(1)} ms`);
  }

  #violation(run: string, what: string): void {
    this.#fail(new Error(`run ${run}: ${what} (${this.history(run)})`));
  }
}
