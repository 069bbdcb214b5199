const notInHeap = -1;

/**
 * A binary heap of small integers, called members. Members are ordered by keys that the caller stores. The caller's
 * `isBefore(a, b)` compares the keys of two members.
 *
 * Adding a member, removing it, or moving it after a key change takes O(log n), because the heap tracks each member's
 * position.
 */
export class MemberHeap {
  readonly #isBefore: (a: number, b: number) => boolean;
  readonly #heap: number[] = [];
  /** Index of each member in the heap, or `notInHeap`. */
  readonly #indexes: number[] = [];

  constructor(isBefore: (a: number, b: number) => boolean) {
    this.#isBefore = isBefore;
  }

  get size(): number {
    return this.#heap.length;
  }

  /** The member that comes first according to `isBefore`, or -1 if the heap is empty. */
  get first(): number {
    return this.#heap[0] ?? -1;
  }

  has(member: number): boolean {
    return (this.#indexes[member] ?? notInHeap) !== notInHeap;
  }

  /** Adds a member, or moves it to its right place after its key has changed. */
  put(member: number): void {
    while (this.#indexes.length <= member) this.#indexes.push(notInHeap);
    const index = this.#indexes[member]!;
    if (index === notInHeap) {
      this.#heap.push(member);
      this.#up(this.#heap.length - 1, member);
      return;
    }
    this.#up(index, member);
    this.#down(this.#indexes[member]!, member);
  }

  remove(member: number): void {
    if (!this.has(member)) return;
    const index = this.#indexes[member]!;
    this.#indexes[member] = notInHeap;
    const last = this.#heap.pop()!;
    if (last === member) return;
    this.#up(index, last);
    this.#down(this.#indexes[last]!, last);
  }

  #set(index: number, member: number): void {
    this.#heap[index] = member;
    this.#indexes[member] = index;
  }

  #up(index: number, member: number): void {
    while (index > 0) {
      const above = (index - 1) >> 1;
      const parent = this.#heap[above]!;
      if (!this.#isBefore(member, parent)) break;
      this.#set(index, parent);
      index = above;
    }
    this.#set(index, member);
  }

  #down(index: number, member: number): void {
    const heap = this.#heap;
    for (;;) {
      let below = index * 2 + 1;
      if (below >= heap.length) break;
      if (below + 1 < heap.length && this.#isBefore(heap[below + 1]!, heap[below]!)) below++;
      const child = heap[below]!;
      if (!this.#isBefore(child, member)) break;
      this.#set(index, child);
      index = below;
    }
    this.#set(index, member);
  }
}
