/** If the clock was set back by at most this much, the last timestamp is reused until the clock catches up. */
export const setBackMsMax = 10_000;

/**
 * Returns the append timestamp of a batch. `lastMs` is the previous batch's timestamp, and `nowMs` is the wall clock.
 * Timestamps go back only if the clock was set back by more than `setBackMsMax`. A log then begins a new segment,
 * because the timestamps in a segment never decrease.
 */
export function appendTime(lastMs: number, nowMs: number): number {
  return nowMs < lastMs && lastMs - nowMs <= setBackMsMax ? lastMs : nowMs;
}
