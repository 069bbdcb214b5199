/**
 * Limits the garbage of a small server. V8 lets 64 MiB of dead buffers and more pile up, whatever the memory limit. A timer
 * would be too late, because a burst of requests makes that much in a tenth of a second. So the code that moves bytes
 * counts them here.
 */
import { budgetOf } from '../../base/memory-budget.js';
import { type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';
import type { MemoryGauge } from '../memory.js';

const checkBytes = 512 * 1024;

export class GarbageLimit {
  readonly #gauge: Pick<MemoryGauge, 'use' | 'collect'>;
  readonly #budgetBytes: number;
  readonly #garbageBytes: number;
  /** The lowest use since the last collection. */
  #liveBytes = 0;
  #movedBytes = 0;

  constructor(server: MemoryLimited, gauge: Pick<MemoryGauge, 'use' | 'collect'>) {
    this.#gauge = gauge;
    this.#budgetBytes = budgetOf(server.memoryLimitBytes!);
    this.#garbageBytes = poolBytes(server, 'garbage');
  }

  moved(bytes: number): void {
    this.#movedBytes += bytes;
    if (this.#movedBytes < checkBytes) return;
    this.#movedBytes = 0;
    const { totalBytes } = this.#gauge.use();
    this.#liveBytes = Math.min(this.#liveBytes, totalBytes);
    // Garbage may also take the part of the budget that data leaves free.
    if (totalBytes <= Math.max(this.#liveBytes, this.#budgetBytes) + this.#garbageBytes) return;
    this.#gauge.collect();
    this.#liveBytes = this.#gauge.use().totalBytes;
  }
}

/** There is one for each heap, and so for each thread. */
let limit: GarbageLimit | undefined;

export function limitGarbage(garbageLimit: GarbageLimit): void {
  limit = garbageLimit;
}

/** Call this for bytes that were received, sent or read from a file. */
export function countMoved(bytes: number): void {
  limit?.moved(bytes);
}
