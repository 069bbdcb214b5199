import { filtered, lastAtMost } from '../../../base/number-list.js';
import { eachOf } from '../../../base/sliced.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import type { RecordReader } from './record-reader.js';

/** What a copy takes in a Carry besides its value. */
const copyOverheadBytes = 6;
const readBytes = 1024 * 1024;

/**
 * The sizes of the records that a shard's state refers to. The state doesn't know them, so they are read from the log,
 * each record once.
 */
export class RecordSizes {
  readonly #clock: Clock;
  readonly #records: Pick<RecordReader, 'copies'>;
  #offsets: Float64Array = new Float64Array(0);
  #sizes = new Uint32Array(0);

  constructor(clock: Clock, records: Pick<RecordReader, 'copies'>) {
    this.#clock = clock;
    this.#records = records;
  }

  /** Learns the sizes of the records at these sorted offsets, and forgets all others. */
  async learn(offsets: Float64Array): Promise<void> {
    const sizes = new Uint32Array(offsets.length);
    const unknown = await inSlices(
      this.#clock,
      filtered(offsets, (offset, i) => (sizes[i] = this.of(offset)) === 0),
    );
    for (let next = 0; next < unknown.length;) {
      for (const record of await this.#records.copies(unknown.subarray(next), readBytes)) {
        sizes[lastAtMost(offsets, unknown[next++]!)] = copyOverheadBytes + (record?.value?.length ?? 0);
      }
    }
    this.#offsets = offsets;
    this.#sizes = sizes;
  }

  /** 0 if the size is unknown. */
  of(offset: number): number {
    const i = lastAtMost(this.#offsets, offset);
    return this.#offsets[i] === offset ? this.#sizes[i]! : 0;
  }

  async sum(offsets: Float64Array): Promise<number> {
    let sum = 0;
    await inSlices(
      this.#clock,
      eachOf(offsets, (offset) => (sum += this.of(offset))),
    );
    return sum;
  }
}
