/**
 * Decides which of two processes with one instance id keeps it: the one that began to register later.
 * See the rule `successor` in src/roles/nameserver/README.md.
 */
import { isClusterName } from '../base/rights.js';

/**
 * A successor's incarnation is higher than its predecessor's by at least this much. A process that only takes its id
 * back goes 1 above the incarnation that it has seen.
 */
export const successorStep = 2;

/** How long a process waits behind a healthy successor. After that, the shared id is reported as a mistake. */
export const standbyMs = 30_000;

/** False for taskd's own servers. Of two with one node id, the earlier one must stay: see server/rivals.ts. */
export function hasSuccession(service: string): boolean {
  return !isClusterName(service);
}

export function succeeds(incarnation: number, earlier: number): boolean {
  return incarnation - earlier >= successorStep;
}
