/** Where the calls from one zone go. */
export interface ZoneSplit {
  /** The chance that a call stays in the caller's zone. */
  readonly local: number;
  /**
   * For each zone, its share of the calls that leave the caller's zone. The order is that of the `weights` passed to
   * `zoneSplit`. The shares add up to 1. If no calls leave, all shares are 0.
   */
  readonly residual: readonly number[];
}

/**
 * Decides how to distribute calls over zones, by the formula of Envoy's zone-aware routing (`load_balancer_impl.cc`).
 * `own` is the index of the caller's zone. L_z is zone z's share of all callers. U_z is zone z's share of the total
 * weight of all candidates (the instances that can take the call).
 *
 * If U_own ≥ L_own, all calls stay in the caller's zone. Otherwise a call stays with probability U_own ÷ L_own. The
 * other calls go to zones with spare capacity, in proportion to max(0, U_z − L_z).
 *
 * If all callers do this, every candidate gets calls in proportion to its weight, and as few calls as possible leave
 * their zone. For example, three zones have 40, 40 and 20 callers, and the weights 25, 50 and 25. The first zone keeps
 * 25 ÷ 40 = 62.5 % of its calls. It sends the rest to the second and third zone in the ratio 10 : 5, which is their
 * spare capacity (50 − 40 and 25 − 20).
 *
 * `callers` and `weights` have one entry per zone, in the same order. Only the proportions matter, so any unit works.
 * For a zone without callers, the entry in `callers` is 0.
 */
export function zoneSplit(own: number, callers: readonly number[], weights: readonly number[]): ZoneSplit {
  const allCallers = sum(callers);
  const allWeight = sum(weights);
  const callersHere = allCallers === 0 ? 0 : callers[own]! / allCallers;
  const weightHere = weights[own]! / allWeight;
  if (weightHere >= callersHere) return { local: 1, residual: weights.map(() => 0) };
  const room = weights.map((weight, zone) =>
    zone === own ? 0 : Math.max(0, weight / allWeight - callers[zone]! / allCallers),
  );
  const allRoom = sum(room);
  return { local: weightHere / callersHere, residual: room.map((each) => each / allRoom) };
}

function sum(values: readonly number[]): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}
