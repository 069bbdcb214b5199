import type { MemoryLevel } from '../../../model/state-growth.js';

/** Limits an owner's decisions while disk space or memory is low. In both cases, it fires no jobs. */
export interface Shortage {
  /** The owner grants at most this many leases. */
  readonly leases: number;
  /** If true, the owner creates no parts. */
  readonly isDiskLow: boolean;
  /**
   * Set while memory is low. The owner then refuses new jobs with `refusal`, and holds runs back (see
   * dispatch/low-memory.ts). At the level FULL, it creates no parts either.
   */
  readonly memory: { readonly level: MemoryLevel; refusal(): Error } | undefined;
}
