import type { Session, SessionFilter } from './session.js';
import type { SessionTree } from './session-tree.js';

/** A power of two above the highest weight. */
const roundsPerCycle = 2 ** 14;

/**
 * A position in a weighted round robin. It keeps nothing per worker, so that each job can have one.
 *
 * In each *round*, the workers whose weight has a certain bit take a turn, in the order of their ids. The bit with the
 * value v gets v rounds of a cycle, evenly spaced. So a worker has as many turns per cycle as its weight. With three bits,
 * the rounds would be for 4 2 4 1 4 2 4, and the weights a = 4, b = 2, c = 3 would give a bc a c a bc a.
 */
export class Rotation {
  #round = roundsPerCycle / 2;
  /** The worker that had the last turn. */
  #workerId: string | undefined;

  get hasBegun(): boolean {
    return this.#workerId !== undefined;
  }

  /** Begins with a turn of this session. */
  beginAt({ info, weight }: Session): void {
    this.#round = nextRound(0, weight);
    this.#workerId = info.workerId;
  }

  moveTo(other: Rotation): void {
    this.#round = other.#round;
    this.#workerId = other.#workerId;
  }

  /** Advances to the next turn of an accepted session. Doesn't move if there is none. */
  next(tree: SessionTree, accepts: SessionFilter): Session | undefined {
    let round = this.#round;
    let session = tree.next(this.#workerId, bitOf(round), accepts);
    for (let bits = tree.weightBits; session === undefined; bits &= ~bitOf(round)) {
      if (bits === 0) return undefined;
      round = nextRound(round, bits);
      session = tree.next(undefined, bitOf(round), accepts);
    }
    this.#round = round;
    this.#workerId = session.info.workerId;
    return session;
  }
}

const bitOf = (round: number): number => roundsPerCycle / 2 / (round & -round);

/** The first round after this one that is for one of `bits`. */
function nextRound(round: number, bits: number): number {
  let next = Number.POSITIVE_INFINITY;
  for (; bits !== 0; bits &= bits - 1) {
    const period = roundsPerCycle / (bits & -bits);
    next = Math.min(next, round + period - ((round + period / 2) % period));
  }
  return next % roundsPerCycle;
}
