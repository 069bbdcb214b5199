import type { MemoryLimits, MemoryUse } from '../../src/base/memory-budget.js';
import type { MemoryGauge } from '../../src/runtime/memory.js';

export const MIB: number = 1024 * 1024;

/** The memory of a simulated server. By default, its budget is 88 MiB. */
export class ModelMemory implements MemoryGauge {
  limitBytes: number = 224 * MIB;
  liveBytes: () => number = () => 20 * MIB;
  garbageBytes = 0;
  collections = 0;

  limits(): MemoryLimits {
    return { totalBytes: this.limitBytes, source: 'cgroup', heapBytes: 4_096 * MIB };
  }

  use(): MemoryUse {
    return { totalBytes: this.liveBytes() + this.garbageBytes, heapBytes: 0 };
  }

  collect(): void {
    this.collections++;
    this.garbageBytes = 0;
  }

  isNearKill(): boolean {
    return false;
  }
}
