/** How long an execution that only waits stays in its worker. `JournalLink.linger` may end that earlier. */
import type { Step } from './journal-link.js';

/** Code that is known to work outside steps stays for at most this part of the time that its attempt has left. */
const busyShare = 0.9;

/** Executing a long journal again takes longer, so it lingers longer. */
export function lingerLimitMs(entries: number): number {
  return 1_000 + entries;
}

/** For a sleep, or the delay before a step's next try. */
export function isDueWithin({ delayMs, untilMs }: Step, limitMs: number, wallMs: number): boolean {
  return (delayMs ?? untilMs! - wallMs) < limitMs;
}

/** The time before the linger, if an earlier execution seemed to wait while it worked for `busyMs`. */
export function busyStayMs(busyMs: number, deadline: number | undefined, wallMs: number): number {
  return Math.max(0, Math.min(2 * busyMs + 100, ((deadline ?? Number.POSITIVE_INFINITY) - wallMs) * busyShare));
}
