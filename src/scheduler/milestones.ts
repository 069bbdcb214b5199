/** Decides when to log a growing count: when it first exceeds 0, and then after each increase of `step`. */
export class Milestones {
  readonly #step: number;
  #next = 1;

  constructor(step: number) {
    this.#step = step;
  }

  /** True if `count` has reached the next milestone. */
  reached(count: number): boolean {
    if (count < this.#next) return false;
    this.#next = count + this.#step;
    return true;
  }
}
