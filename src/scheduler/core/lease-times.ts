/** How long leases last, and how long workers may take to stop an attempt. */

/** A worker's leases expire this long after the scheduler last answered one of the worker's pings. */
export const leaseMs = 10_000;
/**
 * A scheduler that hasn't read its shard's log for this long counts as paused or cut off from the broker. Such a
 * scheduler stops answering pings, so it can't tell live workers from dead ones. It therefore suspends lease expiry.
 * The leases' timeouts restart once the log is readable again.
 */
export const cutOffMs = 3_000;
/**
 * Workers enforce the timeouts of attempts. As a fallback, the shard's owner stops an attempt that is still running
 * this long after its timeout.
 */
export const timeoutGraceMs = 15_000;
/**
 * How long a worker may take to stop an attempt. After that, the owner ends the lease: see `#attemptTimer` in
 * decider.ts.
 */
export const killGraceMs = 30_000;
