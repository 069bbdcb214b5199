/**
 * protobufjs as the generated messages see it: 64-bit integers are numbers, and reading or writing one throws unless it
 * is from 0 to 2^53 - 1. protobufjs itself would return a `Long`, round large values, and write 0 for a bigint.
 *
 * A number above the range of a `uint32` field is written as 2^32 - 1. protobufjs would keep its low 32 bits, so that 50
 * days became 7 hours, and partition 2^32 became partition 0. The receiver then applies its own limit. Throwing is no
 * option, because measured values, such as the duration of an attempt, must never keep a message from being sent.
 */

import protobufjs from 'protobufjs/minimal.js';
import { shortText, shortTextMax } from '../../base/short-text.js';

/** Reads fields from `buf`, from `pos` to `len`. */
export interface Reader {
  buf: Uint8Array;
  pos: number;
  len: number;
  /** A cached view of `buf`; set it to null with each new `buf`. */
  view: DataView | null;
  uint32(): number;
  fixed32(): number;
  uint64(): number;
  string(): string;
  /** Like `string`, but throws if the bytes are not UTF-8. */
  stringVerify(): string;
  bytes(): Uint8Array;
  skipType(wireType: number): unknown;
}

/** Writes fields to `buf` from `pos` on, and replaces `buf` with a larger one when it is full. */
export interface Writer {
  buf: Buffer;
  pos: number;
  /** A cached view of `buf`; set it to null with each new `buf`. */
  view: DataView | null;
  /** The same as `pos`. */
  readonly len: number;
  /** Empties the writer, and keeps its buffer. */
  reset(): Writer;
  uint32(value: number): Writer;
  uint32s(values: readonly number[]): Writer;
  fixed32(value: number): Writer;
  uint64(value: number): Writer;
  string(value: string): Writer;
  raw(bytes: Uint8Array): Writer;
  fork(): Writer;
  ldelim(): Writer;
  finish(): Uint8Array;
}

interface Protobuf {
  readonly Reader: { new (bytes: Uint8Array): Reader; create(bytes: Uint8Array): Reader };
  readonly Writer: { new (): Writer; create(): Writer };
  readonly util: object;
  /** The generated code registers its messages here. */
  readonly roots: object;
}

// The casts are needed because protobufjs's own types declare 64-bit integers as `Long`.
const LibraryReader = protobufjs.Reader as unknown as Protobuf['Reader'];
const LibraryWriter = protobufjs.BufferWriter as unknown as Protobuf['Writer'];

/** A varint has 7 bits in each byte, so 8 bytes hold any number below 2^53. */
const varintBytesMax = 8;
/** How deeply messages may be nested. This is protoc's default. */
const recursionLimit = 100;
const uint32Max = 0xffff_ffff;
const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

class NumberReader extends LibraryReader {
  static readonly recursionLimit = recursionLimit;
  readonly discardUnknown = true;

  static override create(bytes: Uint8Array): Reader {
    return new NumberReader(bytes);
  }

  /** Returns a flat string. protobufjs would join a short one from its characters. */
  override stringVerify(): string {
    const { buf, len } = this;
    const start = this.pos + 1;
    const end = start > len ? start : start + buf[start - 1]!;
    const text = end > len ? undefined : shortText(buf, start, end);
    if (text === undefined) return strictUtf8.decode(this.bytes());
    this.pos = end;
    return text;
  }

  override uint64(): number {
    const { buf, len } = this;
    let at = this.pos;
    let value = 0;
    let scale = 1;
    for (let count = 0; count < varintBytesMax; count++) {
      if (at >= len) throw new RangeError('a varint is truncated');
      const byte = buf[at++]!;
      value += (byte & 127) * scale;
      if (byte < 128) {
        if (value > Number.MAX_SAFE_INTEGER) break;
        this.pos = at;
        return value;
      }
      scale *= 128;
    }
    throw new RangeError('an integer is not below 2^53');
  }

  fixed64(): number {
    const low = this.fixed32();
    const high = this.fixed32();
    if (high >= 0x20_0000) throw new RangeError('an integer is not below 2^53');
    return high * 0x1_0000_0000 + low;
  }
}

function checkSafe(value: number): void {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new RangeError(`${String(value)} is not an integer from 0 to 2^53 - 1`);
  }
}

const saturated = (value: number): number => Math.min(value, uint32Max);

class NumberWriter extends LibraryWriter {
  static override create(): Writer {
    return new NumberWriter();
  }

  override uint32(value: number): Writer {
    const { buf, pos } = this;
    // Most tags and lengths take one byte.
    if (!(value >= 0 && value < 128 && pos < buf.length)) return super.uint32(saturated(value));
    buf[pos] = value;
    this.pos = pos + 1;
    return this;
  }

  override string(value: string): Writer {
    const { buf, pos } = this;
    const { length } = value;
    if (!(length <= shortTextMax && pos + length < buf.length)) return super.string(value);
    let all = 0;
    for (let i = 0; i < length; i++) all |= buf[pos + 1 + i] = value.charCodeAt(i);
    if (all >= 128) return super.string(value);
    buf[pos] = length;
    this.pos = pos + 1 + length;
    return this;
  }

  override uint32s(values: readonly number[]): Writer {
    return super.uint32s(values.some((value) => value > uint32Max) ? values.map(saturated) : values);
  }

  override uint64(value: number): Writer {
    checkSafe(value);
    while (value >= 0x1000_0000) {
      // While more than 28 bits remain, write four groups of 7 bits together. Each group becomes one byte, with the
      // continuation bit set.
      const high = Math.floor(value / 0x1000_0000);
      const low = (value - high * 0x1000_0000) | 0;
      const word = (low & 127) | ((low & 0x3f80) << 1) | ((low & 0x1f_c000) << 2) | ((low & 0xfe0_0000) << 3);
      this.fixed32((word | 0x8080_8080) >>> 0);
      value = high;
    }
    return this.uint32(value);
  }

  fixed64(value: number): Writer {
    checkSafe(value);
    return this.fixed32(value % 0x1_0000_0000).fixed32(Math.floor(value / 0x1_0000_0000));
  }

  uint64s(values: readonly number[]): Writer {
    this.fork();
    for (const value of values) this.uint64(value);
    return this.ldelim();
  }
}

const protobuf: Protobuf = {
  Reader: NumberReader,
  Writer: NumberWriter,
  util: { ...protobufjs.util, Long: null, recursionLimit },
  roots: {},
};
export default protobuf;

const scratch = new NumberWriter();

/** Encodes a small message without a new buffer. Its bytes are those of `buf` below `pos`, until the next call. */
export function encodeBriefly<M>(
  codec: { encode(message: M, writer: Writer): Writer },
  message: NoInfer<M>,
): { readonly buf: Uint8Array; readonly pos: number } {
  scratch.pos = 0;
  return codec.encode(message, scratch);
}
