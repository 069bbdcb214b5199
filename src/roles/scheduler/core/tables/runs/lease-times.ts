/** A worker's leases expire this long after the scheduler last answered one of the worker's pings. */
export const leaseMs = 10_000;
/**
 * If a shard's owner hasn't been able to read the shard's log for this long, it assumes that it was paused or is cut
 * off from the broker. In that state it doesn't answer pings, so it can't tell live workers from dead ones. It
 * therefore lets no lease expire. When the log is readable again, every lease lasts for at least another `leaseMs`.
 */
export const cutOffMs = 3_000;
/**
 * Workers enforce the timeouts of attempts. As a fallback, the shard's owner stops an attempt that is still running
 * this long after its timeout.
 */
export const timeoutGraceMs = 15_000;
/**
 * How long a worker has to stop an attempt after the shard's owner has told it to. After that, the owner ends the lease
 * or lets it expire: see `#attemptTimer` in lease-ends.ts.
 */
export const killGraceMs = 30_000;
/**
 * When the cancel of an overdue run becomes final for its worker. A worker asks itself every 10 s whether it must still
 * wait for the function of a step, so this comes before the first time.
 */
export const overdueGraceMs = 9_000;
/** How long the timeout of an attempt waits for its report, if other code blocks the worker's event loop. */
export const blockedGraceMs = 300_000;
/** A worker is hung if an attempt still blocks its event loop this long after the attempt's lease has ended. */
export const hungMs = 60_000;
/** How long a lease with a note lasts without a session. See lease-notes.ts. */
export const orphanedMs = 3_600_000;
