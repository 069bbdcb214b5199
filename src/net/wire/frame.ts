/**
 * The format of frames. A connection begins with a short preface, and then carries only frames. All integers are
 * big-endian.
 *
 *      0        4    5     6        8             12        16
 *      | length | kind|flags| method | correlation | metaLen | meta … | payload … | [crc32] |
 *
 * `length` is the number of bytes after the length field. `meta` is one Protobuf message. Its type depends on the
 * method and the kind: see methods.ts. `payload` is raw bytes. With the flag CRC, the frame ends with a CRC-32 of
 * everything between `length` and the CRC.
 */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Codec } from './methods.js';
import protobuf, { type Reader } from './protobuf.js';

export const Kind = {
  REQ: 1,
  RES: 2,
  ERR: 3,
  ONEWAY: 4,
  PUSH: 5,
  CREDIT: 6,
  CANCEL: 7,
  END: 8,
  PING: 9,
  PONG: 10,
  GOAWAY: 11,
  STANDBY: 12,
} as const;
export type Kind = (typeof Kind)[keyof typeof Kind];
export const kindMax: number = Kind.STANDBY;

export const Flag = {
  /** The frame ends with a CRC-32. */
  CRC: 1,
  /** A receiver that doesn't know the frame's kind skips the frame if this flag is set, and disconnects otherwise. */
  IGNORABLE: 2,
} as const;

/** Bytes before `meta`. */
export const headerBytes = 16;
/** The lowest valid value of a frame's `length` field. */
export const lengthMin: number = headerBytes - 4;
export const crcBytes = 4;

/**
 * A correlation identifies a call. It consists of a slot (the call's index in the caller's table of open calls) and a
 * generation. The generation changes each time the slot is reused. So a late answer can't match a newer call.
 */
export function correlationOf(slot: number, generation: number): number {
  return ((slot << 16) | generation) >>> 0;
}
export function slotOf(correlation: number): number {
  return correlation >>> 16;
}

const noBytes: Buffer = Buffer.alloc(0);

/** A Protobuf reader that returns `bytes` fields as copies, not as views of the receive buffer. */
class CopyingReader extends protobuf.Reader {
  override bytes(): Uint8Array {
    return Buffer.from(super.bytes());
  }
}

/**
 * A received frame. Valid only during the callback that gets it, because a decoder reuses the same object for all
 * frames. Its bytes are views of the receive buffer.
 */
export class Frame {
  kind = 0;
  method = 0;
  correlation = 0;
  /** Contains the whole frame. `metaStart`, `metaEnd` and `payloadEnd` are positions in this buffer. */
  buffer: Buffer = noBytes;
  metaStart = 0;
  metaEnd = 0;
  payloadEnd = 0;
  readonly #viewingReader: Reader = new protobuf.Reader(noBytes);
  readonly #copyingReader: Reader = new CopyingReader(noBytes);

  get hasMeta(): boolean {
    return this.metaEnd > this.metaStart;
  }

  /** The raw bytes after the meta. */
  get payload(): Buffer {
    return this.payloadEnd === this.metaEnd ? noBytes : this.buffer.subarray(this.metaEnd, this.payloadEnd);
  }

  /** Without this, each connection would keep its last large frame in memory. */
  dropBytes(): void {
    this.buffer = this.#viewingReader.buf = this.#copyingReader.buf = noBytes;
    this.#viewingReader.view = this.#copyingReader.view = null;
  }

  /**
   * Decodes the meta with `codec`. Throws MALFORMED if the bytes are not a valid message.
   *
   * In PUSH and ONEWAY frames, fields of type `bytes` are views of the receive buffer. This saves a copy for every run,
   * and is safe because the handlers of these frames are synchronous. In all other frames, these fields are copies, so
   * the caller can keep the message.
   */
  decode<T>(codec: Pick<Codec<T, never>, 'decode'>): T {
    const reader = this.kind === Kind.PUSH || this.kind === Kind.ONEWAY ? this.#viewingReader : this.#copyingReader;
    reader.buf = this.buffer;
    reader.pos = this.metaStart;
    reader.len = this.metaEnd;
    reader.view = null;
    try {
      const message = codec.decode(reader);
      if (reader.pos === this.metaEnd) return message;
    } catch (error) {
      throw new TaskdError(ErrorCode.MALFORMED, `a message that can't be decoded: ${(error as Error).message}`);
    }
    throw new TaskdError(ErrorCode.MALFORMED, "a message that can't be decoded: it has trailing bytes");
  }
}
