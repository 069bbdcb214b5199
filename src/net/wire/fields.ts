/**
 * Reads and writes single Protobuf fields, for the few messages that every run needs. Unlike the generated codec, this
 * code allocates nothing per field. A tag is the field's number times 8, plus its wire type.
 */

import { shortText } from '../../base/short-text.js';

/** The position of a string or bytes field in its message. If the field is absent, `start` equals `end`. */
export interface Range {
  start: number;
  end: number;
}

export const range = (): Range => ({ start: 0, end: 0 });

export function clear(field: Range): void {
  field.start = field.end = 0;
}

const fromUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export function textIn(message: Uint8Array, { start, end }: Range): string {
  return shortText(message, start, end) ?? fromUtf8.decode(message.subarray(start, end));
}

/** The read position after an error. It is beyond the end of every message. */
const malformed = 0x2000_0000;

/**
 * Reads the fields of a message. Never throws: to detect a malformed message, check `isWhole` after the last field. A
 * message is malformed if it contains a number of 2^53 or more, a field that extends past the end of the message, or an
 * unknown wire type.
 */
export class FieldReader {
  #bytes: Uint8Array = new Uint8Array(0);
  #at = 0;
  #end = 0;

  begin(bytes: Uint8Array, start: number, end: number): void {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
  }

  get position(): number {
    return this.#at;
  }

  get hasMore(): boolean {
    return this.#at < this.#end;
  }

  /** True if the last field ended exactly at the end of the message. */
  get isWhole(): boolean {
    return this.#at === this.#end;
  }

  /** Reads a varint. Tags are varints, too. */
  number(): number {
    const bytes = this.#bytes;
    let byte = bytes[this.#at++]!;
    if (byte < 128) return byte;
    let low = byte & 0x7f;
    // The first 28 bits use integer arithmetic, which is faster.
    for (let shift = 7; shift < 28; shift += 7) {
      byte = bytes[this.#at++]!;
      low |= (byte & 0x7f) << shift;
      if (byte < 128) return low;
    }
    return this.#highBits(low);
  }

  #highBits(low: number): number {
    const bytes = this.#bytes;
    let high = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      // Past the end of the buffer, `byte` is undefined and `byte < 128` is false, so the message counts as malformed.
      const byte = bytes[this.#at++]!;
      high |= (byte & 0x7f) << shift;
      if (byte < 128) {
        if (high < 2 ** 25) return high * 2 ** 28 + low;
        break;
      }
    }
    this.#at = malformed;
    return 0;
  }

  range(into: Range): void {
    const length = this.number();
    into.start = this.#at;
    this.#advance(length);
    into.end = this.#at;
  }

  skip(tag: number): void {
    const wire = tag & 7;
    if (wire === 0) this.#skipNumber();
    else if (wire === 1) this.#advance(8);
    else if (wire === 5) this.#advance(4);
    else if (wire === 2) this.#advance(this.number());
    else this.#at = malformed;
  }

  /** A varint of up to seven bytes is below 2^53, so its value need not be computed. */
  #skipNumber(): void {
    const bytes = this.#bytes;
    const end = this.#at + 7;
    let at = this.#at;
    while (at < end && bytes[at]! >= 128) at++;
    if (at < end) this.#at = at + 1;
    else this.number();
  }

  #advance(length: number): void {
    this.#at = this.#at + length > this.#end ? malformed : (this.#at + length) | 0;
  }
}

const slabBytes = 64 * 1024;
/** Up to this length, a loop copies faster than a call of a built-in function. */
const shortBytes = 48;
const utf8 = new TextEncoder();

/** Maximum encoded size of a tag plus one varint, which is either the field's value or its length. */
export const fieldBytesMax = 10;
/** Maximum size of `text` in UTF-8. */
export const textBytesMax = (text: string): number => 3 * text.length;

/**
 * Writes messages one after another into large buffers (slabs), and returns each as a view of its slab. A finished
 * message is never overwritten, so the views stay valid. Numbers must be integers from 0 to 2^53 - 1. The methods
 * `number`, `bytes` and `text` omit a field that is 0 or empty.
 */
export class FieldWriter {
  #memory = new ArrayBuffer(0);
  #slab = new Uint8Array(this.#memory);
  #start = 0;
  #at = 0;

  /** Begins a message of at most `bytesMax` bytes. */
  begin(bytesMax: number): void {
    if (this.#at + bytesMax > this.#slab.length) {
      this.#memory = Buffer.allocUnsafeSlow(Math.max(slabBytes, bytesMax)).buffer;
      this.#slab = new Uint8Array(this.#memory);
      this.#at = 0;
    }
    this.#start = this.#at;
  }

  finish(): Uint8Array {
    return new Uint8Array(this.#memory, this.#start, this.#at - this.#start);
  }

  number(tag: number, value: number): void {
    if (value !== 0) this.optional(tag, value);
  }

  /** Writes a number even if it is 0. */
  optional(tag: number, value: number): void {
    this.#varint(tag);
    if (value < 2 ** 28) {
      this.#varint(value | 0);
      return;
    }
    // Bit operations only work on 32 bits, so split the value: write its lowest 28 bits (four bytes), then the rest.
    const high = Math.floor(value / 2 ** 28);
    const low = (value - high * 2 ** 28) | 0;
    for (let shift = 0; shift < 28; shift += 7) this.#slab[this.#at++] = (low >>> shift) | 0x80;
    this.#varint(high | 0);
  }

  /** Writes `value`, or only its first `length` bytes. */
  bytes(tag: number, value: Uint8Array, length: number = value.length): void {
    if (length === 0) return;
    this.optional(tag, length);
    this.encoded(value, length);
  }

  /** Writes the first `length` bytes of fields that are encoded already. */
  encoded(fields: Uint8Array, length: number): void {
    const slab = this.#slab;
    const at = this.#at;
    if (length > shortBytes)
      slab.set(length === fields.length ? fields : new Uint8Array(fields.buffer, fields.byteOffset, length), at);
    else for (let i = 0; i < length; i++) slab[at + i] = fields[i]!;
    this.#at = at + length;
  }

  text(tag: number, value: string): void {
    const { length } = value;
    if (length === 0) return;
    const start = this.open(tag);
    const slab = this.#slab;
    let i = 0;
    if (length <= shortBytes) {
      for (; i < length && value.charCodeAt(i) < 128; i++) slab[start + i] = value.charCodeAt(i);
    }
    this.#at += i === length ? length : utf8.encodeInto(value, slab.subarray(start)).written;
    this.close(start);
  }

  /** Begins a nested message. Pass the result to `close` after its last field. */
  open(tag: number): number {
    this.#varint(tag);
    return ++this.#at;
  }

  close(start: number): void {
    const length = this.#at - start;
    // `open` reserved one byte for the length. Shift the contents if the length needs more.
    let more = 0;
    for (let rest = length >>> 7; rest > 0; rest >>>= 7) more++;
    if (more > 0) this.#slab.copyWithin(start + more, start, this.#at);
    this.#at = start - 1;
    this.#varint(length);
    this.#at += length;
  }

  #varint(value: number): void {
    const slab = this.#slab;
    let at = this.#at;
    for (; value >= 128; value >>>= 7) slab[at++] = value | 0x80;
    slab[at] = value;
    this.#at = at + 1;
  }
}
