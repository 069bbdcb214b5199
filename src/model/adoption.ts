/** What schedulers and workers agree on about leases that outlive their session. */

export const noteBytesMax = 32;
/** The scheduler leaves an adopted attempt this long before it enforces the attempt's timeout. */
export const adoptedGraceMs = 60_000;
