export interface SlowStartOptions {
  /** Time after which a new candidate reaches its full weight. 0 turns slow start off. Default 30,000. */
  readonly windowMs: number;
  /** With 1, the weight rises linearly. With a higher value, it rises faster at first. Default 1. */
  readonly aggression: number;
  /** Lower bound for a new candidate's weight, as a fraction of its full weight. Default 0.1. */
  readonly floor: number;
}

export const slowStartDefaults: SlowStartOptions = { windowMs: 30_000, aggression: 1, floor: 0.1 };

/** A candidate younger than this gets the weight that it would have at this age. */
const ageMsMin = 1_000;

/**
 * Returns the factor by which to scale the weight of a candidate of this age, using the Envoy proxy's formula:
 *
 *   max(floor, (max(age, 1 s) ÷ window) ^ (1 ÷ aggression)), and 1 after the window
 */
export function slowStartShare(ageMs: number, options: SlowStartOptions): number {
  const { windowMs, aggression, floor } = options;
  if (ageMs >= windowMs) return 1;
  return Math.min(1, Math.max(floor, (Math.max(ageMs, ageMsMin) / windowMs) ** (1 / aggression)));
}
