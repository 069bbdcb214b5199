/**
 * Splits the payload of a fetch response into batches. The payload arrives from the network in parts, which need not
 * end at batch boundaries. If a batch fits within one part, it is checked in place. If it spans several parts, it is
 * copied into a buffer first.
 *
 * ```
 * between two batches ──header complete──► inside a batch
 *          ▲                                     │
 *          └──────────── body complete ──────────┘
 * ```
 *
 * The stream ends early if a header or body is invalid, if offsets are missing, or if the payload stops in the middle
 * of a batch. Any remaining bytes are then ignored.
 */
import { type BatchHeader, bodyIsIntact, headerBytes, readHeader, startOf } from '../../storage/batch/header.js';

export interface BatchStreamEvents {
  /**
   * Called for each complete batch with valid CRCs. `bytes` is a view that is valid only until this callback returns.
   * Return false to receive no more batches.
   */
  batch(header: BatchHeader, bytes: Uint8Array): boolean;
  /**
   * Called when the header of the payload's last batch arrives, before that batch's body is checked. `nextOffset` is
   * where the next fetch should start.
   */
  ending(nextOffset: number): void;
}

/**
 * An idle buffer, shared by all streams, for batches that span several parts. Allocating a buffer for each such batch
 * would take 10 % of a consumer's time.
 */
let spare: ArrayBufferLike | undefined;
const spareBytesMax = 2 * 1024 * 1024;

function borrow(length: number): Uint8Array {
  if (length === headerBytes || spare === undefined || spare.byteLength < length) return new Uint8Array(length);
  const bytes = new Uint8Array(spare, 0, length);
  spare = undefined;
  return bytes;
}

function giveBack({ buffer }: Uint8Array): void {
  if (buffer.byteLength <= spareBytesMax && buffer.byteLength > (spare?.byteLength ?? 0)) spare = buffer;
}

export class BatchStream {
  readonly #events: BatchStreamEvents;
  readonly #payloadBytes: number;
  /** Bytes received so far. */
  #seen = 0;
  /** Bytes of the batches that were delivered or skipped. */
  #done = 0;
  #nextOffset: number;
  /** Buffer for a batch (or its header) that crosses parts. */
  #gathered: Uint8Array | undefined;
  /** Number of bytes copied into `#gathered` so far. */
  #have = 0;
  /** Header of the batch in `#gathered`, once the header is complete. */
  #header: BatchHeader | undefined;
  #isOver = false;
  #problem: string | undefined;

  /**
   * `offset` is the requested start offset. `payloadBytes` is the size of the response's payload. Batches that end
   * before `offset` are skipped.
   */
  constructor(offset: number, payloadBytes: number, events: BatchStreamEvents) {
    this.#nextOffset = offset;
    this.#payloadBytes = payloadBytes;
    this.#events = events;
  }

  /** What was wrong with the payload, or undefined if nothing was. All batches before the problem were delivered. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /**
   * Handles the next part. Invalid bytes end the stream and set `problem`. Throws only if the callback `batch` throws.
   */
  feed(part: Uint8Array): void {
    this.#seen += part.length;
    for (let at = 0; at < part.length && !this.#isOver;) {
      if (this.#gathered !== undefined) at = this.#fill(this.#gathered, part, at);
      else if (part.length - at < headerBytes) this.#gather(headerBytes, undefined);
      else {
        const header = this.#open(part, at);
        if (header === undefined) return;
        if (at + header.length > part.length) this.#gather(header.length, header);
        else {
          this.#take(header, part, at);
          at += header.length;
        }
      }
    }
    if (!this.#isOver && this.#seen >= this.#payloadBytes && this.#done < this.#payloadBytes) this.#break('short');
  }

  #gather(length: number, header: BatchHeader | undefined): void {
    this.#gathered = borrow(length);
    this.#have = 0;
    this.#header = header;
  }

  /** Copies bytes into the gather buffer. Returns the position in `part` after the last copied byte. */
  #fill(gathered: Uint8Array, part: Uint8Array, from: number): number {
    const to = Math.min(part.length, from + gathered.length - this.#have);
    gathered.set(part.subarray(from, to), this.#have);
    this.#have += to - from;
    if (this.#have < gathered.length) return to;
    const header = this.#header ?? this.#open(gathered, 0);
    if (header === undefined) return to;
    if (gathered.length < header.length) {
      this.#gather(header.length, header);
      this.#gathered!.set(gathered);
      this.#have = gathered.length;
    } else {
      this.#gathered = undefined;
      this.#take(header, gathered, 0);
      giveBack(gathered);
    }
    return to;
  }

  /** Reads the header of the next batch. Returns undefined if the header is invalid. */
  #open(bytes: Uint8Array, at: number): BatchHeader | undefined {
    const header = readHeader(bytes, at);
    if (typeof header === 'string') return this.#break(header);
    const end = this.#done + header.length;
    if (end > this.#payloadBytes) return this.#break('short');
    // Offsets in a log are contiguous, so a batch that starts above the expected offset means that records are missing.
    if (startOf(header) > this.#nextOffset) return this.#break('order');
    if (end === this.#payloadBytes) {
      this.#events.ending(Math.max(this.#nextOffset, header.baseOffset + header.recordCount));
    }
    return header;
  }

  #take(header: BatchHeader, bytes: Uint8Array, at: number): void {
    this.#done += header.length;
    const nextOffset = header.baseOffset + header.recordCount;
    if (nextOffset <= this.#nextOffset) return;
    if (!bodyIsIntact(bytes, at, header)) this.#break('bodyCrc');
    else {
      this.#nextOffset = nextOffset;
      if (!this.#events.batch(header, bytes.subarray(at, at + header.length))) this.#isOver = true;
    }
  }

  #break(problem: string): undefined {
    this.#problem = problem;
    this.#isOver = true;
    return undefined;
  }
}
