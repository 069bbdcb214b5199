import { assert, ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Clock } from '../../../runtime/clock.js';
import { isTurnLong } from '../../../runtime/slices.js';
import { readHeader, startOf } from '../../../storage/batch/header.js';
import type { ReadBatch } from '../delay/batch-cursor.js';
import type { Partition } from '../partitions/partition.js';

/** What a read costs besides its bytes. This limits the number of reads. */
const readCostBytes = 16 * 1024;

/** The batches of one read. They cover the offsets from `from` up to `to`, and there are none where records are lost. */
export interface Stretch {
  readonly from: number;
  readonly to: number;
  readonly batches: readonly ReadBatch[];
}

/** Reads logs for one request, up to a budget of bytes. Lets other work run between its reads. */
export class PeekReader {
  /** True if records were left out. */
  isPartial = false;
  readonly #clock: Clock;
  readonly #isCancelled: () => boolean;
  #leftBytes: number;

  constructor(clock: Clock, bytesMax: number, isCancelled: () => boolean) {
    this.#clock = clock;
    this.#leftBytes = bytesMax;
    this.#isCancelled = isCancelled;
  }

  /** Counts bytes that were decompressed. */
  spend(bytes: number): void {
    this.#leftBytes -= bytes;
  }

  /** Reads at least the batch with `offset`, which must be committed. Resolves with undefined if the budget is spent. */
  async read(partition: Partition, offset: number, bytesMax: number): Promise<Stretch | undefined> {
    if (isTurnLong(this.#clock)) await new Promise<void>((resolve) => this.#clock.defer(resolve));
    if (this.#leftBytes <= 0 || this.#isCancelled()) {
      this.isPartial = true;
      return undefined;
    }
    this.spend(readCostBytes);
    try {
      return this.#stretchOf(await partition.log.read(offset, bytesMax));
    } catch (error) {
      const isTrimmed = isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE) && offset < partition.logStart;
      const lost = isTaskdError(error, ErrorCode.DATA_LOSS) ? error.lost : undefined;
      const missing = isTrimmed ? { from: 0, to: partition.logStart } : lost;
      if (missing === undefined) throw error;
      this.isPartial = true;
      return { ...missing, batches: [] };
    }
  }

  #stretchOf(chunks: readonly Uint8Array[]): Stretch {
    const batches: ReadBatch[] = [];
    for (const chunk of chunks) {
      this.spend(chunk.length);
      for (let at = 0; at < chunk.length;) {
        const header = readHeader(chunk, at);
        assert(typeof header !== 'string', 'a log returns only whole batches that it has checked');
        batches.push({ header, bytes: chunk.subarray(at, at + header.length) });
        at += header.length;
      }
    }
    assert(batches.length > 0, 'a committed offset has a batch');
    const { baseOffset, recordCount } = batches.at(-1)!.header;
    return { from: startOf(batches[0]!.header), to: baseOffset + recordCount, batches };
  }
}
