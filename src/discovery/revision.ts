/**
 * A position in the log of one *owner*. Every name server is the owner of a log with its own changes, and copies the
 * logs of the others.
 */
export interface OwnerPosition {
  readonly owner: string;
  readonly incarnation: number;
  readonly sequence: number;
}

/** Maximum number of positions that a name server accepts. Enough for all name servers, including replaced ones. */
const positionsMax = 256;
/**
 * Maximum number of positions for one owner. Enough for all of the owner's restarts while another name server lags
 * behind.
 */
const incarnationsMax = 8;

/**
 * The log positions that a watch has seen, for each owner. Pure. When the watch moves to another name server, it sends
 * these positions. The new name server answers when it has reached them, or reports that it is behind the watch (rule
 * `vector` of src/nameserver/README.md).
 */
export class Revision {
  /**
   * The positions of each owner, sorted by incarnation. The owner whose position changed last is at the end of the map.
   * If there are too many positions, the owners at the beginning are dropped.
   */
  #positions = new Map<string, readonly OwnerPosition[]>();

  get positions(): OwnerPosition[] {
    return [...this.#positions.values()].flat();
  }

  /**
   * Adds the positions of another answer, if they are higher than the known ones. A position in a later incarnation of
   * an owner replaces the positions in earlier incarnations. But if the name server is behind the watch, the earlier
   * positions are kept too, because the watch has seen later changes of those incarnations.
   */
  merge(positions: Iterable<OwnerPosition>, isBehind = false): void {
    for (const position of positions) {
      const { owner, incarnation } = position;
      const known = this.#positions.get(owner) ?? [];
      const last = known.at(-1);
      const isNews = last === undefined || isAfter(position, last);
      const former = isBehind ? known.filter((each) => each.incarnation < incarnation) : [];
      if (isNews) {
        this.#positions.delete(owner);
        this.#positions.set(owner, [...former.slice(1 - incarnationsMax), position]);
      } else if (!isBehind && known.length > 1) {
        this.#positions.set(owner, [last]);
      }
    }
    let size = 0;
    for (const each of this.#positions.values()) size += each.length;
    for (const [owner, each] of this.#positions) {
      if (size <= positionsMax) break;
      this.#positions.delete(owner);
      size -= each.length;
    }
  }

  /** Replaces all positions with those of a complete answer, so that owners that no longer exist are forgotten. */
  replace(positions: Iterable<OwnerPosition>): void {
    this.#positions = new Map();
    this.merge(positions);
  }
}

function isAfter(a: OwnerPosition, b: OwnerPosition): boolean {
  return a.incarnation > b.incarnation || (a.incarnation === b.incarnation && a.sequence > b.sequence);
}
