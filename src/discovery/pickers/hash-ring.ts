/**
 * Member numbers are below this limit. Each point on the ring is stored as one number:
 * `position * membersMax + member`. The result is below 2^53, so a double holds it exactly. Sorting these numbers
 * sorts the points by position.
 */
const membersMax = 2 ** 21;

/**
 * Returns the position of a key on the ring, a 32-bit hash: FNV-1a over UTF-16 code units, mixed by MurmurHash3's
 * finalizer.
 */
export function keyHash(text: string, seed = 0): number {
  let hash = 0x811c_9dc5 ^ seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
  return spread(hash);
}

function spread(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/**
 * A hash ring with 2^32 positions (Karger and others, 1997). Each member has a number of points on the ring. A key
 * belongs to the member that has the first point at or after the key's position. A member's n-th point is always at the
 * same position. So if a member gains points, some keys move to that member, and all other keys stay where they are. If
 * a member loses points, only its own keys move.
 *
 * Members are identified by small integers. `apply` copies all points, so it is O(points). A look-up is O(1), because
 * the `#starts` table gives the index at which to start searching.
 */
export class HashRing {
  #points: Float64Array = new Float64Array(0);
  /**
   * Lookup table into `#points`. The top bits of a position divide the ring into equal buckets. Entry b is the index of
   * the first point in bucket b or later.
   */
  #starts: Uint32Array = new Uint32Array(1);
  #startBits = 0;
  /** Each member's number of points, including changes that have not been applied yet. */
  readonly #counts: number[] = [];
  /** A hash of each member's name. `#point` computes the member's positions from it. */
  readonly #seeds: number[] = [];
  /** A second hash of each member's name, with a different seed. Also used by `#point`. */
  readonly #stepSeeds: number[] = [];
  /** Points that the next `apply` adds. */
  #added: number[] = [];
  /** Points that the next `apply` removes. */
  #dropped: number[] = [];

  get size(): number {
    return this.#points.length;
  }

  /** Adds a member without points. The number `member` must be unused. `name` determines the points' positions. */
  join(member: number, name: string): void {
    this.#counts[member] = 0;
    this.#seeds[member] = keyHash(name);
    this.#stepSeeds[member] = keyHash(name, 0x9747_b28c);
  }

  /** Sets how many points a member has after the next `apply`. */
  setPoints(member: number, count: number): void {
    const before = this.#counts[member]!;
    for (let i = before; i < count; i++) this.#added.push(this.#point(member, i));
    for (let i = count; i < before; i++) this.#dropped.push(this.#point(member, i));
    this.#counts[member] = count;
  }

  /** Applies all changes since the last `apply`, in one pass over the sorted points. */
  apply(): void {
    if (this.#added.length === 0 && this.#dropped.length === 0) return;
    const old = this.#points;
    const points = new Float64Array(old.length + this.#added.length - this.#dropped.length);
    const added = sorted(this.#added);
    const dropped = sorted(this.#dropped);
    this.#added = [];
    this.#dropped = [];
    let size = 0;
    let nextAdded = 0;
    let nextDropped = 0;
    for (let i = 0; i < old.length; i++) {
      const point = old[i]!;
      if (point === dropped[nextDropped]) {
        nextDropped++;
        continue;
      }
      while (added[nextAdded]! < point) points[size++] = added[nextAdded++]!;
      points[size++] = point;
    }
    while (size < points.length) points[size++] = added[nextAdded++]!;
    this.#points = points;
    this.#index();
  }

  /**
   * Returns the index of the first point at or after a position. After the last point, the ring continues with the
   * first one. The ring must not be empty.
   */
  successorOf(position: number): number {
    const points = this.#points;
    const from = position * membersMax;
    let index = this.#startBits === 0 ? 0 : this.#starts[position >>> (32 - this.#startBits)]!;
    while (index < points.length && points[index]! < from) index++;
    return index === points.length ? 0 : index;
  }

  memberAt(index: number): number {
    return this.#points[index]! % membersMax;
  }

  #point(member: number, index: number): number {
    const position = spread(this.#seeds[member]! ^ spread(this.#stepSeeds[member]! + Math.imul(index, 0x9e37_79b9)));
    return position * membersMax + member;
  }

  /** Builds the table `#starts`, with about one entry per point. */
  #index(): void {
    const points = this.#points;
    const size = points.length;
    this.#startBits = size < 2 ? 0 : Math.min(20, 31 - Math.clz32(size));
    const starts = new Uint32Array(2 ** this.#startBits);
    const width = 2 ** (32 - this.#startBits) * membersMax;
    let index = 0;
    for (let i = 0; i < starts.length; i++) {
      while (index < size && points[index]! < i * width) index++;
      starts[i] = index;
    }
    this.#starts = starts;
  }
}

/** Sorts the points and adds infinity at the end, so that the merge in `apply` need not check for the end. */
function sorted(points: number[]): Float64Array {
  points.push(Number.POSITIVE_INFINITY);
  return Float64Array.from(points).sort();
}
