import { taskd } from '../../wire/generated/messages.js';
import type { SessionTable } from './session-table.js';
import type { ShardState } from './shard-state.js';

/**
 * Tracks the heartbeats of workers that have no session, so that the leases of their running attempts don't expire.
 *
 * Heartbeats arrive in two ways. If a worker can't reach the shard's owner, it appends WorkerAlive records to the log
 * (see `read`). If a worker can't open a session because its event loop is blocked, its watchdog thread sends
 * heartbeats directly to the owner (see `heard`).
 */
export class WorkerHeartbeats {
  readonly #state: ShardState;
  readonly #sessions: SessionTable;
  /** Maps a lease's token to the time of the last heartbeat for that lease. Monotonic clock. */
  readonly heardMs: Map<number, number> = new Map<number, number>();

  constructor(state: ShardState, sessions: SessionTable) {
    this.#state = state;
    this.#sessions = sessions;
  }

  read(value: Uint8Array, monoMs: number): void {
    let message: taskd.WorkerAlive;
    try {
      message = taskd.WorkerAlive.decode(value);
    } catch {
      return;
    }
    const { workerId, incarnation, running } = message;
    const listed = new Set(running);
    const { lease } = this.#state.runs;
    this.#heard(workerId, incarnation, monoMs, (row) => listed.has(lease.get(row)));
  }

  /** Renews all of the worker's leases in this app. */
  heard(appId: number, workerId: string, incarnation: number, monoMs: number): void {
    const { runs, queues } = this.#state;
    this.#heard(workerId, incarnation, monoMs, (row) => queues.at(runs.queue.get(row)).app.id === appId);
  }

  #heard(workerId: string, incarnation: number, monoMs: number, keeps: (row: number) => boolean): void {
    const { runs, workers } = this.#state;
    const name = new TextEncoder().encode(workerId);
    const worker = workers.find(name, 0, name.length, incarnation);
    if (worker === 0) return;
    const lists = [workers.at(worker).unclaimed];
    for (const session of this.#sessions.all()) if (session.worker === worker) lists.push(session.leases);
    for (const list of lists) {
      for (let row = list.head; row !== 0; row = runs.next.get(row)) {
        if (keeps(row)) this.heardMs.set(runs.lease.get(row), monoMs);
      }
    }
  }
}
