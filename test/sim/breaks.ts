/** Simulated work takes no time. Breaks make the sliced work of a small shard last as long as that of a large one. */
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';

/** Longer than a lease. */
export const breakMsMax = 14_000;

/** For `SimWorld.breakMs`. Most breaks take no time, and some take milliseconds. While `mayBeLong`, a few take seconds. */
export function randomBreaks(seed: number, mayBeLong: () => boolean): () => number {
  // Not the world's numbers, so that breaks change none of its other choices.
  const random = new SeededRandom(seed);
  const oneIn = 4 * 2 ** random.below(4);
  return () => {
    if (random.below(oneIn) > 0) return 0;
    return random.below(40) === 0 && mayBeLong() ? random.unit() * breakMsMax : 1 + random.below(4);
  };
}

/** Gives breaks to two of seven seeds. No world chooses its servers by that divisor. */
export function addBreaksToSome(world: SimWorld, { longUntilMs = 0 }: { longUntilMs?: number } = {}): void {
  if (world.seed % 7 >= 5) world.breakMs = randomBreaks(world.seed, () => world.nowMs < longUntilMs);
}
