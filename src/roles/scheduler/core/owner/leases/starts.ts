import { noteBytesMax } from '../../../../../model/adoption.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { RowSet } from '../../containers/columns.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { BatchCredit } from '../sessions/batch-credit.js';
import type { Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { LateStarts } from './late-starts.js';

type State = Tables<'runs' | 'queues' | 'specs' | 'notes' | 'ownership'>;

/**
 * Tracks which leased runs have started. When a worker dies, only the runs that it had started should count as lost. So
 * a worker *announces* each start to the owner before it calls the processor. If the worker's process ends, leases
 * without an announcement are ended with LeaseReturned instead of LeaseLost.
 *
 * An announcement can get lost when the connection is reset. The owner would then believe that the run never started,
 * and lease it again. That is not acceptable for a run that allows only one attempt, which must never start twice. So
 * the lease of such a run is *guarded*: the worker must ask for permission to start. The owner writes a LeaseBegun
 * record, and gives permission once the record is on disk. Later owners of the shard see this record too. The
 * lease of a run with a deadline is guarded too: see start-deadlines.ts.
 */
export class Starts {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #decisions: Decisions;
  readonly #effects: EffectQueue;
  readonly #lateStarts: LateStarts;
  readonly #started = new RowSet();
  /** The guarded leases for which a worker has asked permission to start. Maps run id to lease token. */
  readonly #requested = new Map<number, number>();
  /** For the requests of adopters: who has asked, and the note. By run id. */
  readonly #noted = new Map<number, { readonly session: Session; readonly note: Uint8Array }>();

  constructor(
    state: State,
    sessions: SessionTable,
    decisions: Decisions,
    lateStarts: LateStarts,
    effects: EffectQueue,
  ) {
    this.#lateStarts = lateStarts;
    this.#decisions = decisions;
    this.#state = state;
    this.#sessions = sessions;
    this.#effects = effects;
  }

  request(session: Session, run: number, token: number, note?: Uint8Array): void {
    if (session.isSuperseded || session.isFenced) return;
    if (session.info.adopter !== undefined) {
      if (note === undefined || note.length > noteBytesMax) return;
      this.#noted.set(run, { session, note: new Uint8Array(note) });
    }
    this.#requested.set(run, token);
  }

  /** Writes a LeaseBegun for each request, unless the lease has one already. */
  decide(): void {
    const { runs } = this.#state;
    for (const [run, token] of this.#requested) {
      if (this.#decisions.room === 0) return;
      const row = runs.find(run);
      if (row !== 0 && this.#decisions.isPending(row)) continue;
      this.#requested.delete(run);
      const noted = this.#noted.get(run);
      if (noted !== undefined) this.#noted.delete(run);
      if (row === 0 || runs.state.get(row) !== taskd.RunState.RUNNING || runs.lease.get(row) !== token) continue;
      if (noted !== undefined && this.#sessions.holderOf(row) !== noted.session) continue;
      if (!runs.hasFlag(row, Flag.UNBEGUN)) {
        if (!this.#lateStarts.isWithheld(row)) this.begun(row);
      } else if (noted === undefined) this.#decisions.addOnLease(row, taskd.RecordType.LEASE_BEGUN);
      else if (noted.session.isCurrent) this.#beginWithNote(row, noted.session, noted.note);
    }
  }

  #beginWithNote(row: number, { info }: Session, note: Uint8Array): void {
    const { runs, ownership } = this.#state;
    const lease = { epoch: ownership.epoch, run: runs.id.get(row), token: runs.lease.get(row) };
    const value = taskd.LeaseBegun.encode({ ...lease, adopter: info.adopter!, note }).finish();
    this.#decisions.addOnRun(row, taskd.RecordType.LEASE_BEGUN, value);
  }

  /** True if the worker has announced the start or has claimed the lease, or if the lease is too old for an announcement. */
  hasStarted(row: number): boolean {
    return this.#started.has(row);
  }

  /** Does nothing unless the session still holds the lease. `row` may be 0. */
  started(session: Session, row: number): void {
    if (this.#sessions.holderOf(row) !== session) return;
    this.#started.add(row);
    this.#state.runs.watches.touch(row);
  }

  released(row: number): void {
    this.#started.delete(row);
  }

  /** Tells the worker that it may call the processor. Call this once the run's LeaseBegun is on disk. */
  begun(row: number): void {
    const { runs } = this.#state;
    const session = this.#sessions.holderOf(row);
    if (session === undefined) return;
    if (session.info.adopter !== undefined) {
      // The next session may have had this lease returned.
      if (!session.isCurrent) return;
      this.started(session, row);
    }
    this.#effects.add({ kind: 'begun', sessionId: session.info.sessionId, token: runs.lease.get(row) });
  }

  /** True if the worker has announced the start of this leased run. The worker won't start the same lease again. */
  isAnnounced(row: number): boolean {
    return this.#sessions.holderOf(row) !== undefined && this.hasStarted(row);
  }

  /**
   * True if a leased run is known not to have started. There are two cases:
   * - The lease is guarded and has no LeaseBegun.
   * - The run allows several attempts, and the worker closed the connection without announcing the start.
   */
  isNeverStarted(row: number, session: Session | undefined): boolean {
    const { runs, specs } = this.#state;
    if (runs.hasFlag(row, Flag.UNBEGUN)) return true;
    if (specs.at(runs.spec.get(row)).attemptsMax === 1 || this.#state.notes.of(row) !== undefined) return false;
    return session?.isClosedByWorker === true && !this.hasStarted(row);
  }

  /** Counts the slots of a worker that its started leases occupy. It takes batches to be as full as they can be. */
  startedBy(session: Session): number {
    const { runs, queues } = this.#state;
    const started = new Map<BatchCredit | undefined, number>();
    for (let row = session.leases.head; row !== 0; row = runs.next.get(row)) {
      const batch = session.batchOf(queues.of(row));
      if (!this.isWaiting(row)) started.set(batch, (started.get(batch) ?? 0) + 1);
    }
    return [...started].reduce((slots, [batch, count]) => slots + Math.ceil(count / (batch?.settings.size ?? 1)), 0);
  }

  /** True if a leased run still waits for a free slot at its worker, as far as this process knows. */
  isWaiting(row: number): boolean {
    const { runs } = this.#state;
    if (runs.hasFlag(row, Flag.UNBEGUN)) return true;
    return this.#sessions.holderOf(row) !== undefined && !this.hasStarted(row);
  }
}
