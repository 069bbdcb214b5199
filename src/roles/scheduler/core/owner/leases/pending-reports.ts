import { RowSet } from '../../containers/columns.js';
import { TokenMap } from '../../containers/token-map.js';
import type { ReportFields } from '../../formats/hot-records.js';
import type { Tables } from '../../tables/shard-state.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';

interface PendingReport {
  readonly token: number;
  readonly run: number;
  readonly outcome: number;
  /** The newest session that has sent the report. */
  sessionId: number;
}

type State = Tables<'runs' | 'queues' | 'workers'>;

/**
 * The workers' reports that the owner is writing to the log, by lease token. Each is acknowledged when it is read back,
 * even if it is void. Whether a report is void depends only on the records before it, not on the owner that wrote it.
 * So no owner could apply a void report later, and the worker may forget it.
 */
export class PendingReports {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #effects: EffectQueue;
  readonly #byToken = new TokenMap<PendingReport>();
  readonly #rows = new RowSet();

  constructor(state: State, sessions: SessionTable, effects: EffectQueue) {
    this.#state = state;
    this.#sessions = sessions;
    this.#effects = effects;
  }

  /** True if the attempt of a leased run has ended, and its report is being written. Its credit is free again. */
  has(row: number): boolean {
    return this.#rows.has(row);
  }

  attemptEnded(row: number): void {
    this.#rows.add(row);
  }

  released(row: number): void {
    this.#rows.delete(row);
  }

  /** Returns true if the report must be written, and false if the same report is being written already. */
  add(sessionId: number, run: number, token: number, outcome: number): boolean {
    if (this.#byToken.get(token)?.outcome === outcome && this.join(sessionId, run, token)) return false;
    this.#byToken.set({ token, run, outcome, sessionId });
    return true;
  }

  /** If a report on this lease is being written, lets the session wait for its acknowledgement, and returns true. */
  join(sessionId: number, run: number, token: number): boolean {
    const pending = this.#byToken.get(token);
    if (pending?.run !== run) return false;
    pending.sessionId = Math.max(pending.sessionId, sessionId);
    return true;
  }

  /**
   * Call this when a RunReport was replayed. An acknowledgement names only the token. So if a different report with
   * this token is pending, the acknowledgement waits for that one. `holder` is the session that held the lease.
   */
  replayed(report: ReportFields, offset: number, tookEffect: boolean, holder: Session | undefined): void {
    const { run, token, outcome } = report;
    const pending = this.#byToken.get(token);
    if (pending === undefined) {
      // Another owner wrote the report, or it came as a callback. The worker may still be waiting.
      const session = tookEffect ? this.#sessionOf(run, holder) : undefined;
      if (session === undefined || session.isClosed) return;
      this.#effects.add({ kind: 'acknowledged', sessionId: session.info.sessionId, token, offset });
    } else if (pending.run === run && pending.outcome === outcome) {
      this.#byToken.delete(token);
      this.#effects.add({ kind: 'acknowledged', sessionId: pending.sessionId, token, offset });
    }
  }

  /** Returns the current session of the worker that had the run's last attempt. */
  #sessionOf(run: number, holder: Session | undefined): Session | undefined {
    if (holder?.isCurrent) return holder;
    const { runs, queues, workers } = this.#state;
    const row = runs.find(run);
    if (row === 0 || runs.worker.get(row) === 0) return undefined;
    const { workerId, incarnation } = workers.at(runs.worker.get(row));
    const session = this.#sessions.current(queues.of(row).app.id, workerId);
    return session?.info.incarnation === incarnation ? session : undefined;
  }
}
