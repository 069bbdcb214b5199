import { randomFillSync } from 'node:crypto';
import { WordRandom } from '../word-random.js';

const poolWords = 1024;

/** The cryptographic random generator of Node.js. Fetches 4 KiB of random bytes at a time into a pool. */
export class NodeRandom extends WordRandom {
  readonly #pool = new Uint32Array(poolWords);
  #next = poolWords;

  override u32(): number {
    if (this.#next === poolWords) {
      randomFillSync(this.#pool);
      this.#next = 0;
    }
    const word = this.#pool[this.#next]!;
    this.#pool[this.#next++] = 0; // Don't keep used random numbers in memory.
    return word;
  }

  override bytes(length: number): Uint8Array {
    return length < poolWords ? super.bytes(length) : randomFillSync(new Uint8Array(length));
  }
}
