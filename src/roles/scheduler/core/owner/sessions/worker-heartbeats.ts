import { taskd } from '../../../../../net/wire/generated/messages.js';
import { tryDecode } from '../../formats/hot-records.js';
import { blockedGraceMs } from '../../tables/runs/lease-times.js';
import type { Tables } from '../../tables/shard-state.js';
import type { BlockedWorker } from './blocked-workers.js';
import type { SessionTable } from './session-table.js';

type State = Tables<'runs' | 'queues' | 'specs' | 'workers' | 'logClock'>;

/**
 * Tracks the heartbeats of workers that have no session, so that the leases of their running attempts don't expire.
 *
 * Heartbeats arrive in two ways. If a worker can't reach the shard's owner, it appends WorkerAlive records to the log
 * (see `read`). If a worker can't open a session because its event loop is blocked, its watchdog thread sends
 * heartbeats directly to the owner (see `heard`).
 */
export class WorkerHeartbeats {
  readonly #state: State;
  readonly #sessions: SessionTable;
  /** Maps a lease's token to the time of the last heartbeat for that lease. Monotonic clock. */
  readonly #heardMs = new Map<number, number>();

  constructor(state: State, sessions: SessionTable) {
    this.#state = state;
    this.#sessions = sessions;
  }

  heardMs(token: number): number {
    return this.#heardMs.get(token) ?? Number.NEGATIVE_INFINITY;
  }

  forget(row: number): void {
    if (this.#heardMs.size > 0) this.#heardMs.delete(this.#state.runs.lease.get(row));
  }

  /** Renews the leases that a WorkerAlive record lists. */
  read(value: Uint8Array, monoMs: number): void {
    for (const row of this.#listed(value)) this.#renew(row, monoMs);
  }

  /** Handles a heartbeat from a worker's watchdog thread: renews that worker's leases in its app. */
  heard(worker: BlockedWorker, monoMs: number): void {
    const { appId, workerId, incarnation } = worker;
    if (this.#sessions.current(appId, workerId) === undefined) this.#sessions.blocked.heard(worker, monoMs);
    const rows = this.#leasesOf(workerId, incarnation).filter((row) => this.#state.queues.of(row).app.id === appId);
    for (const row of rows) if (!this.#isOverdue(row, monoMs)) this.#renew(row, monoMs);
  }

  /** True if a blocked worker must lose this lease. A lease without a session has no timer that would end it. */
  #isOverdue(row: number, monoMs: number): boolean {
    const { runs, specs, logClock } = this.#state;
    const session = this.#sessions.holderOf(row);
    if (session !== undefined) return session.stall?.isHung(monoMs) === true;
    if (runs.state.get(row) === taskd.RunState.CANCELLING) return true;
    const { timeoutMs } = specs.at(runs.spec.get(row));
    return timeoutMs !== 0 && logClock.nowMs - runs.started.get(row) > timeoutMs + blockedGraceMs;
  }

  /** Returns the ids of the apps whose leases a WorkerAlive record would renew. */
  appsOf(value: Uint8Array): ReadonlySet<number> {
    return new Set(this.#listed(value).map((row) => this.#state.queues.of(row).app.id));
  }

  #renew(row: number, monoMs: number): void {
    this.#heardMs.set(this.#state.runs.lease.get(row), monoMs);
  }

  #listed(value: Uint8Array): number[] {
    const message = tryDecode(taskd.WorkerAlive, value);
    if (message === undefined) return [];
    const listed = new Set(message.running);
    const { lease } = this.#state.runs;
    return this.#leasesOf(message.workerId, message.incarnation).filter((row) => listed.has(lease.get(row)));
  }

  /** Returns the rows of all runs that are leased to this incarnation of the worker. */
  #leasesOf(workerId: string, incarnation: number): number[] {
    const { runs, workers } = this.#state;
    const name = new TextEncoder().encode(workerId);
    const worker = workers.find(name, 0, name.length, incarnation);
    if (worker === 0) return [];
    const lists = [workers.at(worker).unclaimed];
    for (const session of this.#sessions.all()) if (session.worker === worker) lists.push(session.leases);
    return lists.flatMap((list) => list.rows(runs));
  }
}
