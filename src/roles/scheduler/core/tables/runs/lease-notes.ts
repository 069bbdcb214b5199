/**
 * A gateway holds the session of an executor that goes on when the gateway dies. The next session adopts the attempt by
 * the note in its LeaseBegun. Unlike a detached lease, such a lease keeps its slot and gets cancels.
 */
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RunTable } from './run-table.js';

export interface LeaseNote {
  readonly row: number;
  /** The process that was allowed to start the attempt. */
  readonly adopter: number;
  readonly note: Uint8Array;
  /** The append time of the LeaseBegun. */
  readonly begunMs: number;
  /** See `AdoptedLease.log_position`. Not part of the replayed state. */
  logPosition: number;
}

/**
 * The begun leases of workers outside taskd, such as XXL-JOB's executors. An *adopter* is a process that holds the
 * session of such a worker. The worker goes on when its adopter dies, so these rules apply:
 * - All adopters of a worker attach with the same incarnation, and only one has a live session: `SessionTable.isLocked`.
 * - Each lease is guarded, and its LeaseBegun has a *note*. Only the session that wrote the note may start the attempt.
 * - A lease with a note neither expires nor times out while no session holds it, for up to `orphanedMs`.
 * - If a claim omits such a lease, the session *adopts* it: it gets the note, and watches the attempt.
 */
export class LeaseNotes {
  readonly #runs: RunTable;
  readonly #byToken = new Map<number, LeaseNote>();

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /** Returns the note of a leased run. */
  of(row: number): LeaseNote | undefined {
    return this.#byToken.size === 0 ? undefined : this.#byToken.get(this.#runs.lease.get(row));
  }

  find(token: number): LeaseNote | undefined {
    return this.#byToken.get(token);
  }

  all(): Iterable<LeaseNote> {
    return this.#byToken.values();
  }

  add(row: number, { adopter, note }: Pick<LeaseNote, 'adopter' | 'note'>, begunMs: number): void {
    // Copy the note, so that it doesn't keep its whole batch in memory.
    this.#byToken.set(this.#runs.lease.get(row), { row, adopter, note: new Uint8Array(note), begunMs, logPosition: 0 });
  }

  remove(row: number): void {
    if (this.#byToken.size > 0) this.#byToken.delete(this.#runs.lease.get(row));
  }

  *saved(): Generator<taskd.SavedNote.$Properties> {
    for (const { row, adopter, note, begunMs } of this.all())
      yield { run: this.#runs.id.get(row), adopter, note, begunMs };
  }

  restore(saved: taskd.SavedNote): void {
    this.add(this.#runs.find(saved.run), saved, saved.begunMs);
  }
}
