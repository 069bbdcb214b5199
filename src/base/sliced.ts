/**
 * *Sliced work* is how a core does something whose cost grows with its state. It is a generator that yields at each
 * *break*: a point at which the state is valid, so that other work may run. runtime/slices.ts spreads it over turns of the
 * event loop. The time from one break to the next must not depend on the size of the state.
 */
export type Sliced<T = void> = Generator<undefined, T, undefined>;

/** True if a loop has a break after the item at `index`. The early breaks let tests interrupt short loops. */
export const isBreak = (index: number): boolean => (index & 127) === 127 || (index & (index + 1)) === 0;

export function* eachOf<T>(items: Iterable<T>, visit: (item: T) => void): Sliced {
  let index = 0;
  for (const item of items) {
    visit(item);
    if (isBreak(index++)) yield;
  }
}

/** Calls `visit` with the numbers from 0 to `count` - 1. */
export function* eachBelow(count: number, visit: (index: number) => void): Sliced {
  for (let index = 0; index < count; index++) {
    visit(index);
    if (isBreak(index)) yield;
  }
}

/** Does all of the work now. Only for programs that serve nobody meanwhile, and for work of a bounded size. */
export function atOnce<T>(work: Sliced<T>): T {
  for (;;) {
    const step = work.next();
    if (step.done) return step.value;
  }
}
