/** How long leases last, and how long workers may take to stop an attempt. */

/** A lease expires this long after the scheduler last answered a ping from the worker holding it. */
export const leaseMs = 10_000;
/**
 * After this long without reading the log, the process counts as paused or cut off. Leases don't expire in that state,
 * and their timeouts restart once the log is readable again.
 */
export const cutOffMs = 3_000;
/**
 * Workers enforce the timeouts of attempts. If an attempt still runs this long after its timeout, the owner stops it.
 */
export const timeoutGraceMs = 15_000;
/**
 * How long a worker may take to stop an attempt. After that, the owner ends the lease: see `#attemptTimer` in
 * decider.ts.
 */
export const killGraceMs = 30_000;
