import type { LowMemoryState } from '../../../../../model/state-growth.js';

/** Limits an owner's decisions while disk space or memory is low. In both cases, it holds fires back. */
export interface Shortage {
  /** The owner grants at most this many leases. */
  readonly leases: number;
  /** If true, the owner creates no parts. */
  readonly isDiskLow: boolean;
  /**
   * Set while memory is low. In the heavy apps, the owner then refuses new jobs with `refusal`, and holds runs back (see
   * low-memory.ts). At the level FULL, it creates no parts either.
   */
  readonly memory: (LowMemoryState & { refusal(): Error }) | undefined;
}
