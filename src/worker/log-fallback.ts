import { taskd } from '../net/wire/generated/messages.js';
import type { Attempt } from './attempts/attempt.js';
import { reportRecord, reportsCountMax } from './attempts/report.js';
import type { LeaseCore } from './lease-core.js';
import type { AppLocation, OwnerLink } from './owner-link.js';
import type { WorkerProfile } from './owner-session.js';
import type { WorkerEmitter } from './worker-events.js';

type Identity = Pick<WorkerProfile, 'workerId' | 'incarnation'> & { readonly anyProcessor?: unknown };

/**
 * A worker's fallback for when the shard's owner doesn't respond. The worker then appends two kinds of records directly
 * to the shard's log: reports that the owner didn't acknowledge in time, and heartbeats that keep the worker's leases
 * alive.
 */
export class LogFallback {
  readonly #link: OwnerLink;
  readonly #core: LeaseCore<Attempt>;
  readonly #events: WorkerEmitter;
  readonly #worker: Identity;
  readonly #stored: () => void;

  /** `stored` is called after reports were appended. */
  constructor(link: OwnerLink, core: LeaseCore<Attempt>, events: WorkerEmitter, worker: Identity, stored: () => void) {
    this.#link = link;
    this.#core = core;
    this.#events = events;
    this.#worker = worker;
    this.#stored = stored;
  }

  /** Appends the overdue reports, and a heartbeat if one is due. Must be called every few hundred milliseconds. */
  append(location: AppLocation, now: number): void {
    this.#appendReports(location, now);
    const running = this.#core.takeLogHeartbeat(now);
    if (running === undefined) return;
    const { workerId, incarnation } = this.#worker;
    const value = taskd.WorkerAlive.encode({ workerId, incarnation, running }).finish();
    this.#link
      .append(location, [{ type: taskd.RecordType.WORKER_ALIVE, value }], this.#core.folder.mark)
      .catch((error: unknown) => {
        this.#events.trouble(error, 'the heartbeat could not be appended to the log');
      });
  }

  #appendReports(location: AppLocation, now: number): void {
    const { folder } = this.#core;
    let overdue = this.#core.takeOverdue(now, reportsCountMax);
    // Only the owner can pass a run on to a worker that has its processor. In the log, such a report would end the run.
    if (this.#worker.anyProcessor !== undefined) overdue = overdue.filter(({ report }) => report!.unfit !== true);
    if (overdue.length === 0) return;
    const records = overdue.map(({ report }) => reportRecord(report!));
    this.#link.append(location, records, folder.mark).then(
      (offset) => {
        const tokens = overdue.map(({ token }) => token);
        // The broker's data folder might have been replaced meanwhile, for example by a backup. Tokens are log offsets,
        // so in the new folder these tokens refer to other leases. In that case, don't treat the reports as
        // acknowledged.
        if (this.#core.folder !== folder) this.#core.appendFailed(overdue);
        else this.#core.acknowledged(tokens, offset);
        this.#stored();
      },
      (error: unknown) => {
        this.#core.appendFailed(overdue);
        this.#events.trouble(error, 'reports could not be appended', { reports: overdue.length });
      },
    );
  }
}
