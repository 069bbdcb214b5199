import { eachBelow, type Sliced } from './sliced.js';

const chunkShift = 13;
const chunkLength = 1 << chunkShift;

/** A list of numbers for sliced work. Unlike an array, it stays outside the heap, and never copies much in order to grow. */
export class NumberList {
  readonly #chunks: Float64Array[] = [new Float64Array(8)];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  at(index: number): number {
    return this.#chunks[index >>> chunkShift]![index & (chunkLength - 1)]!;
  }

  push(value: number): void {
    const at = this.#length & (chunkLength - 1);
    let chunk = (this.#chunks[this.#length++ >>> chunkShift] ??= new Float64Array(chunkLength));
    if (at === chunk.length) {
      const first = chunk;
      (chunk = this.#chunks[0] = new Float64Array(4 * at)).set(first);
    }
    chunk[at] = value;
  }

  each(visit: (value: number) => void): Sliced {
    return eachBelow(this.#length, (index) => visit(this.at(index)));
  }

  /** The numbers from the index `start` up to `end`. */
  slice(start: number, end: number): Float64Array {
    const values = new Float64Array(Math.max(0, Math.min(end, this.#length) - start));
    for (let i = 0; i < values.length; i++) values[i] = this.at(start + i);
    return values;
  }

  /** Like `takeSortedSet`, but leaves the list as it is. */
  *sortedSet(): Sliced<Float64Array> {
    const copy = new NumberList();
    yield* this.each((value) => copy.push(value));
    return yield* copy.takeSortedSet();
  }

  /** Returns the numbers in ascending order, without repeats and negative numbers. Leaves the list empty. */
  *takeSortedSet(): Sliced<Float64Array> {
    const length = this.#length;
    const chunks = this.#chunks.splice(0, this.#chunks.length, new Float64Array(8));
    this.#length = 0;
    let from = new Float64Array(length);
    for (let at = 0; at < length; at += chunkLength) {
      from.set(
        chunks
          .shift()!
          .subarray(0, length - at)
          .sort(),
        at,
      );
      yield;
    }
    let to = new Float64Array(length > chunkLength ? length : 0);
    for (let width = chunkLength; width < length; width *= 2, [from, to] = [to, from]) {
      for (let at = 0; at < length; at += 2 * width) {
        yield* merge(from.subarray(at, at + width), from.subarray(at + width, at + 2 * width), to.subarray(at));
      }
    }
    let count = 0;
    yield* eachBelow(length, (i) => {
      if (from[i]! > (count === 0 ? -1 : from[count - 1]!)) from[count++] = from[i]!;
    });
    return from.subarray(0, count);
  }
}

export function* filtered(
  values: Float64Array,
  isKept: (value: number, index: number) => boolean,
): Sliced<Float64Array> {
  const kept = new Float64Array(values.length);
  let count = 0;
  yield* eachBelow(values.length, (i) => {
    if (isKept(values[i]!, i)) kept[count++] = values[i]!;
  });
  return kept.subarray(0, count);
}

function* merge(a: Float64Array, b: Float64Array, to: Float64Array): Sliced {
  const length = a.length + b.length;
  for (let at = 0, inA = 0; at < length; at += chunkLength) {
    inA = mergeSome(a, b, to, inA, at, Math.min(length, at + chunkLength));
    yield;
  }
}

/** Fills `to` from `at` up to `end`. `i` and the result count the numbers of `a` that it has. */
function mergeSome(a: Float64Array, b: Float64Array, to: Float64Array, i: number, at: number, end: number): number {
  for (let j = at - i; at < end; at++) to[at] = j === b.length || (i < a.length && a[i]! <= b[j]!) ? a[i++]! : b[j++]!;
  return i;
}

/** Returns the index of the last number that is at most `value`, or -1. */
export function lastAtMost(sorted: ArrayLike<number>, value: number): number {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! <= value) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}
