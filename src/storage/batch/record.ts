/**
 * The records in a batch's body. Each is a Protobuf message of the type `Record` (proto/batch-record.proto), preceded
 * by its length as a varint. This codec is called more often than any other, so for speed it doesn't use a Protobuf
 * library.
 */
import { failureRoomBytes, headersMax, keyBytesMax, recordBytesMax } from '../../base/limits.js';
import { lastAtMost } from '../../base/number-list.js';

export interface RecordHeader {
  readonly name: string;
  readonly value: Uint8Array;
}

/** A record to write. */
export interface NewRecord {
  readonly key?: Uint8Array | undefined;
  readonly value?: Uint8Array | undefined;
  readonly headers?: readonly RecordHeader[];
  /** Milliseconds after the batch's baseTimestamp. */
  readonly timestampDelta?: number;
  readonly type?: number;
  readonly deliverAtMs?: number;
  readonly targetTopicId?: number;
  readonly targetPartition?: number;
  /**
   * For a delayed record that was moved: where it was first stored. See `Record.origin` in proto/batch-record.proto.
   */
  readonly origin?: number;
}

/**
 * A record that was read. Its key, its value and its header values share memory with the batch. Copy them if you need
 * them after the batch's buffer is released.
 */
export interface StoredRecord {
  readonly offset: number;
  readonly key: Uint8Array | undefined;
  readonly value: Uint8Array | undefined;
  readonly headers: readonly RecordHeader[];
  readonly timestampDelta: number;
  readonly type: number;
  readonly deliverAtMs: number;
  readonly targetTopicId: number;
  readonly targetPartition: number;
  /** See `NewRecord.origin`. 0 if the record was never moved. */
  readonly origin: number;
}

const noHeaders: readonly RecordHeader[] = [];

const fromUtf8 = new TextDecoder();

function varintBytes(value: number): number {
  if (value < 128) return 1;
  let bytes = 1;
  while (value >= 128) {
    value = Math.floor(value / 128);
    bytes++;
  }
  return bytes;
}

const bytesField = (length: number): number => 1 + varintBytes(length) + length;

function headerLength({ name, value }: RecordHeader): number {
  return bytesField(Buffer.byteLength(name)) + bytesField(value.length);
}

/** Bytes that `record` takes in a body, including its length prefix. */
export function recordLength(record: NewRecord): number {
  const inner = innerLength(record);
  return varintBytes(inner) + inner;
}

function headersLength(headers: readonly RecordHeader[]): number {
  let length = 0;
  for (const header of headers) length += bytesField(headerLength(header));
  return length;
}

function innerLength(record: NewRecord): number {
  let length = 0;
  if (record.key !== undefined) length += bytesField(record.key.length);
  if (record.value !== undefined) length += bytesField(record.value.length);
  if (record.headers !== undefined) length += headersLength(record.headers);
  if (record.timestampDelta) length += 1 + varintBytes(record.timestampDelta);
  if (record.type) length += 1 + varintBytes(record.type);
  if (record.deliverAtMs) length += 1 + varintBytes(record.deliverAtMs);
  if (record.targetTopicId) length += 1 + varintBytes(record.targetTopicId);
  if (record.targetPartition) length += 1 + varintBytes(record.targetPartition);
  if (record.origin) length += 1 + varintBytes(record.origin);
  return length;
}

/**
 * Writes `record` to the buffer `into`, starting at the position `at`. Returns the position after the record. The
 * buffer must have room for `recordLength(record)` bytes.
 */
export function writeRecord(into: Uint8Array, at: number, record: NewRecord): number {
  at = writeVarint(into, at, innerLength(record));
  if (record.key !== undefined) at = writeBytes(into, at, 0x0a, record.key);
  if (record.value !== undefined) at = writeBytes(into, at, 0x12, record.value);
  if (record.headers !== undefined) at = writeHeaders(into, at, record.headers);
  if (record.timestampDelta) at = writeNumber(into, at, 0x20, record.timestampDelta);
  if (record.type) at = writeNumber(into, at, 0x28, record.type);
  if (record.deliverAtMs) at = writeNumber(into, at, 0x30, record.deliverAtMs);
  if (record.targetTopicId) at = writeNumber(into, at, 0x38, record.targetTopicId);
  if (record.targetPartition) at = writeNumber(into, at, 0x40, record.targetPartition);
  if (record.origin) at = writeNumber(into, at, 0x48, record.origin);
  return at;
}

function writeHeaders(into: Uint8Array, at: number, headers: readonly RecordHeader[]): number {
  for (const header of headers) {
    at = writeNumber(into, at, 0x1a, headerLength(header));
    at = writeBytes(into, at, 0x0a, Buffer.from(header.name));
    at = writeBytes(into, at, 0x12, header.value);
  }
  return at;
}

function writeVarint(into: Uint8Array, at: number, value: number): number {
  while (value >= 128) {
    into[at++] = (value % 128) | 0x80;
    value = Math.floor(value / 128);
  }
  into[at++] = value;
  return at;
}

function writeNumber(into: Uint8Array, at: number, tag: number, value: number): number {
  into[at++] = tag;
  return writeVarint(into, at, value);
}

function writeBytes(into: Uint8Array, at: number, tag: number, value: Uint8Array): number {
  into[at++] = tag;
  at = writeVarint(into, at, value.length);
  const { length } = value;
  // For short values, a loop is faster than calling `set`.
  if (length > 24) into.set(value, at);
  else for (let i = 0; i < length; i++) into[at + i] = value[i]!;
  return at + length;
}

/** The header that a consumer adds when it copies a failed record to a retry or dead-letter topic. */
export const failureHeader = 'taskd.failure';

/** True if `length` bytes are too many for a record with these headers. */
export function isTooLarge(length: number, headers: readonly RecordHeader[] = noHeaders): boolean {
  if (length <= recordBytesMax) return false;
  return length > recordBytesMax + failureRoomBytes || !headers.some(({ name }) => name === failureHeader);
}

/** Returns why a record can't be written, or undefined if it can. */
export function recordProblem(record: NewRecord): string | undefined {
  const key = record.key?.length ?? 0;
  if (key > keyBytesMax) return `the key has ${key} bytes; at most ${keyBytesMax} are allowed`;
  const headers = record.headers?.length ?? 0;
  if (headers > headersMax) return `the record has ${headers} headers; at most ${headersMax} are allowed`;
  const length = innerLength(record);
  if (isTooLarge(length, record.headers))
    return `the record has ${length} bytes; at most ${recordBytesMax} are allowed`;
  return undefined;
}

/** Thrown for a body that isn't a sequence of valid records. */
export class RecordError extends Error {
  override readonly name = 'RecordError';
}

/**
 * Passes the records of a body to the callback `each`, in order. `body` is the batch without its header, `baseOffset`
 * the offset of its first record. Throws `RecordError` if the body does not hold exactly `count` valid records.
 */
export function readRecords(
  body: Uint8Array,
  baseOffset: number,
  count: number,
  each: (record: StoredRecord) => void,
): void {
  const cursor = new Cursor(body);
  for (let i = 0; i < count; i++) each(cursor.record(baseOffset + i));
  if (!cursor.isAtEnd) throw new RecordError(`there are bytes after the last of ${count} records`);
}

/**
 * Like `readRecords`, but decodes only the records at the sorted offsets `wanted`. Returns an array of `count` items, with
 * holes for the others. It doesn't check those.
 */
export function pickRecords(body: Uint8Array, baseOffset: number, count: number, wanted: Float64Array): StoredRecord[] {
  const cursor = new Cursor(body);
  const records = new Array<StoredRecord>(count);
  let index = 0;
  for (let next = lastAtMost(wanted, baseOffset - 1) + 1; next < wanted.length; next++) {
    const target = wanted[next]! - baseOffset;
    if (target >= count) break;
    for (; index < target; index++) cursor.skipRecord();
    if (index === target) records[index++] = cursor.record(baseOffset + target);
  }
  return records;
}

class Cursor {
  readonly #bytes: Uint8Array;
  readonly #memory: ArrayBufferLike;
  readonly #byteOffset: number;
  readonly #isBuffer: boolean;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#memory = bytes.buffer;
    this.#byteOffset = bytes.byteOffset;
    this.#isBuffer = Buffer.isBuffer(bytes);
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  skipRecord(): void {
    this.#at = this.#end(this.#bytes.length);
  }

  record(offset: number): StoredRecord {
    const end = this.#end(this.#bytes.length);
    let key: Uint8Array | undefined;
    let value: Uint8Array | undefined;
    let headers: RecordHeader[] | undefined;
    let timestampDelta = 0;
    let type = 0;
    let deliverAtMs = 0;
    let targetTopicId = 0;
    let targetPartition = 0;
    let origin = 0;
    while (this.#at < end) {
      const tag = this.#varint(end);
      if (tag === 0x0a) key = this.#view(end);
      else if (tag === 0x12) value = this.#view(end);
      else if (tag === 0x1a) (headers ??= []).push(this.#header(end, headers?.length ?? 0));
      else if (tag === 0x20) timestampDelta = this.#varint(end);
      else if (tag === 0x28) type = this.#varint(end);
      else if (tag === 0x30) deliverAtMs = this.#varint(end);
      else if (tag === 0x38) targetTopicId = this.#varint(end);
      else if (tag === 0x40) targetPartition = this.#varint(end);
      else if (tag === 0x48) origin = this.#varint(end);
      else this.#skip(tag, end);
    }
    return {
      offset,
      key,
      value,
      headers: headers ?? noHeaders,
      timestampDelta,
      type,
      deliverAtMs,
      targetTopicId,
      targetPartition,
      origin,
    };
  }

  #header(outer: number, already: number): RecordHeader {
    if (already >= headersMax) throw new RecordError(`more than ${headersMax} headers`);
    const end = this.#end(outer);
    let name = '';
    let value: Uint8Array = new Uint8Array(0);
    while (this.#at < end) {
      const tag = this.#varint(end);
      if (tag === 0x0a) name = fromUtf8.decode(this.#view(end));
      else if (tag === 0x12) value = this.#view(end);
      else this.#skip(tag, end);
    }
    return { name, value };
  }

  #varint(end: number): number {
    const byte = this.#at < end ? this.#bytes[this.#at]! : 128;
    if (byte >= 128) return this.#longVarint(end);
    this.#at++;
    return byte;
  }

  #longVarint(end: number): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      if (this.#at >= end) throw new RecordError('a number is truncated');
      const byte = this.#bytes[this.#at++]!;
      value += (byte & 0x7f) * scale;
      if (byte < 128) break;
      scale *= 128;
      if (scale > Number.MAX_SAFE_INTEGER) throw new RecordError('a number above 2^53');
    }
    if (value > Number.MAX_SAFE_INTEGER) throw new RecordError('a number above 2^53');
    return value;
  }

  #end(outer: number): number {
    const length = this.#varint(outer);
    const end = this.#at + length;
    if (end > outer) throw new RecordError('a length extends past the end of its message');
    return end;
  }

  #view(outer: number): Uint8Array {
    const end = this.#end(outer);
    const start = this.#at;
    this.#at = end;
    // `new Uint8Array` is faster than `subarray`. Use `subarray` only for a Buffer, so that the result is a Buffer too.
    if (this.#isBuffer) return this.#bytes.subarray(start, end);
    return new Uint8Array(this.#memory, this.#byteOffset + start, end - start);
  }

  /** Skips an unknown field, so that records of newer versions stay readable. */
  #skip(tag: number, end: number): void {
    const wire = tag % 8;
    if (wire === 0) this.#varint(end);
    else if (wire === 2) this.#at = this.#end(end);
    else if (wire === 1 || wire === 5) this.#at += wire === 1 ? 8 : 4;
    else throw new RecordError(`a field has the unsupported wire type ${wire}`);
    if (this.#at > end) throw new RecordError('a field extends past the end of its record');
  }
}
