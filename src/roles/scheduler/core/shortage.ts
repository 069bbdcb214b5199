/** Limits an owner's decisions while disk space or memory is low. In both cases, it fires no jobs. */
export interface Shortage {
  /** Set while the disk is low. The owner then creates no parts, and grants at most `leases` leases. */
  readonly disk?: { readonly leases: number } | undefined;
  /**
   * Set while memory is low. The owner then refuses new jobs with `refusal`, and holds some starts (see
   * dispatch/held-starts.ts). If memory is critical, it creates no parts either.
   */
  readonly memory?: { readonly isCritical: boolean; refusal(): string } | undefined;
}
