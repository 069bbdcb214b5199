import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { blockedGraceMs, leaseMs } from '../../tables/runs/lease-times.js';
import { offers, type SessionInfo } from './session.js';

/** What a watchdog thread says about its worker. */
export type BlockedWorker = Pick<SessionInfo, 'appId' | 'workerId' | 'incarnation' | 'processors' | 'tags'>;

interface Heard {
  readonly worker: BlockedWorker;
  readonly firstMs: number;
  readonly lastMs: number;
}

/**
 * Workers that are alive, but can't open a session with a new owner, because their event loop is blocked. They get no
 * leases, but broadcasts and alarms must count them.
 */
export class BlockedWorkers {
  /** In the order of `lastMs`. */
  readonly #heard = new Map<string, Heard>();

  heard(worker: BlockedWorker, monoMs: number): void {
    this.#expire(monoMs);
    const key = `${worker.appId}/${worker.workerId}`;
    const firstMs = this.#heard.get(key)?.firstMs ?? monoMs;
    this.#heard.delete(key);
    this.#heard.set(key, { worker, firstMs, lastMs: monoMs });
  }

  /** Call this when a worker opens a session. */
  remove({ appId, workerId }: BlockedWorker): void {
    this.#heard.delete(`${appId}/${workerId}`);
  }

  /** The ids of the workers that could take the runs of this queue. */
  idsFor(queue: ReadyQueue, monoMs: number): string[] {
    return this.#serving(queue, monoMs).map(({ worker }) => worker.workerId);
  }

  /** True if such a worker exists, and has not been blocked for long. */
  isAwaitedFor(queue: ReadyQueue, monoMs: number): boolean {
    return this.awaitedFor(queue, monoMs).length > 0;
  }

  awaitedFor(queue: ReadyQueue, monoMs: number): BlockedWorker[] {
    return this.#serving(queue, monoMs).flatMap((each) => (monoMs - each.firstMs < blockedGraceMs ? each.worker : []));
  }

  #serving(queue: ReadyQueue, monoMs: number): Heard[] {
    this.#expire(monoMs);
    return [...this.#heard.values()].filter(({ worker }) => offers(worker, queue) && !queue.bars(worker.workerId));
  }

  #expire(monoMs: number): void {
    for (const [key, { lastMs }] of this.#heard) {
      if (monoMs - lastMs < leaseMs) return;
      this.#heard.delete(key);
    }
  }
}
