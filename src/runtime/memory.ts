import type { MemoryLimits, MemoryUse } from '../base/memory-budget.js';

/** Measures the memory of a server. In an application's process, it measures only the server's thread. */
export interface MemoryGauge {
  /** The limits can change while the server runs. */
  limits(): MemoryLimits;
  /** Cheap. It includes garbage, unless `collect` was just called. */
  use(): MemoryUse;
  /** Collects all garbage. This blocks the event loop. */
  collect(): void;
  /** True if the process has taken nearly all that its cgroup allows, not counting cached files. */
  isNearKill(): boolean;
}
